//! Members of consumer groups.

use std::sync::Arc;

use kelda_client::v1::{GroupMode, GroupTopics, QueueConfig, SubscribeHello};
use kelda_client::{Job, MemberOptions, Verdict};
use serde_json::json;
use tokio::sync::{oneshot, watch};

use crate::wire::{self, Request};
use crate::{Answer, Driver, Named, say};

/// Tells a member to shut down. The member holds the receiver until it has ended.
#[derive(Clone)]
pub(crate) struct Running(watch::Sender<()>);

impl Running {
    pub(crate) async fn close(&self) {
        self.0.send_replace(());
        self.0.closed().await;
    }
}

impl Driver {
    /// Gives a member its name, and returns its run.
    pub(crate) fn add_member(
        self: &Arc<Self>,
        request: &Request,
    ) -> impl Future<Output = Answer> + use<> {
        let options = MemberOptions {
            concurrency: request.concurrency.unwrap_or(1),
            ..MemberOptions::default()
        };
        let member = self.client().member(hello(request), options);
        let (stop, mut stopped) = watch::channel(());
        self.add(request, Named::Member(Running(stop)));
        let (driver, id) = (Arc::clone(self), request.id);
        async move {
            let shutdown = async { stopped.changed().await.unwrap_or_default() };
            let member = member.on_notice(|notice| eprintln!("{notice}"));
            member.run(|job| driver.handle(id, &job), shutdown).await?;
            Ok(json!({}))
        }
    }

    fn handle(&self, id: u64, job: &Job) -> impl Future<Output = Verdict> + use<> {
        let (finish, finished) = oneshot::channel();
        let mut jobs = self.jobs.lock().expect("no panic");
        let only = &job.records[0];
        let record = wire::record_at(job.partition, only.offset, &only.record);
        say(
            &json!({"id": id, "event": "job", "job": jobs.len(), "record": record, "attempt": only.attempt}),
        );
        jobs.push(Some(finish));
        async { finished.await.unwrap_or(Verdict::Stop) }
    }

    pub(crate) fn finish(&self, request: &Request) {
        let detail = format!("the runner said {}", request.outcome);
        let verdict = match request.outcome.as_str() {
            "ack" => Verdict::Ack,
            "reject" => Verdict::Reject { detail },
            _ => Verdict::nack(detail),
        };
        let finish = self.jobs.lock().expect("no panic")[request.job].take();
        // Its member may have ended.
        let _ = finish.expect("a job is finished once").send(verdict);
    }
}

fn hello(request: &Request) -> SubscribeHello {
    let mode = GroupMode::from_str_name(&wire::constant("GROUP_MODE", &request.mode));
    let config = QueueConfig {
        lease_ms: request.lease_ms,
        attempts_max: request.attempts_max,
        retry_delay_ms: request.retry_delay_ms,
        ..QueueConfig::default()
    };
    SubscribeHello {
        group: request.group.clone(),
        topics: Some(GroupTopics {
            names: vec![request.topic.clone()],
            ..GroupTopics::default()
        }),
        mode: mode.expect("a mode").into(),
        config: (config != QueueConfig::default()).then_some(config),
        session_timeout_ms: request.session_timeout_ms.unwrap_or_default(),
        ..SubscribeHello::default()
    }
}
