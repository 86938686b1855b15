//! Who may create a consumer group, and who hears of its declared filter.

use kelda_proto::v1;
use support::secure::{SecureChannel, SecureNode};

use super::calls::{call, fill, holder, receive, subscribe, succeed, topics};

const FILTER: &str = "value.salary > 0";

fn creating(group: &str, words: &str) -> v1::CreateGroupRequest {
    message!(CreateGroupRequest, group: group, topics: topics(words), mode: v1::GroupMode::Queue, filter: FILTER.to_owned(), if_not_exists: true)
}

/// All that a member with another filter hears, with and without following the declared one.
async fn heard(caller: &SecureChannel) -> Vec<String> {
    let mut heard = Vec::new();
    for follows in [false, true] {
        let polling = v1::ReceiveRequest {
            filter: "offset < 0".to_owned(),
            follow_declared_filter: follows,
            ..receive("jobs", "own")
        };
        let received = call::<v1::ReceiveResponse>(caller, "Group/Receive", polling).await;
        let hello = message!(SubscribeHello, group: "jobs", topics: topics("own"), filter: "offset < 0", follow_declared_filter: follows);
        let joined =
            call::<v1::SubscribeResponse>(caller, "Consume/Subscribe", subscribe(hello)).await;
        assert_eq!([received.is_ok(), joined.is_ok()], [follows; 2]);
        heard.extend([format!("{received:?}"), format!("{joined:?}")]);
    }
    let found =
        call::<v1::CreateGroupResponse>(caller, "Group/CreateGroup", creating("jobs", "own"));
    heard.push(format!("{:?}", found.await.expect("it exists")));
    heard
}

#[tokio::test]
async fn only_a_caller_that_may_see_all_topics_hears_the_declared_filter() {
    let node = SecureNode::start().await;
    for topic in ["secret", "own"] {
        node.create_topic(topic, 1).await;
    }
    let operator = "manage group jobs, consume topic own, consume topic secret";
    let operator = holder(&node, operator).await;
    succeed(
        &operator,
        "Group/CreateGroup",
        creating("jobs", "own secret"),
    )
    .await;
    let worker = "consume group jobs, consume topic own";
    for (more, shown) in [("", "(hidden)"), (", describe topic secret", FILTER)] {
        for told in heard(&holder(&node, &format!("{worker}{more}")).await).await {
            assert!(told.contains(shown), "{told}");
            assert_eq!(told.contains("salary"), shown == FILTER, "{told}");
        }
    }
}

#[tokio::test]
async fn a_topic_that_does_not_fit_a_hidden_filter_does_not_reveal_it() {
    let node = SecureNode::start().await;
    fill(&node, &["secret"]).await;
    let typed = message!(CreateTopicRequest, name: "own", schema: super::tenants::wire::schema_of("Note", &["text".to_owned()]));
    succeed(&node.admin(), "Topic/CreateTopic", typed).await;
    succeed(
        &node.admin(),
        "Group/CreateGroup",
        creating("jobs", "secret"),
    )
    .await;
    let worker = holder(&node, "consume group jobs, consume topic own").await;
    let guessing = v1::ReceiveRequest {
        filter: "true".to_owned(),
        ..receive("jobs", "own")
    };
    let refused = call::<()>(&worker, "Group/Receive", guessing).await;
    let refused = refused.expect_err("the filter does not fit");
    assert!(
        refused.message().contains("does not fit these topics"),
        "{refused:?}"
    );
}

#[tokio::test]
async fn the_creator_of_a_queue_is_one_of_its_stored_consumers() {
    let node = SecureNode::start().await;
    node.create_topic("own", 1).await;
    let creator = holder(&node, "consume group *, consume topic own").await;
    for caller in [&creator, &node.admin()] {
        succeed(caller, "Group/CreateGroup", creating("jobs", "own")).await;
    }
    let export = message!(ExportGroupRequest, group: "jobs");
    let page = call::<v1::ExportGroupResponse>(&node.admin(), "Backup/ExportGroup", export).await;
    let consumers = page.unwrap().page.unwrap().consumers;
    let stored = consumers.iter().map(|it| (it.topics.len(), it.only_chose));
    assert_eq!(Vec::from_iter(stored), [(0, false)]);
}

#[tokio::test]
async fn a_caller_that_only_chooses_topics_is_stored_as_such() {
    let node = SecureNode::start().await;
    node.create_topic("own", 1).await;
    let admin = node.admin();
    succeed(&admin, "Group/CreateGroup", creating("jobs", "own")).await;
    let manager = "manage group *, consume group *, consume topic own";
    let update = message!(UpdateGroupRequest, group: "jobs", topics: topics("own"));
    succeed(&holder(&node, manager).await, "Group/UpdateGroup", update).await;
    let export = message!(ExportGroupRequest, group: "jobs");
    let page = call::<v1::ExportGroupResponse>(&admin, "Backup/ExportGroup", export).await;
    let consumers = page.unwrap().page.unwrap().consumers;
    let stored = consumers.iter().map(|it| it.only_chose);
    assert_eq!(Vec::from_iter(stored), [false, true]);
}
