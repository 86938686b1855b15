//! The cursors of one connection and their jobs. They are only a cache: each fetch names all its partitions and offsets.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use kelda_broker::{Error, More, Proof, may};
use kelda_kafka::ErrorCode;
use kelda_machine::consumer_group::PartitionId;
use kelda_types::{Offset, access::Principal, lock::Locked as _};
use tokio::{
    task::{self, JoinError, JoinSet},
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    convert::Format,
    cursor::{Cursor, Done, Job, JobKind, KEEP},
};
use crate::{Call, Failure};

/// Most weight of the cursors that are throttled or not named. Java leaves a partition out while it still has records of it.
const UNUSED_WEIGHT_MAX: usize = 8 << 20;

type Outcome = (PartitionId, Result<Done, Error>);
pub(super) type Joined = Result<(task::Id, Outcome), JoinError>;

/// Keeps the cursors of a connection between its fetches.
#[derive(Default)]
pub(crate) struct State(Arc<Mutex<Option<Parked>>>);

struct Parked {
    cursors: Cursors,
    _expiry: AbortOnDropHandle<()>,
}

#[derive(Default)]
pub(super) struct Cursors {
    /// Their rooms and permits count for this caller, so a login as another one ends them.
    principal: Option<Principal>,
    all: HashMap<PartitionId, Cursor>,
    pub(super) jobs: JoinSet<Outcome>,
    /// The number of the running fetch.
    pub(super) fetch: u64,
    /// The highest [`Cursor::served`].
    pub(super) served: u64,
    /// Whether the cursors have expired since the last fetch. The work that this fetch leaves is then likely to be lost too.
    pub(super) has_expired: bool,
    /// Whether the last fetch has given up on a partition. It outlasts the cursors.
    pub(super) has_given_up: bool,
    /// The first partition whose records the last response has left out. It outlasts the cursors.
    pub(super) next_turn: Option<PartitionId>,
}

impl State {
    /// Begins a fetch. If that is cancelled, the cursors and their jobs end with it.
    pub(super) fn take(&self, principal: Option<&Principal>) -> Cursors {
        let parked = self.0.locked().take();
        let mut cursors = match parked {
            Some(Parked { cursors, .. }) if cursors.principal.as_ref() == principal => cursors,
            _ => Cursors {
                principal: principal.cloned(),
                ..Cursors::default()
            },
        };
        cursors.fetch += 1;
        while let Some(joined) = cursors.jobs.try_join_next_with_id() {
            if let Some((id, result)) = cursors.outcome(joined) {
                cursors.get(id).finish_job(result);
            }
        }
        cursors
    }

    /// Ends a fetch.
    pub(super) fn park(&self, mut cursors: Cursors) {
        cursors.has_expired = false;
        let place = Arc::downgrade(&self.0);
        let expiry = tokio::spawn(async move {
            sleep(KEEP).await;
            if let Some(place) = place.upgrade()
                && let Some(Parked { cursors, .. }) = place.locked().as_mut()
            {
                *cursors = Cursors {
                    principal: cursors.principal.take(),
                    has_expired: true,
                    has_given_up: cursors.has_given_up,
                    next_turn: cursors.next_turn,
                    ..Cursors::default()
                };
            }
        });
        *self.0.locked() = Some(Parked {
            cursors,
            _expiry: AbortOnDropHandle::new(expiry),
        });
    }
}

impl Cursors {
    /// A cursor that the running fetch has named, or that [`Cursors::outcome`] has just returned.
    pub(super) fn get(&mut self, id: PartitionId) -> &mut Cursor {
        self.all
            .get_mut(&id)
            .expect("a cursor stays until its fetch has responded")
    }

    pub(super) fn remove(&mut self, id: PartitionId) {
        self.all.remove(&id);
    }

    /// Whether the running fetch has named this partition.
    pub(super) fn is_named(&self, id: PartitionId) -> bool {
        self.all.get(&id).is_some_and(|it| it.asked.0 == self.fetch)
    }

    /// Sorts the partition that has waited longest first. After an expiry, the turn goes round by id.
    pub(super) fn rank(&mut self, id: PartitionId) -> impl Ord + use<> {
        let turn = self.next_turn.filter(|_| self.has_expired);
        (self.get(id).served, turn.map(|first| (id < first, id)))
    }

    /// Continues the cursor of a partition, or opens one at this offset.
    pub(super) fn seek(
        &mut self,
        call: &Call,
        proof: &Proof<may::Consume>,
        id: PartitionId,
        offset: i64,
        format: Format,
    ) -> Result<(), Failure> {
        if !self
            .all
            .get_mut(&id)
            .is_some_and(|it| it.resume(offset, format))
        {
            let served = self.all.remove(&id).map_or(0, |it| it.served);
            let permit = call.port.partitions.take(&call.client, 1).map_err(|full| {
                let message = format!("this {} reads too many partitions at a time: a node allows {} in all, so read fewer or add nodes", full.whose, full.limit);
                call.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER, message)
            })?;
            self.all
                .entry(id)
                .or_insert(Cursor::new(offset, format, permit))
                .served = served;
            let reader = call
                .port
                .broker
                .reader()
                .for_client(Arc::clone(&call.client));
            let opening = reader.follow(proof.clone(), id, offset);
            self.start(id, JobKind::Open, opening.map_ok(Done::Opened).boxed());
        }
        self.get(id).asked = (self.fetch, Instant::now());
        Ok(())
    }

    /// Drops old and excess cursors among those that the running fetch has not named, and the excess reads of throttled ones.
    pub(super) fn sweep(&mut self) {
        let mut weight = 0;
        self.all.retain(|_, cursor| {
            let (fetch, time) = cursor.asked;
            let is_named = fetch == self.fetch;
            if is_named && !cursor.is_throttled {
                return true;
            }
            let fits = weight + cursor.weight() <= UNUSED_WEIGHT_MAX;
            if !fits {
                cursor.discard_reads();
            }
            let stays = is_named || (fits && time.elapsed() < KEEP);
            weight += usize::from(stays) * cursor.weight();
            stays
        });
    }

    /// Lets a cursor without a job wait for records. The wait outlasts the fetch, so the next polls ask no Raft group and no node.
    pub(super) fn start_wait(&mut self, id: PartitionId) {
        let cursor = self.get(id);
        if cursor.job.is_none()
            && let Some(reader) = cursor.reader.clone()
        {
            let more = More::behind(Offset(cursor.read_to.cast_unsigned()));
            let waiting = async move { reader.wait(more).await.map(|_| Done::Waited) };
            self.start(id, JobKind::Wait, waiting.boxed());
        }
    }

    /// A cold cursor loads its records first, without weight and without room.
    pub(super) fn start_read(&mut self, call: &Call, id: PartitionId, size: usize) {
        let cursor = self.get(id);
        if std::mem::take(&mut cursor.is_cold)
            && let Some(reader) = cursor.reader.clone()
        {
            let at = Offset(cursor.read_to.cast_unsigned());
            let loading = async move {
                reader.load(at).await;
                Ok(Done::Waited)
            };
            self.start(id, JobKind::Load, loading.boxed());
        } else if let Some(read) = cursor.read(call, size) {
            self.start(
                id,
                JobKind::Read { size },
                read.run().map_ok(Done::Read).boxed(),
            );
        }
    }

    fn start(
        &mut self,
        id: PartitionId,
        kind: JobKind,
        work: BoxFuture<'static, Result<Done, Error>>,
    ) {
        let task = self.jobs.spawn(work.map(move |result| (id, result)));
        self.get(id).job = Some(Job {
            kind,
            fetch: self.fetch,
            task,
        });
    }

    /// The result of a job, unless its cursor has given it up.
    pub(super) fn outcome(&self, joined: Joined) -> Option<Outcome> {
        match joined {
            Ok((task, outcome)) => {
                let job = self.all.get(&outcome.0)?.job.as_ref()?;
                (job.task.id() == task).then_some(outcome)
            }
            // Otherwise its cursor would wait for ever.
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => None,
        }
    }
}
