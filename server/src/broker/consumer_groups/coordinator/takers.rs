//! The calls that wait for records. The driver leases to them just before it writes, so one commit has the acks, the new records
//! and the leases that follow from both (ADR 0049).

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use kelda_proto::internal::v1::{GroupLeases, GroupTake, MemberStream};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::running::{OnEnd, Running};
use crate::{
    broker::{Error, consumer_groups::release::Release},
    machine::consumer_group::{ConsumerGroup, Refusal},
};

/// See the module.
#[derive(Default)]
pub(super) struct Takers {
    /// In the order of their arrival.
    waiting: BTreeMap<u64, Box<Taker>>,
    last_id: u64,
}

/// The result of a call. It MUST NOT be sent before the changes up to it are committed.
pub(super) struct Served {
    taker: Box<Taker>,
    taken: Result<GroupLeases, Refusal>,
    leased: Instant,
}

struct Taker {
    member: Option<MemberStream>,
    take: GroupTake,
    /// The machine has not seen it yet. It may refuse it, or have leases to send again.
    is_new: bool,
    /// Its wait is over.
    is_due: bool,
    response: oneshot::Sender<Response>,
}

struct Response {
    taken: Result<GroupLeases, Refusal>,
    leased: Instant,
    unclaimed: Unclaimed,
}

/// Gives the leases back if their call was cancelled.
struct Unclaimed(Option<(Arc<Running>, Release)>);

impl Takers {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Leases to the calls, the oldest first, and removes those that have their result.
    pub(super) fn serve(&mut self, group: &mut ConsumerGroup) -> Vec<Served> {
        let (callers, leased) = (self.waiting.len(), Instant::now());
        let (mut results, mut has_offer) = (Vec::new(), callers > 0 && group.has_offer());
        for (id, taker) in &mut self.waiting {
            let (member, take) = (taker.member.as_ref(), &taker.take);
            // A call must not wait for the next consumer group of this name.
            let must_ask = std::mem::take(&mut taker.is_new) || taker.is_due || !group.exists();
            if must_ask || (has_offer && group.has_offer_for(member, take)) {
                let mut taken = group.take(member, take, callers - results.len());
                has_offer = group.has_offer();
                if let Some(empty) = taken
                    .as_mut()
                    .ok()
                    .filter(|it| **it == GroupLeases::default())
                {
                    if !taker.is_due {
                        continue;
                    }
                    empty.throttles = group.throttles();
                }
                results.push((*id, taken));
            }
        }
        let served = results.into_iter().filter_map(|(id, taken)| {
            let taker = self.waiting.remove(&id)?;
            Some(Served {
                taker,
                taken,
                leased,
            })
        });
        served.collect()
    }

    fn add(&mut self, taker: Box<Taker>) -> u64 {
        self.last_id += 1;
        self.waiting.insert(self.last_id, taker);
        self.last_id
    }

    fn end_wait(&mut self, id: u64) {
        self.waiting.entry(id).and_modify(|it| it.is_due = true);
    }
}

impl Served {
    /// The state must not be locked.
    pub(super) fn send(self, running: &Arc<Running>) {
        let Self {
            taker,
            taken,
            leased,
        } = self;
        let leases = taken.as_ref().map_or(&[][..], |it| &it.leases);
        let release = Release::if_cancelled(taker.member.as_ref(), leases);
        let unclaimed = Unclaimed(release.map(|it| (Arc::clone(running), it)));
        let _ = taker.response.send(Response {
            taken,
            leased,
            unclaimed,
        });
    }
}

impl Drop for Unclaimed {
    fn drop(&mut self) {
        if let Some((running, release)) = self.0.take() {
            let _ = running.change(|state, _| state.group.submit(None, &release.into()));
        }
    }
}

impl Running {
    pub(super) async fn take(
        &self,
        member: Option<&MemberStream>,
        take: &GroupTake,
        wait: Duration,
    ) -> Result<GroupLeases, Error> {
        let (response, mut receiver) = oneshot::channel();
        let taker = Box::new(Taker {
            member: member.cloned(),
            take: take.clone(),
            is_new: true,
            is_due: wait.is_zero(),
            response,
        });
        let id = self.with_state(|state, _| {
            state.is_consumed = true;
            state.takers.add(taker)
        });
        let cancelled = OnEnd(self, move |state| _ = state.takers.waiting.remove(&id));
        self.wake_soon().await;
        let response = match timeout(wait, &mut receiver).await {
            Ok(response) => response,
            Err(_) => {
                self.change(|state, _| state.takers.end_wait(id));
                receiver.await
            }
        };
        // It owns nothing, and the driver has removed the call.
        std::mem::forget(cancelled);
        let Ok(mut response) = response else {
            // The driver has ended, and `when_loaded` says why.
            return pending().await;
        };
        response.unclaimed.0.take();
        let mut taken = response.taken.map_err(|refusal| self.refused(refusal))?;
        for lease in &mut taken.leases {
            lease.left_ms -= response.leased.elapsed().as_millis() as i64;
        }
        Ok(taken)
    }
}
