//! A transactional producer that retries nothing.

use kelda_kafka::batch::{Compression, Producer};
use support::kafka::{batch_with, produce_request};

use super::*;

pub(crate) const COMMIT: bool = true;
pub(super) const ABORT: bool = false;
const ID: &str = "payments";

pub(crate) struct Writer {
    pub(super) kafka: Kafka,
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// The next one of each partition.
    pub(super) sequences: [i32; 2],
}

impl Writer {
    pub(crate) async fn start(kafka: Kafka) -> Self {
        let mut writer = Self {
            kafka,
            id: -1,
            epoch: -1,
            sequences: [0; 2],
        };
        assert_eq!(writer.init(600_000).await, Code::NONE);
        writer
    }

    /// The same producer on another connection.
    pub(crate) fn over(&self, kafka: Kafka) -> Self {
        Self { kafka, ..*self }
    }

    pub(super) async fn init(&mut self, transaction_timeout_ms: i32) -> Code {
        let request = InitProducerIdRequest {
            transactional_id: Some(ID.to_owned()),
            transaction_timeout_ms,
            producer_id: self.id,
            producer_epoch: self.epoch,
        };
        let response = self.kafka.call(request).await;
        if response.error_code == Code::NONE {
            (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
            self.sequences = [0; 2];
        }
        response.error_code
    }

    pub(super) async fn add(&mut self, partitions: &[i32]) -> Vec<Code> {
        let request = AddPartitionsToTxnRequest {
            transactional_id: ID.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![AddPartitionsToTxnRequestTopic {
                name: TOPIC.to_owned(),
                partitions: partitions.to_vec(),
            }],
        };
        let topic = self.kafka.call(request).await.topics.remove(0);
        topic.partitions.iter().map(|it| it.error_code).collect()
    }

    /// Returns the forecast.
    pub(super) async fn produce(&mut self, partition: i32, value: &str) -> Result<i64, Code> {
        const CHECKSUM: std::ops::Range<usize> = 17..21;
        const TRANSACTIONAL: u8 = 1 << 4;

        let sequence = &mut self.sequences[partition as usize];
        let producer = Producer {
            id: self.id,
            epoch: self.epoch,
            base_sequence: *sequence,
        };
        let mut bytes = batch_with(&[support::record(value)], producer, Compression::None).to_vec();
        bytes[CHECKSUM.end + 1] |= TRANSACTIONAL;
        let checksum = kelda_proto::batch::crc32c(&bytes[CHECKSUM.end..]);
        bytes[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
        let mut request = produce_request(TOPIC, partition, bytes.into());
        request.transactional_id = Some(ID.to_owned());
        let response = self.kafka.call(request).await.topics[0]
            .partitions
            .remove(0);
        if response.error_code != Code::NONE {
            assert_eq!(response.base_offset, -1);
            return Err(response.error_code);
        }
        *sequence += 1;
        Ok(response.base_offset)
    }

    /// Adds a partition, and produces to it.
    pub(crate) async fn write(&mut self, partition: i32, value: &str) -> i64 {
        assert_eq!(self.add(&[partition]).await, [Code::NONE]);
        self.produce(partition, value).await.unwrap()
    }

    pub(super) async fn add_group(&mut self) -> Code {
        let request = AddOffsetsToTxnRequest {
            transactional_id: ID.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: GROUP.to_owned(),
        };
        self.kafka.call(request).await.error_code
    }

    /// Stages an offset of partition 0, as a member in a generation.
    pub(super) async fn stage_as(
        &mut self,
        member: &str,
        generation_id: i32,
        committed_offset: i64,
    ) -> Code {
        let partitions = vec![TxnOffsetCommitRequestPartition {
            committed_offset,
            ..Default::default()
        }];
        let request = TxnOffsetCommitRequest {
            transactional_id: ID.to_owned(),
            group_id: GROUP.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id,
            member_id: member.to_owned(),
            group_instance_id: None,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: TOPIC.to_owned(),
                partitions,
            }],
        };
        self.kafka.call(request).await.topics[0].partitions[0].error_code
    }

    /// Adds the consumer group, and stages an offset without being a member.
    pub(super) async fn stage(&mut self, offset: i64) {
        assert_eq!(self.add_group().await, Code::NONE);
        assert_eq!(self.stage_as("", -1, offset).await, Code::NONE);
    }

    pub(crate) async fn end(&mut self, commit: bool) -> Code {
        let request = EndTxnRequest {
            transactional_id: ID.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            commit,
        };
        self.kafka.call(request).await.error_code
    }

    /// The stored offset of partition 0.
    pub(super) async fn offset(&mut self, require_stable: bool) -> Result<i64, Code> {
        let request = OffsetFetchRequest {
            group_id: GROUP.to_owned(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: TOPIC.to_owned(),
                partition_indexes: vec![0],
            }]),
            require_stable,
        };
        let response = self.kafka.call(request).await.topics[0]
            .partitions
            .remove(0);
        match response.error_code {
            Code::NONE => Ok(response.committed_offset),
            code => Err(code),
        }
    }

    /// The values that `read_uncommitted` sees. Their offsets must have no holes.
    pub(super) async fn values(&mut self, partition: i32) -> Vec<String> {
        let mut values = Vec::new();
        loop {
            let fetched = self
                .kafka
                .fetch(TOPIC, partition, values.len() as i64)
                .await;
            assert_eq!(fetched.error_code, Code::NONE);
            assert_eq!(fetched.last_stable_offset, fetched.high_watermark);
            for (offset, record) in support::kafka::records(&fetched) {
                assert_eq!(offset, values.len() as i64);
                values.push(String::from_utf8(record.value.unwrap().into()).unwrap());
            }
            if values.len() as i64 == fetched.high_watermark {
                return values;
            }
        }
    }
}
