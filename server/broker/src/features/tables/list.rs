//! Lists keys for a client, without any state between its pages but their token.
//!
//! The first round scans a partition up to its present end. A key that changes before the scan reaches it moves beyond that end, so
//! another round follows it. Keys may outrun all rounds, and `walk.rs` finds those.

use std::time::{Duration, Instant};

use kelda_proto::{
    internal::v1::{
        IndexCursor, TableResponse,
        table_request::{KeyScan, Question},
    },
    v1,
};
use kelda_types::PartitionNumber;

use super::{KeyReader, entry::memory, token};
use crate::{Error, directory::TopicHandle, produce::table_rules::checked_key};

const PAGE_TIME: Duration = Duration::from_secs(1);
/// A scan is far cheaper for each key than the walk, but each round may repeat the keys that have changed.
const ROUNDS_MAX: u64 = 3;

/// The content of a page token.
#[derive(Clone, Copy, Default, PartialEq)]
struct Position {
    partition: u64,
    /// The keys that are still missing have at least this revision.
    from: u64,
    /// The highest `TableResponse.end_offset` so far.
    needed: u64,
    /// Counts from 1, once the first response has named its end.
    round: u64,
    round_end: u64,
    cursor: IndexCursor,
}

impl KeyReader {
    /// A page of the present keys.
    pub async fn list(&self, request: &v1::ListKeysRequest) -> Result<v1::ListKeysResponse, Error> {
        let prefix = checked_key("prefix", Some(&request.prefix))?;
        let first = Position::decode(&self.topic, &request.page_token)?;
        let (mut left, started) = (self.page(request.page_size)?, Instant::now());
        let (mut at, mut entries) = (first, Vec::new());
        let count = u64::from(self.topic.partition_count());
        while at.partition < count
            && left.records.min(left.bytes) > 0
            && started.elapsed() < PAGE_TIME
        {
            let scan = Question::Scan(KeyScan {
                prefix: prefix.clone(),
                is_exact: false,
                keys_only: request.keys_only,
                from_offset: at.from,
                changes_offset: u64::MAX,
                cursor: at.is_walking().then_some(at.cursor),
            });
            let partition = PartitionNumber(at.partition as i32);
            let mut found = self.ask(partition, scan, left).await?;
            let next = at.after(&mut found).unwrap_or(Position {
                partition: at.partition + 1,
                ..Position::default()
            });
            match self.deliver(&found) {
                Ok(()) => at = next,
                // The client has paid for getting so far.
                Err(_) if at != first => break,
                Err(exceeded) => return Err(self.throttle.refusal(exceeded)),
            }
            let bytes = found.entries.iter().map(memory).sum();
            left.records = left.records.saturating_sub(found.entries.len() as u64);
            left.bytes = left.bytes.saturating_sub(bytes);
            entries.extend(found.entries);
        }
        let next = (at.partition < count).then(|| at.encode(&self.topic));
        Ok(v1::ListKeysResponse {
            entries,
            next_page_token: next.unwrap_or_default(),
            topic_id: self.topic.topic.id.0,
            schema_version: self.topic.topic.schema_version(),
        })
    }
}

impl Position {
    fn decode(topic: &TopicHandle, text: &str) -> Result<Self, Error> {
        let numbers = token::decode(topic, ("page_token", text), 7)?;
        let numbers: [u64; 7] = numbers.try_into().unwrap_or_default();
        let [partition, from, needed, round, round_end, order, rank] = numbers;
        Ok(Self {
            partition,
            from,
            needed,
            round,
            round_end,
            cursor: IndexCursor { order, rank },
        })
    }

    fn encode(self, topic: &TopicHandle) -> String {
        let numbers = [
            self.partition,
            self.from,
            self.needed,
            self.round,
            self.round_end,
            self.cursor.order,
            self.cursor.rank,
        ];
        token::encode(topic, numbers)
    }

    fn is_walking(self) -> bool {
        self.round > ROUNDS_MAX
    }

    /// Where the partition continues after a response, if it does. Drops the entries beyond its end.
    fn after(mut self, found: &mut TableResponse) -> Option<Self> {
        if self.is_walking() {
            return found.cursor.map(|cursor| Self { cursor, ..self });
        }
        self.needed = self.needed.max(found.end_offset);
        // A client that writes each key that it gets must not get it again.
        let is_needed = |it: &v1::KeyEntry| it.revision().cast_unsigned() < self.needed;
        found.entries.retain(is_needed);
        // A token may name an end that the log has lost in a forced recovery.
        let is_at_end = found.next_offset == self.from && found.end_offset <= self.from;
        self.from = found.next_offset;
        if self.from >= self.round_end {
            (self.round, self.round_end) = (self.round + 1, self.needed);
        }
        (!is_at_end && self.from < self.needed).then_some(self)
    }
}
