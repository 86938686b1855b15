//! Members with a context, and the new calls for consumer groups.

use std::future::{pending, ready};
use std::sync::mpsc;
use std::time::Duration;

use kelda_client::v1::{self, ErrorReason, GroupMode, RecordState, RedeliveryCause, StartPosition};
use kelda_client::{Client, Error, Groups, Job, JobContext, Member, MemberOptions};
use kelda_client::{RecordValue as _, RunningMember, StopReason, Verdict};

use crate::{order, reason};

pub async fn all(client: &Client, topic: &str, topic_id: u64) -> Result<(), Error> {
    log(client, topic, topic_id).await?;
    let group = &format!("{topic}-queue");
    queue(client, topic, group).await?;
    let letters_id = client.topics().get(&format!("{group}.dlq")).await?.id;
    dead_letters(&client.groups(), group, Some(letters_id)).await?;

    // A trim would cost the consumer group this record.
    let producer = client.producer(topic, Default::default()).await?;
    producer
        .send(v1::LogRecord::from_protobuf(&order(250)))
        .await?
        .await?;
    let records = Some(v1::partition_trim_preview::Records::All(true));
    let partitions = vec![v1::PartitionTrimPreview {
        records,
        ..Default::default()
    }];
    let trim = v1::PreviewTrimRequest {
        topic: topic.into(),
        partitions,
        ..Default::default()
    };
    assert!(
        client
            .groups()
            .preview_trim(trim)
            .await?
            .iter()
            .any(|it| it.group == *group)
    );
    let listed = client.groups().list_with_damage(topic).await?;
    assert_eq!(
        (listed.groups.len(), listed.damaged_partitions.len()),
        (2, 0)
    );
    assert_eq!(
        reason(client.groups().reset_partition(0).await),
        Some(ErrorReason::NotDamaged)
    );
    Ok(())
}

fn hello(group: &str, topic: &str, mode: GroupMode) -> v1::SubscribeHello {
    v1::SubscribeHello {
        group: group.into(),
        topics: Some(v1::GroupTopics {
            names: vec![topic.into()],
            ..Default::default()
        }),
        mode: mode.into(),
        start: Some(StartPosition::earliest()),
        filter: "value.offset > 100".into(),
        ..Default::default()
    }
}

async fn log(client: &Client, topic: &str, topic_id: u64) -> Result<(), Error> {
    let options = MemberOptions {
        records_max: Some(2),
        ..Default::default()
    };
    let (assigns, assigned) = mpsc::channel();
    let (revokes, revoked) = mpsc::channel();
    let member = client
        .member(
            hello(&format!("{topic}-log"), topic, GroupMode::Log),
            options,
        )
        .reconnect_timeout(Duration::from_secs(60))
        .on_assign(move |it: &[v1::AssignedPartition]| assigns.send(it[0].epoch).expect("sent"))
        .on_revoke(move |it: &[v1::AssignedPartition]| revokes.send(it[0].epoch).expect("sent"));
    let mut seen = Vec::new();
    let handler = |job: Job, context: JobContext| {
        assert_eq!(
            (context.topic_id(), context.schema_version()),
            (topic_id, 1)
        );
        seen.extend(job.records.iter().map(|it| (it.offset, context.epoch())));
        ready(Verdict::Ack)
    };
    member.run_with(handler, pending()).await?;
    let epoch = assigned.try_recv().ok();
    assert_eq!(
        (seen, revoked.try_recv().ok()),
        (vec![(1, epoch), (2, epoch)], epoch)
    );
    Ok(())
}

/// Makes dead letters of both records that match, while the member closes.
async fn queue(client: &Client, topic: &str, group: &str) -> Result<(), Error> {
    let options = MemberOptions {
        job_records_max: 1,
        concurrency: 2,
        ..Default::default()
    };
    let (starts, started) = mpsc::channel();
    let handler = move |job: Job, context: JobContext| {
        let (offset, starts) = (job.records[0].offset, starts.clone());
        async move {
            if context.last_cause(offset) != Some(RedeliveryCause::Nacked) {
                return Verdict::nack_after("busy", Duration::from_millis(10));
            }
            assert_eq!(context.stop_reason(), None);
            starts.send(()).expect("sent");
            let why =
                tokio::select! { biased; it = context.stopped() => it, it = context.lost() => it };
            assert!(matches!(why, StopReason::Shutdown), "{why:?}");
            Verdict::Reject {
                detail: "bad".into(),
            }
        }
    };
    let member = client.member(hello(group, topic, GroupMode::Queue), options);
    let running: RunningMember = member
        .extension_limit(Some(Member::EXTENSION_LIMIT))
        .spawn(handler);
    tokio::task::block_in_place(|| started.iter().nth(1)).expect("two jobs");
    running.close().await?;
    running.ended().await?;
    for offset in [1, 2] {
        let request = v1::DescribeRecordRequest {
            group: group.into(),
            topic: topic.into(),
            offset,
            ..Default::default()
        };
        loop {
            let described = client.groups().describe_record(request.clone()).await?;
            if described.state() == RecordState::DeadLetter && described.dead_letter.is_some() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let _others = [
        StopReason::Revoked,
        StopReason::Disconnected,
        StopReason::Lost,
        StopReason::ExtensionLimit,
    ];
    Ok(())
}

async fn dead_letters(groups: &Groups, group: &str, topic_id: Option<u64>) -> Result<(), Error> {
    let peek = v1::PeekDeadLetterRequest {
        group: group.into(),
        topic_id,
        ..Default::default()
    };
    assert_eq!(groups.peek_dead_letter_with(peek).await?.schema_version, 1);
    let discard = v1::DiscardDeadLetterRequest {
        group: group.into(),
        offset: Some(0),
        topic_id,
        ..Default::default()
    };
    assert!(groups.discard_dead_letter(discard).await?);
    let retry = v1::RetryDeadLettersRequest {
        group: group.into(),
        topic_id,
        ..Default::default()
    };
    assert_eq!(groups.retry_dead_letters(retry).await?.retried_count, 1);
    let purge = v1::PurgeDeadLettersRequest {
        group: group.into(),
        topic_id,
        ..Default::default()
    };
    assert_eq!(groups.purge_dead_letters_with(purge).await?, 0);
    Ok(())
}
