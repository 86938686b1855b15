//! Workers that have lost a grant are a stall, and no stall tells of a topic that the caller may not describe.

use kelda_proto::v1::{self, StallReason};
use prost::Message as _;
use support::{
    secure::{SecureChannel, SecureNode},
    wait::eventually,
};

use super::calls::{
    call, grant, next, open, permission, produce, receive, subscribe, succeed, topics,
};

const GROUPS: [&str; 2] = ["shop.jobs", "shop.log"];

async fn stalls(caller: &SecureChannel, group: &str) -> Vec<v1::GroupStall> {
    let request = message!(DescribeGroupRequest, group: group);
    let described: v1::DescribeGroupResponse = call(caller, "Group/DescribeGroup", request)
        .await
        .expect("the call is allowed");
    described.stalls
}

async fn figures(caller: &SecureChannel) -> v1::GetClusterStatsResponse {
    let figures = call(caller, "Stats/GetClusterStats", ()).await;
    figures.expect("the call is allowed")
}

#[tokio::test]
async fn a_lost_grant_is_a_stall_for_those_who_may_see_the_topic_until_it_is_back() {
    let node = SecureNode::start_with(|_| {}).await;
    node.create_topic("secret", 1).await;
    node.create_topic("quiet", 1).await;
    let grants = [
        "consume topic quiet",
        "consume group shop.*",
        "consume topic secret",
        "describe cluster",
    ];
    let token = node.token("shop", grants.map(permission).into()).await;
    let (team, admin) = (node.bearer(&token), node.admin());
    succeed(&team, "Group/Receive", receive("shop.jobs", "secret")).await;
    // No record waits for this one, so it is never stalled.
    succeed(&team, "Group/Receive", receive("shop.quiet", "quiet")).await;
    let remove = message!(RemoveGrantsRequest, grants: grant("shop", "consume topic quiet"));
    succeed(&admin, "Auth/RemoveGrants", remove).await;
    assert_eq!(stalls(&admin, "shop.quiet").await, []);
    succeed(&admin, "Produce/Produce", produce("secret")).await;
    let hello = subscribe(message!(SubscribeHello, group: "shop.log", topics: topics("secret")));
    let opened = open(
        &team,
        "Consume/Subscribe",
        vec![hello.encode_to_vec()],
        true,
    )
    .await;
    let mut stream = opened.expect("it may join");
    // The welcome, and the assignment that answers its first watch.
    for _ in 0..2 {
        next::<v1::SubscribeResponse>(&mut stream).await.unwrap();
    }
    for group in GROUPS {
        assert_eq!(stalls(&admin, group).await, []);
    }

    let remove = message!(RemoveGrantsRequest, grants: grant("shop", "consume topic secret"));
    succeed(&admin, "Auth/RemoveGrants", remove).await;
    let all = eventually("both are stalled", || async {
        Some(figures(&admin).await).filter(|it| it.stalled_group_count == 2)
    })
    .await;
    for group in all.stalled_groups {
        let stall = &group.stalls[0];
        assert_eq!(
            (stall.reason(), &*stall.topic),
            (StallReason::Permission, "secret")
        );
    }
    let request = message!(GetGroupStatsRequest, groups: GROUPS.map(str::to_owned));
    let own: v1::GetGroupStatsResponse = call(&team, "Stats/GetGroupStats", request).await.unwrap();
    assert!(own.groups.iter().all(|it| it.stalls.is_empty()), "{own:?}");
    assert_eq!(figures(&team).await.stalled_groups, []);
    for group in GROUPS {
        assert_eq!(stalls(&team, group).await, []);
    }

    let add = message!(AddGrantsRequest, grants: grant("shop", "consume topic secret"));
    succeed(&admin, "Auth/AddGrants", add).await;
    for group in GROUPS {
        assert_eq!(stalls(&admin, group).await, []);
    }
}
