//! Schemas during an upgrade from a release without them.

use support::{
    cluster::{Build, Cluster, channel},
    releases::LATEST,
    wait::eventually,
};
use tonic::Code;

use super::*;

#[ignore = "needs the latest release: make rolling"]
#[tokio::test]
async fn schemas_are_refused_until_this_build_has_replaced_the_latest_release() {
    let mut cluster = Cluster::start_as(Build::Release(LATEST), 2).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    for (at, expected) in [(0, Some(Code::Unimplemented)), (1, None)] {
        assert!(cluster[at].terminate().await.success());
        cluster[at].options.build = Build::This;
        cluster[at].start();
        cluster.ready().await;
        let node = channel(cluster[at].address());
        eventually("the node answers as its cluster allows", || async {
            let updated = update_schema(&node, TOPIC, order_schema()).await.err();
            let created = create(&node, "new", order_schema(), true).await.err();
            let codes = [updated, created].map(|it| Some(it?.code()));
            (codes == [expected; 2]).then_some(())
        })
        .await;
    }
}
