//! `kelda bench queue`.

use std::time::Instant;

use clap::{Args, value_parser};
use kelda_client::{Job, MemberOptions, Producer, ProducerOptions};
use kelda_proto::v1::GroupMode;

use super::{
    options::TopicOptions,
    payload,
    produce::positive,
    report::{Report, Tally},
    workers::Workers,
};
use crate::{
    arguments::block_on, client::ClientOptions, failure::Failure, interrupt::SETTLE_MAX,
    output::OutputOption, parse::size::size_at_least_one,
};

/// Measure how fast workers settle the backlog of a queue
///
/// It writes the records first. Its consumer group, bench-ID, is deleted at the end.
///
/// JSON: as for bench produce, without latency.
#[derive(Debug, Args)]
pub(crate) struct Queue {
    #[command(flatten)]
    topic: TopicOptions,
    /// Size of a record's value
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = size_at_least_one)]
    record_bytes: usize,
    /// Number of records to write and settle
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = positive)]
    count: usize,
    /// Members of the consumer group, each with its own connection
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = value_parser!(u16).range(1..=1000))]
    workers: u16,
    /// Records that a worker holds at a time
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = positive)]
    prefetch: usize,
    #[command(flatten)]
    output: OutputOption,
}

impl Queue {
    pub(super) fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        block_on(async {
            let client = super::connect(options).await?;
            self.topic.prepare(&client).await?;
            let producer =
                Box::pin(client.producer(&self.topic.topic, ProducerOptions::default())).await?;
            let workers = Workers::new(options, &self.topic.topic, GroupMode::Queue)?;
            let report = workers.run(&client, async |it| {
                Box::pin(self.measure(&producer, it)).await
            });
            let report = report.await;
            // It is still open only after a failure, which the report has.
            let _ = producer.close_within(SETTLE_MAX).await;
            report?.finish(self.output.output)
        })
    }

    async fn measure(
        &self,
        producer: &Producer,
        workers: &mut Workers<'_>,
    ) -> Result<Report, Failure> {
        let options = MemberOptions {
            job_records_max: self.prefetch,
            prefetch_records: Some(0),
            ..MemberOptions::default()
        };
        // So the consumer group starts before the backlog, and its creation is not measured.
        workers.join(1, options, |_, _| {}).await?;
        workers.leave().await?;
        let record = payload::record(self.record_bytes, 1, false);
        for _ in 0..self.count {
            producer.post(&record).await?;
        }
        producer.close().await?;

        let started = Instant::now();
        workers.join(self.workers.into(), options, count).await?;
        let tally = workers.finish(self.count as u64).await?;
        Ok(tally.report(started.elapsed()))
    }
}

fn count(job: &Job, tally: &mut Tally) {
    let values = job.records.iter().filter_map(|it| it.record.value.as_ref());
    tally.count(
        job.records.len() as u64,
        values.map(|it| it.len() as u64).sum(),
    );
}
