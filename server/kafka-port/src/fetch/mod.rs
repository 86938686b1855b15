//! Fetch: one long poll over many partitions, wherever they are led.
//!
//! A connection keeps a *cursor* for each partition that it reads. A cursor opens, waits and reads in a task of its own, which may
//! outlast the fetch. So a slow partition holds up no other, and an idle poll only looks its cursors up.
//!
//! `admit.rs` checks the topics, `gather.rs` runs the cursors until the response is due, and `read.rs` fills one of them.

mod admit;
mod convert;
mod cursor;
mod cursors;
mod gather;
mod read;

use std::time::Duration;

use admit::{Allowed, admit};
use convert::Format;
use cursors::Cursors;
pub(crate) use cursors::State;
use gather::{ERROR_DELAY, Gathering, Until};
use kelda_broker::Error;
use kelda_kafka::{
    ErrorCode,
    batch::Compression,
    messages::{
        FetchRequest, FetchRequestPartition, FetchRequestTopic, FetchResponse,
        FetchResponsePartition, FetchResponseTopic,
    },
};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::v1::ErrorReason;
use tokio::{task::coop::consume_budget, time::Instant};

use crate::{Call, Failure};

/// Most bytes of records in a response, and for one partition in it.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const PARTITION_BYTES_MAX: usize = 4 << 20;
/// Highest `min_bytes` that counts, since a waiting fetch holds the records that it has.
const MIN_BYTES_MAX: usize = 1 << 20;
/// Highest `max_wait_ms` that counts.
const WAIT_MAX: Duration = Duration::from_secs(60);
const ZSTD_SINCE_VERSION: i16 = 10;
/// The high watermark beside an error. Without an error, aiokafka would show it, and its program would seem to have caught up.
const UNKNOWN_OFFSET: i64 = -1;

struct Fetch<'a> {
    call: &'a Call,
    cursors: Cursors,
    until: Until,
    bytes_max: usize,
    is_read_committed: bool,
    topics: Vec<FetchResponseTopic>,
    /// The partitions that have a cursor, with the indexes of their topics and of themselves in the response.
    places: Vec<(PartitionId, usize, usize)>,
}

pub(crate) async fn fetch(call: &Call, request: FetchRequest) -> Result<FetchResponse, Failure> {
    // The other epochs continue a session. The id 0 in each response tells a client that it has none.
    if !matches!(request.session_epoch, -1 | 0) {
        let failure = call.refuse(
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
            "there are no fetch sessions: name all partitions in each fetch",
        );
        return Ok(FetchResponse {
            error_code: failure.code,
            ..Default::default()
        });
    }
    let started = Instant::now();
    let is_read_committed = is_read_committed(call, request.isolation_level)?;
    let verdicts = admit(call, &request.topics).await;
    let wait = Duration::from_millis(size(request.max_wait_ms) as u64).min(WAIT_MAX);
    let bytes_max = size(request.max_bytes).min(RESPONSE_BYTES_MAX);
    let mut fetch = Fetch {
        call,
        cursors: call.connection.fetch.take(call.authorizer.principal()),
        until: Until {
            bytes_min: size(request.min_bytes).min(bytes_max.clamp(1, MIN_BYTES_MAX)),
            deadline: started + wait,
        },
        bytes_max,
        is_read_committed,
        topics: Vec::with_capacity(verdicts.len()),
        places: Vec::new(),
    };
    for (topic, verdict) in request.topics.into_iter().zip(&verdicts) {
        fetch.add_topic(topic, verdict).await;
    }
    let topics = fetch.run().await;
    call.port.metrics.fetch_answered(started.elapsed());
    Ok(FetchResponse {
        topics,
        ..Default::default()
    })
}

/// Checks an isolation level. Both read the same records, since a log has only committed ones.
pub(crate) fn is_read_committed(call: &Call, isolation_level: i8) -> Result<bool, Failure> {
    match isolation_level {
        0 | 1 => Ok(isolation_level == 1),
        other => Err(call.refuse(
            ErrorCode::INVALID_REQUEST,
            format!("the isolation level must be 0 or 1, not {other}"),
        )),
    }
}

/// Reports the error of a partition. To readers, an invalid name or an internal topic is just an unknown topic.
pub(crate) fn read_failure(call: &Call, error: Error) -> ErrorCode {
    match error.reason() {
        ErrorReason::InvalidTopicName | ErrorReason::InvalidField => {
            call.refuse(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, error.to_string())
                .code
        }
        _ => call.failed(error).code,
    }
}

/// A negative number counts as 0.
fn size(number: i32) -> usize {
    usize::try_from(number).unwrap_or_default()
}

impl Fetch<'_> {
    async fn add_topic(&mut self, topic: FetchRequestTopic, verdict: &Result<Allowed, ErrorCode>) {
        let verdict = verdict.as_ref().map(|it| (it, self.format(&it.topic.name)));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            consume_budget().await;
            let mut answer = FetchResponsePartition {
                partition_index: asked.partition_index,
                high_watermark: UNKNOWN_OFFSET,
                aborted_transactions: self.is_read_committed.then(Vec::new),
                ..Default::default()
            };
            match verdict {
                Ok((allowed, format)) => {
                    let id = PartitionId::new(allowed.topic.id.0, asked.partition_index);
                    // A partition that is named twice gets one answer.
                    if self.cursors.is_named(id) {
                        continue;
                    }
                    match self.seek(allowed, id, asked, format) {
                        Ok(()) => self.places.push((id, self.topics.len(), partitions.len())),
                        Err(failure) => answer.error_code = failure.code,
                    }
                }
                Err(code) => answer.error_code = *code,
            }
            if answer.error_code != ErrorCode::NONE {
                self.until.at_most(ERROR_DELAY);
            }
            partitions.push(answer);
        }
        self.topics.push(FetchResponseTopic {
            name: topic.name,
            partitions,
        });
    }

    fn format(&self, topic: &str) -> Format {
        let portion = self.call.throttle.portion(topic);
        let bytes_max = self.bytes_max.min(PARTITION_BYTES_MAX) as u64;
        Format {
            bytes_max: portion.bytes.min(bytes_max) as usize,
            records_max: portion.records.max(1),
            compression: match self.call.port.config.compression {
                Compression::Zstd if self.call.header.version < ZSTD_SINCE_VERSION => {
                    Compression::None
                }
                chosen => chosen,
            },
        }
    }

    fn seek(
        &mut self,
        allowed: &Allowed,
        id: PartitionId,
        asked: &FetchRequestPartition,
        mut format: Format,
    ) -> Result<(), Failure> {
        // The cursor would find that out too, but a made-up number should not cost a task.
        if allowed.topic.partition(id.number).is_none() {
            return Err(self.call.failed(Error::UnknownPartition {
                topic: allowed.topic.name.clone(),
                partition: id.number,
                partition_count: allowed.topic.partitions.len() as u32,
            }));
        }
        format.bytes_max = format.bytes_max.min(size(asked.partition_max_bytes));
        self.cursors
            .seek(self.call, &allowed.proof, id, asked.fetch_offset, format)?;
        self.cursors.get(id).is_throttled = allowed.exceeded.is_some();
        if let Some(quota) = &allowed.exceeded {
            self.until.at_most(quota.retry_after);
        }
        Ok(())
    }

    async fn run(mut self) -> Vec<FetchResponseTopic> {
        self.cursors.sweep();
        // Some clients never change their order.
        self.places
            .sort_by_cached_key(|(id, ..)| self.cursors.rank(*id));
        let mut order: Vec<_> = self.places.iter().map(|(id, ..)| *id).collect();
        if !self.topics.is_empty() {
            Gathering::new(self.call, &mut self.cursors, &order, self.until)
                .run()
                .await;
        }
        self.fill();
        order.retain(|id| self.cursors.is_named(*id));
        Gathering::new(self.call, &mut self.cursors, &order, self.until).read_ahead();
        self.call.connection.fetch.park(self.cursors);
        self.topics
    }

    /// Moves the batches and the errors of the cursors into the response.
    fn fill(&mut self) {
        let (mut bytes, mut served) = (0, self.cursors.served);
        self.cursors.next_turn = None;
        for (place, &(id, topic_at, at)) in self.places.iter().enumerate() {
            let topic = &mut self.topics[topic_at];
            let answer = &mut topic.partitions[at];
            let cursor = self.cursors.get(id);
            if let Some(error) = cursor.failure() {
                answer.error_code = read_failure(self.call, error.clone());
                self.cursors.remove(id);
                continue;
            }
            // The cursor stays, and goes on looking for the leader.
            let Some(bounds) = cursor.bounds() else {
                let error = Error::NoLeader {
                    topic: topic.name.clone(),
                    partition: id.number,
                };
                answer.error_code = read_failure(self.call, error);
                continue;
            };
            answer.high_watermark = cursor.read_to.max(bounds.end.into());
            answer.last_stable_offset = answer.high_watermark;
            answer.log_start_offset = bounds.log_start.into();
            let has_records = cursor.ready_bytes > 0;
            if let Some(batches) =
                cursor.take(self.call, self.bytes_max.saturating_sub(bytes), bytes == 0)
            {
                // An empty batch must not take the first place from a large record.
                bytes += usize::from(has_records) * batches.len();
                served += 1;
                cursor.served = served;
                answer.records = Some(batches);
            } else if place > 0 && (has_records || cursor.has_more()) {
                // The first has had its turn, so a partition that is stuck cannot keep it.
                self.cursors.next_turn.get_or_insert(id);
            }
        }
        self.cursors.served = served;
    }
}
