//! Members of the Rust client against real nodes.

use std::{collections::BTreeMap, future::pending, net::SocketAddr, time::Duration};

use kelda_client::{Client, Error, Job, MemberOptions, Options, Verdict};
use kelda_proto::v1::{self, GroupMode, SettleAction};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};

use super::{
    calls::{
        GROUP, Group, TOPIC, all, counts, keyed, named, numbered, patient, produce, start, stored,
        taken,
    },
    member::{HOUR_MS, hello},
};
use support::{self, cluster::Cluster, wait::soon};

/// A member whose handlers wait for the test's verdicts.
struct Worker {
    jobs: mpsc::Receiver<Held>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

/// A job whose handler runs.
struct Held(Job, oneshot::Sender<Verdict>);

impl Worker {
    fn start(client: &Client, hello: v1::SubscribeHello, concurrency: usize) -> Self {
        let (started, jobs) = mpsc::channel(100);
        let (stop, stopped) = oneshot::channel();
        let handler = move |job| {
            let (decide, verdict) = oneshot::channel();
            let _ = started.try_send(Held(job, decide));
            async { verdict.await.unwrap_or(Verdict::Stop) }
        };
        let options = MemberOptions {
            concurrency,
            prefetch_records: Some(10),
            ..Default::default()
        };
        let shutdown = async { stopped.await.unwrap_or_default() };
        let task = tokio::spawn(client.member(hello, options).run(handler, shutdown));
        Self { jobs, stop, task }
    }

    async fn next(&mut self) -> Held {
        match soon("a job starts", self.jobs.recv()).await {
            Some(held) => held,
            None => panic!("the member has ended: {:?}", (&mut self.task).await),
        }
    }

    async fn stop(self) {
        drop((self.stop, self.jobs));
        let ended = soon("the member leaves", self.task).await;
        assert_eq!(ended.expect("no panic"), Ok(()));
    }
}

impl Held {
    /// Ends the handler, and returns the offset and the attempt of its record.
    fn end(self, verdict: Verdict) -> (u64, u32) {
        self.1.send(verdict).expect("the handler runs");
        (self.0.records[0].offset, self.0.records[0].attempt)
    }

    fn ack(self) -> (u64, u32) {
        self.end(Verdict::Ack)
    }
}

async fn connect(addresses: &[SocketAddr]) -> Client {
    let options = Options {
        servers: addresses.iter().map(ToString::to_string).collect(),
        spread: false,
        keepalive_timeout: Duration::from_secs(1),
        ..Default::default()
    };
    Client::connect(options).await.expect("connected")
}

/// Nothing runs out.
fn unhurried(mode: GroupMode) -> v1::SubscribeHello {
    v1::SubscribeHello {
        session_timeout_ms: HOUR_MS,
        revoke_timeout_ms: HOUR_MS,
        config: (mode != GroupMode::Log).then(patient),
        ..hello(mode)
    }
}

#[tokio::test]
async fn a_partition_moves_after_its_running_job_and_no_record_comes_twice() {
    let (node, group) = start(2, 3).await;
    produce(&node.channel, TOPIC, 1, numbered(3)).await;
    let client = connect(&[node.node.address()]).await;
    let mut first = Worker::start(&client, unhurried(GroupMode::Log), 4);
    let held = [first.next().await, first.next().await];
    let mut second = Worker::start(&client, unhurried(GroupMode::Log), 4);
    group
        .until("a revoke", |it| it.partitions.iter().any(|it| it.revoking))
        .await;
    assert_eq!(held.map(Held::ack), [(0, 1); 2]);
    let mut seen: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    for _ in 0..4 {
        let held = tokio::select! {
            held = first.next() => held,
            held = second.next() => held,
        };
        seen.entry(held.0.partition).or_default().push(held.ack().0);
    }
    assert_eq!(seen, [(0, vec![1, 2]), (1, vec![1, 2])].into());
    let is_even =
        |it: &v1::DescribeGroupResponse| it.members.iter().all(|it| it.partition_count == 1);
    group.until("each has a partition", is_even).await;
    first.stop().await;
    second.stop().await;
    assert_eq!(group.fetch("").await.unwrap(), [stored(0, 3), stored(1, 3)]);
    assert_eq!(group.describe().await.members, []);
}

#[tokio::test]
async fn a_key_waits_for_its_retries_and_its_dead_letter_while_others_pass() {
    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, ["a", "a", "b"].map(keyed).into()).await;
    let client = connect(&[node.node.address()]).await;
    let mut worker = Worker::start(&client, unhurried(GroupMode::QueueByKey), 4);
    let stuck = worker.next().await;
    let later = Verdict::Nack {
        detail: String::new(),
        delay: Some(Duration::MAX),
    };
    assert_eq!(worker.next().await.end(later), (2, 1));
    assert_eq!(stuck.end(Verdict::nack("busy")), (0, 1));
    let detail = "broken".to_owned();
    assert_eq!(worker.next().await.end(Verdict::Reject { detail }), (0, 2));
    assert_eq!(worker.next().await.ack(), (1, 1));
    worker.stop().await;
    assert_eq!(group.describe().await.partitions[0].delayed_records, 1);
    let letter = client.groups().peek_dead_letter(GROUP, 0).await.unwrap();
    assert_eq!((letter.source_offset, &*letter.detail), (0, "broken"));
}

#[tokio::test]
async fn running_and_prefetched_records_outlast_their_lease() {
    let (node, group) = start(1, 2).await;
    let client = connect(&[node.node.address()]).await;
    let config = v1::QueueConfig {
        lease_ms: Some(4000),
        ..patient()
    };
    let hello = v1::SubscribeHello {
        config: Some(config),
        ..unhurried(GroupMode::Queue)
    };
    let mut worker = Worker::start(&client, hello, 1);
    let slow = worker.next().await;
    // A later lease of the same length runs out.
    let clock = Group::new(&node.channel, "clock");
    clock.create(GroupMode::Queue, config).await;
    clock.take(2).await;
    clock.take(2).await;
    assert_eq!([slow.ack(), worker.next().await.ack()], [(0, 1), (1, 1)]);
    worker.stop().await;
    let counts = counts(&group.describe().await);
    assert_eq!((counts.acked, counts.redeliveries), (2, 0));
}

#[tokio::test]
async fn a_panic_of_a_handler_is_a_nack() {
    let (node, group) = start(1, 1).await;
    let client = connect(&[node.node.address()]).await;
    let options = MemberOptions {
        records_max: Some(2),
        ..Default::default()
    };
    let handler = |job: Job| async move {
        match job.records[0].attempt {
            // Without the hook, which watches for panics of the node.
            1 => std::panic::resume_unwind(Box::new(())),
            _ => Verdict::Ack,
        }
    };
    let member = client.member(unhurried(GroupMode::Queue), options);
    let ended = soon("two attempts", Box::pin(member.run(handler, pending())));
    assert_eq!(ended.await, Ok(()));
    let counts = counts(&group.describe().await);
    assert_eq!((counts.acked, counts.redeliveries), (1, 1));
}

#[tokio::test]
async fn members_go_on_at_another_node_and_repeat_no_record() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let channel = support::connect(cluster[0].address()).await;
    produce(&channel, TOPIC, 0, numbered(15)).await;
    let client = connect(&cluster.addresses()).await;
    let mut workers = Vec::new();
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let hello = v1::SubscribeHello {
            group: mode.to_string(),
            ..unhurried(mode)
        };
        let mut worker = Worker::start(&client, hello, 1);
        workers.push((worker.next().await, worker));
    }
    let status = client
        .cluster_service()
        .get_status(v1::GetStatusRequest {})
        .await;
    let called = status.unwrap().into_inner().node.unwrap().address;
    let mut nodes = cluster.nodes().iter_mut();
    let called = nodes.find(|node| node.address().to_string() == called);
    called.unwrap().terminate().await;
    for (held, mut worker) in workers {
        assert_eq!(held.ack(), (0, 1));
        for offset in 1..15 {
            assert_eq!(worker.next().await.ack(), (offset, 1));
        }
        worker.stop().await;
    }
    let groups = client.groups();
    assert_eq!(groups.fetch_offsets("log").await.unwrap(), [stored(0, 15)]);
    assert_eq!(counts(&groups.describe("queue").await.unwrap()).acked, 15);
}

#[tokio::test]
async fn offsets_and_leases_need_no_stream() {
    let (node, _) = start(1, 3).await;
    let groups = connect(&[node.node.address()]).await.groups();
    groups
        .commit_offsets("own", vec![stored(0, 2)])
        .await
        .unwrap();
    assert_eq!(groups.fetch_offsets("own").await.unwrap(), [stored(0, 2)]);
    let request = v1::ReceiveRequest {
        group: GROUP.to_owned(),
        topics: named(&[TOPIC]),
        wait_ms_max: 25_000,
        ..Default::default()
    };
    let leases = groups.receive(request).await.unwrap().leases;
    let settled = groups.settle(GROUP, all(&leases, SettleAction::Ack)).await;
    assert_eq!(settled, Ok(taken(1)));
}

#[tokio::test]
async fn a_receive_with_an_unknown_outcome_is_not_repeated() {
    let (node, _) = start(1, 0).await;
    let after = Duration::from_secs(1);
    let options = Options {
        servers: vec![node.node.address().to_string()],
        request_timeout: after,
        call_timeout: Duration::from_secs(3600),
        ..Options::default()
    };
    let groups = Client::connect(options).await.unwrap().groups();
    let request = v1::ReceiveRequest {
        group: GROUP.to_owned(),
        topics: named(&[TOPIC]),
        wait_ms_max: 25_000,
        ..Default::default()
    };
    // Repeats would go on for minutes.
    let receiving = Box::pin(groups.receive(request));
    let error = soon("it fails", receiving).await.unwrap_err();
    assert!(error.retryable(), "{error}");
}
