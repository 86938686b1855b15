//! The call that waits for a member's news.

use std::time::Duration;

use kelda_proto::internal::v1::{GroupNews, GroupWatch, MemberStream};
use tokio::time::{Instant, sleep_until, timeout};

use super::running::{OnEnd, Running};
use crate::Error;

/// A member hears of the progress of a queue at most this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

impl Running {
    pub(super) async fn watch(
        &self,
        member: &MemberStream,
        watch: GroupWatch,
        wait: Duration,
    ) -> Result<GroupNews, Error> {
        let begun = self.change(|state, _| {
            state.is_consumed = true;
            state.group.set_stuck(member, watch.stuck);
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
        let mut progress = self.progress.subscribe();
        let calm_until = Instant::now() + PROGRESS_INTERVAL;
        loop {
            let watched = self.with_state(|state, _| {
                let revision = state.group.revision(member).ok()?;
                let news = state.watchers.entry(member.member_id.clone()).or_default();
                Some((revision, state.group.is_queue(), news.subscribe()))
            });
            let Some((revision, is_queue, mut news)) = watched else {
                return;
            };
            let is_calm = is_queue && known != 0 && Instant::now() < calm_until;
            if revision != known && !is_calm {
                return;
            }
            // All only watch.
            tokio::select! {
                _ = news.changed() => {}
                () = sleep_until(calm_until), if is_calm => {}
                _ = progress.changed(), if is_queue && !is_calm => {}
            }
        }
    }
}
