//! `GET /topics/TOPIC`: a `Consume` stream as lines of JSON or as server-sent events.
//!
//! This file opens the stream, `body` pulls its messages as fast as the client reads, and `writer` turns them into text.

mod body;
mod writer;

use std::collections::{BTreeMap, BTreeSet};

use http::{HeaderMap, Response};
use kelda_connect::Messages;
use kelda_proto::{
    position,
    v1::{
        ConsumeRequest, ConsumeResponse, ConsumeStarted, OutOfRangePolicy, PartitionStart,
        StartPosition, consume_response::Event,
    },
};
use kelda_types::parse::text::clean;
use tonic::{Status, body::Body};

use self::writer::Writer;
use crate::{
    call::{Caller, decode, unexpected},
    decoder::Decoder,
    output::Style,
    query::{Query, count, parsed, start_or_age},
};

/// Says where a response starts, for a client that gets no record.
pub(crate) const POSITION_HEADER: &str = "kelda-position";

const CONSUME: &str = "/kelda.v1.ConsumeService/Consume";
const PARAMETERS: &[&str] = &[
    "from",
    "last",
    "partition",
    "max",
    "follow",
    "format",
    "on_out_of_range",
    "skip_damaged",
    "filter",
    "raw",
    "emit_defaults",
];
const POLICIES: [(&str, OutOfRangePolicy); 3] = [
    ("fail", OutOfRangePolicy::Fail),
    ("earliest", OutOfRangePolicy::Earliest),
    ("latest", OutOfRangePolicy::Latest),
];
/// A client that stops reading keeps a few such messages in memory.
const MESSAGE_BYTES_MAX: i32 = 64 << 10;

/// A checked request to read.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) request: ConsumeRequest,
    last: Option<i64>,
    records_max: u64,
    style: Style,
    /// The position in `Last-Event-ID`.
    last_id: Option<String>,
    is_raw: bool,
    emits_defaults: bool,
}

/// Where a read starts.
enum Start {
    Everywhere(StartPosition),
    Resumed(u64, BTreeMap<u32, u64>),
}

impl Read {
    pub(crate) fn parse(
        topic: &str,
        query: &str,
        headers: &HeaderMap,
        now_ms: i64,
    ) -> Result<Self, Status> {
        let query = Query::parse(query, PARAMETERS)?;
        query.not_both("last", "from")?;
        let mut last = query.get("last", count)?;
        let mut start = query.get("from", |it| Start::parse(it, now_ms))?;
        // An `EventSource` reconnects to its first URL, so the header wins.
        let last_id = headers.get("last-event-id").filter(|it| !it.is_empty());
        if let Some(id) = last_id {
            start = Some(parsed("Last-Event-ID", id.as_bytes(), Start::resumed)?);
            last = None;
        }
        let start = start.unwrap_or_else(|| Start::Everywhere(StartPosition::earliest()));
        Ok(Self {
            request: ConsumeRequest {
                topic: topic.to_owned(),
                follow: query.flag("follow")?,
                on_out_of_range: query
                    .choice("on_out_of_range", &POLICIES)?
                    .unwrap_or_default()
                    .into(),
                skip_damaged: query.flag("skip_damaged")?,
                filter: query.filter()?,
                message_bytes_max: MESSAGE_BYTES_MAX,
                ..start.request(BTreeSet::from_iter(query.list("partition", count)?))
            },
            last,
            records_max: query.get("max", count)?.unwrap_or(u64::MAX),
            style: Style::parse(&query, headers)?,
            last_id: last_id.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned()),
            is_raw: query.flag("raw")?,
            emits_defaults: query.flag("emit_defaults")?,
        })
    }

    pub(crate) async fn run(mut self, caller: Caller) -> Result<Response<Body>, Status> {
        let (style, last_id) = (self.style, self.last_id.take());
        let started = self.start(caller).await;
        started.or_else(|status| style.refuse(status, last_id.as_deref()))
    }

    /// Responds once the stream has started, so that an early error has its HTTP status.
    async fn start(mut self, caller: Caller) -> Result<Response<Body>, Status> {
        if let Some(last) = self.last {
            self.start_before_end(caller.clone(), last).await?;
        }
        let decoder = (!self.is_raw).then(|| Decoder::new(caller.clone(), self.emits_defaults));
        let (messages, started) = open(caller, &self.request).await?;
        let writer = Writer::new(self.style.format, &self.request, &started);
        let position = writer.short_position();
        let body = body::new(messages, writer, decoder, self.records_max);
        let mut response = self.style.response(body);
        let headers = response.headers_mut();
        if let Some(position) = position {
            headers.insert(
                POSITION_HEADER,
                position.try_into().expect("a position is ASCII"),
            );
        }
        Ok(response)
    }

    /// The first message of a stream from the start has both ends of each partition, and needs no further permission.
    async fn start_before_end(&mut self, caller: Caller, records: i64) -> Result<(), Status> {
        let probe = ConsumeRequest {
            message_bytes_max: 1,
            filter: String::new(),
            ..self.request.clone()
        };
        let (_, started) = open(caller, &probe).await?;
        let starts = started.positions.iter().map(|it| {
            let offset = it.end_offset - records;
            partition_start(it.partition, (offset > it.next_offset).then_some(offset))
        });
        self.request.partitions = starts.collect();
        self.request.topic_id = Some(started.topic_id);
        Ok(())
    }
}

impl Start {
    fn parse(text: &str, now_ms: i64) -> Result<Self, String> {
        if text.contains('=') {
            return Self::resumed(text);
        }
        start_or_age(text, now_ms).map(Self::Everywhere)
    }

    fn resumed(text: &str) -> Result<Self, String> {
        let expected = "expected the position of an earlier response, such as 7:0=120,1=88";
        let (topic_id, offsets) = position::parse(clean(text)).ok_or(expected)?;
        Ok(Self::Resumed(topic_id, offsets))
    }

    /// Reads these partitions, or all. One that a position does not name may be new, so it is read from its first record.
    fn request(self, mut partitions: BTreeSet<i32>) -> ConsumeRequest {
        let (start, topic_id, offsets) = match self {
            Self::Everywhere(start) => (Some(start), None, BTreeMap::new()),
            Self::Resumed(topic_id, offsets) => (None, Some(topic_id), offsets),
        };
        let all_partitions = partitions.is_empty();
        if all_partitions {
            partitions.extend(offsets.keys().map(|it| it.cast_signed()));
        }
        let partitions = partitions.into_iter().map(|partition| {
            let offset = offsets.get(&partition.cast_unsigned());
            partition_start(partition, offset.map(|it| it.cast_signed()))
        });
        ConsumeRequest {
            start,
            topic_id,
            all_partitions,
            partitions: partitions.collect(),
            ..ConsumeRequest::default()
        }
    }
}

fn partition_start(partition: i32, offset: Option<i64>) -> PartitionStart {
    PartitionStart {
        partition,
        start: offset.map(StartPosition::at),
        ..PartitionStart::default()
    }
}

async fn open(
    caller: Caller,
    request: &ConsumeRequest,
) -> Result<(Messages, ConsumeStarted), Status> {
    let mut messages = caller.open(CONSUME, request).await?;
    let first: ConsumeResponse = decode(messages.next().await?.ok_or_else(unexpected)?)?;
    match first.event {
        Some(Event::Started(started)) => Ok((messages, started)),
        _ => Err(unexpected()),
    }
}
