//! Members in all modes, and the calls for consumer groups.

use std::sync::mpsc;
use std::time::Duration;

use kelda_client::v1::{self, GroupMode, StartPosition};
use kelda_client::{Client, Error, Groups, Job, JobRecord, Member, MemberOptions, Verdict};

use crate::{PARTITION, record, shapes};

/// Returns the name of a queue that has a dead letter.
pub async fn all(client: &Client, topic: &str) -> Result<String, Error> {
    log(client, topic).await?;
    receive(&client.groups(), topic).await?;
    let by_key = queue(client, topic, GroupMode::QueueByKey).await?;
    assert_eq!(client.groups().purge_dead_letters(&by_key, None).await?, 1);
    queue(client, topic, GroupMode::Queue).await
}

fn topics(topic: &str) -> Option<v1::GroupTopics> {
    Some(v1::GroupTopics {
        names: vec![topic.into()],
        ..Default::default()
    })
}

/// Runs a member until its handler has had so many records, and returns their offsets and attempts.
async fn handle(
    client: &Client,
    hello: v1::SubscribeHello,
    count: u64,
    verdict: fn(u64, u32) -> Verdict,
) -> Result<Vec<(u64, u32)>, Error> {
    let options = MemberOptions {
        concurrency: 2,
        job_records_max: 1,
        prefetch_records: Some(1),
        buffer_bytes: 1 << 20,
        records_max: Some(count),
    };
    let (sender, notices) = mpsc::channel();
    let member: Member = client
        .member(hello, options)
        .on_notice(move |it| sender.send(it).expect("it is awaited"));
    let mut seen = Vec::new();
    let handler = |Job {
                       topic: _,
                       partition,
                       records,
                   }| {
        let JobRecord {
            offset,
            attempt,
            record: got,
        } = records[0].clone();
        assert_eq!((partition, got), (PARTITION, record(offset)));
        seen.push((offset, attempt));
        std::future::ready(verdict(offset, attempt))
    };
    member.run(handler, std::future::pending()).await?;
    assert!(notices.try_iter().any(shapes::is_first_join));
    seen.sort_unstable();
    Ok(seen)
}

fn hello(group: &str, topic: &str, mode: GroupMode) -> v1::SubscribeHello {
    let start = Some(StartPosition::earliest());
    v1::SubscribeHello {
        group: group.into(),
        topics: topics(topic),
        mode: mode.into(),
        start,
        ..Default::default()
    }
}

async fn log(client: &Client, topic: &str) -> Result<(), Error> {
    let (groups, group) = (client.groups(), &format!("{topic}-log"));
    assert_eq!(
        handle(client, hello(group, topic, GroupMode::Log), 4, |_, _| {
            Verdict::Ack
        })
        .await?
        .len(),
        4
    );
    assert!(
        groups
            .fetch_offsets(group)
            .await?
            .iter()
            .any(|it| it.offset == 4)
    );
    let partition = PARTITION as i32;
    let offset = v1::GroupOffset {
        topic: topic.into(),
        partition,
        offset: 3,
        ..Default::default()
    };
    groups.commit_offsets(group, vec![offset]).await?;
    let reset = v1::ResetOffsetsRequest {
        group: group.into(),
        topic: topic.into(),
        partitions: vec![partition],
        target: Some(v1::reset_offsets_request::Target::Position(
            StartPosition::at(1),
        )),
        ..Default::default()
    };
    let reset = groups.reset_offsets(reset).await?.remove(0);
    assert_eq!((reset.from_offset, reset.to_offset), (Some(3), 1));
    assert_eq!(groups.list(group).await?.len(), 1);
    groups.delete(group).await?;
    assert!(groups.list(group).await?.is_empty());
    Ok(())
}

async fn receive(groups: &Groups, topic: &str) -> Result<(), Error> {
    let group = format!("{topic}-receive");
    let request = v1::ReceiveRequest {
        group: group.clone(),
        topics: topics(topic),
        mode: GroupMode::Queue.into(),
        start: Some(StartPosition::earliest()),
        wait_ms_max: 20_000,
        ..Default::default()
    };
    let lease = groups.receive(request).await?.leases.remove(0);
    let settlement = v1::Settlement {
        topic: lease.topic,
        partition: lease.partition,
        lease_id: lease.lease_id,
        ranges: vec![v1::OffsetRange {
            start_offset: 0,
            end_offset: 1,
            ..Default::default()
        }],
        action: v1::SettleAction::Ack.into(),
        ..Default::default()
    };
    assert_eq!(
        groups
            .settle(&group, vec![settlement])
            .await?
            .accepted_count,
        1
    );
    Ok(())
}

async fn queue(client: &Client, topic: &str, mode: GroupMode) -> Result<String, Error> {
    let (groups, group) = (client.groups(), format!("{topic}-{mode:?}"));
    let config = v1::QueueConfig {
        attempts_max: Some(3),
        retry_delay_ms: Some(10),
        ..Default::default()
    };
    let hello = v1::SubscribeHello {
        config: Some(config),
        ..hello(&group, topic, mode)
    };
    let verdict = |offset, attempt| match (offset, attempt) {
        (1, _) => Verdict::Reject {
            detail: "unwanted".into(),
        },
        (2, 1) => Verdict::nack("a planned failure"),
        _ => Verdict::Ack,
    };
    assert_eq!(
        handle(client, hello, 5, verdict).await?,
        [(0, 1), (1, 1), (2, 1), (2, 2), (3, 1)]
    );
    assert_eq!(
        groups
            .describe(&group)
            .await?
            .group
            .and_then(|it| it.config?.attempts_max),
        Some(3)
    );
    let list = v1::ListDeadLettersRequest {
        group: group.clone(),
        ..Default::default()
    };
    while groups
        .list_dead_letters(list.clone())
        .await?
        .dead_letters
        .is_empty()
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let letter = groups.peek_dead_letter(&group, 0).await?;
    assert_eq!(
        (letter.source_offset, letter.detail.as_str()),
        (1, "unwanted")
    );
    let pause = v1::UpdateGroupRequest {
        group: group.clone(),
        paused: Some(true),
        ..Default::default()
    };
    assert!(groups.update(pause).await?.paused);
    Ok(group)
}
