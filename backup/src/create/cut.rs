//! Takes the cut that makes a backup one moment, and holds it until it is copied.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    ops::Range,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kelda_client::{Client, Code};
use kelda_proto::v1::{CutPartition, ErrorReason, HoldCutRequest, TakeCutRequest};
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::{GapCause, format::manifest::Manifest, meter::last_reason};

/// A hold lasts for 30 seconds.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);

/// Why a backup is not of one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NoCut {
    /// A node of release 0.4 cannot take a cut.
    OldNodes,
    /// The caller lacks the grant.
    Refused,
    /// The transactions did not come to rest in any pause.
    Busy,
    /// A partition had no leader, or coordinators kept changing.
    Unavailable,
    /// Compaction, or the deletion of settled records or of a topic, has passed each cut.
    Overtaken,
}

pub(super) struct Cut {
    pub(super) id: u64,
    /// The partitions of each topic, by its id.
    topics: BTreeMap<u64, Vec<CutPartition>>,
    held: Mutex<Held>,
}

/// The parts that are not copied yet.
struct Held {
    partitions: BTreeMap<(u64, i32), CutPartition>,
    keep_groups: bool,
}

impl Cut {
    /// Nothing if the cluster has never had a transaction. A failure is no reason to give the backup up.
    pub(super) async fn take(client: &Client, topics: &[String]) -> Result<Option<Self>, NoCut> {
        let topics = topics.to_vec();
        let taken = client.backups().take_cut(TakeCutRequest { topics }).await;
        let is_busy = last_reason(&taken) == Some(ErrorReason::Overloaded);
        let taken = taken.map_err(|error| match error.code() {
            Code::Unimplemented => NoCut::OldNodes,
            Code::Unauthenticated | Code::PermissionDenied => NoCut::Refused,
            _ if is_busy => NoCut::Busy,
            _ => NoCut::Unavailable,
        })?;
        let (mut topics, mut partitions) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for it in taken.partitions {
            topics.entry(it.topic_id).or_default().push(it);
            partitions.insert((it.topic_id, it.partition), it);
        }
        Ok((taken.cut_id != 0).then(|| Self {
            id: taken.cut_id,
            topics,
            held: Mutex::new(Held {
                partitions,
                keep_groups: true,
            }),
        }))
    }

    pub(super) fn topic_ids(&self) -> impl Iterator<Item = u64> {
        self.topics.keys().copied()
    }

    /// The offsets of each partition. Nothing if the topic has opened later.
    pub(super) fn ranges(&self, topic_id: u64) -> Option<impl Iterator<Item = Range<i64>>> {
        let partitions = self.topics.get(&topic_id)?.iter();
        Some(partitions.map(|it| it.log_start_offset..it.end_offset))
    }

    /// Lets go of the consumer groups, and of all topics but some.
    pub(super) fn keep_only(&self, is_kept: impl Fn(u64) -> bool) {
        let mut held = self.held();
        held.keep_groups = false;
        held.partitions.retain(|(id, _), _| is_kept(*id));
    }

    pub(super) fn release(&self, topic_id: u64, partition: i32) {
        self.held().partitions.remove(&(topic_id, partition));
    }

    /// Holds the cut during `work`.
    pub(super) async fn hold<T>(&self, client: &Client, work: impl Future<Output = T>) -> T {
        // A renewal may be dropped at any time.
        let done = tokio::select! {
            done = work => done,
            never = self.keep_renewing(client) => match never {},
        };
        self.keep_only(|_| false);
        self.renew(client).await;
        done
    }

    async fn keep_renewing(&self, client: &Client) -> Infallible {
        loop {
            tokio::join!(self.renew(client), sleep(RENEW_INTERVAL));
        }
    }

    /// If it fails, the hold may lapse. [`Cut::is_passed`] notices if that has done harm.
    async fn renew(&self, client: &Client) {
        let request = {
            let held = self.held();
            HoldCutRequest {
                cut_id: self.id,
                partitions: held.partitions.values().copied().collect(),
                keep_groups: held.keep_groups,
            }
        };
        let _ = timeout(RENEW_INTERVAL, Box::pin(client.backups().hold_cut(request))).await;
    }

    /// Whether a copy has records from after the cut, or lacks some that were settled after it.
    pub(super) fn is_passed(&self, manifest: &Manifest) -> bool {
        let has_later = manifest.topics.iter().any(|topic| {
            let ranges = self.ranges(topic.source.0.id).into_iter().flatten();
            ranges
                .zip(&topic.partitions)
                .any(|(range, copy)| copy.end_offset > range.end)
        });
        has_later || manifest.gaps.iter().any(|it| it.cause == GapCause::Settled)
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
