//! Grants and quotas.

use kelda_proto::v1::{self, ErrorReason, transaction_service_client::TransactionServiceClient};
use support::{TestNode, secure::SecureNode};

use super::{if_end, keyed, node, offsets, refused};
use crate::transactions::fixtures::{append, appending, transact};

#[tokio::test]
async fn each_item_needs_its_grant_and_each_principal_has_its_own_keys() {
    let node = SecureNode::start().await;
    node.create_topic("a", 1).await;
    node.create_topic("secret", 1).await;
    let produce = v1::Permission {
        operation: v1::Operation::Produce.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: "a".to_owned(),
        prefix: false,
    };
    let own = || append("a", 0, &["x"]);
    for (offset, name) in [(0, "shop"), (1, "billing")] {
        let token = node.token(name, vec![produce.clone()]).await;
        let mut service = TransactionServiceClient::new(node.bearer(&token));
        for (request, item) in [
            (
                appending([own(), append("secret", 0, &["x"])]),
                "appends[1]",
            ),
            (appending([own(), append("gone", 0, &["x"])]), "appends[1]"),
            (if_end("a", offset, appending([own()])), "conditions[0]"),
        ] {
            refused(
                service.transact(request).await,
                ErrorReason::PermissionDenied,
                item,
            );
        }
        let response = service.transact(keyed("k", appending([own()]))).await;
        assert_eq!(offsets(response.unwrap().get_ref()), [offset]);
    }
}

#[tokio::test]
async fn a_quota_takes_a_transaction_as_a_whole_and_refuses_the_next() {
    let node = node().await;
    let key = v1::QuotaKey {
        scope: v1::QuotaScope::Topic.into(),
        name: Some("b".to_owned()),
        kind: v1::QuotaKind::RecordsIn.into(),
    };
    let quota = Some(v1::Quota {
        key: Some(key),
        per_second: 1,
    });
    node.cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .unwrap();
    let request = appending([
        append("a", 0, &["x"]),
        append("b", 0, &["x"; 100]),
        append("b", 1, &["x"; 100]),
    ]);
    transact(&node.channel, request.clone()).await.unwrap();
    refused(
        transact(&node.channel, request).await,
        ErrorReason::QuotaExceeded,
        "appends[1]",
    );
    assert_eq!(node.values("a", 0, 0).await, ["x"]);
    // A condition reads, so a quota on writes does not concern it.
    let checking = if_end("b", 100, appending([append("a", 0, &["y"])]));
    transact(&node.channel, checking).await.unwrap();
}

#[tokio::test]
async fn a_transaction_is_one_request_of_its_client_however_many_topics_it_has() {
    let node = TestNode::ephemeral().await;
    let topics = ["a", "b", "c", "d", "e"];
    for name in topics {
        node.create_topic(name, 1).await;
    }
    let key = v1::QuotaKey {
        scope: v1::QuotaScope::Node.into(),
        name: None,
        kind: v1::QuotaKind::Requests.into(),
    };
    let quota = Some(v1::Quota {
        key: Some(key),
        per_second: 2,
    });
    node.cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .unwrap();
    let request = appending(topics.map(|it| append(it, 0, &["x"])));
    transact(&node.channel, request).await.unwrap();
}
