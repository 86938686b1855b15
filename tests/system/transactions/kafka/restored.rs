//! A backup has no transactional ids, and needs none.

use support::cluster::Cluster;

use super::*;
use crate::cluster::backup::operator::Operator;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_transaction_outlasts_a_restore_and_a_new_producer_fences_the_old_one() {
    let operator = Operator::of(Cluster::empty());
    let (old, mut writer) = start().await;
    writer.write(0, "committed").await;
    writer.write(1, "committed").await;
    writer.stage(1).await;
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    writer.write(0, "open").await;
    writer.stage(2).await;
    operator.ok(&format!("backup create b --server {}", old.node.address()));

    let (new, kafka) = support::kafka::node().await;
    operator.ok(&format!("backup restore b --server {}", new.node.address()));
    let mut survivor = writer.over(kafka);
    let unknown = Code::INVALID_PRODUCER_ID_MAPPING;
    assert_eq!(survivor.produce(0, "second half").await, Err(unknown));
    assert_eq!(survivor.end(COMMIT).await, unknown);

    let mut successor = Writer::start(Kafka::to(&new).await).await;
    assert_eq!(survivor.init(60_000).await, Code::PRODUCER_FENCED);
    assert_eq!(survivor.add(&[0]).await, [unknown]);
    eventually("the committed offset is back", async || {
        let mut reader = writer.over(Kafka::to(&new).await);
        (reader.offset(true).await == Ok(1)).then_some(())
    })
    .await;
    successor.write(0, "next").await;
    assert_eq!(successor.end(COMMIT).await, Code::NONE);
    assert_eq!(successor.values(0).await, ["committed", "next"]);
    assert_eq!(successor.values(1).await, ["committed"]);
}
