//! The requests about consumer groups for `requests.rs`, and the state that they need.

use kelda_proto::{
    internal::v1::{CoordinateRequest, GroupTake, GroupTerms, coordinate_request::Call},
    partitioner::partition_for_key,
    payload,
    v1::{
        self, SettleAction, group_service_client::GroupServiceClient,
        produce_service_client::ProduceServiceClient, reset_offsets_request::Target,
        subscribe_request::Message,
    },
};
use tonic::transport::Channel;

use super::requests::{TOPIC, framed};
use support::{record, wait::eventually};

const QUEUE: &str = "workers";
/// A consumer group in LOG mode, which comes and goes.
const LOG: &str = "readers";
const SCHEDULE: &str = "yearly";
const CREDIT: v1::Credit = v1::Credit {
    records: 1,
    bytes: 1 << 20,
};

pub(super) fn is_about_groups(path: &str) -> bool {
    matches!(
        path.rsplit_once('/'),
        Some(("/kelda.v1.GroupService", _) | (_, "Subscribe" | "Coordinate" | "ExportGroup"))
    )
}

pub(super) fn about_groups(call: &str, next: u64) -> Vec<u8> {
    let (group, topic) = (QUEUE.to_owned(), TOPIC.to_owned());
    match call {
        "Subscribe" => {
            let hello = v1::SubscribeHello {
                group,
                ..Default::default()
            };
            let messages = [Message::Hello(hello), Message::Credit(CREDIT)];
            messages
                .map(|it| framed(&v1::SubscribeRequest { message: Some(it) }))
                .concat()
        }
        "Receive" => framed(&receive()),
        "CreateGroup" => framed(&v1::CreateGroupRequest {
            group: format!("created-{next}"),
            topics: Some(v1::GroupTopics {
                names: vec![topic],
                ..Default::default()
            }),
            ..Default::default()
        }),
        "ExportGroup" => framed(&v1::ExportGroupRequest { group, cut_id: 0 }),
        // The coordinator refuses it.
        "Settle" => framed(&settle(
            &v1::GroupRecords {
                topic,
                lease_id: 1,
                ..Default::default()
            },
            SettleAction::Ack,
        )),
        "CancelScheduled" => framed(&v1::CancelScheduledRequest {
            group,
            topic,
            ..Default::default()
        }),
        "Coordinate" => framed(&CoordinateRequest {
            partition: partition_for_key(QUEUE.as_bytes(), 16).cast_signed(),
            group,
            wait_ms_max: 60_000,
            call: Some(Call::Take(GroupTake {
                terms: Some(GroupTerms::default()),
                credit: Some(CREDIT),
                ..Default::default()
            })),
            ..Default::default()
        }),
        _ => of_operators(call, next),
    }
}

pub(super) fn about_jobs(call: &str, next: u64) -> Vec<u8> {
    let (topic, name) = (TOPIC.to_owned(), SCHEDULE.to_owned());
    match call {
        "AddJob" => framed(&v1::AddJobRequest {
            topic,
            group: QUEUE.to_owned(),
            unique_key: next.to_string(),
            record: Some(record("x")),
            ..Default::default()
        }),
        "PutSchedule" => framed(&schedule()),
        "PauseSchedule" => framed(&v1::PauseScheduleRequest {
            topic,
            name,
            resume: next.is_multiple_of(2),
        }),
        "DeleteSchedule" => framed(&v1::DeleteScheduleRequest { topic, name }),
        _ => framed(&()),
    }
}

pub(super) fn schedule() -> v1::PutScheduleRequest {
    let config = v1::ScheduleConfig {
        cron: "@yearly".to_owned(),
        record: Some(record("x")),
        ..Default::default()
    };
    v1::PutScheduleRequest {
        topic: TOPIC.to_owned(),
        name: SCHEDULE.to_owned(),
        config: Some(config),
        ..Default::default()
    }
}

fn of_operators(call: &str, next: u64) -> Vec<u8> {
    let (group, log) = (QUEUE.to_owned(), LOG.to_owned());
    match call {
        "DescribeGroup" => framed(&v1::DescribeGroupRequest { group }),
        "UpdateGroup" => framed(&v1::UpdateGroupRequest {
            group,
            config: Some(v1::QueueConfig {
                attempts_max: Some(10 + next as i32),
                ..Default::default()
            }),
            ..Default::default()
        }),
        "DeleteGroup" => framed(&v1::DeleteGroupRequest { group: log }),
        "CommitOffsets" => framed(&commit(next)),
        "FetchOffsets" => framed(&v1::FetchOffsetsRequest {
            group: log,
            ..Default::default()
        }),
        "ResetOffsets" => framed(&v1::ResetOffsetsRequest {
            group,
            target: Some(Target::Position(v1::StartPosition::earliest())),
            force: true,
            ..Default::default()
        }),
        "ListDeadLetters" => framed(&v1::ListDeadLettersRequest {
            group,
            ..Default::default()
        }),
        "PeekDeadLetter" => framed(&v1::PeekDeadLetterRequest {
            topic_id: None,
            group,
            offset: 0,
        }),
        "DescribeRecord" => framed(&v1::DescribeRecordRequest {
            group,
            topic: TOPIC.to_owned(),
            ..Default::default()
        }),
        "ResetGroupsPartition" => framed(&v1::ResetGroupsPartitionRequest { partition: Some(0) }),
        "PreviewTrim" => framed(&v1::PreviewTrimRequest {
            topic: TOPIC.to_owned(),
            partitions: vec![v1::PartitionTrim::before(0, 1).into()],
            topic_id: None,
        }),
        "RetryDeadLetters" => framed(&v1::RetryDeadLettersRequest {
            group,
            ..Default::default()
        }),
        "RedriveDeadLetters" => framed(&v1::RedriveDeadLettersRequest {
            group,
            ..Default::default()
        }),
        "ListGroupRecords" => framed(&v1::ListGroupRecordsRequest {
            group,
            ..Default::default()
        }),
        "DiscardDeadLetter" => framed(&v1::DiscardDeadLetterRequest {
            group,
            offset: Some(0),
            topic_id: None,
        }),
        "PurgeDeadLetters" => framed(&v1::PurgeDeadLettersRequest {
            topic_id: None,
            group,
            end_offset: None,
        }),
        _ => framed(&()),
    }
}

/// Creates the consumer group, or the dead letter, that a call is about.
pub(super) async fn prepare(channel: &Channel, call: &str) {
    if matches!(call, "DeleteGroup" | "FetchOffsets") {
        eventually("an offset is committed", async || {
            service(channel).commit_offsets(commit(0)).await.ok()
        })
        .await;
    } else if call.contains("DeadLetter") {
        work(channel, SettleAction::Reject).await;
    }
}

/// Takes a record through the queue, which the first call creates.
pub(super) async fn work(channel: &Channel, action: SettleAction) {
    eventually("a record is received and settled", async || {
        let request = v1::ProduceRequest {
            topic: TOPIC.to_owned(),
            payload: payload::records(vec![record("x")]),
            ..Default::default()
        };
        ProduceServiceClient::new(channel.clone())
            .produce(request)
            .await
            .ok()?;
        let leases = service(channel)
            .receive(receive())
            .await
            .ok()?
            .into_inner()
            .leases;
        service(channel)
            .settle(settle(leases.first()?, action))
            .await
            .ok()
    })
    .await;
}

/// The node that coordinates the queue.
pub(super) async fn coordinator(channel: &Channel) -> u64 {
    let request = v1::DescribeGroupRequest {
        group: QUEUE.to_owned(),
    };
    let described = eventually("the queue is described", async || {
        service(channel).describe_group(request.clone()).await.ok()
    });
    described.await.into_inner().coordinator_id
}

fn service(channel: &Channel) -> GroupServiceClient<Channel> {
    GroupServiceClient::new(channel.clone())
}

fn receive() -> v1::ReceiveRequest {
    v1::ReceiveRequest {
        group: QUEUE.to_owned(),
        topics: Some(v1::GroupTopics {
            names: vec![TOPIC.to_owned()],
            prefix: String::new(),
        }),
        ..Default::default()
    }
}

fn settle(lease: &v1::GroupRecords, action: SettleAction) -> v1::SettleRequest {
    let settlement = v1::Settlement {
        topic: lease.topic.clone(),
        partition: lease.partition,
        lease_id: lease.lease_id,
        action: action.into(),
        ..Default::default()
    };
    v1::SettleRequest {
        group: QUEUE.to_owned(),
        settlements: vec![settlement],
    }
}

/// Offset 0 is there: DeleteRecords comes later.
fn commit(note: u64) -> v1::CommitOffsetsRequest {
    let offset = v1::GroupOffset {
        topic: TOPIC.to_owned(),
        metadata: note.to_string(),
        ..Default::default()
    };
    v1::CommitOffsetsRequest {
        group: LOG.to_owned(),
        offsets: vec![offset],
    }
}
