//! The calls of Kafka's clients. A join and a sync wait here for the other members.

use kelda_machine::consumer_group::needs_cleanup;
use kelda_proto::internal::v1::{
    ClassicRefusal, ClassicRequest, ClassicResponse, classic_request::Action,
};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

use super::{Tenure, calls::ConsumerGroupCall, running::Running};
use crate::{Error, consumer_groups::wire::Header};

impl ConsumerGroupCall for ClassicRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        let mut turn = running.shares.turn_to_add(added_bytes(self)).await;
        let (deadline, mut has_waited) = (Instant::now() + header.wait_max(), false);
        let response = loop {
            let served = running.change(|state, catalog| {
                let response = state.group.serve_classic(self, has_waited, catalog);
                if !has_waited
                    && !state.group.is_queue()
                    && matches!(self.action, Some(Action::Join(_)))
                {
                    running.note_worker(&mut state.group, catalog, header.consumer);
                }
                response.ok_or_else(|| {
                    state
                        .watchers
                        .entry(member_id(self))
                        .or_default()
                        .subscribe()
                })
            });
            let mut news = match served {
                Ok(response) => break response,
                Err(news) => news,
            };
            // The other members need a turn to end this wait.
            if let Some(_turn) = turn.take() {
                running.commit().await;
            }
            if timeout_at(deadline, news.changed()).await.is_err() {
                break ClassicResponse {
                    refusal: ClassicRefusal::Rebalancing.into(),
                    ..ClassicResponse::default()
                };
            }
            has_waited = true;
        };
        running.commit().await;
        Ok(response)
    }
}

/// The most that a call adds to the table, beside rows of a fixed size.
fn added_bytes(request: &ClassicRequest) -> usize {
    match &request.action {
        Some(Action::Join(_) | Action::Sync(_)) => request.encoded_len(),
        Some(Action::Commit(commit)) => commit.offsets.iter().map(|it| it.metadata.len()).sum(),
        _ => 0,
    }
}

fn member_id(request: &ClassicRequest) -> String {
    let id = match &request.action {
        Some(Action::Join(join)) => join.member.as_ref().map(|it| &it.member_id),
        _ => request.caller.as_ref().map(|it| &it.member_id),
    };
    id.cloned().unwrap_or_default()
}

impl Tenure {
    /// Whether a consumer group must run, so that it can clean up after Kafka's clients.
    pub(super) fn needs_cleanup(&self, name: &str) -> bool {
        self.table.table().rows(name).is_some_and(needs_cleanup)
    }
}
