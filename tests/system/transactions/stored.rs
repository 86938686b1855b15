//! Published records are read through pointers: from the disk, by compaction, by the storage commands and for a new replica.

use std::{fs, process::Command};

use kelda_proto::v1::{self, job_service_client::JobServiceClient, transact_condition::Condition};
use serde_json::Value;
use support::{
    cluster::{
        Build, Cluster,
        operator::{drain, places},
    },
    connect, consume_service, record,
    rot::{damaged_range, flip_payload},
    wait::eventually,
};
use tonic::{Code, Status, transport::Channel};

use crate::transactions::fixtures::{append, appending, transact};

const TOPIC: &str = "orders";
const MARK: &str = "<marked>";
const VALUES: &str = "before\n<marked>.\nafter\n";

/// A node with a transaction for each line of [`VALUES`], and an aborted one after each.
async fn start() -> (Cluster, Channel) {
    let cluster = Cluster::start(1).await;
    cluster.create_topic(TOPIC, 2, 1).await;
    let channel = connect(cluster[0].address()).await;
    for value in VALUES.lines() {
        transact(&channel, appending([append(TOPIC, 0, &[value])]))
            .await
            .expect("committed");
        let mut request = appending([append(TOPIC, 0, &["aborted"])]);
        request.conditions.push(v1::TransactCondition {
            topic: TOPIC.to_owned(),
            partition: Some(1),
            condition: Some(Condition::IfEndOffset(9)),
            ..Default::default()
        });
        transact(&channel, request).await.expect_err("aborted");
    }
    (cluster, channel)
}

/// Runs a command in which DATA is the directory of the first node, and returns its output.
#[track_caller]
fn run(cluster: &Cluster, line: &str, code: i32) -> String {
    let line = line.replace("DATA", &cluster[0].directory().display().to_string());
    let mut command = Command::new(Build::This.path());
    let output = command
        .args(line.split(' '))
        .env_clear()
        .output()
        .expect("it runs");
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[track_caller]
fn call(cluster: &Cluster, line: &str) -> String {
    run(
        cluster,
        &format!("{line} --server {}", cluster[0].address()),
        0,
    )
}

#[track_caller]
fn check(cluster: &Cluster, code: i32) -> Value {
    serde_json::from_str(&run(cluster, "storage check --data-dir DATA -o json", code))
        .expect("JSON")
}

async fn fetch(
    channel: &Channel,
    start: v1::start_position::Position,
) -> Result<v1::FetchResponse, Status> {
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition {
            position: Some(start),
        }),
        ..Default::default()
    };
    eventually("it has a leader", async || {
        match consume_service(channel).fetch(request.clone()).await {
            Err(status) if status.code() == Code::Unavailable => None,
            fetched => Some(fetched.map(tonic::Response::into_inner)),
        }
    })
    .await
}

#[tokio::test]
async fn salvage_and_recover_keep_published_records_and_schedules_but_nothing_aborted() {
    for command in [
        "storage salvage --data-dir DATA",
        "cluster recover DATA --yes",
    ] {
        let (mut cluster, channel) = start().await;
        let config = v1::ScheduleConfig {
            interval_ms: 3_600_000,
            record: Some(record("tick")),
            ..Default::default()
        };
        let schedule = v1::PutScheduleRequest {
            topic: TOPIC.to_owned(),
            name: "hourly".to_owned(),
            config: Some(config),
            paused: Some(true),
            ..Default::default()
        };
        JobServiceClient::new(channel)
            .put_schedule(schedule)
            .await
            .unwrap();
        cluster[0].kill();
        assert_eq!(check(&cluster, 0)["transactions"]["may_tear"], false);
        assert_eq!(
            run(&cluster, "storage dump --data-dir DATA -o text", 0),
            VALUES
        );
        let new = cluster.directory().join("new");
        run(&cluster, &format!("{command} --to {}", new.display()), 0);
        cluster[0].wipe();
        fs::rename(new, cluster[0].directory()).unwrap();
        cluster[0].start();
        cluster[0].ready(1).await;
        let channel = connect(cluster[0].address()).await;
        transact(&channel, appending([append(TOPIC, 0, &["new"])]))
            .await
            .unwrap();
        assert_eq!(call(&cluster, "consume orders"), format!("{VALUES}new\n"));
        assert!(call(&cluster, "schedule list").contains("hourly"));
    }
}

#[tokio::test]
async fn a_damaged_stage_costs_only_its_records_also_on_a_new_replica() {
    let (mut cluster, _) = start().await;
    cluster[0].terminate().await;
    flip_payload(cluster[0].directory(), MARK);
    assert_eq!(check(&cluster, 6)["transactions"]["may_tear"], true);
    assert_eq!(
        run(&cluster, "storage dump --data-dir DATA -o text", 6),
        "before\nafter\n"
    );
    cluster[0].start();
    cluster.ready().await;
    lacks_the_second_record(&cluster).await;

    cluster.join("node2");
    cluster.ready().await;
    eventually("it is drained", async || {
        drain(&cluster, 1, false).await.ok()
    })
    .await;
    eventually("it has moved", async || {
        let all = places(&cluster, 1).await?;
        let place = all
            .iter()
            .find(|it| it.topic == TOPIC && it.partition == 0)?;
        (place.settled && place.replica_ids == [2] && place.unwell.is_empty()).then_some(())
    })
    .await;
    lacks_the_second_record(&cluster).await;
}

async fn lacks_the_second_record(cluster: &Cluster) {
    let channel = connect(cluster[0].address()).await;
    let refused = fetch(&channel, v1::start_position::Position::Offset(1)).await;
    assert_eq!(damaged_range(&refused.expect_err("damaged")), 1..2);
    assert_eq!(
        call(cluster, "consume orders --skip-damaged"),
        "before\nafter\n"
    );
}

#[tokio::test]
async fn published_records_are_found_without_the_metadata() {
    let (mut cluster, _) = start().await;
    cluster[0].terminate().await;
    for file in ["kelda.redb", "kelda.mirror.redb", "kelda.wal"] {
        fs::remove_file(cluster[0].directory().join(file)).unwrap();
    }
    assert_eq!(
        run(&cluster, "storage dump --data-dir DATA -o text", 6),
        VALUES
    );
}

#[tokio::test]
async fn a_published_record_is_found_by_the_time_of_its_publish() {
    let (cluster, channel) = start().await;
    // The search must then pass the headers of staged batches, since a trimmed record has the highest timestamp.
    let mut early = append(TOPIC, 0, &["from the future"]);
    early.records[0].timestamp_ms = Some(kelda_server::telemetry::clock::now_ms() + 600_000);
    transact(&channel, appending([early])).await.unwrap();
    let time_ms = kelda_server::telemetry::clock::now_ms();
    let mut late = append(TOPIC, 0, &["old", "wanted"]);
    late.records[0].timestamp_ms = Some(1);
    transact(&channel, appending([late])).await.unwrap();
    call(&cluster, "topic trim orders --partition 0 --before 4");
    let found = fetch(&channel, v1::start_position::Position::TimestampMs(time_ms)).await;
    assert_eq!(found.unwrap().records[0].offset, 5);
}

#[tokio::test]
async fn compaction_carries_published_records() {
    let (mut cluster, channel) = start().await;
    call(&cluster, "topic create table --partitions 1 --compact");
    for (key, value) in [("a", "replaced"), ("b", "kept"), ("a", "newest")] {
        let mut keyed = append("table", 0, &[value]);
        keyed.records[0].key = Some(key.into());
        transact(&channel, appending([keyed])).await.unwrap();
    }
    call(&cluster, "topic compact table");
    assert_eq!(call(&cluster, "consume table"), "kept\nnewest\n");
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    assert_eq!(call(&cluster, "consume table"), "kept\nnewest\n");
}
