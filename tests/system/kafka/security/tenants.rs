//! Two tenants learn nothing of each other, and change nothing of each other.

use kelda_kafka::{Api, Request, messages::*};
use kelda_types::access::Operation::{Consume, Describe, Manage, Produce};

use super::{
    every_api::{OPEN, row},
    requests::*,
    *,
};

async fn tenant(node: &SecureNode, name: &str) -> Kafka {
    let topics = [Produce, Consume, Manage].map(|it| may(it, Resource::TopicPrefix(name)));
    let groups = [Consume, Manage].map(|it| may(it, Resource::ConsumerGroupPrefix(name)));
    bearer(
        node,
        &node.token(name, [&topics[..], &groups].concat()).await,
    )
    .await
}

fn all_offsets(group: &str) -> Request {
    Request::from(OffsetFetchRequest {
        group_id: group.to_owned(),
        ..Default::default()
    })
}

/// The responses to all that `ours` can ask about the names of `theirs`.
async fn ask_about_theirs(ours: &mut Kafka) -> Vec<String> {
    let mut requests = vec![
        MetadataRequest::default().into(),
        all_offsets("theirs.group"),
    ];
    // A producer's id is random.
    let apis = Api::ALL
        .iter()
        .filter(|it| !OPEN.contains(it) && **it != Api::InitProducerId);
    for &api in apis {
        requests.push(request(api, "theirs.topic", "theirs.group"));
        if let (Some(_), Some(_), _) = row(api) {
            requests.push(request(api, "theirs.topic", "ours.group"));
            requests.push(request(api, "ours.topic", "theirs.group"));
        }
    }
    let mut responses = Vec::new();
    for request in requests {
        responses.push(ask(ours, request).await);
    }
    responses
}

async fn state(theirs: &mut Kafka) -> String {
    let mut state = ask(theirs, all_offsets("theirs.group")).await;
    for api in [
        Api::Metadata,
        Api::Fetch,
        Api::DescribeConfigs,
        Api::DescribeGroups,
    ] {
        state += &ask(theirs, request(api, "theirs.topic", "theirs.group")).await;
    }
    state
}

#[tokio::test]
async fn every_response_is_the_same_whether_the_other_tenant_exists_or_not() {
    let node = node_with(|it| it.kafka_auto_create = true).await;
    let (mut ours, mut theirs) = (tenant(&node, "ours").await, tenant(&node, "theirs").await);
    populate(&mut ours, "ours.topic", "ours.group").await;
    let alone = ask_about_theirs(&mut ours).await;
    populate(&mut theirs, "theirs.topic", "theirs.group").await;
    let before = state(&mut theirs).await;
    for (beside, alone) in ask_about_theirs(&mut ours).await.iter().zip(&alone) {
        assert_eq!(beside, alone);
    }
    assert_eq!(state(&mut theirs).await, before);

    let topic_id = theirs.call(MetadataRequest::default()).await.topics[0].topic_id;
    let by_id = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            topic_id,
            name: None,
        }]),
        ..Default::default()
    };
    let response = ask(&mut ours, by_id).await;
    assert!(
        code(&response) != "NONE" && !response.contains("theirs"),
        "{response}"
    );
}

#[tokio::test]
async fn a_visible_consumer_group_does_not_name_its_hidden_topics() {
    let node = node().await;
    let mut theirs = tenant(&node, "theirs").await;
    populate(&mut theirs, "theirs.topic", "theirs.group").await;
    join(&mut theirs, "theirs.topic", "theirs.group").await;
    let sees = vec![may(Describe, Resource::ConsumerGroup("theirs.group"))];
    let mut watcher = bearer(&node, &node.token("watcher", sees).await).await;
    for request in [
        all_offsets("theirs.group"),
        request(Api::DescribeGroups, "", "theirs.group"),
    ] {
        assert!(
            ask(&mut theirs, request.clone())
                .await
                .contains("theirs.topic")
        );
        let response = ask(&mut watcher, request).await;
        assert!(
            code(&response) == "NONE" && !response.contains("theirs.topic"),
            "{response}"
        );
    }
}

#[tokio::test]
async fn an_assignment_gives_a_consumer_group_no_topic_of_another_tenant() {
    let node = node().await;
    let mut ours = tenant(&node, "ours").await;
    populate(&mut ours, "ours.topic", "ours.group").await;
    join(&mut ours, TOPIC, "ours.group").await;
    let request = v1::DescribeGroupRequest {
        group: "ours.group".to_owned(),
    };
    let mut groups = v1::group_service_client::GroupServiceClient::new(node.admin());
    let described = format!("{:?}", groups.describe_group(request).await.unwrap());
    assert!(
        described.contains("ours.topic") && !described.contains(TOPIC),
        "{described}"
    );
}

#[tokio::test]
async fn a_transactional_id_belongs_to_its_principal() {
    let node = node().await;
    let (mut ours, mut theirs) = (tenant(&node, "ours").await, tenant(&node, "theirs").await);
    let init = InitProducerIdRequest {
        transactional_id: Some("same".to_owned()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let (own, other) = (ours.call(init.clone()).await, theirs.call(init).await);
    assert_eq!((own.producer_epoch, other.producer_epoch), (0, 0));
    let add = |group: &str| AddOffsetsToTxnRequest {
        transactional_id: "same".to_owned(),
        producer_id: own.producer_id,
        producer_epoch: 0,
        group_id: group.to_owned(),
    };
    assert_eq!(
        ours.call(add("ours.group")).await.error_code,
        ErrorCode::NONE
    );
    assert_eq!(
        theirs.call(add("theirs.group")).await.error_code,
        ErrorCode::INVALID_PRODUCER_ID_MAPPING
    );
}

#[tokio::test]
async fn a_transaction_does_not_outlast_the_grant_to_produce() {
    let node = node().await;
    let mut kafka = bearer(&node, &node.token("app", producer()).await).await;
    let init = InitProducerIdRequest {
        transactional_id: Some("id".to_owned()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    let producer_id = kafka.call(init).await.producer_id;
    let add = AddPartitionsToTxnRequest {
        transactional_id: "id".to_owned(),
        producer_id,
        producer_epoch: 0,
        topics: vec![AddPartitionsToTxnRequestTopic {
            name: TOPIC.to_owned(),
            partitions: vec![0],
        }],
    };
    let commit = EndTxnRequest {
        transactional_id: "id".to_owned(),
        producer_id,
        producer_epoch: 0,
        commit: true,
    };
    assert_eq!(code(&ask(&mut kafka, add.clone()).await), "NONE");
    for _repeat in 0..2 {
        assert_eq!(code(&ask(&mut kafka, commit.clone()).await), "NONE");
    }

    assert_eq!(code(&ask(&mut kafka, add).await), "NONE");
    let grants = grants("app", producer());
    let mut auth = AuthServiceClient::new(node.admin());
    let removing = auth.remove_grants(v1::RemoveGrantsRequest { grants });
    removing.await.unwrap();
    assert_ne!(code(&ask(&mut kafka, commit).await), "NONE");
    eventually("the broker aborts it", || async {
        let mut service =
            v1::transaction_service_client::TransactionServiceClient::new(node.admin());
        let listed = service.list_transactions(v1::ListTransactionsRequest::default());
        (listed.await.unwrap().into_inner().total_count == 0).then_some(())
    })
    .await;
}
