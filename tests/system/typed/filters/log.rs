//! The mode LOG. Members commit the offset after each record, as the libraries of all releases do.

use super::*;

#[tokio::test]
async fn the_broker_commits_past_unmatched_records_once_the_matches_are_committed() {
    let (node, group) = start_with("--+-+--").await;
    create(&node.channel, GroupMode::Log).await;
    let mut member = Member::join(&node.channel, hello(GroupMode::Log)).await;
    assert_eq!(member.welcome.filter, LARGE);
    let partition = member.owns(1).await.remove(0);
    for offset in [2, 4] {
        let message = member.take_one().await;
        assert_eq!(
            (message.first_offset, offsets(&[message])),
            (offset, vec![offset])
        );
    }
    let described = group
        .until("all are counted", |it| counts(it).filtered == 5)
        .await;
    assert_eq!(position(&described).0, 2);
    assert_eq!(member.commit(vec![owned(&partition, 5)]).await, taken(1));
    assert_eq!(position(&group.describe().await), (7, 7, 0));
    member.credit(1).await;
    produce(&node.channel, TOPIC, 0, orders("---")).await;
    assert_eq!(finishes(&group, 10).await, 8);
    member.leave().await;
    member.assert_no_records();
}

#[tokio::test]
async fn the_next_owner_gets_uncommitted_matches_in_its_format_and_counts_nothing_twice() {
    let (node, group) = start_with("++-+-").await;
    let mut first = Member::join(&node.channel, filtering(GroupMode::Log)).await;
    first.take(3).await;
    first.leave().await;
    let packed = v1::SubscribeHello {
        format: v1::RecordFormat::Batches.into(),
        ..hello(GroupMode::Log)
    };
    let mut second = Member::join(&node.channel, packed).await;
    let partition = second.owns(1).await.remove(0);
    second.credit(9).await;
    let message = second.records().await;
    let batches = message
        .batches
        .into_iter()
        .map(|it| (it.base_offset, it.batch.unwrap().record_count));
    assert_eq!(Vec::from_iter(batches), [(0, 2), (3, 1)]);
    second
        .commit(vec![owned(&partition, message.next_offset)])
        .await;
    assert_eq!(finishes(&group, 5).await, 2);
}

#[tokio::test]
async fn a_stream_goes_on_after_more_ranges_than_one_report_has() {
    let (node, group) = start_with(&"+-".repeat(20_000)).await;
    let mut member = Member::join(&node.channel, filtering(GroupMode::Log)).await;
    assert_eq!(
        offsets(&member.take(20_000).await),
        Vec::from_iter((0..40_000).step_by(2))
    );
    group
        .until("all are counted", |it| counts(it).filtered >= 19_999)
        .await;
}

#[tokio::test]
async fn a_failure_ends_the_stream_at_its_record_until_the_filter_is_changed() {
    let (node, group) = start_with("+-!+").await;
    let mut member = Member::join(&node.channel, filtering(GroupMode::Log)).await;
    let partition = member.owns(1).await.remove(0);
    member.credit(9).await;
    assert_eq!(offsets(&[member.records().await]), [0]);
    member.commit(vec![owned(&partition, 1)]).await;
    assert_failed_at(&member.error().await, 2);
    assert_eq!(position(&group.describe().await), (2, 4, 2));
    set_filter(&group, "offset != 2 && value.total > 100")
        .await
        .unwrap();
    let mut member = Member::join(&node.channel, member.resuming()).await;
    assert_eq!(offsets(&member.take(1).await), [3]);
}

#[tokio::test]
async fn a_failure_reaches_a_member_that_never_commits() {
    let (node, group) = start_with("+-!").await;
    let mut member = Member::join(&node.channel, filtering(GroupMode::Log)).await;
    member.credit(9).await;
    assert_failed_at(&member.error().await, 2);
    assert_eq!(position(&group.describe().await), (0, 3, 3));
}

#[tokio::test]
async fn after_a_change_a_member_resumes_with_the_new_filter_although_it_names_the_old() {
    let (node, group) = start_with("+-").await;
    let mut member = Member::join(&node.channel, filtering(GroupMode::Log)).await;
    member.take(1).await;
    set_filter(&group, "").await.unwrap();
    assert_reason(&member.error().await, ErrorReason::SessionEnded);
    let resuming = v1::SubscribeHello {
        filter: LARGE.to_owned(),
        ..member.resuming()
    };
    let mut member = Member::join(&node.channel, resuming).await;
    assert!(member.welcome.resumed);
    assert_eq!(offsets(&member.take(2).await), [0, 1]);
}
