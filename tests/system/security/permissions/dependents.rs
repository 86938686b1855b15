//! The check of a schema tells nothing of other tenants' consumer groups but their number, and they cannot block a change.

use kelda_proto::v1;
use prost::Message as _;
use support::secure::SecureNode;

use super::{
    calls::{call, holder, next, open, receive, subscribe, succeed},
    tenants::wire::schema_of,
};

#[tokio::test]
async fn hidden_consumer_groups_are_counted_and_hidden_filters_are_not_quoted() {
    let node = SecureNode::start().await;
    let admin = node.admin();
    let schema = schema_of("M", &["a".to_owned()]);
    let create = message!(CreateTopicRequest, name: "orders", schema: schema);
    succeed(&admin, "Topic/CreateTopic", create).await;
    node.create_topic("secret", 1).await;
    for (group, topics, value) in [
        ("shop.own", "orders", "open"),
        ("shop.mixed", "orders secret", "secret"),
        ("secret.jobs", "orders", "secret"),
    ] {
        let create = v1::ReceiveRequest {
            filter: format!("value.a == '{value}'"),
            ..receive(group, topics)
        };
        succeed(&admin, "Group/Receive", create).await;
    }
    let owner = holder(&node, "manage topic orders, describe group shop.*").await;
    let update = |force: bool| {
        let schema = schema_of("M", &["b".to_owned()]);
        message!(UpdateSchemaRequest, topic: "orders", schema: schema, replace: true, force: force)
    };
    let hello = message!(SubscribeHello, group: "secret.jobs", instance_id: "only");
    let request = subscribe(hello).encode_to_vec();
    let opened = open(&admin, "Consume/Subscribe", vec![request], true).await;
    let mut member = opened.unwrap();
    next::<v1::SubscribeResponse>(&mut member).await.unwrap();

    let refused = call::<()>(&owner, "Schema/UpdateSchema", update(false)).await;
    let refused = refused.unwrap_err();
    assert!(
        refused
            .message()
            .contains("shop.mixed, shop.own and 1 more"),
        "{refused:?}"
    );
    let forced: v1::UpdateSchemaResponse = call(&owner, "Schema/UpdateSchema", update(true))
        .await
        .unwrap();
    let told = format!("{refused:?} {forced:?}");
    assert!(!told.contains("secret"), "{told}");
    let dependents = forced.dependents.unwrap();
    let groups = dependents.groups.iter();
    let groups = Vec::from_iter(groups.map(|it| (&*it.filter, it.cause.is_empty())));
    assert_eq!(groups, [("(hidden)", true), ("value.a == 'open'", false)]);
    assert_eq!(dependents.other_count, 1);
}
