//! `kelda dev`.

use std::{
    collections::BTreeSet,
    env, fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
};

use rustix::process::{Signal, kill_process};

use crate::{
    leases::cluster_ports,
    support::{Broker, run, wait},
};

/// Runs a broker that must not start, and returns what it says.
fn refused(arguments: &[&str], code: i32) -> String {
    run(
        "",
        &[&["serve", "--cluster-port", "0"], arguments].concat(),
        b"",
    )
    .expect_error(code)
}

#[test]
fn dev_says_that_it_is_ready_and_what_to_try() {
    let broker = Broker::ephemeral();
    assert!(broker.greeting.starts_with("ready"), "{}", broker.greeting);
    let console = format!("console         http://{}/\n", broker.address);
    for command in [
        "kelda produce",
        "kelda consume",
        "grpcurl",
        console.as_str(),
    ] {
        assert!(
            broker.greeting.contains(command),
            "{command}: {}",
            broker.greeting
        );
    }
    assert_eq!(
        broker.ok(&["topic", "list", "-o", "json"]).trim(),
        "[]",
        "nothing is created behind the user's back"
    );
}

#[test]
fn dev_runs_a_cluster_of_three_nodes_that_stop_in_order() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("the path is text");
    let (port, _leases) = cluster_ports(3);
    let port = port.to_string();
    let start = || Broker::start(&["--nodes", "3", "--data-dir", path, "--cluster-port", &port]);
    let addresses = |broker: &Broker| -> Vec<String> {
        let line = broker.greeting.lines().nth(1).expect("the addresses");
        let words = line.split_whitespace();
        words
            .filter(|it| it.starts_with("127."))
            .map(str::to_owned)
            .collect()
    };
    let broker = start();
    assert!(broker.greeting.starts_with("ready"), "{}", broker.greeting);
    assert_eq!(addresses(&broker).len(), 3, "{}", broker.greeting);
    let nodes = broker.kelda(&["cluster", "nodes", "-o", "json"]).json();
    let names = nodes.as_array().expect("a list").iter();
    let mut names: Vec<_> = names.map(|node| node["name"].as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, [Some("node1"), Some("node2"), Some("node3")]);
    broker.ok(&[
        "topic",
        "create",
        "demo",
        "--partitions",
        "3",
        "--replication-factor",
        "3",
    ]);
    broker.produce(&["demo"], "one\n");
    for address in addresses(&broker) {
        let consumed = run(&address, &["consume", "demo"], b"");
        assert_eq!(
            (consumed.code, &*consumed.stdout),
            (0, "one\n"),
            "{consumed:?}"
        );
    }
    kill_process(broker.pid(), Signal::INT).expect("the broker runs");
    assert_eq!(broker.wait(), Some(0));
    for name in ["node1", "node2", "node3"] {
        assert!(directory.path().join(name).join("kelda.marker").exists());
    }
    let broker = start();
    assert_eq!(broker.ok(&["consume", "demo"]), "one\n");
}

/// Starts a line that was printed to be copied into a terminal, where `kelda` is the binary under test.
fn paste(line: &str) -> Child {
    let binary = Path::new(env!("CARGO_BIN_EXE_kelda"));
    let mut path = vec![binary.parent().expect("it is in a directory").to_owned()];
    path.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    Command::new("sh")
        .args(["-c", line])
        .env("PATH", env::join_paths(path).expect("they came from one"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("there is a shell")
}

#[test]
fn the_commands_that_a_cluster_of_two_prints_work_as_they_are() {
    let (port, _leases) = cluster_ports(3);
    let port = port.to_string();
    let broker = Broker::start(&["--nodes", "2", "--ephemeral", "--cluster-port", &port]);
    let (_, commands) = broker
        .greeting
        .split_once("terminal:\n")
        .expect("it says what to try");
    let commands: Vec<&str> = commands.lines().map(str::trim).collect();
    let [produce, follow, grpcurl] = commands[..] else {
        panic!("{commands:?}");
    };
    let produced = wait(paste(produce));
    assert_eq!(produced.code, 0, "{produce}: {produced:?}");
    // It goes on, so the shell must become it to be ended.
    let mut reader = paste(&format!("exec {follow}"));
    let mut line = String::new();
    let stdout = reader.stdout.take().expect("it is piped");
    let read = BufReader::new(stdout).read_line(&mut line);
    reader.kill().expect("it follows");
    reader.wait().expect("it ends");
    assert_eq!((read.ok(), &*line), (Some(6), "hello\n"), "{follow}");
    if Command::new("grpcurl").arg("-version").output().is_err() {
        println!("skipped: the last command needs grpcurl");
        return;
    }
    let consumed = wait(paste(grpcurl));
    assert_eq!(consumed.code, 0, "{grpcurl}: {consumed:?}");
    // "hello", as JSON has bytes.
    assert!(consumed.stdout.contains("aGVsbG8="), "{consumed:?}");
}

#[test]
fn a_directory_that_was_used_another_way_is_refused_before_anything_is_written() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("the path is text");
    let (port, _leases) = cluster_ports(3);
    let port = port.to_string();
    let files = || {
        let files = fs::read_dir(directory.path()).expect("a directory");
        let names = files.map(|file| file.expect("a file").file_name());
        names.collect::<BTreeSet<_>>()
    };
    let refused = |arguments: &[&str], owner: &str| {
        let before = files();
        let arguments = [arguments, &["--data-dir", path, "--cluster-port", &port]].concat();
        let error = run("", &arguments, b"").expect_error(1);
        assert!(error.contains(path) && error.contains(owner), "{error}");
        assert_eq!(files(), before);
    };
    Broker::on(directory.path()).kill();
    refused(&["dev", "--nodes", "3"], "node node1");
    for file in files() {
        fs::remove_file(directory.path().join(file)).expect("removed");
    }
    Broker::start(&["--nodes", "3", "--data-dir", path, "--cluster-port", &port]).kill();
    refused(&["dev"], "--nodes 3");
    refused(&["serve"], "--nodes 3");
    refused(&["dev", "--nodes", "2"], "--nodes 3");
}

#[test]
fn dev_with_nodes_and_seeds_is_a_mistake() {
    let error = run("", &["dev", "--nodes", "3", "--seeds", "127.0.0.1:1"], b"").expect_error(2);
    assert!(
        error.contains("--nodes") && error.contains("--seeds"),
        "{error}"
    );
}

#[test]
fn data_outlives_a_kill() {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Broker::on(directory.path());
    broker.ok(&["topic", "create", "orders"]);
    broker.produce(&["orders"], "one\ntwo\n");
    broker.kill();
    let broker = Broker::on(directory.path());
    assert_eq!(broker.ok(&["consume", "orders"]), "one\ntwo\n");
}

#[test]
fn a_signal_ends_a_broker_in_order() {
    for signal in [Signal::TERM, Signal::INT] {
        let broker = Broker::ephemeral();
        broker.ok(&["topic", "create", "orders"]);
        let mut reader = broker.spawn(&["consume", "orders", "--follow"]);
        kill_process(broker.pid(), signal).expect("the broker runs");
        assert_eq!(broker.wait(), Some(0));
        reader.kill().expect("the reader goes on trying");
        reader.wait().expect("the reader ends");
    }
}

#[test]
fn two_signals_within_a_moment_are_one() {
    let broker = Broker::ephemeral();
    // As `timeout` does it, but that two of one kind may become one on their way.
    for signal in [Signal::TERM, Signal::INT] {
        kill_process(broker.pid(), signal).expect("the broker runs");
    }
    assert_eq!(broker.wait(), Some(0));
}

#[test]
fn a_port_in_use_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port().to_string();
    let error = refused(&["--ephemeral", "--port", &port], 1);
    assert!(error.contains("--port") && error.contains(&port), "{error}");
}

#[test]
fn a_data_directory_in_use_or_of_another_node_is_named() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("the path is text");
    let broker = Broker::on(directory.path());
    let error = refused(&["--port", "0", "--data-dir", path], 1);
    assert!(error.contains("--data-dir"), "{error}");
    broker.kill();
    let error = refused(
        &["--port", "0", "--data-dir", path, "--node-id", "other"],
        1,
    );
    assert!(error.contains("--node-id"), "{error}");
    let error = refused(
        &["--port", "0", "--data-dir", path, "--cluster-id", "other"],
        1,
    );
    assert!(error.contains("--cluster-id"), "{error}");
}

#[test]
fn mistakes_in_the_configuration_are_exit_code_2() {
    let error = refused(&["--address", "0.0.0.0", "--node-id", "a b"], 2);
    assert!(
        error.contains("--insecure") && error.contains("--node-id"),
        "{error}"
    );
    refused(&["--log", "loud"], 2);
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("kelda.toml");
    fs::write(&file, "prot = 1\n").expect("writes");
    let error = refused(&["--config", file.to_str().expect("the path is text")], 2);
    assert!(error.contains("prot"), "{error}");
    refused(&["--config", "/no/such/file.toml"], 2);
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_raises_its_limit_of_open_files() {
    let line = r#"ulimit -Sn 200; ulimit -Hn 500; exec "$0" "$@""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", line, env!("CARGO_BIN_EXE_kelda")]);
    let broker = Broker::start_by(&mut shell, &["--ephemeral"]);
    let limits = fs::read_to_string(format!("/proc/{}/limits", broker.pid().as_raw_nonzero()));
    let limits = Vec::from_iter(limits.expect("it runs").split_whitespace()).join(" ");
    assert!(limits.contains("open files 500 500"), "{limits}");
}
