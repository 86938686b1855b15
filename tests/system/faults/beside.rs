//! An honest client beside those of `kelda-bench overload`, which measures what this costs it.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use kelda_proto::v1::{ProduceRequest, produce_service_client::ProduceServiceClient};
use tokio::{runtime::Builder, task::spawn_blocking};

use super::overload::assert_healthy;
use crate::faults::attacks::{Attack, HONEST_TOPIC, REST_MAX, SLOWER_MAX, WHOLE, until_rest};
use support::{
    cluster::Cluster,
    connect,
    orders::{self, Orders},
    pages,
};

/// Calls of the honest client during an attack.
const CALLS: usize = 20;
/// The same where their 99th percentile is compared with that before.
const MEASURED: usize = 100;
/// Attacks that need 10,000 partitions or as many connections: more than a test of a minute can have.
const VAST: [Attack; 3] = [
    Attack::WideStreams,
    Attack::ScatteredRecords,
    Attack::Idlers,
];
/// A test has one of so many parts of them.
const PARTS: usize = 20;
/// Lines that a node may log during its start and one attack.
const LOG_LINES_MAX: usize = 100;
/// What a call takes now and then on a machine that others use too, attack or not.
const BUSY: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_honest_client_gets_what_it_asks_for_whatever_others_do() {
    for attack in Attack::ALL.into_iter().filter(|it| !VAST.contains(it)) {
        eprintln!("{}", attack.name());
        let mut orders = Orders::start().await;
        let address = orders.node.node.address();
        attack.prepare(address, WHOLE).await.expect("a topic");
        let running = attack.begin(address, WHOLE).await.expect("connections");
        for _ in 0..CALLS {
            orders.check().await;
        }
        assert_healthy(&orders.node.channel).await;
        drop(running);
        orders.check().await;
    }
}

/// The 99th percentile of an honest client's calls, none of which may fail. It shares no thread with the attackers.
async fn honest(address: SocketAddr) -> Duration {
    let apart = move || {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(measure(address))
    };
    spawn_blocking(apart).await.expect("no call has failed")
}

async fn measure(address: SocketAddr) -> Duration {
    let mut client = ProduceServiceClient::new(connect(address).await);
    let mut took = Vec::with_capacity(MEASURED);
    for _ in 0..MEASURED {
        let request = ProduceRequest {
            topic: HONEST_TOPIC.to_owned(),
            ..orders::good()
        };
        let begun = Instant::now();
        let produced = client.produce(request).await;
        produced.expect("an honest client gets what it asks for");
        took.push(begun.elapsed());
    }
    took.sort_unstable();
    took[MEASURED * 99 / 100 - 1]
}

/// How long it takes until a node is at rest. Where the system does not tell what it uses, it always is.
async fn rested(node: SocketAddr) -> Duration {
    let cpu = async || {
        let seconds = pages::metric(node, "process_cpu_seconds_total").await;
        anyhow::Ok(Duration::from_secs_f64(seconds.unwrap_or_default()))
    };
    until_rest(cpu).await.expect("a page is always there")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn an_honest_client_stays_quick_memory_is_bounded_and_the_node_comes_to_rest() {
    for attack in Attack::ALL {
        let parts = if VAST.contains(&attack) { PARTS } else { WHOLE };
        eprintln!("1/{parts} of {}", attack.name());
        // A process of its own, since only a process can say how busy and how large it is.
        let cluster = Cluster::single().await;
        cluster.create_topic(HONEST_TOPIC, 1, 1).await;
        let address = cluster[0].address();
        attack.prepare(address, parts).await.expect("a topic");
        rested(address).await;
        let before = honest(address).await;
        let resident = cluster[0].memory_mib("VmRSS:");

        let running = attack.begin(address, parts).await.expect("connections");
        let during = honest(address).await;
        if matches!(attack, Attack::UnreadStreams | Attack::UnreadBombs) {
            // Only then has the node read all that it is willing to.
            rested(address).await;
        }
        let grown = cluster[0].memory_mib("VmHWM:").saturating_sub(resident);
        drop(running);
        let rest = rested(address).await;

        eprintln!("p99 {during:?} ({before:?} before), {grown} MiB, at rest after {rest:?}");
        assert!(during <= before.max(BUSY) * SLOWER_MAX);
        assert!(grown <= attack.memory_mib_max());
        assert!(rest <= REST_MAX);
        let log = cluster[0].log();
        assert!(log.lines().count() < LOG_LINES_MAX, "{log}");
    }
}
