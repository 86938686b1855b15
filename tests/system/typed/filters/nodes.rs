//! Filters through nodes that lack the log, and across changes of the coordinator.

use kelda_proto::GROUPS_TOPIC;
use support::{
    cluster::{Cluster, operator},
    connect,
};

use super::*;

pub(super) async fn coordinate(cluster: &Cluster, at: usize, group: &Group) {
    let node_id = cluster.ids().await[at];
    eventually("it coordinates", async || {
        let described = group.try_describe().await.ok()?;
        if described.coordinator_id == node_id {
            return Some(());
        }
        let request = v1::TransferLeadershipRequest {
            topic: GROUPS_TOPIC.to_owned(),
            partition: described.coordinator_partition,
            node_id,
            topic_id: None,
        };
        // The next look tells whether it has worked.
        let _ = operator::service(cluster, at)
            .await
            .transfer_leadership(request)
            .await;
        None
    })
    .await;
}

#[tokio::test]
async fn every_node_reads_and_coordinates_with_a_filter() {
    let cluster = Cluster::start_with(&[["--rebalance-interval", "1h"]; 3]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    for at in 0..3 {
        let (channel, base) = (connect(cluster[at].address()).await, 4 * at as i64);
        let group = Group::new(&channel, GROUP);
        let creating = v1::ReceiveRequest {
            topics: named(&[TOPIC]),
            filter: LARGE.to_owned(),
            wait_ms_max: 1,
            ..group.asking(1)
        };
        eventually("the queue is there", async || {
            group.receive(creating.clone()).await.ok()
        })
        .await;
        coordinate(&cluster, at, &group).await;
        produce(&channel, TOPIC, 0, orders("-+!-")).await;
        let fetched = fetch(&channel, base, |_| {}).await.unwrap();
        assert_eq!(
            (offsets_of(&fetched.records), fetched.end_offset),
            (vec![base + 1], base + 4)
        );
        assert_failed_at(
            &fetch(&channel, fetched.next_offset, |_| {})
                .await
                .unwrap_err(),
            base + 2,
        );
        let leases = group.take(1).await;
        assert_eq!(offsets(&leases), [base + 1]);
        group.settle(&leases, SettleAction::Ack).await;
        assert_eq!(finishes(&group, base + 4).await, base / 2 + 2);

        let log = Group::new(&channel, &format!("log-{at}"));
        let joining = v1::SubscribeHello {
            group: log.name.clone(),
            filter: "false".to_owned(),
            ..hello(GroupMode::Log)
        };
        let member = Member::join(&channel, joining).await;
        member.credit(1).await;
        assert_eq!(finishes(&log, base + 4).await, base + 4);
    }
}

#[tokio::test]
async fn a_node_that_may_lack_the_newest_schema_calls_no_filter_invalid() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let channel = connect(cluster[0].address()).await;
    let refusal = async |code: Code| {
        eventually("the filter is refused", async || {
            let fetched = fetch(&channel, 0, |it| {
                it.filter = "value.status == Status.PAID".to_owned();
            })
            .await;
            fetched.err().filter(|it| it.code() == code)
        })
        .await
    };
    assert_reason(
        &refusal(Code::InvalidArgument).await,
        ErrorReason::InvalidFilter,
    );
    cluster[1].kill();
    cluster[2].kill();
    assert_reason(&refusal(Code::Unavailable).await, ErrorReason::NotReady);
}
