//! openraft's own test suite of logs and state machines, on the real storage.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_machine::{catalog::Catalog, partition::Partition};
use kelda_storage::{Config, EntryId, Hooks, Storage};
use kelda_types::{LogIndex, NodeId, RaftGroupId};
use openraft::{
    EntryPayload, RaftLogReader as _, StorageError,
    storage::{RaftLogStorage as _, RaftLogStorageExt as _},
    testing::log::{StoreBuilder, Suite},
};

use super::{
    RaftEntry, TypeConfig,
    encode::{self, AppliedState},
    log_store::LogStore,
    machines::{CatalogMachine, Machine, PartitionMachine, RetentionPoint},
    state_machine::StateMachine,
};

#[path = "../../../tests/support/watchdog.rs"]
mod watchdog;

/// How long a suite may take: some hundred times as long as it does.
const LIMIT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy)]
enum Kind {
    Partition,
    Catalog,
}

/// Builds a new, empty store on a disk or in memory.
struct Builder {
    kind: Kind,
    on_disk: bool,
    /// Stores so far: each case of the suite begins with a new one.
    built: Arc<AtomicU32>,
}

struct Guard {
    _directory: Option<tempfile::TempDir>,
    _storage: Storage,
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateMachine), StorageError<TypeConfig>> {
        self.built.fetch_add(1, Relaxed);
        let directory = self
            .on_disk
            .then(|| tempfile::tempdir().expect("a directory"));
        let config = Config {
            data_dir: directory
                .as_ref()
                .map(|directory| directory.path().to_owned()),
            free_floor_bytes: 0,
            tail_bytes: 1 << 20,
            cache_bytes: 1 << 20,
            volume_bytes: 16 << 20,
            allows_damage: false,
        };
        // The suite deletes the directory under the writer. Failures before that reach it as errors.
        let hooks = Hooks {
            on_fatal: Arc::new(|_| {}),
            ..Hooks::default()
        };
        let storage = Storage::open(config, hooks).expect("a new store opens");
        let store = storage.group(RaftGroupId(1));
        let state = store.load().await.expect("an empty store loads");
        let machine: Box<dyn Machine> = match self.kind {
            Kind::Partition => Box::new(PartitionMachine::new(
                Partition::new(),
                RetentionPoint::default(),
                Default::default(),
                Default::default(),
            )),
            Kind::Catalog => Box::new(CatalogMachine::new(Catalog::default())),
        };
        let observer = super::observer::Observer::new(crate::peers::Peers::alone());
        // The suite purges beyond its last snapshot, which a running group never does and the log refuses. So they share none.
        let log = LogStore::new(store.clone(), &state, Arc::default(), observer.clone())
            .expect("nothing to decode");
        let machine = StateMachine::new(
            store,
            machine,
            &AppliedState::default(),
            Arc::default(),
            observer,
        );
        Ok((
            Guard {
                _directory: directory,
                _storage: storage,
            },
            log,
            machine,
        ))
    }
}

async fn run(kind: Kind, on_disk: bool) {
    let built = Arc::<AtomicU32>::default();
    let builder = Builder {
        kind,
        on_disk,
        built: Arc::clone(&built),
    };
    let known = move || format!("Case {} of `Suite::test_all` waits.", built.load(Relaxed));
    let _watchdog = watchdog::Watchdog::watch(LIMIT, known);
    Suite::test_all(builder).await.expect("the suite passes");
}

#[tokio::test]
async fn a_partition_on_disk_passes_the_suite() {
    run(Kind::Partition, true).await;
}

#[tokio::test]
async fn a_partition_in_memory_passes_the_suite() {
    run(Kind::Partition, false).await;
}

#[tokio::test]
async fn the_catalog_passes_the_suite() {
    run(Kind::Catalog, false).await;
}

#[tokio::test]
async fn a_read_that_a_truncation_overtakes_does_not_mix_two_logs() {
    // More than the tail holds, so that the read waits for the disk.
    const COUNT: u64 = 20_000;
    let log_of = |term| {
        let id = move |index| EntryId {
            term,
            leader: NodeId(1),
            index: LogIndex(index),
        };
        (0..COUNT).map(move |index| RaftEntry {
            log_id: encode::log_id(id(index)).unwrap(),
            payload: EntryPayload::Blank,
        })
    };
    let builder = Builder {
        kind: Kind::Partition,
        on_disk: true,
        built: Arc::default(),
    };
    let (_guard, mut log, _machine) = builder.build().await.unwrap();
    log.blocking_append(log_of(1)).await.unwrap();

    let mut reader = log.clone();
    let mut read = Box::pin(futures::future::maybe_done(reader.try_get_log_entries(..)));
    let _ = futures::poll!(&mut read);
    log.truncate_after(None).await.unwrap();
    log.blocking_append(log_of(2)).await.unwrap();
    read.as_mut().await;

    let entries = read.as_mut().take_output().unwrap().unwrap();
    let expected = log_of(entries[0].log_id.leader_id.term);
    assert!(
        entries
            .iter()
            .map(|it| it.log_id)
            .eq(expected.map(|it| it.log_id))
    );
}
