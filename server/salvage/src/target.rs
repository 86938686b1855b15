//! The new data directory: a cluster of one node, with a new id, so that it can never rejoin the old one (ADR 0018).
//!
//! Its first file is a marker that lets no node start. Storage is built in a subdirectory, since it does not create itself
//! beside a marker, and is then moved up. The last step replaces the marker.

use std::{
    cell::Cell,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{self, Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use kelda_machine::{
    catalog::{Catalog, inherit_tier},
    protocol::PROTOCOL,
};
use kelda_proto::internal::v1::{
    AppliedState, CatalogNode, CatalogState, LogId, Member, Membership, Snapshot, StoredVote,
    Voters,
};
use kelda_storage::{
    Applied, Config, Entry, EntryId, FORMAT_VERSION, Hooks, Marker, RaftGroupStore, Storage,
    write_marker,
};
use kelda_types::{CATALOG_GROUP, LogIndex, NodeId, RaftGroupId};
use prost::Message;
use tokio::runtime::{Builder, Runtime};

use crate::{Error, Source};

/// Each new Raft group begins with a snapshot at this index.
pub(crate) const SNAPSHOT_INDEX: u64 = 1;
/// The id of a cluster's founder.
const NODE: u64 = 1;
const TERM: u64 = 1;
pub(crate) const STAGING: &str = "salvage.new";
const UNFINISHED: &str =
    "kelda storage salvage did not finish this directory: delete it, and run the salvage again";
const VOLUME_BYTES: u64 = 256 << 20;
/// Bytes between two looks at the free space. On a full disk, storage would wait for ever.
const STEP_BYTES: usize = 8 << 20;
const FREE_BYTES_MIN: u64 = 48 << 20;
/// What an entry takes beside its parts, about.
pub(crate) const ENTRY_BYTES: usize = 256;

/// See the module.
pub(crate) struct Target {
    dir: PathBuf,
    marker: Marker,
    storage: Storage,
    runtime: Runtime,
    step_bytes: Cell<usize>,
}

impl Target {
    pub(crate) fn create(dir: &Path, source: &Source) -> Result<Self, Error> {
        claim(dir, &source.dirs)?;
        check_room(dir, 0)?;
        let cluster_id = format!("{:032x}", u128::from_be_bytes(random(dir)?));
        Self::found(dir, cluster_id, &source.node_name, UNFINISHED)
    }

    /// Begins in an empty directory. Until it is finished, a node refuses it with the text `unfinished`.
    pub(crate) fn found(
        dir: &Path,
        cluster_id: String,
        node_name: &str,
        unfinished: &str,
    ) -> Result<Self, Error> {
        let marker = Marker {
            format_version: FORMAT_VERSION,
            cluster_id,
            node_id: NodeId(NODE),
            node_name: node_name.to_owned(),
            retired: Some(unfinished.to_owned()),
            has_checksum: true,
        };
        write_marker(dir, &marker)?;
        let config = Config {
            data_dir: Some(dir.join(STAGING)),
            volume_bytes: VOLUME_BYTES,
            ..Config::in_memory()
        };
        // A failed write fails the calls after it.
        let hooks = Hooks {
            on_fatal: Arc::new(|_| {}),
            ..Hooks::default()
        };
        Ok(Self {
            dir: dir.to_owned(),
            marker,
            storage: Storage::open(config, hooks)?,
            runtime: Builder::new_current_thread()
                .enable_time()
                .build()
                .map_err(failed(dir))?,
            step_bytes: Cell::new(0),
        })
    }

    /// Writes the old catalog with all replicas on the new node, which adds its addresses at its start.
    pub(crate) fn write_catalog(&self, mut state: CatalogState, now_ms: i64) -> Result<(), Error> {
        state.cluster_id.clone_from(&self.marker.cluster_id);
        move_to_one_node(&mut state, &self.marker.node_name);
        inherit_tier(&mut state, now_ms);
        // A node takes a catalog of version 0 for empty, and would open none of its topics.
        state.version = state.version.max(1);
        let topics = state.topics.iter();
        let mut rows: Vec<_> = topics
            .map(|it| (it.name.clone().into(), Some(encode(it))))
            .collect();
        let catalog = Catalog::restore(state)?;
        rows.extend(catalog.access().rows_since(&Default::default()));
        let (snapshot, applied) = (catalog.state(), catalog.state_without_rows());
        let names: Vec<_> = snapshot.topics.iter().map(|it| &*it.name).collect();
        rows.extend(catalog.descriptor_set_rows(&Catalog::new(), &names));
        self.begin_group(CATALOG_GROUP.0, &snapshot, &applied, rows)
            .map(drop)
    }

    /// Creates a Raft group from one state of its machine, in the forms of a snapshot and of an applied state.
    pub(crate) fn begin_group(
        &self,
        group: u64,
        snapshot: &impl Message,
        applied: &impl Message,
        state_rows: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<RaftGroupStore, Error> {
        // Both forms go into the write-ahead log, and into both copies of the metadata.
        check_room(&self.dir, 6 * snapshot.encoded_len())?;
        let snapshot = encode(&Snapshot {
            last: Some(log_id(SNAPSHOT_INDEX)),
            membership: Some(membership()),
            machine: encode(snapshot),
        });
        let applied = Applied {
            state: applied_state(SNAPSHOT_INDEX, applied),
            state_rows,
            ..Applied::default()
        };
        let vote = StoredVote {
            term: TERM + 1,
            node: NODE,
            ..StoredVote::default()
        };
        let store = self.storage.group(RaftGroupId(group));
        self.runtime.block_on(async {
            store.load().await?;
            store.save_vote(encode(&vote)).await?;
            store
                .install(applied, entry_id(SNAPSHOT_INDEX), snapshot)
                .await
        })?;
        Ok(store)
    }

    pub(crate) fn append(
        &self,
        store: &RaftGroupStore,
        entry: Entry,
        applied: Applied,
    ) -> Result<(), Error> {
        let bytes: usize = entry.parts.iter().map(|part| part.bytes.len()).sum();
        self.step_bytes.update(|sum| sum + bytes + ENTRY_BYTES);
        if self.step_bytes.get() > STEP_BYTES {
            self.runtime.block_on(self.storage.flush())?;
            check_room(&self.dir, self.step_bytes.take())?;
        }
        Ok(self.runtime.block_on(async {
            store.append(vec![entry], Box::new(|_| {})).await?;
            store.apply(applied).await
        })?)
    }

    /// Makes everything durable, and then lets a node start.
    pub(crate) fn finish(mut self) -> Result<(), Error> {
        self.runtime.block_on(self.storage.flush())?;
        self.runtime.block_on(self.storage.close())?;
        move_up(&self.dir).map_err(failed(&self.dir))?;
        self.marker.retired = None;
        Ok(write_marker(&self.dir, &self.marker)?)
    }
}

pub(crate) fn move_to_one_node(state: &mut CatalogState, name: &str) {
    (state.next_node_id, state.protocol) = (NODE + 1, PROTOCOL);
    // They name the nodes of the old cluster.
    state.deletions.clear();
    state.nodes = vec![CatalogNode {
        id: NODE,
        name: name.to_owned(),
        protocol: PROTOCOL,
        ..CatalogNode::default()
    }];
    for topic in &mut state.topics {
        topic.unopened = false;
        for partition in &mut topic.partitions {
            (partition.replicas, partition.founders) = (vec![NODE], Vec::new());
            // The new logs start at a low term, which would count as fenced.
            partition.recovery = None;
        }
    }
}

pub(crate) fn random<const BYTES: usize>(dir: &Path) -> Result<[u8; BYTES], Error> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|it| failed(dir)(io::Error::other(it.to_string())))?;
    Ok(bytes)
}

pub(crate) fn entry_id(index: u64) -> EntryId {
    EntryId {
        term: TERM,
        leader: NodeId(NODE),
        index: LogIndex(index),
    }
}

pub(crate) fn applied_state(index: u64, machine: &impl Message) -> Bytes {
    encode(&AppliedState {
        applied: Some(log_id(index)),
        membership: Some(membership()),
        machine: encode(machine),
    })
}

fn log_id(index: u64) -> LogId {
    LogId {
        term: TERM,
        node: NODE,
        index,
    }
}

fn membership() -> Membership {
    Membership {
        configs: vec![Voters { nodes: vec![NODE] }],
        members: vec![Member {
            node: NODE,
            address: String::new(),
        }],
        log_id: Some(log_id(SNAPSHOT_INDEX)),
    }
}

fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Makes the directory, unless it is there and empty.
pub(crate) fn claim(dir: &Path, sources: &[PathBuf]) -> Result<(), Error> {
    let absolute = path::absolute(dir).map_err(failed(dir))?;
    let existing = absolute.ancestors().find_map(|it| it.canonicalize().ok());
    let mut sources = sources.iter().filter_map(|it| it.canonicalize().ok());
    if existing.is_some_and(|it| sources.any(|source| it.starts_with(source))) {
        return Err(Error::TargetInSource(dir.to_owned()));
    }
    let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    let mut files = made.and_then(|()| fs::read_dir(dir)).map_err(failed(dir))?;
    if !files.all(|file| file.is_ok_and(|it| it.file_name() == "lost+found")) {
        return Err(Error::TargetNotEmpty(dir.to_owned()));
    }
    Ok(())
}

pub(crate) fn free_bytes(dir: &Path) -> Result<u64, Error> {
    let disk = rustix::fs::statvfs(dir).map_err(|errno| failed(dir)(errno.into()))?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn check_room(dir: &Path, bytes: usize) -> Result<(), Error> {
    if free_bytes(dir)? < FREE_BYTES_MIN + bytes as u64 {
        return Err(Error::NoRoom(dir.to_owned()));
    }
    Ok(())
}

fn move_up(dir: &Path) -> io::Result<()> {
    let staging = dir.join(STAGING);
    for file in fs::read_dir(&staging)?.collect::<io::Result<Vec<_>>>()? {
        fs::rename(file.path(), dir.join(file.file_name()))?;
    }
    fs::remove_dir(staging)?;
    // The name of the directory may be new, too.
    if let Ok(parent) = File::open(dir.join("..")) {
        parent.sync_all()?;
    }
    File::open(dir)?.sync_all()
}

pub(crate) fn failed(dir: &Path) -> impl Fn(io::Error) -> Error {
    |source| Error::Target {
        path: dir.to_owned(),
        source,
    }
}
