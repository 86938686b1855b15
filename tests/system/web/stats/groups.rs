//! Listing the records of a queue, discarding one dead letter, and a reset that keeps to its preview.

use kelda_proto::v1::{
    self, ErrorReason, RecordState, group_service_client::GroupServiceClient,
    reset_offsets_request::Target,
};
use support::{TestNode, assert_refused, queue, refusals::assert_invalid_fields, wait::eventually};
use tonic::{Code, transport::Channel};

use super::topic_stats;

/// With three records in `orders`.
async fn start() -> (TestNode, GroupServiceClient<Channel>) {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["a", "b", "c"]).await;
    let groups = GroupServiceClient::new(node.channel.clone());
    (node, groups)
}

#[tokio::test]
async fn records_are_listed_in_pages_and_none_is_leased_by_it() {
    let (node, mut groups) = start().await;
    let mut request = v1::ListGroupRecordsRequest {
        group: "mail".to_owned(),
        page_size: 1,
        ..Default::default()
    };
    let refused = groups.list_group_records(request.clone()).await;
    assert_refused(
        &refused.unwrap_err(),
        Code::NotFound,
        ErrorReason::UnknownGroup,
    );
    queue::receive(&node.channel, "mail").await;
    for expected in [
        (0, RecordState::Leased),
        (1, RecordState::Ready),
        (2, RecordState::Ready),
    ] {
        let page = groups
            .list_group_records(request.clone())
            .await
            .unwrap()
            .into_inner();
        let found = page
            .records
            .into_iter()
            .map(|it| (it.offset, it.description.unwrap().state()));
        assert_eq!(Vec::from_iter(found), [expected]);
        request.page_token = page.next_page_token;
    }
    assert_eq!(request.page_token, "");
    (request.state, request.page_size) = (RecordState::Ready.into(), 0);
    let ready = groups.list_group_records(request.clone()).await.unwrap();
    assert_eq!(ready.get_ref().records.len(), 2);
    (request.page_size, request.page_token) = (1001, "1.0.0".to_owned());
    for state in [RecordState::Done.into(), 99] {
        request.state = state;
        let refused = groups.list_group_records(request.clone()).await;
        assert_invalid_fields(&refused.unwrap_err(), &["state", "page_size", "page_token"]);
    }
}

#[tokio::test]
async fn one_dead_letter_is_discarded_and_its_neighbours_stay() {
    let (node, groups) = start().await;
    let mut leases = Vec::new();
    for _ in 0..3 {
        leases.push(queue::receive(&node.channel, "mail").await);
    }
    let discard = async |offset| {
        let request = v1::DiscardDeadLetterRequest {
            group: "mail".to_owned(),
            offset,
            topic_id: None,
        };
        groups
            .clone()
            .discard_dead_letter(request)
            .await
            .map(|it| it.get_ref().discarded)
    };
    let waiting = async || {
        let request = v1::ListDeadLettersRequest {
            group: "mail".to_owned(),
            ..Default::default()
        };
        let page = groups
            .clone()
            .list_dead_letters(request)
            .await
            .ok()?
            .into_inner();
        Some(Vec::from_iter(page.dead_letters.iter().map(|it| it.offset)))
    };
    assert!(!discard(Some(0)).await.unwrap());
    for lease in &leases {
        queue::settle(&node.channel, "mail", lease, v1::SettleAction::Reject).await;
    }
    eventually("all are dead letters", async || {
        waiting().await.filter(|it| it.len() == 3)
    })
    .await;
    for (offset, was_there) in [(1, true), (1, false), (3, false), (i64::MAX, false)] {
        assert_eq!(discard(Some(offset)).await.unwrap(), was_there, "{offset}");
    }
    for offset in [None, Some(-1)] {
        assert_invalid_fields(&discard(offset).await.unwrap_err(), &["offset"]);
    }
    assert_eq!(waiting().await.unwrap(), [0, 2]);
    assert!(discard(Some(0)).await.unwrap());
    assert_eq!(
        topic_stats(&node.channel, &["mail.dlq"]).await.topics[0].records,
        1
    );
}

#[tokio::test]
async fn a_previewed_reset_keeps_the_records_that_came_later() {
    let (node, groups) = start().await;
    queue::commit(&node.channel, "billing", &[1]).await.unwrap();
    let reset = async |previewed: Vec<v1::OffsetReset>| {
        let position = Some(v1::start_position::Position::Boundary(
            v1::Boundary::Latest.into(),
        ));
        let request = v1::ResetOffsetsRequest {
            group: "billing".to_owned(),
            target: Some(Target::Position(v1::StartPosition { position })),
            dry_run: previewed.is_empty(),
            previewed,
            ..Default::default()
        };
        groups
            .clone()
            .reset_offsets(request)
            .await
            .map(|it| it.into_inner().resets)
    };
    let preview = reset(Vec::new()).await.unwrap();
    node.produce_values("orders", &["late"]).await;
    let to = |partition, to_offset| v1::OffsetReset {
        partition,
        to_offset,
        ..preview[0].clone()
    };
    for second in [to(0, 3), to(1, 0)] {
        assert_invalid_fields(
            &reset(vec![to(0, 3), second]).await.unwrap_err(),
            &["previewed[1]"],
        );
    }
    for offset in [-1, 5] {
        let refused = reset(vec![to(0, offset)]).await.unwrap_err();
        assert_refused(&refused, Code::OutOfRange, ErrorReason::OffsetOutOfRange);
    }
    assert_eq!(reset(preview.clone()).await.unwrap(), preview);
    let after = reset(Vec::new()).await.unwrap();
    assert_eq!((after[0].from_offset, after[0].to_offset), (Some(3), 4));
}
