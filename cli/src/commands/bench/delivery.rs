//! `kelda bench delivery`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::{Args, ValueEnum, value_parser};
use kelda_client::{Job, MemberOptions, Producer, ProducerOptions};
use kelda_proto::v1::{GroupMode, Header, LogRecord};

use super::{
    options::TopicOptions,
    payload,
    produce::seconds,
    report::{Report, Tally, Window},
    workers::Workers,
};
use crate::{
    arguments::block_on,
    client::ClientOptions,
    failure::Failure,
    interrupt::SETTLE_MAX,
    output::OutputOption,
    parse::{duration::duration, size::size_at_least_one},
};

/// Measure the time from sending a record to its delivery in a consumer group, at a steady rate
///
/// Its consumer group, bench-ID, has one member, and is deleted at the end.
///
/// JSON: as for bench produce.
#[derive(Debug, Args)]
pub(crate) struct Delivery {
    #[command(flatten)]
    topic: TopicOptions,
    /// Mode of the consumer group
    #[arg(long, value_enum, default_value_t = Mode::Queue)]
    mode: Mode,
    /// Size of a record's value
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = size_at_least_one)]
    record_bytes: usize,
    /// Records per second
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Seconds to measure
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = seconds)]
    seconds: f64,
    /// How long to run before the measurement
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration)]
    warm_up: Duration,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    Queue,
    Log,
}

/// Carries the time of sending in a header. Its name keeps the records of other producers out of the count.
#[derive(Clone)]
struct Stamps {
    name: String,
    origin: Instant,
}

impl Delivery {
    pub(super) fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let mode = match self.mode {
            Mode::Queue => GroupMode::Queue,
            Mode::Log => GroupMode::Log,
        };
        block_on(async {
            let client = super::connect(options).await?;
            self.topic.prepare(&client).await?;
            let producer =
                Box::pin(client.producer(&self.topic.topic, ProducerOptions::default())).await?;
            let workers = Workers::new(options, &self.topic.topic, mode)?;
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
        let stamps = Stamps {
            name: workers.group().to_owned(),
            origin: Instant::now(),
        };
        let (reader, bytes) = (stamps.clone(), self.record_bytes as u64);
        let count = move |job: &Job, tally: &mut Tally| {
            for record in &job.records {
                reader.count(&record.record, bytes, tally);
            }
        };
        workers.join(1, MemberOptions::default(), count).await?;

        let mut record = payload::record(self.record_bytes, 1, false);
        let window = Window::after(self.warm_up, Duration::from_secs_f64(self.seconds));
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / self.rate);
        loop {
            // The time of sending decides whether a record is measured, so that the latest deliveries count, too.
            let due = ticks.tick().await.into_std();
            record.headers = vec![stamps.header(window.contains(due))];
            producer.post(&record).await?;
            if window.is_over(Instant::now()) {
                break;
            }
        }
        let sent = producer.close().await?.acknowledged;
        Ok(workers.finish(sent).await?.report(window.length()))
    }
}

impl Stamps {
    fn header(&self, is_measured: bool) -> Header {
        let nanoseconds = (self.origin.elapsed().as_nanos() as u64).to_le_bytes();
        let value: &[u8] = if is_measured { &nanoseconds } else { &[] };
        Header {
            key: self.name.clone(),
            value: Bytes::copy_from_slice(value),
            null_value: false,
        }
    }

    fn count(&self, record: &LogRecord, bytes: u64, tally: &mut Tally) {
        let Some(header) = record.headers.iter().find(|it| it.key == self.name) else {
            return;
        };
        match header.value.first_chunk() {
            Some(nanoseconds) => {
                let sent = Duration::from_nanos(u64::from_le_bytes(*nanoseconds));
                tally.count(1, bytes);
                tally.latency(self.origin.elapsed().saturating_sub(sent));
            }
            None => tally.count_unmeasured(1, bytes),
        }
    }
}
