//! `kelda produce`: lines to records of a topic.

mod documents;
mod encoder;
mod encoding;
mod format;
mod input;
mod json;
mod lines;
mod notes;
mod progress;
mod record;
mod send;
mod summary;
mod text;
mod unique;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use bytes::Bytes;
use clap::{Args, ValueEnum};
use kelda_client::{Client, Producer, ProducerOptions};
use kelda_proto::{
    limits::BATCH_BYTES_DEFAULT,
    v1::{Acks as WireAcks, AddJobRequest, Header},
};
use tokio::time::timeout;

pub(super) use self::text::to_utf8;
use self::{
    encoder::Encoder,
    format::{Format, Reading},
    input::Input,
    progress::Progress,
    record::Template,
    send::send,
    summary::{Counts, Stop},
};
use crate::{
    client::ClientOptions,
    commands::options::{Compression, milliseconds},
    failure::{Exit, Failure},
    interrupt::{self, SETTLE_MAX},
    output::OutputOption,
    parse::{
        duration::duration, format::unescape, header::header, size::size_at_least_one,
        start::due_time,
    },
    trace::TraceContext,
};

/// Write a value, or lines of text, as records to a topic, and wait until all are acknowledged
///
/// Each line, without its line feed, is the value of a record. Stops at the first failure. A summary goes to standard
/// error, or with -o json to standard output: topic, sent, acknowledged, failed (not written, or not known to be
/// written), seconds, bytes (of keys and values sent), throttled_seconds (only if a quota slowed it), error.
///
/// On a topic with a schema, each value is a message in ProtoJSON. It may span lines, and an array has one record per element.
///
/// With --input-format json each line is a whole record, as `kelda consume -o json` writes it. Then --key, --delay,
/// --deliver-at and --ttl apply to the records that have no key or no such time, and --header adds to their headers.
///
/// Records continue the trace in the variables TRACEPARENT and TRACESTATE, unless they have their own.
#[derive(Debug, Args)]
pub(crate) struct Produce {
    /// Name of the topic
    topic: String,
    /// The value of a single record, instead of standard input; on a topic with a schema, a message in ProtoJSON
    #[arg(conflicts_with = "file", allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Read this file instead of standard input
    #[arg(long, short = 'F', value_name = "FILE")]
    file: Option<PathBuf>,
    /// How to read the input
    #[arg(long, short, value_enum, default_value_t = Format::Bytes, value_name = "FORMAT")]
    input_format: Format,
    /// Values are binary, not ProtoJSON: the whole input is one value, unless --input-format is json
    #[arg(long, conflicts_with = "key_separator")]
    raw: bool,
    /// Key of every record
    #[arg(long, short, value_name = "KEY")]
    key: Option<String>,
    /// Separator between key and value in a line, such as \t for a tab; a line without it gets the key of --key, or none
    #[arg(long, short = 'K', value_name = "SEPARATOR", value_parser = separator)]
    key_separator: Option<Bytes>,
    /// Header of every record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// Queues get each record this long after its line was read, by this machine's clock; other readers get it at once
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>, conflicts_with = "deliver_at")]
    delay: Option<i64>,
    /// Queues get the records at this time, such as 2026-01-31T12:00:00Z; other readers get them at once
    #[arg(long, value_name = "TIME", value_parser = due_time)]
    deliver_at: Option<i64>,
    /// Queues drop a record instead of delivering it, after it has been due for this long; with a key index, its key is deleted then
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>)]
    ttl: Option<i64>,
    /// Write all records to this partition [default: by key; without keys, each batch goes to the next partition]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u32).range(..=i64::from(i32::MAX)))]
    partition: Option<u32>,
    /// With --input-format json: write each record to the partition that its line names
    #[arg(long, conflicts_with = "partition")]
    keep_partitions: bool,
    /// When to acknowledge: quorum (or all), after fsync on a majority of the replicas; none, once in the broker's memory
    #[arg(long, value_enum, default_value_t = Acks::Quorum, value_name = "ACKS")]
    acks: Acks,
    /// Compression of batches
    #[arg(long, value_enum, default_value_t = Compression::None, value_name = "KIND")]
    compression: Compression,
    /// Maximum size of a batch before compression
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = batch_size)]
    batch_bytes: usize,
    /// How long to retry until a record is acknowledged, across lost connections, broker restarts and a missing grant [default: 30s, and longer on a slow link]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    delivery_timeout: Option<Duration>,
    /// Fail if the topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
    /// Add a single job, unless one with this key waits or runs in the queue --group; JSON: topic, added, partition, offset
    #[arg(long, value_name = "KEY", requires = "group", conflicts_with_all = ["partition", "keep_partitions", "topic_id", "acks"])]
    unique_key: Option<String>,
    /// The queue that runs the job of --unique-key; `kelda group create` makes one
    #[arg(long, short, value_name = "NAME", requires = "unique_key")]
    group: Option<String>,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Acks {
    // Kafka's name for its strongest acknowledgement.
    #[value(alias = "all")]
    Quorum,
    None,
}

impl Produce {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        self.check()?;
        let input = match &self.value {
            // As in other programs, a dash stands for standard input.
            Some(value) if value != "-" => Input::argument(value),
            _ => Input::open(self.file.as_deref())?,
        };
        let client = options.connect().await?;
        let (producer, encoder) = Box::pin(self.open(&client)).await?;
        let reading = Reading {
            format: self.input_format,
            is_raw: self.raw,
            template: self.template(),
            encoder,
        };
        if let Some(job) = self.unique_job() {
            producer.close().await?;
            let adding = unique::add(&client, job, input.read(reading), self.output.output);
            return Box::pin(adding).await;
        }
        let mut progress = Progress::new(input.bytes);
        let mut counts = Counts::start();
        let mut interrupted = interrupt::listen()?;
        let stop = tokio::select! {
            // Cancelled only to end: what was posted is counted by the producer, the rest was never sent.
            stop = send(
                input.read(reading),
                &producer,
                self.refusal_time_max(options),
                &mut counts,
                &mut progress,
            ) => stop,
            Ok(()) = &mut interrupted => Stop::Interrupted,
        };
        // A failure shows in the summary too, where it is counted.
        let settled = if matches!(stop, Stop::Interrupted) {
            let _ = timeout(SETTLE_MAX, producer.flush()).await;
            stop
        } else {
            tokio::select! {
                _ = producer.flush() => stop,
                Ok(()) = interrupted => Stop::Interrupted,
            }
        };
        progress.finish();
        let summary = producer.summary();
        // The summary reports the records without an ack, so the producer need not log them.
        let _ = producer.close_within(Duration::ZERO).await;
        counts
            .end(&self.topic, summary, settled)
            .finish(self.output.output)
    }

    fn unique_job(&self) -> Option<AddJobRequest> {
        Some(AddJobRequest {
            topic: self.topic.clone(),
            group: self.group.clone()?,
            unique_key: self.unique_key.clone()?,
            ..Default::default()
        })
    }

    /// The encoder is for a topic with a schema.
    async fn open(&self, client: &Client) -> Result<(Producer, Option<Encoder>), Failure> {
        let mut options = self.producer_options();
        let producer = client.producer(&self.topic, options.clone()).await?;
        if producer.schema_version() == 0 {
            return Ok((producer, None));
        }
        producer.close().await?;
        let encoder = Encoder::new(client.clone(), self.topic.clone()).await?;
        // A producer would go on in a new topic of this name, where the encoder's bytes may mean something else.
        options.topic_id = options.topic_id.or(Some(encoder.topic_id));
        Ok((client.producer(&self.topic, options).await?, Some(encoder)))
    }

    /// Refuses the flags that would have no effect on this input format.
    fn check(&self) -> Result<(), Failure> {
        let is_json = self.input_format == Format::Json;
        let mistake = if is_json && self.key_separator.is_some() {
            "--key-separator and --input-format json cannot be combined: a line of JSON has its key in \"key\""
        } else if !is_json && self.keep_partitions {
            "--keep-partitions needs --input-format json: other lines name no partition"
        } else if self.raw && self.input_format == Format::Text {
            "--raw and --input-format text cannot be combined: a binary value is no text"
        } else {
            return Ok(());
        };
        Err(Failure::new(Exit::Usage, mistake))
    }

    /// How long a line waits for a grant that was removed while the command runs.
    fn refusal_time_max(&self, options: &ClientOptions) -> Duration {
        if options.is_timeout_given {
            return self.delivery_timeout().min(options.timeout);
        }
        self.delivery_timeout()
    }

    fn delivery_timeout(&self) -> Duration {
        self.delivery_timeout
            .unwrap_or(kelda_client::soft_timeout(30))
    }

    fn producer_options(&self) -> ProducerOptions {
        ProducerOptions {
            partition: self.partition,
            acks: match self.acks {
                Acks::Quorum => WireAcks::Quorum,
                Acks::None => WireAcks::None,
            },
            compression: self.compression.into(),
            batch_bytes: self.batch_bytes,
            delivery_timeout: self.delivery_timeout(),
            // --timeout limits it.
            ack_timeout: Duration::MAX,
            topic_id: self.topic_id,
            ..ProducerOptions::default()
        }
    }

    fn template(&self) -> Template {
        Template {
            key: self.key.clone().map(Bytes::from),
            separator: self.key_separator.clone(),
            headers: self.headers.clone(),
            trace: TraceContext::of_environment(),
            delay_ms: self.delay,
            deliver_at_ms: self.deliver_at,
            ttl_ms: self.ttl,
            keeps_partitions: self.keep_partitions,
        }
    }
}

fn separator(text: &str) -> Result<Bytes, String> {
    unescape(text).and_then(|bytes| {
        if bytes.is_empty() {
            Err("must not be empty".to_owned())
        } else {
            Ok(bytes)
        }
    })
}

fn batch_size(text: &str) -> Result<usize, String> {
    let fits = |bytes: &usize| *bytes <= BATCH_BYTES_DEFAULT;
    let size = size_at_least_one(text)?;
    Some(size)
        .filter(fits)
        .ok_or_else(|| format!("must be at most {BATCH_BYTES_DEFAULT}"))
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn only_the_default_delivery_timeout_is_extended_on_a_slow_link() {
        let timeout_of = |line: &str| {
            let command = Produce::augment_args(Command::new("produce"));
            let produce = Produce::from_arg_matches(&command.get_matches_from(line.split(' ')));
            produce.unwrap().producer_options().delivery_timeout
        };
        assert_eq!(timeout_of("produce t"), kelda_client::soft_timeout(30));
        assert_eq!(
            timeout_of("produce t --delivery-timeout 30s"),
            Duration::from_secs(30)
        );
    }
}
