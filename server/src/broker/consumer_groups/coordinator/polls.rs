//! The two calls that wait: for a member's news, and for records.

use std::{sync::Arc, time::Duration};

use kelda_proto::internal::v1::{
    GroupLeases, GroupNews, GroupSubmit, GroupTake, GroupWatch, MemberStream,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until, timeout, timeout_at},
};

use super::running::{Running, State};
use crate::{
    broker::{Error, consumer_groups::release::Release},
    machine::consumer_group::ConsumerGroup,
};

/// A member hears of the progress of a queue at most this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A call that waits for records.
pub(super) struct Taker {
    member: Option<MemberStream>,
    take: GroupTake,
    pub(super) offer: Notify,
}

impl Taker {
    pub(super) fn has_offer(&self, group: &ConsumerGroup) -> bool {
        group.has_offer_for(self.member.as_ref(), &self.take)
    }
}

/// Changes the state when a call ends, however it does.
struct OnEnd<'a, F: Fn(&mut State)>(&'a Running, F);

impl<F: Fn(&mut State)> Drop for OnEnd<'_, F> {
    fn drop(&mut self) {
        self.0.change(|state, _| self.1(state));
    }
}

impl Running {
    pub(super) async fn watch(
        &self,
        member: &MemberStream,
        watch: GroupWatch,
        wait: Duration,
    ) -> Result<GroupNews, Error> {
        let begun = self.change(|state, _| {
            state.is_consumed = true;
            state.group.begin_watch(member, watch.stalled)
        });
        let _watching = begun
            .is_ok()
            .then(|| OnEnd(self, |state| state.group.end_watch(member)));
        // Without news, the member is told the old ones.
        let _ = timeout(wait, self.wait_for_news(member, watch.revision)).await;
        self.call(|group, _| group.news(member)).await
    }

    async fn wait_for_news(&self, member: &MemberStream, known: u64) {
        let (mut members, mut progress) = (self.members.subscribe(), self.progress.subscribe());
        let calm_until = Instant::now() + PROGRESS_INTERVAL;
        loop {
            let (revision, is_queue) =
                self.with_state(|state, _| (state.group.revision(member), state.group.is_queue()));
            let is_calm = is_queue && known != 0 && Instant::now() < calm_until;
            match revision {
                Ok(revision) if revision == known || is_calm => {}
                _ => return,
            }
            // All only watch.
            tokio::select! {
                _ = members.changed() => {}
                () = sleep_until(calm_until), if is_calm => {}
                _ = progress.changed(), if is_queue && !is_calm => {}
            }
        }
    }

    pub(super) async fn take(
        &self,
        member: Option<&MemberStream>,
        take: &GroupTake,
        wait: Duration,
    ) -> Result<GroupLeases, Error> {
        let taken = self
            .wait_for_records(member, take, Instant::now() + wait)
            .await;
        let leased = Instant::now();
        let unsent = taken
            .as_ref()
            .ok()
            .and_then(|it| Release::if_cancelled(member, &it.leases))
            .map(GroupSubmit::from);
        let cancelled = unsent.as_ref().map(|unsent| {
            OnEnd(self, move |state| {
                _ = state.group.submit(None, unsent);
            })
        });
        self.commit().await;
        // It holds only references.
        std::mem::forget(cancelled);
        let mut taken = taken?;
        for lease in &mut taken.leases {
            lease.left_ms -= leased.elapsed().as_millis() as i64;
        }
        Ok(taken)
    }

    async fn wait_for_records(
        &self,
        member: Option<&MemberStream>,
        take: &GroupTake,
        deadline: Instant,
    ) -> Result<GroupLeases, Error> {
        let taker = Arc::new(Taker {
            member: member.cloned(),
            take: take.clone(),
            offer: Notify::new(),
        });
        self.with_state(|state, _| {
            state.takers.push_back(Arc::clone(&taker));
            state.is_consumed = true;
        });
        let _waiting = OnEnd(self, |state| {
            state.takers.retain(|it| !Arc::ptr_eq(it, &taker));
        });
        loop {
            let taken = self.change(|state, _| state.group.take(member, take, state.takers.len()));
            let taken = taken.map_err(|refusal| self.refused(refusal))?;
            if taken != GroupLeases::default() {
                return Ok(taken);
            }
            if timeout_at(deadline, taker.offer.notified()).await.is_err() {
                let throttles = self.with_state(|state, _| state.group.throttles());
                return Ok(GroupLeases { throttles, ..taken });
            }
        }
    }
}
