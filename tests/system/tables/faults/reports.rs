//! Faults that users of other brokers have reported.

use std::time::{Duration, Instant};

use futures::future::join_all;
use kelda_proto::v1;
use support::{
    cluster::Cluster,
    consume_service,
    wait::{eventually, soon},
    workloads::tables::{
        admin::{create_table, request_pass},
        calls::{Call, Condition, Outcome, assert_transient, text},
    },
};
use tonic::{Streaming, transport::Channel};

use crate::tables::fixtures::{self, TOPIC, keyed, tables};

async fn table_on_three_nodes() -> (Cluster, Vec<Channel>) {
    let cluster = Cluster::start_with(&[["--retention-interval=100ms"]; 3]).await;
    create_table(&cluster, TOPIC).await;
    let nodes = cluster.channels();
    (cluster, nodes)
}

/// The keys of all records, in the order of the log.
async fn logged_keys(node: &Channel) -> Vec<String> {
    let (mut keys, mut offset) = (Vec::new(), 0);
    loop {
        let fetched = eventually("the log is read", || async move {
            let request = v1::FetchRequest {
                topic: TOPIC.to_owned(),
                start: Some(v1::StartPosition::at(offset)),
                ..Default::default()
            };
            let fetched = consume_service(node).fetch(request).await;
            fetched.inspect_err(assert_transient).ok()
        });
        let fetched = fetched.await.into_inner();
        let records = fetched.records.into_iter();
        keys.extend(records.map(|it| text(it.record.unwrap().key())));
        if fetched.next_offset == offset {
            return keys;
        }
        offset = fetched.next_offset;
    }
}

/// <https://github.com/redpanda-data/redpanda/pull/28087>
#[tokio::test]
async fn a_deleted_value_does_not_return_on_a_replica_that_has_missed_its_tombstone() {
    // A paused replica still has the key in its index; a killed one has it on its disk.
    let (mut cluster, nodes) = table_on_three_nodes().await;
    let kept = Call::put("kept", "1").answer(&nodes[0]).await.revision();
    cluster.lead(TOPIC, 2).await;
    for is_killed in [false, true] {
        let put = Call::put("deleted", "secret").only_if(Condition::Absent);
        assert!(put.answer(&nodes[2]).await.is_written());
        cluster.lead(TOPIC, 0).await;
        match is_killed {
            true => cluster[2].kill(),
            false => cluster[2].pause(),
        }
        let tombstone = Call::delete("deleted").answer(&nodes[0]).await.revision();
        // The last record of a base stays, also if it is a tombstone.
        Call::put("last", "1").answer(&nodes[0]).await;
        eventually("the tombstone is dropped", || async {
            let state = request_pass(&nodes[0], TOPIC).await?;
            (Some(state.tombstone_horizon) > tombstone).then_some(())
        })
        .await;
        match is_killed {
            true => cluster[2].start(),
            false => cluster[2].resume(),
        }
        cluster.ready().await;
        cluster.lead(TOPIC, 2).await;
        assert_eq!(
            Call::get("deleted").answer(&nodes[2]).await,
            Outcome::Absent
        );
        assert_eq!(Call::get("kept").answer(&nodes[2]).await.revision(), kept);
        assert_eq!(logged_keys(&nodes[2]).await, ["kept", "last"]);
    }
}

/// Adds one to a counter, with each call through the next node.
async fn increment(nodes: &[Channel], first: usize) {
    let mut nodes = nodes.iter().cycle().skip(first);
    let mut send = async |call: Call| call.answer(nodes.next().unwrap()).await;
    loop {
        let Outcome::Found { value, revision } = send(Call::get("counter")).await else {
            panic!("the counter is absent");
        };
        let next = (value.parse::<usize>().unwrap() + 1).to_string();
        let put = send(Call::put("counter", &next).only_if(Condition::Revision(revision))).await;
        assert!(
            put.revision() > Some(revision),
            "{put:?} for revision {revision}"
        );
        let read = send(Call::get("counter")).await;
        assert!(read.revision() >= put.revision(), "{read:?} after {put:?}");
        if put.is_written() {
            return;
        }
    }
}

/// <https://github.com/nats-io/nats-server/issues/4710>, <https://github.com/nats-io/nats-server/issues/7281>
#[tokio::test]
async fn no_node_reads_a_stale_value_or_refuses_the_right_revision() {
    const WRITERS: usize = 6;
    const INCREMENTS: usize = 5;
    let (cluster, nodes) = table_on_three_nodes().await;
    Call::put("counter", "0").answer(&nodes[0]).await;
    let write = async |writer: usize| {
        for _ in 0..INCREMENTS {
            increment(&nodes, writer).await;
        }
    };
    for (at, node) in nodes.iter().enumerate() {
        let writers = soon("the writers end", join_all((0..WRITERS).map(&write)));
        tokio::join!(writers, cluster.lead(TOPIC, at), request_pass(node, TOPIC));
        let expected = ((at + 1) * WRITERS * INCREMENTS).to_string();
        let read = Call::get("counter").answer(node).await;
        assert!(
            matches!(&read, Outcome::Found { value, .. } if *value == expected),
            "{read:?} after {expected} increments"
        );
    }
}

/// Collects the keys whose expiry it hears of, and resumes as the contract says.
struct Watcher {
    node: Channel,
    stream: Streaming<v1::WatchKeysResponse>,
    token: String,
    expired: Vec<String>,
}

impl Watcher {
    async fn start(node: &Channel) -> Self {
        Self {
            node: node.clone(),
            stream: Self::open(node, "").await,
            token: String::new(),
            expired: Vec::new(),
        }
    }

    async fn open(node: &Channel, token: &str) -> Streaming<v1::WatchKeysResponse> {
        let opened = eventually("the watch begins", || async {
            let request = v1::WatchKeysRequest {
                topic: TOPIC.to_owned(),
                resume_token: token.to_owned(),
                ..Default::default()
            };
            let opened = tables(node).watch_keys(request).await;
            opened.inspect_err(assert_transient).ok()
        });
        opened.await.into_inner()
    }

    async fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            let message = self.stream.message().await;
            let Ok(Some(message)) = message.inspect_err(assert_transient) else {
                self.stream = Self::open(&self.node, &self.token).await;
                continue;
            };
            self.token = message.resume_token;
            for entry in message.entries.iter().filter(|it| it.value.is_none()) {
                assert!(entry.expired, "{entry:?}");
                self.expired.push(text(&entry.key));
            }
        }
    }
}

/// <https://github.com/nats-io/nats-server/issues/4640>
#[tokio::test]
async fn a_watcher_misses_no_expiry_and_hears_of_each_once_across_a_failover() {
    let (mut cluster, nodes) = table_on_three_nodes().await;
    // A pass would hide a second tombstone.
    let config = v1::TopicConfig {
        compact_after_ms: Some(3_600_000),
        ..Default::default()
    };
    fixtures::alter(&nodes[0], config).await.unwrap();
    cluster.lead(TOPIC, 0).await;
    let mut watcher = Watcher::start(&nodes[1]).await;
    soon("the watch begins", watcher.until(|it| !it.token.is_empty())).await;

    // They are due before the kill, during the election, and after it.
    let keys: Vec<String> = (0..25).map(|it| format!("lock-{it:02}")).collect();
    let expiring = |key: &str, ttl_ms| v1::LogRecord {
        ttl_ms: Some(ttl_ms),
        ..keyed(key, Some("held"))
    };
    let locks = keys
        .iter()
        .zip(1..)
        .map(|(key, at)| expiring(key, at * 100));
    let renewed = [
        expiring("renewed", 1000),
        keyed("renewed", Some("for ever")),
    ];
    fixtures::produce(&nodes[0], locks.chain(renewed))
        .await
        .unwrap();
    soon("a key expires", watcher.until(|it| !it.expired.is_empty())).await;
    cluster[0].kill();
    let all = watcher.until(|it| it.expired.len() >= keys.len());
    soon("all keys expire", all).await;

    watcher.expired.sort();
    assert_eq!(watcher.expired, keys);
    let mut tombstones = logged_keys(&nodes[2]).await.split_off(keys.len() + 2);
    tombstones.sort();
    assert_eq!(tombstones, keys);
    for key in &keys {
        assert_eq!(Call::get(key).answer(&nodes[2]).await, Outcome::Absent);
    }
    assert_ne!(
        Call::get("renewed").answer(&nodes[2]).await,
        Outcome::Absent
    );
}

#[tokio::test]
async fn a_key_lives_for_its_whole_time_under_a_leader_whose_clock_is_ahead() {
    const TTL: Duration = Duration::from_secs(5);
    let Some(cluster) = Cluster::start_with_clocks(3).await else {
        return;
    };
    // The nodes correct only a clock that is more than 10 s off.
    cluster.clock(2).jump(9);
    create_table(&cluster, TOPIC).await;
    let nodes = cluster.channels();
    cluster.lead(TOPIC, 0).await;
    let lock = v1::LogRecord {
        ttl_ms: Some(TTL.as_millis() as i64),
        ..keyed("lock", Some("held"))
    };
    let began = Instant::now();
    fixtures::produce(&nodes[0], [lock]).await.unwrap();
    cluster.lead(TOPIC, 2).await;
    eventually("the key expires", async || {
        (Call::get("lock").answer(&nodes[2]).await == Outcome::Absent).then_some(())
    })
    .await;
    assert!(began.elapsed() >= TTL, "{:?}", began.elapsed());
}
