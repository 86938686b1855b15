//! Schemas during an upgrade to a version that brings them.

use support::{
    cluster::{Build, Cluster, channel},
    wait::eventually,
};
use tonic::Code;

use super::*;

#[ignore = "needs the build of tomorrow: make rolling"]
#[tokio::test]
async fn schemas_are_refused_until_all_nodes_have_the_version_that_brings_them() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    for (at, expected) in [(0, Some(Code::Unimplemented)), (1, None)] {
        assert!(cluster[at].terminate().await.success());
        cluster[at].options.build = Build::Tomorrow;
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
