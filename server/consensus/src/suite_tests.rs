//! openraft's own test suite of logs and state machines, on the real storage.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kelda_machine::{catalog::Catalog, partition::Partition};
use kelda_storage::{Config, EntryId, Hooks, Part, Storage};
use kelda_types::{LogIndex, NodeId, RaftGroupId};
use openraft::{
    EntryPayload, RaftLogReader as _, StorageError,
    storage::{RaftLogStorage as _, RaftLogStorageExt as _, RaftStateMachine as _},
    testing::log::{StoreBuilder, Suite},
};

use super::{
    Command, Membership, RaftEntry, StoredMembership, TypeConfig,
    encode::{self, AppliedState},
    log_store::LogStore,
    machines::{CatalogMachine, Machine, PartitionMachine, RetentionPoint},
    observer::Observer,
    peers::Peers,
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
        let observer = Observer::new(Peers::alone());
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

/// The operations that are durable once an append is, after a command was applied among these members.
async fn operations_up_to_an_append(members: &[NodeId], parts: Vec<Part>) -> u64 {
    let operations = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&operations);
    let hooks = Hooks {
        on_commit: Arc::new(move |report| _ = count.fetch_add(report.operations, Relaxed)),
        ..Hooks::default()
    };
    let storage = Storage::open(Config::in_memory(), hooks).expect("opened");
    let store = storage.group(RaftGroupId(1));
    let voters = vec![members.iter().copied().collect()];
    let state = AppliedState {
        membership: StoredMembership::new(None, Membership::new_with_defaults(voters, [])),
        ..AppliedState::default()
    };
    let (point, shares) = (RetentionPoint::default(), Default::default());
    let partition = PartitionMachine::new(Partition::new(), point, shares, Arc::default());
    let (partition, observer) = (Box::new(partition), Observer::new(Peers::alone()));
    let mut machine = StateMachine::new(store.clone(), partition, &state, Arc::default(), observer);
    let entry = RaftEntry {
        log_id: openraft::testing::log_id::<TypeConfig>(1, members[0], 0),
        payload: EntryPayload::Normal(Command {
            header: Bytes::new(),
            parts,
            trace: Default::default(),
        }),
    };
    let appended = vec![encode::encode_entry(&entry)];
    let applied = machine.apply(futures::stream::iter([Ok((entry, None))]));
    applied.await.expect("applied");
    let (sender, durable) = tokio::sync::oneshot::channel();
    let done = Box::new(move |result| _ = sender.send(result));
    store.append(appended, done).await.expect("queued");
    durable.await.expect("called").expect("written");
    operations.load(Relaxed)
}

#[tokio::test]
async fn appends_overtake_no_state_of_a_shared_partition_or_of_a_command_without_parts() {
    let me = Peers::alone().node();
    let other = NodeId(me.0 + 1);
    let part = Part {
        bytes: Bytes::new(),
        crc32c: 0,
    };
    let mut counts = vec![operations_up_to_an_append(&[me], Vec::new()).await];
    for members in [&[other][..], &[me, other]] {
        counts.push(operations_up_to_an_append(members, vec![part.clone()]).await);
    }
    assert_eq!(counts, [2; 3]);
}
