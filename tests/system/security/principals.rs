//! The things that each principal has for itself: producer sessions and quotas.

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, cluster_service_client::ClusterServiceClient,
        consume_service_client::ConsumeServiceClient, produce_service_client::ProduceServiceClient,
    },
};
use kelda_server::config::AuthMode;
use support::{
    secure::{SecureChannel, SecureCluster, SecureNode},
    wait::eventually,
};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

fn may_produce() -> Vec<v1::Permission> {
    vec![v1::Permission {
        operation: v1::Operation::Produce.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: "orders".to_owned(),
        prefix: false,
    }]
}

async fn produce(
    channel: &SecureChannel,
    records: usize,
    session: Option<(i32, i64)>,
) -> Result<v1::ProduceResponse, Status> {
    let request = v1::ProduceRequest {
        topic: "orders".to_owned(),
        partition: Some(0),
        payload: payload::records(vec![
            v1::LogRecord {
                value: Some("x".into()),
                ..Default::default()
            };
            records
        ]),
        session: session.map(|(epoch, sequence)| v1::ProducerSession {
            id: "shared".to_owned(),
            epoch,
            sequence,
        }),
        ..Default::default()
    };
    eventually("an answer", || async {
        match ProduceServiceClient::new(channel.clone())
            .produce(request.clone())
            .await
        {
            Err(status) if status.code() == Code::Unavailable => None,
            answer => Some(answer.map(tonic::Response::into_inner)),
        }
    })
    .await
}

async fn hello(channel: &SecureChannel) -> Result<(), Status> {
    let hello = v1::ProduceHello {
        topic: "orders".to_owned(),
        session_id: "shared".to_owned(),
        ..Default::default()
    };
    let request = v1::ProduceStreamRequest {
        message: Some(v1::produce_stream_request::Message::Hello(hello)),
    };
    let mut client = ProduceServiceClient::new(channel.clone());
    let responses = client.produce_stream(tokio_stream::once(request)).await?;
    responses.into_inner().message().await.map(drop)
}

fn assert_reason(status: &Status, reason: ErrorReason) {
    let info = status
        .get_details_error_info()
        .expect("every status has a reason");
    assert_eq!(
        format!("ERROR_REASON_{}", info.reason),
        reason.as_str_name()
    );
}

#[tokio::test]
async fn no_node_lets_a_principal_use_or_fence_the_session_of_another() {
    let secure = SecureCluster::start(3).await;
    secure.create_topic("orders", 1, 1).await;
    let other = secure
        .secrets
        .bearer(&secure.token("other", may_produce()).await);
    for (sequence, address) in (0..).zip(secure.cluster.addresses()) {
        // A new token of the same principal keeps the session.
        let owner = secure
            .secrets
            .bearer(&secure.token("owner", may_produce()).await)
            .channel(address);
        let produced = produce(&owner, 1, Some((0, sequence))).await.unwrap();
        assert_eq!(produced.partitions[0].base_offset, Some(sequence));
        hello(&owner).await.unwrap();
        let other = other.channel(address);
        for session in [(0, sequence), (0, sequence + 1), (1, 0)] {
            assert_reason(
                &produce(&other, 1, Some(session)).await.unwrap_err(),
                ErrorReason::SessionNotOwned,
            );
        }
        assert_reason(
            &hello(&other).await.unwrap_err(),
            ErrorReason::SessionNotOwned,
        );
    }
}

#[tokio::test]
async fn a_quota_follows_its_principal_to_each_token_and_spares_the_others() {
    let node = SecureNode::start().await;
    node.create_topic("orders", 1).await;
    let caller = async |name| node.bearer(&node.token(name, may_produce()).await);
    for (name, kind) in [
        ("bulky", v1::QuotaKind::RecordsIn),
        ("chatty", v1::QuotaKind::Requests),
    ] {
        let key = v1::QuotaKey {
            scope: v1::QuotaScope::Principal.into(),
            name: Some(name.to_owned()),
            kind: kind.into(),
        };
        let quota = Some(v1::Quota {
            key: Some(key),
            per_second: 1,
        });
        ClusterServiceClient::new(node.admin())
            .set_quota(v1::SetQuotaRequest { quota })
            .await
            .unwrap();
    }
    produce(&caller("bulky").await, 1000, None).await.unwrap();
    let refused = produce(&caller("bulky").await, 1000, None)
        .await
        .unwrap_err();
    assert_reason(&refused, ErrorReason::QuotaExceeded);
    assert!(
        refused
            .message()
            .contains("principal/token:bulky:records-in")
    );

    let (chatty, other) = (caller("chatty").await, caller("other").await);
    let refused = eventually("a refusal", || async {
        produce(&chatty, 1, None).await.err()
    })
    .await;
    assert!(
        refused
            .message()
            .contains("principal/token:chatty:requests")
    );
    for _ in 0..5 {
        produce(&other, 1000, None).await.unwrap();
    }
}

#[tokio::test]
async fn a_quota_of_a_principal_limits_its_reads() {
    let node = SecureNode::start().await;
    node.create_topic("orders", 1).await;
    produce(&node.admin(), 10, None).await.unwrap();
    let key = v1::QuotaKey {
        scope: v1::QuotaScope::Principal.into(),
        name: None,
        kind: v1::QuotaKind::RecordsOut.into(),
    };
    let quota = Some(v1::Quota {
        key: Some(key),
        per_second: 1,
    });
    ClusterServiceClient::new(node.admin())
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .unwrap();
    let fetch = || async {
        ConsumeServiceClient::new(node.admin())
            .fetch(support::orders::fetch(0))
            .await
            .err()
    };
    let refused = eventually("a refusal", fetch).await;
    assert!(
        refused
            .message()
            .contains("principal/bootstrap:admin:records-out")
    );
}

#[tokio::test]
async fn in_report_mode_a_producer_keeps_its_session_when_it_gets_a_token() {
    let node = SecureNode::start_with(|config| config.auth = Some(AuthMode::Report)).await;
    node.create_topic("orders", 1).await;
    produce(&node.anonymous(), 1, Some((0, 0))).await.unwrap();
    let app = node.bearer(&node.token("app", may_produce()).await);
    assert!(produce(&app, 1, Some((0, 0))).await.unwrap().partitions[0].duplicate);
}
