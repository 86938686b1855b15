//! A member of a consumer group that does no work. It does not resume: a broken stream spoils the measurement.

use anyhow::{Context as _, Result, ensure};
use kelda_proto::v1::{
    self, GroupMode, RecordFormat, subscribe_request::Message, subscribe_response::Event,
};

use crate::grpc::{Call, Connection};

/// A member that has been welcomed.
pub(crate) struct Member(Call);

impl Member {
    /// Joins without credit. In LOG mode it asks for packed batches.
    pub(crate) async fn join(
        connection: &Connection,
        group: &str,
        topic: &str,
        mode: GroupMode,
    ) -> Result<Self> {
        let format = match mode {
            GroupMode::Log => RecordFormat::Batches,
            _ => RecordFormat::Records,
        };
        let hello = v1::SubscribeHello {
            group: group.to_owned(),
            topics: Some(v1::GroupTopics {
                names: vec![topic.to_owned()],
                prefix: String::new(),
            }),
            mode: mode.into(),
            format: format.into(),
            ..Default::default()
        };
        let request = v1::SubscribeRequest {
            message: Some(Message::Hello(hello)),
        };
        let mut member = Self(
            connection
                .begin("ConsumeService/Subscribe", &request, false)
                .await?,
        );
        let first = member.next().await?;
        ensure!(matches!(first, Event::Welcome(_)), "no welcome: {first:?}");
        Ok(member)
    }

    /// The next event. It answers heartbeats, gives used credit back, and fails at a refusal. Safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<Event> {
        let response: Option<v1::SubscribeResponse> = self.0.next().await?;
        let event = response
            .and_then(|it| it.event)
            .context("the stream has ended")?;
        match &event {
            Event::Heartbeat(_) => self.send(Message::Heartbeat(v1::MemberHeartbeat {})),
            Event::Records(records) => self.credit(records.credit.unwrap_or_default().records),
            Event::Confirm(confirm) => {
                let error = confirm.outcome.as_ref().and_then(|it| it.error.as_ref());
                ensure!(
                    error.is_none(),
                    "refused: {:?}",
                    error.map(|it| &it.message)
                );
            }
            _ => {}
        }
        Ok(event)
    }

    /// The next records.
    pub(crate) async fn records(&mut self) -> Result<v1::GroupRecords> {
        loop {
            if let Event::Records(records) = self.next().await? {
                return Ok(records);
            }
        }
    }

    pub(crate) fn credit(&mut self, records: i64) {
        self.send(Message::Credit(v1::Credit { records, bytes: 0 }));
    }

    /// Commits the offset after these records.
    pub(crate) fn commit(&mut self, records: &v1::GroupRecords) {
        let offsets = vec![v1::GroupOffset {
            topic_id: None,
            topic: records.topic.clone(),
            partition: records.partition,
            offset: records.next_offset,
            epoch: records.epoch,
            metadata: String::new(),
        }];
        self.send(Message::Commit(v1::SubscribeCommit {
            correlation_id: 0,
            offsets,
        }));
    }

    /// Acks the whole lease.
    pub(crate) fn ack(&mut self, records: &v1::GroupRecords) {
        let settlements = vec![v1::Settlement {
            topic: records.topic.clone(),
            partition: records.partition,
            lease_id: records.lease_id,
            action: v1::SettleAction::Ack.into(),
            ..Default::default()
        }];
        self.send(Message::Settle(v1::SubscribeSettle {
            correlation_id: 0,
            settlements,
        }));
    }

    pub(crate) fn send(&mut self, message: Message) {
        self.0.send(&v1::SubscribeRequest {
            message: Some(message),
        });
    }

    pub(crate) async fn leave(self) -> Result<()> {
        self.0.finish().await
    }
}
