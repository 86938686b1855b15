//! The settings of a tiered topic, and what the commands and calls tell about its tiers.

use std::fs;

use kelda_proto::v1::{self, cluster_service_client::ClusterServiceClient};
use support::{
    TestNode,
    cluster::channel,
    secure::SecureNode,
    transcript::check_transcript_at,
    wait::{eventually, soon},
};
use tonic::Code;

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, TOPIC, alter, cold, create, fetch, kelda, produce, tiered,
};

#[tokio::test]
async fn the_commands_set_keep_and_refuse_tiering() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    check_transcript_at(node.node.address(), include_str!("commands.sh")).await;
}

#[tokio::test]
async fn a_node_without_a_store_refuses_tiering() {
    let node = TestNode::ephemeral().await;
    let created = kelda(node.node.address(), &["topic", "create", TOPIC, "--tiered"]).await;
    assert!(
        String::from_utf8_lossy(&created.stderr).contains("needs --tier"),
        "{created:?}"
    );
    let channel = channel(node.node.address());
    create(&channel, 1, v1::TopicConfig::default()).await;
    let refusal = alter(&channel, tiered()).await.unwrap_err();
    assert_eq!(refusal.code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn every_node_reports_both_tiers_of_a_partition() {
    let bucket = Bucket::new();
    let cluster = bucket.cluster(2).await;
    let channels = [0, 1].map(|at| channel(cluster[at].address()));
    create(&channels[0], 1, tiered()).await;
    produce(&channels[0], 0, 0..128).await;
    for channel in &channels {
        let partition = cold(channel, 0, 128).await;
        let tier = partition.tier.unwrap();
        assert_eq!((tier.uploaded_end_offset, tier.pending_bytes), (128, 0));
        assert!(tier.uploaded_bytes > 128 << 10, "{tier:?}");
        assert_eq!(partition.size_bytes, Some(tier.uploaded_bytes));
    }
    let output = kelda(cluster[0].address(), &["topic", "describe", TOPIC]).await;
    let shown = String::from_utf8(output.stdout).unwrap();
    let mut rows = shown.lines().skip_while(|it| !it.contains("RECORDS"));
    let cells = Vec::from_iter(rows.nth(1).unwrap().split_whitespace());
    // START, END and RECORDS.
    assert!(cells.join(" ").contains(" 0 128 128 "), "{shown}");
}

#[tokio::test]
async fn an_outage_refuses_no_topic_and_doctor_names_it() {
    let (bucket, data) = (Bucket::new(), tempfile::tempdir().unwrap());
    let node = bucket.node().await;
    let address = node.node.address();
    bucket.inject(&[Operation::Put], Fault::Fail);
    create(&channel(address), 1, tiered()).await;
    let (data, port) = (data.path().to_str().unwrap(), address.port().to_string());
    let doctor = ["doctor", "--data-dir", data, "--port", port.as_str()];
    let report = String::from_utf8(kelda(address, &doctor).await.stdout).unwrap();
    assert!(report.contains("FAILED   tier"), "{report}");
    let health = kelda(address, &["cluster", "health", "--wait"]).await;
    assert!(health.status.success(), "{health:?}");
    assert!(
        String::from_utf8_lossy(&health.stdout).contains("cannot write"),
        "{health:?}"
    );
}

#[tokio::test]
async fn a_member_and_doctor_name_a_missing_object_until_it_is_back() {
    let (bucket, data) = (Bucket::new(), tempfile::tempdir().unwrap());
    let node = bucket.node().await;
    let address = node.node.address();
    create(&node.channel, 1, tiered()).await;
    produce(&node.channel, 0, 0..320).await;
    cold(&node.channel, 0, 320).await;
    let segments = bucket.segments();
    let bytes = fs::read(&segments[0]).unwrap();
    fs::remove_file(&segments[0]).unwrap();
    let member = ["consume", TOPIC, "--group=audit", "--from=earliest"];
    let output = soon("the member ends", kelda(address, &member)).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("in tiered storage, put back"), "{said}");
    // The store itself works, so the node can still take over from one that has lost its access.
    let mut service = ClusterServiceClient::new(channel(address));
    let status = service.get_status(v1::GetStatusRequest {}).await;
    let tier = status.unwrap().into_inner().tier.unwrap();
    assert_eq!(tier.state(), v1::TierState::Ok);
    assert_eq!(tier.damage.unwrap().start_offset, 0);

    let (data, port) = (data.path().to_str().unwrap(), address.port().to_string());
    let doctor = ["doctor", "--data-dir", data, "--port", port.as_str()];
    let report = String::from_utf8(kelda(address, &doctor).await.stdout).unwrap();
    for part in ["damaged object at offsets 0 to", "put the object back"] {
        assert!(report.contains(part), "{report}");
    }
    assert!(!report.contains(&format!("of topic {TOPIC}")), "{report}");
    fs::write(&segments[0], bytes).unwrap();
    eventually("the object is read again", || async {
        fetch(&node.channel, 0, 0).await.ok()
    })
    .await;
    let report = String::from_utf8(kelda(address, &doctor).await.stdout).unwrap();
    assert!(!report.contains("damaged object"), "{report}");
}

#[tokio::test]
async fn a_tenant_does_not_learn_the_location() {
    let bucket = Bucket::new();
    let node = SecureNode::start_with(|it| it.tier = bucket.config(None).tier).await;
    let tenant = node.bearer(&node.token("tenant", Vec::new()).await);
    for (caller, expected) in [(node.admin(), Some(bucket.location())), (tenant, None)] {
        let status = ClusterServiceClient::new(caller)
            .get_status(v1::GetStatusRequest {})
            .await;
        assert_eq!(
            status.unwrap().into_inner().tier.map(|it| it.location),
            expected
        );
    }
}
