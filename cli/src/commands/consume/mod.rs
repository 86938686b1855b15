//! `kelda consume`: records of a topic to standard output, alone or as a member of a consumer group.

pub(super) mod decoder;
mod exec;
pub(super) mod form;
mod group;
mod handler;
mod last;
mod member;
mod outputs;
mod startable;
pub(super) mod view;
mod watchdog;
pub(super) mod writer;

use std::{
    future::poll_fn,
    io::{self, IsTerminal as _},
    pin::pin,
    task::Poll,
};

use clap::{Args, ValueEnum};
use kelda_client::{Client, Consumer, Error, Event};
use kelda_proto::v1::{
    ConsumeRequest, ErrorReason, OutOfRangePolicy, PartitionStart, StartPosition,
};
use tokio::time::timeout;

use self::{
    decoder::{Decoder, ValueOptions, Version},
    form::Form,
    group::GroupOptions,
    outputs::OutputOptions,
    writer::Writer,
};
use crate::{
    client::ClientOptions,
    commands::{
        group::QueueOptions,
        options::{filter, partition},
        worker::Membership,
    },
    failure::{Exit, Failure},
    interrupt::{self, SETTLE_MAX},
    output::{Output, closed_stdout, write_stderr},
    parse::{
        format::{Format, Located},
        start::start,
    },
};

const EXAMPLES: &str = "\
Examples:
  kelda consume orders --last 10 --follow
  kelda consume orders --from 10m --filter 'value.total > 100' -o json
  kelda consume orders --group billing --mode queue --follow --exec ./bill.sh
  kelda consume orders --group pricing --mode queue --exec ./price.sh --output invoices";

/// Read records of a topic; by default, all that it holds
///
/// With -o json each record is one object per line: topic, partition, offset, timestamp_ms, key, value, headers
/// [{key, value}]. A key or value that is not valid UTF-8 is null, and key_base64 or value_base64 has its bytes.
/// deliver_at_ms and ttl_ms are there if the record has them. With --group, it also has attempt, and last_cause: null, nacked,
/// lease_expired, member_lost, released or redriven.
///
/// Values of a topic with a schema, and its dead letters, are shown as ProtoJSON: with -o json, value is that object. A value that
/// does not fit the schema is shown as it is stored, with a note, or in value_base64 with value_error.
///
/// With --group, members share the records, and the broker remembers which are done. Without --follow, a member ends when
/// the consumer group has no lag in its topics, or with status 1 when the rest waits for a stall. After Ctrl-C or SIGTERM, it
/// finishes its running commands and leaves.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Consume {
    /// Name of the topic; a consumer group that exists knows its topics
    #[arg(required_unless_present = "group")]
    topic: Option<String>,
    /// Position to start from: earliest, latest, an offset, an age such as 10m, or a time such as @2026-01-31T12:00:00Z or
    /// @1769860800000 [default: earliest]
    #[arg(long, value_name = "POSITION", value_parser = start, allow_hyphen_values = true)]
    from: Option<StartPosition>,
    /// Start this many records before the end of each partition; --filter then selects among them
    #[arg(long, value_name = "N", conflicts_with_all = ["from", "group"])]
    last: Option<u64>,
    /// Read only this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N", value_parser = partition())]
    partitions: Vec<i32>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
    /// Wait for new records at the end instead of stopping
    #[arg(long, short)]
    follow: bool,
    /// Read only the records for which this CEL expression is true, such as 'value.total > 100 && headers["region"] == "eu"'
    ///
    /// It sees key, headers, timestamp, partition, offset and value: the message of a typed topic, otherwise JSON. With --group, it is
    /// a setting of the consumer group, which `kelda group alter` or `kelda apply` changes later; see --follow-declared-filter.
    #[arg(long, value_name = "EXPRESSION", value_parser = filter)]
    filter: Option<String>,
    #[command(flatten)]
    values: ValueOptions,
    /// Format of each record: %k key, %v or %s value, %o offset, %p partition, %t topic, %h headers, %T timestamp in ms,
    /// %K and %V length of key and value, %% percent sign; escapes: \n \r \t \0 \\ \xNN [default: %v\n]
    #[arg(long, value_name = "FORMAT", value_parser = Format::parse)]
    format: Option<Format>,
    /// What to do if the position to read is not in the log, for instance because retention deleted it; earliest and latest also
    /// continue, with a note, if compaction drops tombstones before they are read
    #[arg(long, value_enum, default_value_t = OutOfRange::Fail, value_name = "ACTION")]
    on_out_of_range: OutOfRange,
    /// Continue after damaged records that no replica has, and name them on standard error; a consumer group has this as a
    /// setting of `kelda group alter`
    #[arg(long)]
    skip_damaged: bool,
    /// Fail if the topic has another id: it was deleted and created again, so old offsets mean nothing
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
    #[command(flatten)]
    output: OutputOptions,
    #[command(flatten)]
    member: GroupOptions,
    #[command(flatten)]
    membership: Membership,
    #[command(flatten)]
    queue: QueueOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OutOfRange {
    /// Fail
    Fail,
    /// Continue at the oldest record
    Earliest,
    /// Continue at the end, with new records only
    Latest,
}

impl Consume {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let (output, output_topic) = self.output.resolve(&self.member)?;
        let form = self.form(output)?;
        if let Some(group) = self.member.group.as_ref().filter(|_| self.skip_damaged) {
            let message = format!(
                "--skip-damaged is a setting of the whole consumer group: run kelda group alter {group} --skip-damaged"
            );
            return Err(Failure::new(Exit::Usage, message));
        }
        // A worker may well start during an outage, or before its broker.
        let client = if self.follow && self.member.exec.is_some() {
            options.wait_for_broker().await?
        } else if self.follow && self.member.group.is_none() {
            options.connect_to_follow().await?
        } else {
            options.connect().await?
        };
        let decoder = Decoder::new(&client, self.values).patient(self.follow);
        if let Some(group) = &self.member.group {
            if self.max == Some(0) {
                write_stderr(
                    "warning: with --max 0, it does not join, and creates no consumer group: use kelda group create",
                );
            }
            let outlasts = self.follow && !options.is_timeout_given;
            let member = self.run_member(&client, group, form, decoder, output_topic, outlasts);
            return Box::pin(member).await;
        }
        let mut consumer = Box::pin(self.open(&client)).await.map_err(with_advice)?;
        let mut writer = Writer::new();
        let interrupted = interrupt::listen()?;
        let copied = tokio::select! {
            // Cancelled at any point: what has been gathered is whole records, and is flushed below.
            copied = self.copy(&form, &decoder, &mut consumer, &mut writer) => copied,
            // Like `head`, which has what it wanted.
            () = closed_stdout() => return Ok(()),
            Ok(()) = interrupted => {
                // A reader that stands still gets no more.
                let _ = timeout(SETTLE_MAX, writer.flush()).await;
                return Err(Failure::new(Exit::Interrupted, "interrupted"));
            }
        };
        writer.flush().await?;
        // The name was right when the stream opened.
        copied.map_err(|failure| failure.with_suspect(None))
    }

    async fn open(&self, client: &Client) -> Result<Consumer, Error> {
        let request = match self.last {
            Some(records) => last::start_before_end(client, self.request(), records).await?,
            None => self.request(),
        };
        client.consume(request).await
    }

    fn form(&self, output: Output) -> Result<Form, Failure> {
        let for_terminal = self.member.exec.is_none() && io::stdout().is_terminal();
        Form::new(output, self.format.clone(), Format::default(), for_terminal)
    }

    fn request(&self) -> ConsumeRequest {
        let policy = match self.on_out_of_range {
            OutOfRange::Fail => OutOfRangePolicy::Fail,
            OutOfRange::Earliest => OutOfRangePolicy::Earliest,
            OutOfRange::Latest => OutOfRangePolicy::Latest,
        };
        let partitions = self.partitions.iter().map(|partition| PartitionStart {
            partition: *partition,
            ..Default::default()
        });
        ConsumeRequest {
            topic: self.topic.clone().unwrap_or_default(),
            partitions: partitions.collect(),
            start: self.from,
            follow: self.follow,
            on_out_of_range: policy.into(),
            skip_damaged: self.skip_damaged,
            topic_id: self.topic_id,
            filter: self.filter.clone().unwrap_or_default(),
            ..Default::default()
        }
    }

    /// Writes records until there are no more to come, enough are written or nobody reads them.
    async fn copy(
        &self,
        form: &Form,
        decoder: &Decoder,
        consumer: &mut Consumer,
        writer: &mut Writer,
    ) -> Result<(), Failure> {
        let topic = self.topic.as_deref().unwrap_or_default();
        let mut left = self.max.unwrap_or(u64::MAX);
        while left > 0 && !writer.is_closed() {
            let Some(event) = next(consumer, writer).await? else {
                return Ok(());
            };
            match event {
                Event::Records {
                    partition, records, ..
                } => {
                    let version = Version {
                        topic_id: None,
                        number: consumer.schema_version(),
                    };
                    let mut batch = decoder.batch(topic, version);
                    for consumed in records
                        .iter()
                        .take(usize::try_from(left).unwrap_or(usize::MAX))
                    {
                        let located = Located {
                            topic,
                            partition,
                            offset: consumed.offset,
                            record: &consumed.record,
                        };
                        let decoded = batch.decode(&consumed.record).await?;
                        form.write(&located, decoded.as_ref(), None, writer.buffer());
                        writer.step().await?;
                    }
                    left = left.saturating_sub(records.len() as u64);
                }
                Event::Gap {
                    partition,
                    from_offset,
                    to_offset,
                } if from_offset == to_offset => write_stderr(&format!(
                    "note: deletions after offset {from_offset} of partition {partition} are missing: compaction has dropped their tombstones"
                )),
                Event::Gap {
                    partition,
                    from_offset,
                    to_offset,
                } => {
                    let cause = match (self.skip_damaged, self.on_out_of_range) {
                        (false, _) => "",
                        (true, OutOfRange::Fail) => ": the records in between are damaged",
                        (true, _) => ": the records in between are damaged or deleted",
                    };
                    write_stderr(&format!(
                        "note: partition {partition} continues at offset {to_offset} instead of {from_offset}{cause}"
                    ));
                }
                Event::Heartbeat { .. } | Event::PartitionsAdded { .. } | Event::End { .. } => {}
            }
        }
        Ok(())
    }
}

/// The next event. If it is not there yet, what has been gathered is written while waiting for it.
async fn next(consumer: &mut Consumer, writer: &mut Writer) -> Result<Option<Event>, Failure> {
    let mut next = pin!(consumer.next());
    if let Poll::Ready(event) = poll_fn(|context| Poll::Ready(next.as_mut().poll(context))).await {
        return event.map_err(with_advice);
    }
    writer.flush().await?;
    next.await.map_err(with_advice)
}

fn with_advice(error: Error) -> Failure {
    match error.reason() {
        Some(ErrorReason::OffsetOutOfRange | ErrorReason::DeletionsMissed) => {
            Failure::from(error).or_advise("give --on-out-of-range")
        }
        _ => error.into(),
    }
}
