//! A deleted topic and a lost cluster come back through `kelda backup`, with real processes.

use kelda_proto::v1::{
    self, ErrorReason, GroupMode, RecordState,
    SettleAction::{Ack, Nack, Reject},
};
use kelda_server::telemetry::clock::now_ms;
use serde_json::Value;
use support::{cluster::Cluster, connect, record, wait::eventually};
use tonic::transport::Channel;

use super::state::{GroupState, Log, fetch, group_state, logs, topic};
use crate::groups::{
    calls::*,
    dead_letters::{DEAD, listed},
    member::{HOUR_MS, Member, hello},
    retention::{configure, in_an_hour},
    retry::retry,
};

const OTHER: &str = "payments";
const READERS: &str = "readers";
const FLAGS: [&str; 4] = ["--rebalance-interval", "1h", "--retention-interval", "1s"];

struct Site {
    cluster: Cluster,
    channel: Channel,
    workers: Group,
    readers: Group,
}

#[derive(Debug, PartialEq)]
struct Everything {
    topics: Vec<(v1::Topic, Vec<Log>)>,
    groups: [GroupState; 2],
    dead_letters: Vec<i64>,
}

impl Site {
    async fn start(nodes: usize) -> Self {
        let mut cluster = Cluster::start_with(&[FLAGS]).await;
        for number in 2..=nodes {
            cluster.join_with(&format!("node{number}"), &FLAGS);
        }
        cluster.ready().await;
        let channel = connect(cluster[0].address()).await;
        Self {
            workers: Group::new(&channel, GROUP),
            readers: Group::new(&channel, READERS),
            cluster,
            channel,
        }
    }

    /// Runs a command that must succeed, in which BACKUP stands for the backups of `origin`.
    async fn kelda_with(&self, origin: &Self, line: &str) -> String {
        let (node, location) = (&self.cluster[0], origin.cluster.directory().join("backups"));
        let mut command = node.options.command();
        command.args(
            line.split(' ')
                .map(|it| it.replace("BACKUP", &location.to_string_lossy())),
        );
        command.args(["--server", &node.address().to_string()]);
        let output = tokio::task::spawn_blocking(move || command.output())
            .await
            .expect("joined")
            .expect("it runs");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    async fn kelda(&self, line: &str) -> String {
        self.kelda_with(self, line).await
    }

    /// Fills one node with records in each state, and returns a lease that is still held.
    async fn filled() -> (Self, v1::GroupRecords) {
        let site = Self::start(1).await;
        let (channel, workers) = (&site.channel, &site.workers);
        site.kelda("topic create orders --partitions 3 --retention 30d")
            .await;
        site.cluster.create_topic(OTHER, 2, 1).await;
        // One log starts inside a batch, and one is empty at an offset.
        produce(channel, OTHER, 0, numbered(6)).await;
        produce(channel, OTHER, 1, numbered(2)).await;
        site.kelda("topic trim payments --before 2").await;
        workers.create(GroupMode::QueueByKey, patient()).await;
        produce(channel, TOPIC, 1, numbered(3)).await;
        workers.settle(&workers.take(3).await, Ack).await;
        let keys = ["done", "retried", "dead", "delayed", "leased", "delayed"];
        produce(
            channel,
            TOPIC,
            0,
            [keys.map(keyed).to_vec(), vec![in_an_hour(); 2]].concat(),
        )
        .await;
        let mut leases = Vec::new();
        for _ in 0..5 {
            leases.push(workers.take_one().await);
        }
        workers.settle(&leases[..1], Ack).await;
        workers.settle(&leases[1..2], Reject).await;
        workers.dead_letters(1).await;
        assert_eq!(retry(workers).await.expect("retried"), 1);
        workers.settle(&leases[2..3], Reject).await;
        workers.dead_letters(2).await;
        workers
            .try_settle(vec![lasting(&leases[3], Nack, HOUR_MS)])
            .await
            .expect("settled");
        workers.cancel(7).await.expect("cancelled");
        let noted = v1::GroupOffset {
            metadata: "note".to_owned(),
            ..stored(0, 5)
        };
        site.readers
            .commit(vec![noted, stored(1, 3), of_other(4)])
            .await
            .expect("committed");
        (site, leases.remove(4))
    }

    async fn everything(&self) -> Everything {
        let mut topics = Vec::new();
        for name in [TOPIC, OTHER, DEAD] {
            let v1::Topic {
                config,
                create_time,
                ..
            } = topic(&self.channel, name).await;
            topics.push((
                v1::Topic {
                    config,
                    create_time,
                    ..Default::default()
                },
                logs(&self.channel, name).await,
            ));
        }
        let groups = [
            group_state(&self.workers).await,
            group_state(&self.readers).await,
        ];
        Everything {
            topics,
            groups,
            dead_letters: listed(&self.workers, None).await,
        }
    }

    async fn assert_replaced(&self, topic_id: u64) {
        assert_fails(
            fetch(&self.channel, TOPIC, |it| it.topic_id = Some(topic_id)).await,
            ErrorReason::TopicReplaced,
        );
    }

    /// The queue of [`Site::filled`] goes on where it was.
    async fn assert_queue_resumes(&self, old_lease: &v1::GroupRecords) {
        let leases = self.workers.take(2).await;
        let mut delivered = values(&leases);
        delivered.sort();
        assert_eq!(delivered, ["leased", "retried"]);
        assert!(leases.iter().all(|it| it.lease_id > old_lease.lease_id));
        let late = self.workers.try_settle(vec![whole(old_lease, Ack)]).await;
        assert_fails(late, ErrorReason::LeaseLost);
        self.workers.nothing().await;
        assert_eq!(retry(&self.workers).await.expect("retried"), 1);
        assert_eq!(values(&self.workers.take(1).await), ["dead"]);
    }
}

fn of_other(offset: i64) -> v1::GroupOffset {
    v1::GroupOffset {
        topic: OTHER.to_owned(),
        ..stored(0, offset)
    }
}

#[tokio::test]
async fn a_lost_cluster_comes_back_on_more_nodes_and_then_on_fewer() {
    use RecordState::*;
    let (mut first, lease) = Site::filled().await;
    let (before, first_id) = (
        first.everything().await,
        topic(&first.channel, TOPIC).await.id,
    );
    let states = Vec::from_iter(before.groups[0].records.iter().map(|it| it.1.state()));
    assert_eq!(
        states[..8],
        [
            Done, Ready, DeadLetter, Delayed, Ready, Blocked, Scheduled, Cancelled
        ]
    );
    first.kelda("backup create BACKUP").await;
    first.cluster[0].kill();

    let mut second = Site::start(3).await;
    second
        .kelda_with(&first, "backup restore BACKUP --replication-factor 3")
        .await;
    for (before, name) in before.topics.iter().zip([TOPIC, OTHER, DEAD]) {
        // A follower may apply the last records a moment after the leader.
        eventually("all records are there", async || {
            (logs(&second.channel, name).await == before.1).then_some(())
        })
        .await;
    }
    assert_eq!(second.everything().await, before);
    second.assert_replaced(first_id).await;
    let restored = topic(&second.channel, TOPIC).await;
    assert_eq!(restored.replication_factor, 3);
    second.kelda("backup create BACKUP").await;
    for node in second.cluster.nodes() {
        node.kill();
    }

    let mut third = Site::start(1).await;
    third.kelda_with(&second, "backup restore BACKUP").await;
    third.cluster[0].kill();
    third.cluster[0].start();
    third.cluster.ready().await;
    assert_eq!(third.everything().await, before);
    third.assert_replaced(restored.id).await;
    third.assert_queue_resumes(&lease).await;
}

#[tokio::test]
async fn a_deleted_topic_comes_back_while_its_consumer_groups_live_on() {
    let (site, lease) = Site::filled().await;
    site.kelda("backup create BACKUP").await;
    // These are newer than the backup, and must stay.
    site.readers.commit(vec![of_other(6)]).await.unwrap();
    site.workers
        .update(|it| it.config.get_or_insert_default().attempts_max = Some(9))
        .await
        .unwrap();
    site.kelda(&format!("group pause {GROUP}")).await;
    let mut member = Member::join(
        &site.channel,
        v1::SubscribeHello {
            config: None,
            ..hello(GroupMode::QueueByKey)
        },
    )
    .await;
    let (before, id) = (
        site.everything().await,
        topic(&site.channel, TOPIC).await.id,
    );
    site.kelda("topic delete orders --yes").await;
    site.kelda("backup restore BACKUP --topic orders").await;
    assert_eq!(site.everything().await, before);
    member.leave().await;
    site.workers.nothing().await;
    site.kelda(&format!("group resume {GROUP}")).await;
    site.assert_replaced(id).await;
    site.assert_queue_resumes(&lease).await;
}

#[tokio::test]
async fn consumer_groups_follow_a_new_name_only_if_the_original_is_gone() {
    let (site, _) = Site::filled().await;
    let before = site.everything().await;
    site.kelda("backup create BACKUP").await;
    site.kelda("backup restore BACKUP --topic orders --as copy")
        .await;
    assert_eq!(logs(&site.channel, "copy").await, before.topics[0].1);
    assert_eq!(site.everything().await, before);

    site.kelda("topic delete orders --yes").await;
    site.kelda("backup restore BACKUP --topic orders --as orders2")
        .await;
    assert_eq!(logs(&site.channel, "orders2").await, before.topics[0].1);
    for (mut old, group) in before
        .groups
        .into_iter()
        .zip([&site.workers, &site.readers])
    {
        for ((name, ..), _) in &mut old.records {
            *name = name.replace(TOPIC, "orders2");
        }
        assert_eq!(group_state(group).await.records, old.records);
    }
    assert_fails(retry(&site.workers).await, ErrorReason::GroupMismatch);
    site.kelda(&format!("dlq redrive {GROUP} --to orders2"))
        .await;
    let mut delivered = values(&site.workers.take(3).await);
    delivered.sort();
    assert_eq!(delivered, ["dead", "leased", "retried"]);
}

#[tokio::test]
async fn after_a_restore_up_to_a_time_no_consumer_group_skips_the_new_records() {
    let (site, _) = Site::filled().await;
    let (workers, before) = (&site.workers, logs(&site.channel, TOPIC).await);
    workers.settle(&workers.take(1).await, Ack).await;
    let until_ms = now_ms() + 1;
    eventually("that time has passed", async || {
        (now_ms() > until_ms).then_some(())
    })
    .await;
    produce(&site.channel, TOPIC, 1, vec![record("bad"), in_an_hour()]).await;
    workers.settle(&workers.take(1).await, Reject).await;
    workers.dead_letters(3).await;
    site.readers.commit(vec![stored(1, 5)]).await.unwrap();
    site.kelda("backup create BACKUP").await;
    site.kelda("topic delete orders --yes").await;
    let until = prost_types::Timestamp {
        seconds: until_ms / 1000,
        nanos: (until_ms % 1000) as i32 * 1_000_000,
    };
    site.kelda(&format!(
        "backup restore BACKUP --topic orders --until {until}"
    ))
    .await;
    assert_eq!(logs(&site.channel, TOPIC).await, before);
    assert_eq!(site.readers.fetch(TOPIC).await.unwrap()[1], stored(1, 3));
    assert_eq!(values(&workers.take(1).await), ["leased"]);
    // Its offset belongs to another record now.
    assert_fails(retry(workers).await, ErrorReason::GroupMismatch);
    site.kelda(&format!("dlq retry {GROUP} --until {until}"))
        .await;
    assert_eq!(values(&workers.take(1).await), ["dead"]);
    produce(
        &site.channel,
        TOPIC,
        1,
        vec![record("new"), record("newer")],
    )
    .await;
    assert_eq!(values(&workers.take(2).await), ["new", "newer"]);
    site.kelda(&format!("dlq redrive {GROUP}")).await;
    assert_eq!(values(&workers.take(1).await), ["bad"]);
}

#[tokio::test]
async fn retention_spares_a_restored_topic_until_it_is_released() {
    let site = Site::start(1).await;
    site.cluster.create_topic(TOPIC, 1, 1).await;
    produce(&site.channel, TOPIC, 0, numbered(3)).await;
    site.kelda("backup create BACKUP").await;
    site.kelda("backup restore BACKUP --topic orders --as copy")
        .await;
    site.kelda("topic alter copy --retention 1ms --retention-bytes 1")
        .await;
    let starts_at = async |name, offset| {
        eventually("records are deleted", async || {
            (fetch(&site.channel, name, |_| {})
                .await
                .ok()?
                .log_start_offset
                == offset)
                .then_some(())
        })
        .await;
    };
    // The original shows that retention has made a whole round.
    configure(&site.channel, |it| it.retention_ms = Some(1)).await;
    starts_at(TOPIC, 3).await;
    produce(&site.channel, TOPIC, 0, numbered(1)).await;
    starts_at(TOPIC, 4).await;
    assert_eq!(logs(&site.channel, "copy").await[0].0, 0);
    assert!(
        site.kelda("topic describe copy")
            .await
            .contains("held until `kelda topic release copy`")
    );
    assert_eq!(
        site.kelda("topic release orders").await,
        "topic orders is not held\n"
    );
    assert_eq!(
        site.kelda("topic release --all").await,
        "released topic copy\n"
    );
    starts_at("copy", 3).await;
    let described: Value =
        serde_json::from_str(&site.kelda("topic describe copy -o json").await).unwrap();
    assert_eq!(described["restore_state"], "released");
}
