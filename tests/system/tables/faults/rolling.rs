//! Tables during a rolling upgrade from release 0.3.

use kelda_proto::v1::{self, ErrorReason, TopicConfig, topic_service_client::TopicServiceClient};
use support::{
    cluster::{Build, Cluster, is_transient, reason},
    releases::THIRD,
    wait::eventually,
    workloads::tables::{
        admin::{request_pass, serve_keys},
        calls::{Call, Condition, Method, Outcome},
    },
};
use tonic::{Code, Status, transport::Channel};

use crate::tables::fixtures::{TOPIC, alter, indexed};

/// Each setting of tables alone, with its name.
fn settings() -> [(&'static str, TopicConfig); 5] {
    let with = |set: fn(&mut TopicConfig)| {
        let mut config = TopicConfig::default();
        set(&mut config);
        config
    };
    [
        ("compact", with(|it| it.compact = Some(true))),
        ("key_index", with(|it| it.key_index = Some(true))),
        (
            "tombstone_retention_ms",
            with(|it| it.tombstone_retention_ms = Some(1)),
        ),
        ("compact_after_ms", with(|it| it.compact_after_ms = Some(1))),
        (
            "compact_within_ms",
            with(|it| it.compact_within_ms = Some(1)),
        ),
    ]
}

/// The final error of a call that must not succeed.
async fn refusal<T>(what: &str, call: impl AsyncFn() -> Result<T, Status>) -> Status {
    eventually(what, || async {
        let Err(status) = call().await else {
            panic!("{what} is accepted");
        };
        (status.code() == Code::Unimplemented || !is_transient(&status)).then_some(status)
    })
    .await
}

async fn assert_settings_refused(node: &Channel) {
    let topics = || TopicServiceClient::new(node.clone());
    for (name, config) in settings() {
        let create = v1::CreateTopicRequest {
            name: "early".to_owned(),
            config: Some(config),
            ..Default::default()
        };
        let mut reset = v1::UpdateTopicRequest {
            name: TOPIC.to_owned(),
            ..Default::default()
        };
        reset.update_mask.get_or_insert_default().paths = vec![name.to_owned()];
        for status in [
            refusal(name, async || topics().create_topic(create.clone()).await).await,
            refusal(name, async || alter(node, config).await).await,
            refusal(name, async || topics().update_topic(reset.clone()).await).await,
        ] {
            assert_eq!(status.code(), Code::Unimplemented, "{name}: {status:?}");
        }
    }
}

/// Their conditions do not hold.
fn wrong_writes() -> [Call; 2] {
    [
        Call::put("user", "wrong").only_if(Condition::Absent),
        Call::delete("user").only_if(Condition::Revision(0)),
    ]
}

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn tables_are_refused_until_all_nodes_have_them_and_no_old_node_ignores_a_condition() {
    let mut cluster = Cluster::start_as(Build::Release(THIRD), 3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let nodes = cluster.channels();
    // The first node has founded the catalog, so an old node leads it for long.
    for (step, at) in (0..).zip([2, 1, 0]) {
        let mut produce = Call::put("user", &format!("value {step}"));
        produce.method = Method::Produce;
        // Each produce has two records, so the offset shows that no refused write was stored.
        assert_eq!(
            produce.answer(&nodes[0]).await.revision(),
            Some(2 * step + 1)
        );
        for (asked, node) in nodes.iter().enumerate() {
            let is_new = asked > at;
            if is_new {
                assert_settings_refused(node).await;
            }
            for call in wrong_writes() {
                let status = refusal("a condition", async || call.attempt(node).await).await;
                match is_new {
                    true => assert_eq!(reason(&status), Some(ErrorReason::KeyIndexDisabled)),
                    false => assert_eq!(status.code(), Code::Unimplemented),
                }
            }
        }
        assert!(cluster[at].terminate().await.success());
        if at == 0 {
            // All running nodes are new, but the old one may come back as it is.
            assert_settings_refused(&nodes[1]).await;
        }
        cluster[at].options.build = Build::This;
        cluster[at].start();
        cluster.ready().await;
    }

    let accepted = || async { alter(&nodes[0], indexed()).await.ok() };
    eventually("the settings are accepted", accepted).await;
    serve_keys(&nodes, TOPIC).await;
    eventually("the records of the release are compacted", || async {
        let state = request_pass(&nodes[0], TOPIC).await?;
        ((state.compacted_offset, state.compacted_records) == (6, 2)).then_some(())
    })
    .await;
    for node in &nodes {
        for call in wrong_writes() {
            let revision = Some(5);
            assert_eq!(call.answer(node).await, Outcome::Mismatch { revision });
        }
    }
    let put = Call::put("user", "right").only_if(Condition::Revision(5));
    assert_eq!(
        put.answer(&nodes[1]).await,
        Outcome::Written { revision: 6 }
    );
}
