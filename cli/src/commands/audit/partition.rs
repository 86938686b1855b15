//! Reads one partition of the audit topic.

use std::collections::VecDeque;

use kelda_client::{Client, Consumer, Event};
use kelda_proto::v1::{ConsumeRequest, OutOfRangePolicy, PartitionStart, StartPosition};
use kelda_server::types::access::AUDIT_TOPIC;

use super::entry::Entry;
use crate::{failure::Failure, output::write_stderr};

/// See the module.
pub(super) struct Partition<'a> {
    client: &'a Client,
    number: i32,
    /// Where a new consumer starts; `None` if the partition is not wanted.
    start: Option<StartPosition>,
    consumer: Option<Consumer>,
    entries: VecDeque<Entry>,
    has_ended: bool,
}

/// Takes the oldest of the next entries of some partitions.
pub(super) async fn oldest(partitions: &mut [Partition<'_>]) -> Result<Option<Entry>, Failure> {
    let mut times = Vec::new();
    for (at, partition) in partitions.iter_mut().enumerate() {
        times.extend(partition.next_time(false).await?.map(|time| (time, at)));
    }
    let oldest = times.into_iter().min();
    Ok(oldest.and_then(|(_, at)| partitions[at].entries.pop_front()))
}

impl<'a> Partition<'a> {
    pub(super) fn new(client: &'a Client, number: i32, start: Option<StartPosition>) -> Self {
        Self {
            client,
            number,
            start,
            consumer: None,
            entries: VecDeque::new(),
            has_ended: start.is_none(),
        }
    }

    /// Goes on after the last entry that was read, and waits for new ones.
    pub(super) async fn follow(
        self,
        print: impl Fn(&Entry) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut rest = Self::new(self.client, self.number, self.start);
        while rest.next_time(true).await?.is_some() {
            rest.entries.drain(..).try_for_each(|it| print(&it))?;
        }
        Ok(())
    }

    async fn next_time(&mut self, follow: bool) -> Result<Option<i64>, Failure> {
        while self.entries.is_empty() && !self.has_ended {
            let consumer = match self.consumer.take() {
                Some(consumer) => consumer,
                None => self.client.consume(self.request(follow)).await?,
            };
            match self.consumer.insert(consumer).next().await? {
                Some(event) => self.accept(event),
                None => self.has_ended = true,
            }
        }
        Ok(self.entries.front().map(|it| it.time_ms))
    }

    fn request(&self, follow: bool) -> ConsumeRequest {
        ConsumeRequest {
            topic: AUDIT_TOPIC.to_owned(),
            partitions: vec![PartitionStart {
                partition: self.number,
                start: self.start,
                ..Default::default()
            }],
            follow,
            on_out_of_range: OutOfRangePolicy::Earliest.into(),
            ..Default::default()
        }
    }

    fn accept(&mut self, event: Event) {
        match event {
            Event::Records { records, .. } => {
                for it in &records {
                    let entry =
                        serde_json::from_slice(it.record.value.as_deref().unwrap_or_default());
                    match entry {
                        Ok(entry) => self.entries.push_back(entry),
                        // Anybody could write to the topic while authentication was off.
                        Err(_) => write_stderr(&format!(
                            "note: skipped offset {} of partition {}: it is no audit event",
                            it.offset, self.number
                        )),
                    }
                    self.start = Some(StartPosition::at(it.offset.cast_signed() + 1));
                }
            }
            Event::Gap { .. } => {
                write_stderr("note: retention deleted events before they were read");
            }
            Event::Heartbeat { .. } | Event::PartitionsAdded { .. } | Event::End { .. } => {}
        }
    }
}
