//! A new replica starts from a snapshot that is in the middle of transactions.

use support::{cluster::operator::drain, pages::metric};

use super::*;

const TRIMMED_BYTES: u32 = 500_000;

#[tokio::test]
async fn a_new_replica_lacks_a_trimmed_stage_but_has_those_that_overlap_it() {
    let mut cluster = Cluster::start(1).await;
    let channel = connect(cluster[0].address()).await;
    let table = create_table(&channel, 1).await;
    let large = keyed("trimmed", &"x".repeat(TRIMMED_BYTES as usize));
    let shares = [(1, large), (2, keyed("kept", "1")), (3, keyed("open", "2"))]
        .map(|(number, record)| Share::new(&table, number, record, false));
    for share in &shares {
        share.step_in(&cluster, 0, None, Step::Stage(true)).await;
    }
    for share in &shares[..2] {
        share.step_in(&cluster, 0, None, Step::Publish(0)).await;
    }
    let mut trim = Command::new(Build::This.path());
    trim.env_clear()
        .args(["topic", "trim", TABLE, "--partition=0", "--before=1"]);
    let trimmed = trim
        .arg(format!("--server={}", cluster[0].address()))
        .output()
        .unwrap();
    assert!(trimmed.status.success(), "{trimmed:?}");
    eventually("the first stage is purged", async || {
        let request = v1::GetTopicRequest {
            name: TABLE.to_owned(),
            topic_id: None,
        };
        let found = TopicServiceClient::new(channel.clone())
            .get_topic(request)
            .await;
        let size = found.ok()?.into_inner().topic?.partitions[0].size_bytes?;
        (size < TRIMMED_BYTES.into()).then_some(())
    })
    .await;

    let new = cluster.join("node2");
    cluster.ready().await;
    eventually("it is drained", async || {
        drain(&cluster, 1, false).await.ok()
    })
    .await;
    shares[2]
        .step_in(&cluster, new, Some(0), Step::Publish(0))
        .await;
    let channel = connect(cluster[new].address()).await;
    assert_eq!(get(&channel, "kept").await, ("1".to_owned(), 1));
    assert_eq!(get(&channel, "open").await, ("2".to_owned(), 2));
    let copied = metric(cluster[new].address(), "kelda_storage_commit_bytes_total").await;
    assert!(copied.unwrap() < TRIMMED_BYTES.into(), "{copied:?}");
}
