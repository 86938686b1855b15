//! Transactions during a rolling upgrade from release 0.3.

use kelda_proto::{
    TRANSACTIONS_TOPIC,
    v1::{
        self, job_service_client::JobServiceClient,
        transaction_service_client::TransactionServiceClient,
    },
};
use support::{
    cluster::{Build, Cluster, channel, operator},
    releases::THIRD,
    wait::eventually,
};
use tonic::{Code, Status, transport::Channel};

use crate::transactions::fixtures::{append, appending, transact};

const TOPIC: &str = "orders";

fn request(key: &str) -> v1::TransactRequest {
    v1::TransactRequest {
        idempotency_key: key.to_owned(),
        ..appending([0, 1].map(|partition| append(TOPIC, partition, &["value"])))
    }
}

async fn assert_unimplemented<T>(what: &str, call: impl AsyncFn() -> Result<T, Status>) {
    eventually(what, || async {
        let Err(status) = Box::pin(call()).await else {
            panic!("{what} is accepted");
        };
        (status.code() == Code::Unimplemented).then_some(())
    })
    .await;
}

async fn assert_refused(node: &Channel) {
    for key in ["", "key"] {
        assert_unimplemented("Transact", async || transact(node, request(key)).await).await;
    }
    assert_unimplemented("ListTransactions", async || {
        TransactionServiceClient::new(node.clone())
            .list_transactions(v1::ListTransactionsRequest::default())
            .await
    })
    .await;
    assert_unimplemented("PutSchedule", async || {
        let request = v1::PutScheduleRequest {
            topic: TOPIC.to_owned(),
            name: "yearly".to_owned(),
            config: Some(v1::ScheduleConfig {
                cron: "@yearly".to_owned(),
                record: Some(v1::LogRecord::default()),
                ..Default::default()
            }),
            ..Default::default()
        };
        JobServiceClient::new(node.clone())
            .put_schedule(request)
            .await
    })
    .await;
}

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn transactions_are_refused_until_all_nodes_have_them() {
    let mut cluster = Cluster::start_as(Build::Release(THIRD), 3).await;
    cluster.create_topic(TOPIC, 2, 3).await;
    let nodes = Vec::from_iter(cluster.addresses().into_iter().map(channel));
    for at in [2, 1, 0] {
        for node in &nodes {
            assert_refused(node).await;
        }
        let places = operator::settled(&cluster, 0, 3).await;
        assert!(places.iter().all(|it| it.topic != TRANSACTIONS_TOPIC));
        assert!(cluster[at].terminate().await.success());
        if at == 0 {
            // All running nodes are new, but the old one may come back as it is.
            assert_refused(&nodes[1]).await;
        }
        cluster[at].options.build = Build::This;
        cluster[at].start();
        cluster.ready().await;
    }
    for node in &nodes {
        let commits = || async { transact(node, request("key")).await.ok() };
        let appends = eventually("the transaction commits", commits).await.appends;
        // So no refused call has stored anything.
        assert_eq!(
            Vec::from_iter(appends.iter().map(|it| it.partitions[0].base_offset)),
            [Some(0); 2]
        );
    }
}
