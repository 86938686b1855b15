//! The calls of Kafka's clients. A join and a sync wait here for the other members.

use kelda_machine::consumer_group::needs_cleanup;
use kelda_proto::internal::v1::{
    ClassicRefusal, ClassicRequest, ClassicResponse, classic_request::Action,
};
use tokio::time::{Instant, timeout_at};

use super::{Tenure, calls::ConsumerGroupCall, running::Running};
use crate::{Error, consumer_groups::wire::Header};

impl ConsumerGroupCall for ClassicRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        let (deadline, mut has_waited) = (Instant::now() + header.wait_max(), false);
        let response = loop {
            let served = running.change(|state, catalog| {
                let response = state.group.serve_classic(self, has_waited, catalog);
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
