//! `kelda top`; also `kelda health`, where it needs a cluster.

use std::{fs, io::Write as _, thread, time::Instant};

use rustix::process::{Signal, kill_process};

use crate::{
    leases::cluster_ports,
    proxy,
    support::{Broker, eventually, run},
    terminal::Terminal,
};

/// Three processes with consecutive cluster ports.
fn cluster(first_port: u16) -> [Broker; 3] {
    let ports = [0, 1, 2].map(|node| first_port + node);
    let seeds = Vec::from_iter(ports.iter().map(|it| format!("127.0.0.1:{it}"))).join(",");
    let starting = [1, 2, 3].map(|number| {
        let port = ports[number - 1];
        let flags = format!(
            "--ephemeral --log error --node-id node{number} --cluster-port {port} --bootstrap-expect 3 --seeds {seeds}"
        );
        thread::spawn(move || Broker::start(&Vec::from_iter(flags.split(' '))))
    });
    starting.map(|it| it.join().expect("the node starts"))
}

/// The first line that begins with a name.
fn line<'a>(screen: &'a str, name: &str) -> &'a str {
    screen.lines().find(|it| it.starts_with(name)).unwrap_or("")
}

/// Whether a node has a number above 0 under a heading.
fn is_positive(screen: &str, node: &str, heading: &str) -> bool {
    let [headings, cells] = ["NODE", node].map(|it| line(screen, it).split_whitespace().rev());
    let cell = headings.zip(cells).find(|(it, _)| *it == heading);
    cell.is_some_and(|(_, cell)| cell.contains(|it| matches!(it, '1'..='9')))
}

fn assert_first_frame_has_all_nodes(broker: &Broker) {
    eventually("a first frame that is not overdue", || {
        let started = Instant::now();
        let frame =
            Terminal::run(&format!("top --interval 1h --server {}", broker.address)).first_frame();
        // A share of the CPU is a rate, so it takes two answers.
        let is_whole = ["node1", "node2", "node3"]
            .iter()
            .all(|it| line(&frame, it).contains('%'));
        // A very busy machine may make a node look frozen.
        assert!(is_whole || started.elapsed().as_secs() >= 2, "{frame}");
        is_whole
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn top_shows_load_and_throttling_in_a_terminal_and_q_ends_it() {
    // On a disk, so that it has free space.
    let directory = tempfile::tempdir().expect("a directory");
    let data = format!("--data-dir={}", directory.path().display());
    let broker = Broker::start(&[&data, "--quotas", "topic/orders:records-in=200"]);
    broker.ok(&["topic", "create", "orders", "--partitions", "2"]);
    let mut terminal = Terminal::run(&format!("top --server {}", broker.address));
    terminal.shows(|it| it.contains("1 of 1 node ready, 1 topic") && it.contains("2 partitions"));
    let consumer = broker.spawn(&["consume", "orders", "--follow", "--format", "."]);
    let mut producer = broker.spawn(&["produce", "orders"]);
    let mut input = producer.stdin.take().expect("it is piped");
    // Long lines make batches of few records, so the quota holds each only for a moment.
    let record = "x".repeat(5000) + "\n";
    thread::spawn(move || while input.write_all(record.as_bytes()).is_ok() {});
    for heading in ["LEADS", "IN/s", "OUT/s", "WAIT", "CPU", "MEM", "FREE"] {
        terminal.shows(|it| is_positive(it, "node1*", heading));
    }
    terminal.shows(|it| line(it, "orders").contains('█') && line(it, "│").contains('█'));
    terminal.shows(|it| line(it, "┌").matches("iB/s").count() == 2);
    for mut client in [producer, consumer] {
        client.kill().expect("it runs");
        client.wait().expect("it ends");
    }
    broker.kill();
    terminal.shows(|it| it.contains("no node answers"));
    terminal.ends_with(b'q');
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn top_and_health_follow_a_cluster_whose_nodes_freeze_and_die() {
    let (port, _leases) = cluster_ports(3);
    let [first, second, third] = cluster(port);
    first.ok(&["cluster", "health", "--wait", "--timeout", "1m"]);
    first.ok(&[
        "topic",
        "create",
        "orders",
        "--replication-factor",
        "3",
        "--timeout",
        "1m",
    ]);
    assert_first_frame_has_all_nodes(&first);
    // It finds the other nodes, and needs no timeout to notice a frozen one.
    let mut terminal = Terminal::run(&format!("top --timeout 1h --server {}", first.address));

    // As with docker compose: nothing listens at the addresses that the nodes advertise.
    let published = [&first, &second, &third]
        .map(|it| proxy::replacing(&it.address, "127.0.0.1:", "127.0.0.9:"));
    let top = run(&published[1..].join(","), &["top", "-o", "json"], b"").json();
    let problem = top["nodes"][0]["problem"].as_str();
    assert!(problem.is_some_and(|it| it.contains("127.0.0.9")), "{top}");
    for node in [&top["nodes"][1], &top["nodes"][2]] {
        assert_eq!(node["per_second"]["records_in"], 0.0, "{top}");
        assert_eq!(node["refused_calls_per_second"], 0.0, "{top}");
    }

    terminal.shows(|it| it.contains("3 of 3 nodes ready"));
    kill_process(first.pid(), Signal::STOP).expect("it runs");
    // First, since the screen says this only until the connection times out, and a produce may take as long.
    terminal.shows(|it| it.contains("stopped answering"));
    second.produce(&["orders", "--timeout", "1m"], "one\n");
    terminal.shows(|it| it.contains("2 of 3 nodes ready") && is_positive(it, "node1", "LAG"));
    terminal.shows(|it| it.contains("1 under-replicated"));

    second.kill();
    terminal.shows(|it| line(it, "node3").contains("not ready"));
    let error = third.kelda(&["health"]).expect_error(1);
    assert!(
        error.contains("not ready") && error.contains("503"),
        "{error}"
    );
    assert_eq!(third.ok(&["health", "--live"]), "live\n");

    kill_process(first.pid(), Signal::CONT).expect("it is there");
    terminal.shows(|it| is_positive(it, "node1", "MEM"));
    // Ctrl-C.
    terminal.ends_with(3);
}

#[test]
fn top_ends_with_its_terminal_although_sighup_is_ignored() {
    let broker = Broker::ephemeral();
    let directory = tempfile::tempdir().expect("a directory");
    let ended = directory.path().join("ended");
    let (server, mark) = (&broker.address, ended.display());
    let line =
        format!(r#"trap '' HUP; "$BINARY" top --interval 1h --server {server}; touch '{mark}'"#);
    Terminal::shell(&line).first_frame();
    eventually("top ends", || ended.exists());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn top_prints_once_into_a_pipe_although_a_server_is_dead() {
    let broker = Broker::ephemeral();
    let ended = run(&format!("127.0.0.1:1,{}", broker.address), &["top"], b"");
    assert_eq!(ended.code, 0, "{ended:?}");
    assert!(line(&ended.stdout, "node1*").contains('%'), "{ended:?}");
    assert!(!ended.stdout.contains('\x1b'), "{ended:?}");
}

#[test]
fn top_says_why_it_cannot_start() {
    let error = run("127.0.0.1:1", &["top"], b"").expect_error(3);
    assert!(error.contains("127.0.0.1:1"), "{error}");
    run("localhost", &["top"], b"").expect_error(2);
    run("localhost:0", &["top"], b"").expect_error(2);
    run("127.0.0.1:1", &["top", "--interval", "10ms"], b"").expect_error(2);
}

#[test]
fn top_ends_with_an_error_when_it_loses_its_terminal() {
    let broker = Broker::ephemeral();
    let file = tempfile::NamedTempFile::new().expect("a file");
    let (server, path) = (&broker.address, file.path().display());
    // Otherwise the signal would end it.
    let mut terminal = Terminal::shell(&format!(
        r#"trap '' HUP; stty cols 80 rows 24; "$BINARY" top --server {server}; echo $? >'{path}'"#
    ));
    terminal.shows(|it| it.contains("1 of 1 node ready"));
    drop(terminal);
    let code = || fs::read_to_string(&file).expect("it is there");
    eventually("the end of top", || !code().is_empty());
    assert_eq!(code(), "1\n");
}
