//! A topic as a stream of single records.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::vec;

use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt as _};
use kelda_proto::position::Offsets;
use kelda_proto::v1::{ConsumeRequest, LogRecord, OutOfRangePolicy};

use crate::client::Client;
use crate::consumer::{ConsumedRecord, Event};
use crate::error::Error;
use crate::log::Limiter;
use crate::position::{Checkpoint, Position};

/// Unless the request has one. The broker's default would leave a dead stream unnoticed for half a minute.
pub(crate) const HEARTBEAT_INTERVAL_MS: i32 = 3000;

/// A record, and its place in the topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Partition.
    pub partition: u32,
    /// Offset.
    pub offset: u64,
    /// The record. Its timestamp is filled in with the append time if the producer gave none.
    pub record: LogRecord,
}

/// The records in `[from_offset, to_offset)` are not there (any more).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Partition.
    pub partition: u32,
    /// Where the reader was or was to start.
    pub from_offset: u64,
    /// Where it goes on.
    pub to_offset: u64,
}

impl Gap {
    /// Whether it reports that compaction has dropped tombstones which the reader has not seen. Such a gap is empty.
    pub fn deletions_missed(&self) -> bool {
        self.from_offset == self.to_offset
    }
}

/// A [`Stream`] of the records of a topic, which knows its [`Position`]. Made by [`Client::reader`].
///
/// It resumes as a [`crate::Consumer`] does, and reads on only while it is polled. It ends after an error, except that
/// with `follow` it tries again after a refusal of its credentials or rights.
pub struct Reader {
    /// Each with the tombstone horizons after it.
    events: BoxStream<'static, Result<(Event, Arc<Offsets>), Error>>,
    /// The rest of the last event, and their partition.
    records: vec::IntoIter<ConsumedRecord>,
    partition: u32,
    position: Position,
    horizons: Arc<Offsets>,
    on_gap: Box<dyn FnMut(Gap) + Send>,
}

impl Client {
    /// Starts to read a topic record by record. [`Position::request`] makes a request that resumes.
    ///
    /// # Errors
    /// Those of the first stream, such as an unknown topic.
    pub async fn reader(&self, mut request: ConsumeRequest) -> Result<Reader, Error> {
        if request.heartbeat_interval_ms == 0 {
            request.heartbeat_interval_ms = HEARTBEAT_INTERVAL_MS;
        }
        let (topic, mut log) = (request.topic.clone(), Limiter::default());
        let cause = match (request.skip_damaged, request.on_out_of_range()) {
            (false, _) => "deleted",
            (true, OutOfRangePolicy::Unspecified | OutOfRangePolicy::Fail) => "damaged",
            (true, _) => "deleted or damaged",
        };
        let on_gap = move |gap: Gap| {
            if gap.deletions_missed() {
                return log.warn(format!(
                    "gap: the reader has missed deletions in partition {} of {topic}, after offset {}",
                    gap.partition, gap.from_offset
                ));
            }
            log.warn(format!(
                "gap: partition {} of {topic} continues at offset {} instead of {}: records were {cause}",
                gap.partition, gap.to_offset, gap.from_offset
            ));
        };
        let consumer = self.consume(request).await?;
        let (position, horizons) = (consumer.position(), consumer.horizons());
        let events = unfold(consumer, |mut consumer| async move {
            let event = consumer.next().await.transpose()?;
            Some((event.map(|it| (it, consumer.horizons())), consumer))
        });
        Ok(Reader {
            position,
            horizons,
            events: events.fuse().boxed(),
            records: Vec::new().into_iter(),
            partition: 0,
            on_gap: Box::new(on_gap),
        })
    }
}

impl Reader {
    /// Calls `listener` with each gap, instead of logging it. There are gaps only if `on_out_of_range` or `skip_damaged` of the
    /// request allows them.
    #[must_use]
    pub fn on_gap(mut self, listener: impl FnMut(Gap) + Send + 'static) -> Self {
        self.on_gap = Box::new(listener);
        self
    }

    /// The position after the last record that was taken.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// The same with its tombstone horizons, which a compacted topic needs.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint::new(self.position.clone(), Offsets::clone(&self.horizons))
    }

    fn take_event(&mut self, event: Event) {
        match event {
            Event::Records {
                partition, records, ..
            } => (self.partition, self.records) = (partition, records.into_iter()),
            Event::Gap {
                partition,
                from_offset,
                to_offset,
            } => {
                self.position.offsets.insert(partition, to_offset);
                (self.on_gap)(Gap {
                    partition,
                    from_offset,
                    to_offset,
                });
            }
            Event::Heartbeat { positions }
            | Event::PartitionsAdded { positions }
            | Event::End { positions } => {
                let offsets = positions.iter().map(|it| (it.partition, it.next_offset));
                self.position.offsets.extend(offsets);
            }
        }
    }
}

impl Stream for Reader {
    type Item = Result<Record, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(ConsumedRecord { offset, record }) = self.records.next() {
                let partition = self.partition;
                self.position.offsets.insert(partition, offset + 1);
                return Poll::Ready(Some(Ok(Record {
                    partition,
                    offset,
                    record,
                })));
            }
            match ready!(self.events.poll_next_unpin(context)?) {
                Some((event, horizons)) => {
                    self.horizons = horizons;
                    self.take_event(event);
                }
                None => return Poll::Ready(None),
            }
        }
    }
}
