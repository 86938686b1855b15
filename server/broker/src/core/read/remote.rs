//! Reads a partition that another node leads, and answers other nodes that read from this one.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future};
use kelda_consensus::peers::{CallError, PeerClient};
use kelda_machine::{catalog::Topic, consumer_group::PartitionId};
use kelda_proto::{
    internal::v1::{
        ReadRequest, ReadResponse,
        read_request::{self, Question},
    },
    rpc,
    v1::{self, ErrorReason, start_position::Position},
};
use kelda_types::{Offset, PartitionNumber, TopicId, lock::Locked as _};
use tokio::time::timeout;

use super::Reader;
use crate::{
    Bounds, Error, More, ReadBatch, Start,
    contract::offset,
    directory::TopicHandle,
    log::{Log, cold::Purpose},
    partition::Partition,
    route::LeaderCall,
};

/// How long one request waits for records; the next one follows.
const WAIT: Duration = Duration::from_secs(10);
/// The same for consumer groups, of which a node may have thousands that are idle.
const LONG_POLL_WAIT: Duration = Duration::from_secs(120);
/// Partitions of a topic whose leaders are asked at a time.
pub(crate) const LEADERS_AT_ONCE: usize = 64;

/// Reads one partition from its leader. Clones share what they have seen.
#[derive(Clone)]
pub(crate) struct RemoteReader {
    reader: Reader,
    topic: Arc<Topic>,
    number: PartitionNumber,
    seen: Arc<Mutex<Seen>>,
    /// Whether it waits for long, and then still looks for the next leader.
    pub(super) is_long_poll: bool,
}

struct Seen {
    bounds: Bounds,
    /// When the leader said so.
    updated: Instant,
}

impl RemoteReader {
    /// Asks the leader for the bounds.
    pub(crate) async fn open(
        reader: Reader,
        topic: &Arc<Topic>,
        number: PartitionNumber,
    ) -> Result<Self, Error> {
        let reader = Self {
            reader,
            topic: Arc::clone(topic),
            number,
            is_long_poll: false,
            seen: Arc::new(Mutex::new(Seen {
                bounds: Bounds::default(),
                updated: Instant::now(),
            })),
        };
        reader.resolve(Start::Latest).await?;
        Ok(reader)
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.locked()
    }

    pub(crate) fn bounds(&self) -> Bounds {
        self.seen().bounds
    }

    /// How old at most is what is known of the end. While a request waits at the leader nothing is new there, as long as
    /// that one is heard of.
    pub(crate) fn age(&self) -> Duration {
        let updated = self.seen().updated.elapsed();
        updated.min(
            self.reader
                .path
                .router
                .silence_of_leader(&self.topic, self.number),
        )
    }

    pub(super) async fn ask(&self, question: Question) -> Result<ReadResponse, Error> {
        let request = ReadRequest {
            topic: self.topic.name.clone(),
            topic_id: self.topic.id.0,
            partition: self.number.0,
            question: Some(question),
        };
        let response = self.reader.read_at_leader(&request).await;
        let mut seen = self.seen();
        seen.bounds = match &response {
            Ok(it) => Bounds {
                log_start: offset(it.log_start_offset),
                end: offset(it.end_offset),
                end_bytes: it.end_bytes,
                // The response to a clone may be older than a read that is about to be checked.
                tombstone_horizon: offset(it.tombstone_horizon).max(seen.bounds.tombstone_horizon),
            },
            &Err(Error::OffsetOutOfRange { log_start, end, .. }) => Bounds {
                log_start,
                end,
                ..seen.bounds
            },
            Err(_) => return response,
        };
        seen.updated = Instant::now();
        drop(seen);
        response
    }

    pub(crate) async fn resolve(&self, start: Start) -> Result<Offset, Error> {
        let response = self.ask(Question::Start(position(start))).await?;
        Ok(offset(response.offset))
    }

    pub(crate) async fn read(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Error> {
        let response = self.ask(Question::Fetch(read_request::Fetch {
            offset: from.into(),
            bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX),
        }));
        let mut batches = read_batches(response.await?)?;
        batches.retain(|batch| batch.base_offset < to);
        Ok(batches)
    }

    pub(crate) async fn wait(&self, more: More) -> Result<Bounds, Error> {
        let wait = if self.is_long_poll {
            LONG_POLL_WAIT
        } else {
            WAIT
        };
        while !more.is_there(self.bounds()) {
            let question = Question::Wait(read_request::Wait {
                offset: more.behind.into(),
                end_bytes: more.end_bytes,
                log_start_offset: more.log_start.map(i64::from),
                wait_ms_max: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            });
            match self.ask(question).await {
                Err(Error::NoLeader { .. }) if self.is_long_poll => {
                    self.resolve(Start::Latest).await?;
                }
                response => _ = response?,
            }
        }
        Ok(self.bounds())
    }
}

impl LeaderCall for ReadRequest {
    type Response = ReadResponse;
    type Handler = Reader;

    fn partition(&self) -> (&str, PartitionNumber) {
        (&self.topic, PartitionNumber(self.partition))
    }

    fn topic_id(&self) -> Option<TopicId> {
        Some(TopicId(self.topic_id))
    }

    fn wait_max(&self) -> Duration {
        match &self.question {
            Some(Question::Wait(wait)) => {
                Duration::from_millis(u64::from(wait.wait_ms_max.unsigned_abs()))
            }
            _ => Duration::ZERO,
        }
    }

    async fn local(
        &self,
        reader: &Reader,
        partition: &Arc<Partition>,
    ) -> Result<ReadResponse, Error> {
        reader.read_from(partition, self).await
    }

    async fn remote(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<ReadResponse, Error>, CallError> {
        let response = client.read(self.clone()).await;
        let mut response = response
            .map_err(|status| CallError::from(&status))?
            .into_inner();
        Ok(match response.error.take() {
            Some(error) => Err(read_error(&error)),
            None => Ok(response),
        })
    }
}

impl Reader {
    pub(crate) async fn read_at_leader(
        &self,
        request: &ReadRequest,
    ) -> Result<ReadResponse, Error> {
        self.path.router.call_leader(self, request).await
    }

    /// Answers another node, if this one leads the partition.
    pub async fn read_here(&self, request: &ReadRequest) -> Result<ReadResponse, Error> {
        let router = &self.path.router;
        let partition = router
            .led_here(request.partition(), request.topic_id())
            .await?;
        self.read_from(&partition, request).await
    }

    pub(super) async fn read_from(
        &self,
        partition: &Arc<Partition>,
        request: &ReadRequest,
    ) -> Result<ReadResponse, Error> {
        // Of a partition without records, a node asks only to find its leader.
        let Ok(log) = partition.log() else {
            return Ok(ReadResponse::default());
        };
        let mut reader = self.local_reader(log);
        let (mut response, mut version) = (ReadResponse::default(), None);
        match &request.question {
            Some(Question::Start(start)) => {
                response.offset = reader.resolve(from_position(start)).await?.into();
            }
            Some(Question::Session(session)) => {
                check_session(log, session)?;
                response.last_sequence = log.raft_group.last_sequence(&session.id, session.epoch);
            }
            Some(Question::Fetch(fetch)) => {
                let from = reader.resolve(Start::Offset(fetch.offset)).await?;
                let bytes_max = fetch.bytes_max.unsigned_abs() as usize;
                let reading = reader.read_versioned(from, Offset(u64::MAX), bytes_max);
                let (batches, base) = reading.await?;
                response.batches = batches.iter().map(ReadBatch::stored).collect();
                version = Some(base);
            }
            Some(Question::Wait(wait)) => {
                let more = More {
                    behind: offset(wait.offset),
                    end_bytes: wait.end_bytes,
                    log_start: wait.log_start_offset.map(offset),
                };
                // If there is none until then, the answer says so.
                if let Ok(waited) = timeout(request.wait_max(), reader.wait(more)).await {
                    waited?;
                }
            }
            Some(Question::AppendTimeOffset(from)) => {
                let from = offset(*from).max(reader.bounds().log_start);
                response.offset = from.into();
                response.append_time_ms = reader.append_time_ms(from).await?;
                response.hole_count = log.hole_count(from).boxed().await;
                response.size_bytes = log.retained_bytes();
            }
            Some(Question::SizeOffset(from)) => {
                response.size_bytes = reader.bytes_from(offset(*from)).boxed().await?;
            }
            Some(Question::LoadOffset(at)) => {
                log.cold.load(log, offset(*at), Purpose::Read).await?;
            }
            Some(Question::UrgentLoadOffset(at)) => {
                log.cold.load(log, offset(*at), Purpose::Urgent).await?;
            }
            Some(Question::Scan(scan)) => {
                let id = PartitionId::new(request.topic_id, request.partition);
                response.scanned = Some(self.scan_here(&reader, id, scan).boxed().await?);
            }
            None => return Err(Error::invalid("question", "must be given")),
        }
        let version = version.unwrap_or_else(|| log.base_version());
        response.compacted_offset = version.end.into();
        response.tombstone_horizon = version.tombstone_horizon.into();
        let bounds = reader.bounds();
        response.log_start_offset = bounds.log_start.into();
        response.end_offset = bounds.end.into();
        response.end_bytes = bounds.end_bytes;
        Ok(response)
    }

    /// Last sequence of a session in each partition where it has one.
    pub(crate) async fn last_sequences(
        &self,
        topic: &TopicHandle,
        id: &str,
        epoch: i32,
        owner: u64,
        skips_fenced: bool,
    ) -> Result<Vec<(PartitionNumber, i64)>, Error> {
        let question = Question::Session(read_request::Session {
            id: id.to_owned(),
            epoch,
            owner,
        });
        let all = (0..)
            .map(PartitionNumber)
            .take(topic.slots().len())
            .collect();
        let responses = self.read_each(topic, all, &question);
        let found = responses.map(|(number, response)| {
            let sequence = match response {
                Err(error) if skips_fenced && error.reason() == ErrorReason::ProducerFenced => None,
                response => response?.last_sequence,
            };
            Ok::<_, Error>(sequence.map(|sequence| (number, sequence)))
        });
        let found = found.try_filter_map(|found| future::ready(Ok(found)));
        let mut found: Vec<_> = found.try_collect().await?;
        found.sort_unstable();
        Ok(found)
    }
}

fn check_session(log: &Log, session: &read_request::Session) -> Result<(), Error> {
    if log.raft_group.has_other_owner(&session.id, session.owner) {
        return Err(Error::SessionNotOwned);
    }
    let reached = log.raft_group.session_epoch(&session.id);
    if let Some(current_epoch) = reached.filter(|reached| *reached > session.epoch) {
        return Err(Error::ProducerFenced {
            session: session.id.clone(),
            epoch: session.epoch,
            current_epoch,
        });
    }
    Ok(())
}

/// Decodes the error of a read or a trim. An offset out of range gets its own variant again, since callers take their bounds from it.
pub(crate) fn read_error(status: &rpc::Status) -> Error {
    let error = Error::from_peer(status);
    let range = || {
        let reply = (error.reason() == ErrorReason::OffsetOutOfRange).then(|| error.reply())?;
        Some(Error::OffsetOutOfRange {
            offset: reply.get("offset")?,
            log_start: offset(reply.get("log_start_offset")?),
            end: offset(reply.get("end_offset")?),
        })
    };
    range().unwrap_or(error)
}

pub(crate) fn position(start: Start) -> v1::StartPosition {
    let boundary = |boundary: v1::Boundary| Position::Boundary(boundary.into());
    let position = match start {
        Start::Earliest => boundary(v1::Boundary::Earliest),
        Start::Latest => boundary(v1::Boundary::Latest),
        Start::Offset(offset) => Position::Offset(offset),
        Start::Timestamp(timestamp_ms) => Position::TimestampMs(timestamp_ms),
    };
    v1::StartPosition {
        position: Some(position),
    }
}

pub(crate) fn from_position(start: &v1::StartPosition) -> Start {
    match start.position {
        Some(Position::Offset(offset)) => Start::Offset(offset),
        Some(Position::TimestampMs(timestamp_ms)) => Start::Timestamp(timestamp_ms),
        Some(Position::Boundary(boundary)) if boundary == v1::Boundary::Latest as i32 => {
            Start::Latest
        }
        Some(Position::Boundary(_)) | None => Start::Earliest,
    }
}

pub(super) fn read_batches(response: ReadResponse) -> Result<Vec<ReadBatch>, Error> {
    // Leaving one out would hide its records.
    let batches: Option<_> = response
        .batches
        .into_iter()
        .map(ReadBatch::from_stored)
        .collect();
    batches.ok_or_else(|| Error::Internal {
        detail: "the partition's leader sent a malformed batch".to_owned(),
    })
}
