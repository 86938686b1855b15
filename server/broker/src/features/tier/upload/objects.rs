//! The objects of one partition in the store, and the commands that describe them.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use kelda_machine::partition::tier::{is_page, object_from};
use kelda_proto::internal::v1::{
    TierCommand, TierObject, partition_command::Command, tier_command::Action,
};
use kelda_tier::{Damage, Store, StoreError, names, page};
use kelda_types::Offset;
use tokio::{runtime::Handle, task::JoinError};

use crate::{Error, log::Log};

/// Why a job has ended early. It is repeated.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("this node has no store: start it with --tier")]
    NoStore,
    #[error("this node has not confirmed that its --tier is the store of the cluster")]
    Unverified,
    #[error(
        "the store of this node lacks the object {name} in the cluster's folder, or has only a part of it: put it back; if it is lost, `kelda topic verify` names its topic and the command that gives it up"
    )]
    Missing { name: String, offsets: Range<u64> },
    #[error("the partition has as many objects as it can describe: lower its retention")]
    TooManyObjects,
    #[error(
        "the partition has compacted records: trim those before offset {0}, or copy the records to a new topic"
    )]
    Compacted(i64),
    #[error("the partition has changed during the upload")]
    Overtaken,
    #[error("an object is not valid: {0}")]
    Damaged(#[from] Damage),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Storage(#[from] kelda_storage::Error),
    #[error(transparent)]
    Log(#[from] Error),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// Work on the thread of the store.
pub(super) type Task<T> = kelda_task::Task<Result<T, Failure>>;

/// The folder of a partition, in a store whose marker this node has seen.
#[derive(Clone)]
pub(super) struct Folder {
    store: Arc<dyn Store>,
    runtime: Handle,
    pub(super) name: String,
    /// Of new objects.
    pub(super) generation: u64,
}

impl Folder {
    pub(super) fn of(log: &Log) -> Result<Self, Failure> {
        let config = log.tier().config().ok_or(Failure::NoStore)?;
        let place = log.tier().place(log).filter(|_| log.tier().is_verified());
        let place = place.ok_or(Failure::Unverified)?;
        Ok(Self {
            store: Arc::clone(&config.store),
            runtime: config.runtime.clone(),
            name: place.folder(),
            generation: place.generation,
        })
    }

    /// The same, for one put.
    pub(super) async fn for_put(log: &Log) -> Result<Self, Failure> {
        match log.tier().begin_upload().await {
            true => Self::of(log),
            false => Err(Failure::Unverified),
        }
    }

    /// Runs requests and checksums on the thread of the store.
    pub(super) fn spawn<T, F>(self, work: impl FnOnce(Self) -> F) -> Task<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let runtime = self.runtime.clone();
        kelda_task::spawn_on(work(self), &runtime).abort_on_drop()
    }

    pub(super) async fn put(self, object: TierObject, bytes: Bytes) -> Result<(), Failure> {
        let name = names::object(&self.name, &object);
        Ok(self.store.put(&name, bytes).await?)
    }

    /// The name lacks the cluster's id, which is a secret of nodes without keys.
    pub(super) fn missing(&self, object: &TierObject) -> Failure {
        let folder = self.name.split_once('/').unwrap_or_default().1;
        Failure::Missing {
            name: names::object(folder, object),
            offsets: object.start_offset..object.end_offset,
        }
    }

    /// Fails unless the store has the object.
    pub(super) async fn check(self, object: TierObject) -> Result<(), Failure> {
        let name = names::object(&self.name, &object);
        match self.store.size(&name).await {
            Ok(bytes) if bytes == object.bytes => Ok(()),
            Ok(_) | Err(StoreError::NotFound | StoreError::Archived) => Err(self.missing(&object)),
            Err(error) => Err(error.into()),
        }
    }

    /// The next segments that end after an offset: those of one page, or all that no page has.
    pub(super) async fn segments_after(
        &self,
        log: &Log,
        from: Offset,
    ) -> Result<Vec<TierObject>, Failure> {
        let (page, mut segments) = log.raft_group.with_state(|state| {
            match object_from(state.tier_objects(), from).filter(is_page) {
                None => (None, state.unpaged_segments().to_vec()),
                page => (page, Vec::new()),
            }
        });
        if let Some(page) = page {
            segments = self.clone().spawn(|it| it.read_page(page)).await??;
        }
        segments.retain(|it| from.0 < it.end_offset);
        Ok(segments)
    }

    pub(super) async fn read_page(self, object: TierObject) -> Result<Vec<TierObject>, Failure> {
        let name = names::object(&self.name, &object);
        let missing = self.missing(&object);
        match self.store.get(&name, 0..object.bytes).await {
            Err(StoreError::NotFound | StoreError::Archived) => Err(missing),
            bytes => page::decode(&object, bytes?).map_err(|_| missing),
        }
    }
}

/// Waits until a command is applied or ignored. It has no records, so a full disk takes it.
pub(super) async fn commit(log: &Log, action: Action) -> Result<(), Failure> {
    let command = TierCommand {
        action: Some(action),
    };
    Ok(log.carry_out(Command::Tier(command)).await?)
}
