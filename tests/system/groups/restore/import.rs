//! The export and the import of a consumer group, one call after the other.

use futures::TryStreamExt as _;
use kelda_proto::v1::{
    self, ErrorReason, GroupMode, backup_service_client::BackupServiceClient,
    restored_batch::Content, topic_service_client::TopicServiceClient,
};
use support::{TestNode, record, wait::eventually};
use tonic::Status;

use super::records::{RESTORE_ID, Restore, batch};
use crate::groups::{
    calls::*,
    member::{Member, hello},
    retention::{configure, in_an_hour, try_produce},
};

async fn export(node: &TestNode) -> Result<Vec<v1::GroupExport>, Status> {
    let request = v1::ExportGroupRequest {
        group: GROUP.to_owned(),
        cut_id: 0,
    };
    let stream = BackupServiceClient::new(node.channel.clone())
        .export_group(request)
        .await?
        .into_inner();
    stream
        .map_ok(|it| it.page.expect("a page"))
        .try_collect()
        .await
}

async fn import(restore: &Restore, page: v1::GroupExport) -> Result<i32, Status> {
    let request = v1::ImportGroupRequest {
        page: Some(page),
        restore_id: RESTORE_ID,
        ..Default::default()
    };
    Ok(restore
        .service
        .clone()
        .import_group(request)
        .await?
        .into_inner()
        .partition_count)
}

fn page(mode: GroupMode, offset: i64) -> v1::GroupExport {
    let partition = v1::ExportedPartition {
        topic: TOPIC.to_owned(),
        topic_id: 1,
        offset: Some(offset),
        ..Default::default()
    };
    v1::GroupExport {
        group: GROUP.to_owned(),
        mode: mode.into(),
        topics: named(&[TOPIC]),
        partitions: vec![partition],
        ..Default::default()
    }
}

async fn restoring(records: &[v1::LogRecord]) -> (TestNode, Restore) {
    let node = TestNode::ephemeral().await;
    let restore = Restore::begin(&node).await;
    restore
        .append(0, &[Content::Stored(batch(0, records, 1000))])
        .await
        .expect("restored");
    (node, restore)
}

#[tokio::test]
async fn a_member_that_was_started_early_begins_at_the_imported_offset() {
    const OLD_EPOCH: u64 = (1 << 52) - 1;
    let (node, restore) = restoring(&numbered(5)).await;
    let mut member = Member::join(&node.channel, hello(GroupMode::Log)).await;
    member.credit(100).await;
    assert_fails(
        import(&restore, page(GroupMode::Queue, 3)).await,
        ErrorReason::GroupMismatch,
    );
    let old = v1::GroupExport {
        epoch: OLD_EPOCH,
        ..page(GroupMode::Log, 3)
    };
    assert_eq!(import(&restore, old).await.unwrap(), 1);
    let group = Group::new(&node.channel, GROUP);
    assert_eq!(group.describe().await.partitions, []);
    restore.finish(5).await.unwrap();
    let records = member.take(2).await;
    assert_eq!(offsets(&records), [3, 4]);
    assert!(records[0].epoch > OLD_EPOCH);
    // A restore that runs again moves nobody.
    assert_eq!(import(&restore, page(GroupMode::Log, 1)).await.unwrap(), 0);
    assert_eq!(group.fetch(TOPIC).await.unwrap(), [stored(0, 3)]);
}

#[tokio::test]
async fn a_restore_that_is_given_up_leaves_no_position_for_the_next() {
    let (node, restore) = restoring(&numbered(5)).await;
    import(&restore, page(GroupMode::Log, 3)).await.unwrap();
    let request = v1::DeleteTopicRequest {
        name: TOPIC.to_owned(),
        topic_id: None,
    };
    TopicServiceClient::new(node.channel.clone())
        .delete_topic(request)
        .await
        .unwrap();

    let restore = Restore::begin(&node).await;
    restore
        .append(0, &[Content::Stored(batch(0, &numbered(2), 1000))])
        .await
        .unwrap();
    import(&restore, page(GroupMode::Log, 1)).await.unwrap();
    restore.finish(2).await.unwrap();
    let pages = export(&node).await.unwrap();
    let positions = Vec::from_iter(pages[0].partitions.iter().map(|it| it.offset));
    assert_eq!(positions, [Some(1)]);
}

#[tokio::test]
async fn a_queue_of_several_pages_comes_back_whole() {
    const COUNT: i64 = 25_000;
    let (old, group) = start(1, 0).await;
    assert_fails(export(&old).await, ErrorReason::UnknownGroup);
    group.create(GroupMode::Queue, patient()).await;
    let records = [vec![in_an_hour(); COUNT as usize], numbered(1)].concat();
    produce(&old.channel, TOPIC, 0, records.clone()).await;
    group.take_one().await;
    let pages = export(&old).await.unwrap();
    assert!(pages.len() > 2);
    let (node, restore) = restoring(&records).await;
    for page in pages {
        import(&restore, page).await.unwrap();
    }
    restore.finish(COUNT + 1).await.unwrap();
    let group = Group::new(&node.channel, GROUP);
    assert_eq!(
        group.describe().await.partitions[0].scheduled_records,
        COUNT
    );
    assert_eq!(deliveries(&group.take(1).await), [(COUNT, 1)]);
}

#[tokio::test]
async fn a_queue_drops_no_restored_record_for_its_ttl_until_the_release() {
    let brief = v1::LogRecord {
        ttl_ms: Some(1),
        ..record("brief")
    };
    let (node, restore) = restoring(&[brief.clone(), brief, record("lasting")]).await;
    import(&restore, page(GroupMode::Queue, 0)).await.unwrap();
    restore.finish(3).await.unwrap();
    let group = Group::new(&node.channel, GROUP);
    assert_eq!(offsets(&group.take(1).await), [0]);
    restore.release().await.unwrap();
    assert_eq!(offsets(&group.take(1).await), [2]);
}

#[tokio::test]
async fn a_held_topic_keeps_settled_records_and_tells_producers_why_it_is_full() {
    let (node, restore) = restoring(&numbered(1)).await;
    import(&restore, page(GroupMode::Queue, 1)).await.unwrap();
    restore.finish(1).await.unwrap();
    configure(&node.channel, |it| {
        (it.keep_until_settled, it.retention_bytes) = (Some(true), Some(1));
    })
    .await;
    let full = try_produce(&node).await.unwrap_err();
    assert!(full.message().contains("run kelda topic release"), "{full}");
    assert_reason(&full, ErrorReason::BacklogFull);
    restore.release().await.unwrap();
    eventually("there is room", async || try_produce(&node).await.ok()).await;
}

#[tokio::test]
async fn a_bad_page_is_refused_and_creates_nothing() {
    let (node, restore) = restoring(&numbered(1)).await;
    let faults: [fn(&mut v1::GroupExport); 10] = [
        |it| it.group.clear(),
        |it| it.mode = 0,
        |it| it.topics = None,
        |it| it.paused = 99,
        |it| it.epoch = u64::MAX,
        |it| it.counts.get_or_insert_default().acked = -1,
        |it| it.config.get_or_insert_default().window_records = Some(0),
        |it| it.partitions[0].metadata = "x".repeat(2000),
        |it| it.partitions[0].records.push(Default::default()),
        |it| it.partitions[0].unique_jobs.push(Default::default()),
    ];
    for fault in faults {
        let mut page = page(GroupMode::Queue, 0);
        fault(&mut page);
        assert_fails(import(&restore, page).await, ErrorReason::InvalidField);
    }
    let too_large = v1::GroupExport {
        redriven: vec![v1::OffsetRange::default(); 30_000],
        ..page(GroupMode::Queue, 0)
    };
    assert_fails(
        import(&restore, too_large).await,
        ErrorReason::MalformedRecords,
    );
    assert_fails(export(&node).await, ErrorReason::UnknownGroup);
}
