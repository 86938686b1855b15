//! ListOffsets: the start or the end of a partition, or a record by its timestamp. Each answer is that of a confirmed leader.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_broker::{Error, Proof, Reader, TimedOffset, may};
use kelda_kafka::{
    ErrorCode,
    batch::NO_TIMESTAMP,
    messages::{
        ListOffsetsRequest, ListOffsetsRequestPartition, ListOffsetsResponse,
        ListOffsetsResponsePartition, ListOffsetsResponseTopic,
    },
};
use kelda_types::{Offset, PartitionNumber};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};

use crate::{
    Call, Failure,
    fetch::{is_read_committed, read_failure},
};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const HIGHEST: i64 = -3;
const HIGHEST_SINCE_VERSION: i16 = 7;

/// Partitions whose leaders are asked at a time. Those without a leader keep their places until [`LEADER_TIMEOUT`].
const PARTITIONS_AT_ONCE: usize = 512;
/// Searches by time at a time. Each reads a batch.
const SEARCHES_AT_ONCE: usize = 4;
/// A partition without a leader delays the answers about the others by at most this.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Less than clients wait by default, so that they get the finished answers and ask again only for the rest.
const TIMEOUT: Duration = Duration::from_secs(20);

struct Lookup<'a> {
    call: &'a Call,
    reader: Reader,
    searches: Semaphore,
    deadline: Instant,
    /// How many times the request names each partition.
    mentions: HashMap<(&'a str, i32), usize>,
}

pub(crate) async fn list_offsets(
    call: &Call,
    request: ListOffsetsRequest,
) -> Result<ListOffsetsResponse, Failure> {
    is_read_committed(call, request.isolation_level)?;
    let mut lookup = Lookup {
        call,
        reader: call.port.broker.reader().for_client(call.client.clone()),
        searches: Semaphore::new(SEARCHES_AT_ONCE),
        deadline: Instant::now() + TIMEOUT,
        mentions: HashMap::new(),
    };
    let (mut proofs, mut topics, mut places) = (Vec::new(), Vec::new(), Vec::new());
    for (topic_at, topic) in request.topics.iter().enumerate() {
        let proof = Proof::<may::Describe>::for_name(&call.authorizer, &topic.name).await;
        proofs.push(proof.map_err(|error| call.failed(error).code));
        for (at, partition) in topic.partitions.iter().enumerate() {
            *lookup
                .mentions
                .entry((&topic.name, partition.partition_index))
                .or_default() += 1;
            places.push((topic_at, at));
        }
        topics.push(ListOffsetsResponseTopic {
            name: topic.name.clone(),
            partitions: vec![ListOffsetsResponsePartition::default(); topic.partitions.len()],
        });
    }
    let answers = stream::iter(places).map(|(topic_at, at)| {
        let answering = lookup.answer(&proofs[topic_at], &request.topics[topic_at].partitions[at]);
        answering.map(move |answer| (topic_at, at, answer))
    });
    let mut answers = answers.buffer_unordered(PARTITIONS_AT_ONCE).boxed();
    while let Some((topic_at, at, answer)) = answers.next().await {
        topics[topic_at].partitions[at] = answer;
    }
    for topic in &mut topics {
        let mut answered = HashSet::new();
        topic
            .partitions
            .retain(|it| answered.insert(it.partition_index));
    }
    Ok(ListOffsetsResponse {
        topics,
        ..Default::default()
    })
}

impl Lookup<'_> {
    async fn answer(
        &self,
        proof: &Result<Proof<may::Describe>, ErrorCode>,
        asked: &ListOffsetsRequestPartition,
    ) -> ListOffsetsResponsePartition {
        let finding = async {
            let proof = proof.as_ref().map_err(|code| *code)?;
            self.check(proof.name(), asked).map_err(|it| it.code)?;
            let found = timeout_at(self.deadline, self.find(proof, asked)).await;
            found
                .unwrap_or(Err(Error::DeadlineExceeded))
                .map_err(|error| read_failure(self.call, error))
        };
        let mut answer = ListOffsetsResponsePartition {
            partition_index: asked.partition_index,
            ..Default::default()
        };
        match finding.await {
            Ok(Some(found)) => {
                (answer.offset, answer.timestamp) = (found.offset, found.timestamp_ms);
            }
            Ok(None) => {}
            Err(code) => answer.error_code = code,
        }
        answer
    }

    fn check(&self, topic: &str, asked: &ListOffsetsRequestPartition) -> Result<(), Failure> {
        let (partition, timestamp, version) = (
            asked.partition_index,
            asked.timestamp,
            self.call.header.version,
        );
        if self.mentions[&(topic, partition)] > 1 {
            let message = format!(
                "the request names partition {partition} of topic {topic:?} more than once"
            );
            return Err(self.call.refuse(ErrorCode::INVALID_REQUEST, message));
        }
        let lowest = if version >= HIGHEST_SINCE_VERSION {
            HIGHEST
        } else {
            EARLIEST
        };
        if timestamp < lowest {
            let message = format!(
                "version {version} of ListOffsets has no timestamp {timestamp}: the lowest is {lowest}"
            );
            return Err(self.call.refuse(ErrorCode::UNSUPPORTED_VERSION, message));
        }
        Ok(())
    }

    async fn find(
        &self,
        proof: &Proof<may::Describe>,
        asked: &ListOffsetsRequestPartition,
    ) -> Result<Option<TimedOffset>, Error> {
        let partition = PartitionNumber(asked.partition_index);
        let opening = self
            .reader
            .offset_finder(proof, partition, self.call.port.config.skips_lost);
        let finder = timeout(LEADER_TIMEOUT, opening)
            .await
            .map_err(|_| Error::NoLeader {
                topic: proof.name().to_owned(),
                partition,
            })??;
        let untimed = |offset: Offset| {
            Some(TimedOffset {
                offset: offset.into(),
                timestamp_ms: NO_TIMESTAMP,
            })
        };
        let search = match asked.timestamp {
            EARLIEST => return Ok(untimed(finder.bounds().log_start)),
            LATEST => return Ok(untimed(finder.bounds().end)),
            HIGHEST => finder.highest().boxed(),
            timestamp_ms => finder.at_time(timestamp_ms).boxed(),
        };
        let _turn = self.searches.acquire().await;
        search.await
    }
}
