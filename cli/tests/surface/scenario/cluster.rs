//! Three nodes that keep their data in memory, without racks and without a key.

use rustix::process::Signal;

use super::Session;
use crate::{
    Lines,
    binary::{Binary, Ports, Process, Setup},
};

pub(super) fn run(binary: &Binary) -> Lines {
    let ports = Ports::lease();
    let [(_first, address), (_second, follower), (third, _)] =
        [0, 1, 2].map(|place| start(binary, &ports, place));
    let mut session = Session::new(binary, "cluster", address);
    session.until("cluster health --wait", &["exit 0"]);
    let step = "cluster watch -o json";
    let mut watcher = session.spawn(step, b"");
    watcher.line_with("state");
    session.steps("topic create t --partitions 3 --replication-factor 3");
    uneven(&mut session, follower);
    watcher.line_with(r#""leader_id":1"#);
    session.steps("topic delete t");
    watcher.line_with("removed_topic");
    removal(&mut session, third);
    watcher.line_with("removed_node");
    session.note_json(step, &watcher.signal(Signal::KILL).stdout);
    session.lines
}

/// A partition loses its only replica.
pub(super) fn run_with_loss(binary: &Binary) -> Lines {
    let ports = Ports::lease();
    let [(_first, address), _second, third] = [0, 1, 2].map(|place| start(binary, &ports, place));
    let mut session = Session::new(binary, "loss", address);
    session.until("cluster health --wait", &["exit 0"]);
    session.steps("topic create t --partitions 6 --replication-factor 1");
    session.until("cluster health --wait", &["exit 0"]);
    drop(third);
    let step = "cluster recover-partitions --topic t --dry-run -o json";
    session.until(step, &[".partition integer"]);
    let step = "cluster recover-partitions --topic t --yes -o json";
    session.until(step, &[".partition integer"]);
    session.lines
}

/// Starts a node that founds the cluster or joins it, and returns it with its address.
fn start(binary: &Binary, ports: &Ports, place: usize) -> (Process, String) {
    let (port, founder) = (ports.cluster[place], ports.cluster[0]);
    let seeds = match place {
        0 => String::new(),
        _ => format!("--seeds 127.0.0.1:{founder}"),
    };
    let arguments = format!(
        "serve --ephemeral --workers 1 --rebalance-interval 1h --gossip-interval 200ms \
         --port 0 --cluster-port {port} --node-id node{} {seeds}",
        place + 1
    );
    let mut node = binary.spawn(&arguments, &Setup::default());
    let address = node.ready();
    (node, address)
}

/// Gives the first node all leaders, so that the plan has moves, and another node has to forward records.
fn uneven(session: &mut Session<'_>, follower: String) {
    for partition in 0..3 {
        session.until(
            &format!("cluster transfer t {partition} node1"),
            &["exit 0"],
        );
    }
    session.until("cluster plan -o json", &[".moves[].reason"]);
    session.route("GET /admin/assignment-plan");
    session.route("GET /cluster/status");
    session.steps(
        "cluster status -o json
        cluster nodes -o json",
    );
    let leader = std::mem::replace(&mut session.address, follower);
    session.feed("produce t", b"forwarded\n");
    session.metrics(&["kelda_forward_duration_seconds"]);
    session.address = leader;
    session.metrics(&["kelda_clock_skew", "kelda_replica_lag_entries"]);
    session.until("topic describe t -o json", &[".behind_ms integer"]);
    session.steps("cluster rebalance -o json");
}

fn removal(session: &mut Session<'_>, node: Process) {
    session.until("cluster drain node3 -o json", &["exit 0"]);
    drop(node);
    session.until("cluster health -o json", &[".silent_nodes[]"]);
    session.until("top --once -o json", &[".problem string"]);
    session.until("cluster remove node3 --force", &["exit 0"]);
}
