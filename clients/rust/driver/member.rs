//! Members of consumer groups.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kelda_client::v1::{AssignedPartition, SubscribeHello};
use kelda_client::{Error, Job, JobContext, MemberOptions, Output, Verdict};
use serde_json::json;
use tokio::sync::oneshot;

use crate::wire::{self, Request};
use crate::{Answer, Driver, Named, say};

pub(crate) type Outcome = Result<Vec<Output>, Verdict>;

impl Driver {
    /// Gives a member its name, and returns its run.
    pub(crate) fn add_member(
        self: &Arc<Self>,
        request: &Request,
    ) -> Result<impl Future<Output = Answer> + use<>, Error> {
        let options = MemberOptions {
            concurrency: request.concurrency.unwrap_or(1),
            job_records_max: request.batch_records.unwrap_or(1),
            prefetch_records: request.prefetch_records,
            ..MemberOptions::default()
        };
        let (driver, id) = (Arc::clone(self), request.id);
        let tell = |event: &'static str| {
            move |partitions: &[AssignedPartition]| {
                let numbers = Vec::from_iter(partitions.iter().map(|it| it.partition));
                say(&json!({"id": id, "event": event, "partitions": numbers}));
            }
        };
        let member = self.client().member(hello(request)?, options);
        let mut member = member
            .on_assign(tell("assigned"))
            .on_revoke(tell("revoked"));
        if let Some(limit_ms) = request.extension_limit_ms {
            member = member.extension_limit(Some(Duration::from_millis(limit_ms)));
        }
        let handle = move |job: Job, context| driver.handle(id, &job, context);
        let verdict = |outcome: Outcome| outcome.err().unwrap_or(Verdict::Ack);
        let member = Arc::new(match request.transform {
            Some(true) => member.spawn_transform(handle),
            _ => member.spawn(move |job, context| handle(job, context).map(verdict)),
        });
        self.add(request, Named::Member(Arc::clone(&member)));
        let is_watched = request.unwatched != Some(true);
        Ok(async move {
            if is_watched {
                member.ended().await?;
            }
            Ok::<_, Error>(json!({}))
        })
    }

    fn handle(
        &self,
        id: u64,
        job: &Job,
        context: JobContext,
    ) -> impl Future<Output = Outcome> + use<> {
        let (finish, mut finished) = oneshot::channel();
        let mut jobs = self.jobs.lock().expect("no panic");
        let (number, first) = (jobs.len(), &job.records[0]);
        let records = job
            .records
            .iter()
            .map(|it| wire::record_at(job.partition, it.offset, &it.record));
        let records = Vec::from_iter(records);
        let cause = context.last_cause(first.offset).map(|it| it.as_str_name());
        let cause = cause.map(|it| it.trim_start_matches("REDELIVERY_CAUSE_").to_lowercase());
        say(&json!({
            "id": id, "event": "job", "job": number, "record": records[0], "records": records,
            "attempt": first.attempt, "epoch": context.epoch(), "last_cause": cause,
        }));
        jobs.push(Some(finish));
        async move {
            tokio::select! {
                // The verdict stays in its channel.
                verdict = &mut finished => return verdict.unwrap_or(Err(Verdict::Stop)),
                _ = context.stopped() => say(&json!({"id": id, "event": "stop", "job": number})),
            }
            finished.await.unwrap_or(Err(Verdict::Stop))
        }
    }

    pub(crate) fn finish(&self, request: Request) {
        let detail = format!("the runner said {}", request.outcome);
        let verdict = match request.outcome.as_str() {
            "ack" => Ok(request.outputs.into_iter().map(Output::from).collect()),
            "reject" => Err(Verdict::Reject { detail }),
            _ => Err(match request.delay_ms {
                Some(delay_ms) => Verdict::nack_after(detail, Duration::from_millis(delay_ms)),
                None => Verdict::nack(detail),
            }),
        };
        let finish = self.jobs.lock().expect("no panic")[request.job].take();
        // Its member may have ended.
        let _ = finish.expect("a job is finished once").send(verdict);
    }
}

fn hello(request: &Request) -> Result<SubscribeHello, Error> {
    Ok(SubscribeHello {
        group: request.group.clone(),
        topics: request.group_topics(),
        mode: request.group_mode()?,
        config: request.queue_config(),
        follow_declared_filter: request.follow_declared_filter == Some(true),
        session_timeout_ms: request.session_timeout_ms.unwrap_or_default(),
        processing_timeout_ms: request.processing_timeout_ms.unwrap_or_default(),
        revoke_timeout_ms: request.revoke_timeout_ms.unwrap_or_default(),
        instance_id: request.instance_id.clone().unwrap_or_default(),
        filter: request.filter.clone().unwrap_or_default(),
        ..SubscribeHello::default()
    })
}
