//! The worker and the operator of one queue. They note all that the broker confirms.

use kelda_proto::v1::{
    self, ErrorReason, GroupMode, RecordState, SettleAction,
    group_service_client::GroupServiceClient as Groups, reset_offsets_request::Target,
    start_position::Position,
};

use super::{DELAY_MS, Role, Round, TOPICS, nodes::Nodes, partitions};
use crate::{
    wait::soon,
    workloads::{
        groups::checker::{Job, Mode, Step},
        name_in,
    },
};

/// A round waits this out if the response to a Receive is lost.
const LEASE_MS: i32 = 5000;

pub(super) struct Queue {
    pub(super) steps: Vec<(Job, Step)>,
    nodes: Nodes,
    mode: Mode,
    /// The first dead letter that is not among the steps.
    next_letter: i64,
}

impl Queue {
    pub(super) fn new(nodes: Nodes, mode: Mode) -> Self {
        Self {
            steps: Vec::new(),
            nodes,
            mode,
            next_letter: 0,
        }
    }

    pub(super) fn note(&mut self, at: (&str, i32), offset: i64, step: Step) {
        self.steps.push((self.job(at, offset), step));
    }

    fn job(&self, (topic, partition): (&str, i32), offset: i64) -> Job {
        Job {
            mode: self.mode,
            topic: topic.to_owned(),
            partition,
            offset,
        }
    }

    /// Acks the records that are ready.
    pub(super) async fn work(&mut self) {
        self.settle(|_| true).await;
    }

    /// Acks the plain records of a round, and nacks the others that are due.
    pub(super) async fn put_off(&mut self, round: Round) {
        let settling = async {
            for at in partitions() {
                for (role, step) in [(Role::Nacked, Step::Nacked), (Role::Plain, Step::Acked)] {
                    let wanted = (self.job(at, round.offset(role)), step);
                    while !self.steps.contains(&wanted) {
                        self.settle(|role| role == Role::Plain).await;
                    }
                }
            }
        };
        soon("the records of a round are delivered", settling).await;
    }

    async fn receive(&self) -> Vec<v1::GroupRecords> {
        let request = v1::ReceiveRequest {
            group: group_name(self.mode),
            topics: Some(v1::GroupTopics {
                names: TOPICS.map(str::to_owned).to_vec(),
                prefix: String::new(),
            }),
            mode: GroupMode::from(self.mode).into(),
            config: Some(v1::QueueConfig {
                lease_ms: Some(LEASE_MS),
                attempts_max: Some(1000),
                ..Default::default()
            }),
            records_max: 100,
            wait_ms_max: 200,
            ..Default::default()
        };
        let received = self.nodes.call(Groups::new, Groups::receive, request).await;
        received.expect("records are received").leases
    }

    async fn settle(&mut self, acks: fn(Role) -> bool) {
        let (mut steps, mut settlements) = (Vec::new(), Vec::new());
        for lease in self.receive().await {
            for offset in lease.records.iter().map(|it| it.offset) {
                let (step, action, duration_ms) = if acks(Role::at(offset)) {
                    (Step::Acked, SettleAction::Ack, None)
                } else {
                    (Step::Nacked, SettleAction::Nack, Some(DELAY_MS))
                };
                steps.push((self.job((&lease.topic, lease.partition), offset), step));
                settlements.push(v1::Settlement {
                    topic: lease.topic.clone(),
                    partition: lease.partition,
                    lease_id: lease.lease_id,
                    ranges: vec![v1::OffsetRange {
                        start_offset: offset,
                        end_offset: offset + 1,
                    }],
                    action: action.into(),
                    duration_ms,
                    ..Default::default()
                });
            }
        }
        if settlements.is_empty() {
            return;
        }
        let request = v1::SettleRequest {
            group: group_name(self.mode),
            settlements,
        };
        let refused = match self.nodes.call(Groups::new, Groups::settle, request).await {
            Ok(settled) => settled.outcome.unwrap_or_default().refused_indexes,
            Err(reason) => return assert_eq!(reason, ErrorReason::LeaseLost),
        };
        let taken = (0..).zip(steps).filter(|it| !refused.contains(&it.0));
        self.steps.extend(taken.map(|it| it.1));
    }

    /// In this order, since a queue that moves back forgets its cancellations.
    pub(super) async fn move_back_and_cancel(&mut self, round: Round) {
        for topic in TOPICS {
            self.reset((topic, 1), round.waiting().start).await;
            self.reset((topic, 2), round.waiting().end).await;
        }
        let offset = round.offset(Role::Cancelled);
        for (topic, partition) in partitions() {
            let request = v1::CancelScheduledRequest {
                group: group_name(self.mode),
                topic: topic.to_owned(),
                partition,
                offset,
                ..Default::default()
            };
            let cancelling = self
                .nodes
                .call(Groups::new, Groups::cancel_scheduled, request);
            cancelling.await.expect("the record is cancelled");
            self.note((topic, partition), offset, Step::Cancelled);
        }
    }

    async fn reset(&self, (topic, partition): (&str, i32), offset: i64) {
        let position = Some(Position::Offset(offset));
        let request = v1::ResetOffsetsRequest {
            group: group_name(self.mode),
            topic: topic.to_owned(),
            partitions: vec![partition],
            target: Some(Target::Position(v1::StartPosition { position })),
            force: true,
            ..Default::default()
        };
        let resetting = self.nodes.call(Groups::new, Groups::reset_offsets, request);
        resetting.await.expect("the queue is moved back");
    }

    /// Notes the ends that no worker sees. It waits for none: they must be committed before a log deletes.
    pub(super) async fn note_ends(&mut self, round: Round) {
        for (topic, partition) in partitions() {
            for offset in round.waiting() {
                let request = v1::DescribeRecordRequest {
                    group: group_name(self.mode),
                    topic: topic.to_owned(),
                    partition,
                    offset,
                    ..Default::default()
                };
                let describing = self
                    .nodes
                    .call(Groups::new, Groups::describe_record, request);
                if describing.await.map(|it| it.state()) == Ok(RecordState::Expired) {
                    self.note((topic, partition), offset, Step::Expired);
                }
            }
        }
        let mut next = Some(self.next_letter);
        while let Some(start_offset) = next {
            let request = v1::ListDeadLettersRequest {
                group: group_name(self.mode),
                start_offset,
                ..Default::default()
            };
            let listing = self
                .nodes
                .call(Groups::new, Groups::list_dead_letters, request);
            let page = listing.await.expect("the dead letters are listed");
            for letter in page.dead_letters {
                let at = (letter.source_topic.as_str(), letter.source_partition);
                self.note(at, letter.source_offset, Step::DeadLetter);
                self.next_letter = letter.offset + 1;
            }
            next = page.next_offset;
        }
    }
}

fn group_name(mode: Mode) -> String {
    name_in(&format!("jobs-{mode:?}"), 0, 16)
}
