//! Backups in a real S3 server that stops, refuses, or holds a damaged object.

use rustix::process::Signal;
use support::{cluster::Cluster, seaweed::Seaweed, wait::eventually};

use super::{
    kills::begin_restore,
    operator::{Operator, PIECEMEAL, assert_same, items, number},
};

const BUCKET: &str = "s3://backups/prod";

/// The objects of a bucket have the same names as those of the directory `b`.
fn first_segment(operator: &Operator) -> String {
    let file = operator.files("b/segments").remove(0);
    let name = file.strip_prefix(operator.path("b")).expect("it is below");
    format!("prod/{}", name.display())
}

#[tokio::test]
#[ignore = "needs SeaweedFS: make s3"]
async fn a_bucket_gives_a_cluster_back_and_its_refusals_and_damage_are_told() {
    let (server, mut operator) = (Seaweed::new().await, Operator::with_orders().await);
    operator.add_everything();
    let state = operator.state();
    let create = format!("backup create {BUCKET}");
    for (user, code) in [
        ("stranger", "InvalidAccessKeyId"),
        ("reader", "AccessDenied"),
    ] {
        operator.environment = server.environment("http", user);
        operator.says(&create, 1, code);
    }
    operator.environment = server.environment("https", "writer");
    operator.environment.retain(|it| it.0 != "SSL_CERT_FILE");
    operator.says(&create, 1, "certificate");

    operator.environment = server.environment("https", "writer");
    operator.says("backup list s3://missing", 1, "NoSuchBucket");
    operator.ok(&create);
    assert_eq!(operator.json(&create)["copied_bytes"], 0);
    assert_eq!(
        operator.json(&format!("backup prune {BUCKET} --keep 1"))["deleted_objects"],
        2
    );
    assert_eq!(
        items(&operator.json(&format!("backup list {BUCKET}"))).len(),
        1
    );

    operator.ok("backup create b");
    let object = first_segment(&operator);
    let sound = server.filer("GET", &object, b"").unwrap();
    let mut damaged = sound.clone();
    damaged[100] ^= 1;
    server.filer("PUT", &object, &damaged).unwrap();
    operator.cluster = Cluster::single().await;
    operator.environment = server.environment("http", "reader");
    operator.says(&format!("backup verify {BUCKET}"), 6, "damage");
    operator.says(&format!("backup restore {BUCKET}"), 6, "checksum");
    server.filer("PUT", &object, &sound).unwrap();
    operator.ok(&format!("backup restore {BUCKET}"));
    operator.gets_state(&state).await;
}

#[tokio::test]
#[ignore = "needs SeaweedFS: make s3"]
async fn a_backup_fails_with_its_server_and_resumes_and_a_restore_waits_for_it() {
    let (mut server, mut operator) = (Seaweed::new().await, Operator::with_orders().await);
    operator.environment = server.environment("http", "writer");
    let orders = operator.records("orders");
    let whole = operator.json("backup create b --segment-bytes 8kB");
    operator.slow_down("bytes-out");
    let running = operator.start(&format!(
        "backup create {BUCKET} {PIECEMEAL} --store-timeout 5s"
    ));
    let first = first_segment(&operator);
    eventually("a segment is written", async || {
        server.filer("GET", &first, b"")
    })
    .await;
    server.kill();
    operator.speed_up("bytes-out");
    running.wait().exited(1).said(BUCKET);
    server.start().await;
    operator.says(&format!("backup verify {BUCKET}"), 4, "no backup");
    let resumed = operator.json(&format!("backup create {BUCKET} --segment-bytes 8kB"));
    assert!(number(&resumed["copied_bytes"]) < number(&whole["copied_bytes"]));

    operator.ok("topic delete orders");
    let running = begin_restore(&operator, &format!("{BUCKET} --store-timeout 3m")).await;
    server.kill();
    operator.speed_up("bytes-in");
    server.start().await;
    running.wait().exited(0);
    assert_same(&operator.records("orders"), &orders);

    server.signal(Signal::STOP);
    operator.says(
        &format!("backup list {BUCKET} --store-timeout 1s"),
        1,
        "timed out",
    );
}
