//! Writing records with one call, which can have an idempotency key or an expected offset.

use kelda_proto::batch::{self, Rules};
use kelda_proto::payload;
use kelda_proto::v1::{LogRecord, ProduceRequest, ProduceResponse};
use tonic::{Response, Status};

use crate::client::{Client, Repeat, produce_service};
use crate::error::Error;
use crate::producer::RecordPosition;
use crate::topics::wire_partition;
use crate::trace::Sending;

const KEY_BYTES_MAX: usize = 255;

/// How [`Client::append`] writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppendOptions {
    partition: Option<u32>,
    idempotency_key: Option<String>,
    expected_offset: Option<u64>,
}

/// Where the records of an append are.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// One for each record, in their order.
    pub receipts: Vec<RecordPosition>,
    /// Whether an earlier call with the same idempotency key had written them all.
    pub duplicate: bool,
}

impl AppendOptions {
    /// Writes all records to this partition, whatever their keys are.
    #[must_use]
    pub fn partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Makes a repeat harmless within the idempotency window of the topic, also from another process. The key has 1 to 255
    /// bytes. With other records, it fails with the reason `IdempotencyKeyReused`.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Writes only if the first record gets this offset, and otherwise fails with the reason `ExpectedOffsetMismatch`. It needs
    /// a partition.
    #[must_use]
    pub fn expected_offset(mut self, offset: u64) -> Self {
        self.expected_offset = Some(offset);
        self
    }

    fn check(&self, records: &[LogRecord]) -> Result<(), Error> {
        let key_bytes = self.idempotency_key.as_ref().map(String::len);
        let advice = if records.is_empty() {
            "an append needs at least one record"
        } else if key_bytes.is_some_and(|it| !(1..=KEY_BYTES_MAX).contains(&it)) {
            "an idempotency key must have 1 to 255 bytes"
        } else if self.expected_offset.is_some() && self.partition.is_none() {
            "an expected offset needs a partition"
        } else if self.expected_offset > Some(i64::MAX.cast_unsigned()) {
            "the expected offset is too large: give the next offset of the partition"
        } else {
            return Ok(());
        };
        Err(Error::Argument { advice })
    }
}

impl Client {
    /// Writes records with one call, and waits until they are durable. The records of one partition are written together or not
    /// at all. Appends are not batched, and have no order against producers.
    ///
    /// # Errors
    /// [`Error::Argument`], or the broker's. Without an idempotency key, the client does not repeat a call whose outcome is
    /// unknown, and some records may have been written.
    pub async fn append(
        &self,
        topic: &str,
        mut records: Vec<LogRecord>,
        options: AppendOptions,
    ) -> Result<Appended, Error> {
        options.check(&records)?;
        let spans: Vec<_> = records.iter_mut().map(|it| trace(topic, it)).collect();
        let request = ProduceRequest {
            topic: topic.to_owned(),
            partition: options.partition.map(wire_partition),
            payload: payload::records(records),
            expected_offset: options.expected_offset.map(u64::cast_signed),
            idempotency_key: options.idempotency_key.unwrap_or_default(),
            ..ProduceRequest::default()
        };
        let response = Box::pin(self.produce(&request)).await;
        let appended = response.and_then(|it| appended(&it, spans.len()));
        for (index, span) in spans.into_iter().enumerate() {
            if let Some(span) = span {
                span.end(appended.as_ref().map(|it| it.receipts[index]));
            }
        }
        appended
    }

    async fn produce(&self, request: &ProduceRequest) -> Result<ProduceResponse, Error> {
        let repeat = match request.idempotency_key.as_str() {
            "" => Repeat::IfRefused,
            _ => Repeat::Always,
        };
        let called = self.call_with(repeat, |channel| {
            let request = self.request(request.clone());
            async move {
                match produce_service(channel).produce(request).await {
                    // As an answer, it is not repeated.
                    Err(status) if is_written_in_part(&status) => {
                        Ok(Response::new(Err(Error::from(status))))
                    }
                    answer => answer.map(|it| it.map(Ok)),
                }
            }
        });
        called.await.result?
    }
}

fn is_written_in_part(status: &Status) -> bool {
    let pushback = status.metadata().get("grpc-retry-pushback-ms");
    pushback.is_some_and(|it| it.as_bytes() == b"-1")
}

pub(crate) fn trace(topic: &str, record: &mut LogRecord) -> Option<Sending> {
    let (span, traced) = Sending::start(topic, record)?;
    // A trace must not make a record break a limit.
    if batch::check_record(0, &traced, &Rules::default()).is_ok() {
        *record = traced;
    }
    Some(span)
}

fn appended(response: &ProduceResponse, count: usize) -> Result<Appended, Error> {
    let mut receipts = vec![None; count];
    for ack in &response.partitions {
        for place in (0..ack.record_count).take(count) {
            let index = ack.record_indexes.get(place as usize).unwrap_or(&place);
            if let Some(receipt) = receipts.get_mut(*index as usize) {
                let offset = ack.base_offset.map(|it| it.saturating_add(place.into()));
                *receipt = Some(RecordPosition {
                    partition: ack.partition.cast_unsigned(),
                    offset: offset.map(i64::cast_unsigned),
                });
            }
        }
    }
    let receipts: Option<_> = receipts.into_iter().collect();
    Ok(Appended {
        receipts: receipts.ok_or(Error::Protocol {
            detail: "an answer lacks the position of a record",
        })?,
        duplicate: response.partitions.iter().all(|it| it.duplicate),
    })
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::PartitionAck;

    use super::*;

    #[test]
    fn receipts_are_in_the_order_of_the_records() {
        let ack = |partition, record_indexes: &[i32]| PartitionAck {
            partition,
            base_offset: Some(7),
            record_count: record_indexes.len() as i32,
            record_indexes: record_indexes.to_vec(),
            duplicate: partition == 0,
            ..PartitionAck::default()
        };
        let response = ProduceResponse {
            partitions: vec![ack(0, &[1]), ack(3, &[0, 2])],
            ..ProduceResponse::default()
        };
        let written = appended(&response, 3).unwrap();
        let places = written.receipts.iter().map(|it| (it.partition, it.offset));
        let expected = [(3, Some(7)), (0, Some(7)), (3, Some(8))];
        assert_eq!(Vec::from_iter(places), expected);
        assert!(!written.duplicate);
        assert!(appended(&response, 4).is_err());
    }

    #[test]
    fn options_that_would_protect_nothing_are_refused() {
        let (options, records) = (AppendOptions::default, [LogRecord::default()]);
        for wrong in [
            options().idempotency_key(""),
            options().expected_offset(0),
            options().partition(0).expected_offset(u64::MAX),
        ] {
            assert!(wrong.check(&records).is_err(), "{wrong:?}");
        }
        assert!(options().check(&[]).is_err());
        let right = options().partition(0).expected_offset(0);
        assert_eq!(right.check(&records), Ok(()));
    }
}
