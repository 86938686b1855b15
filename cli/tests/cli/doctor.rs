//! `kelda doctor`, with each fault made for real where a test can make it.

use std::{
    fs,
    net::{TcpListener, UdpSocket},
    process::{Command, Stdio},
};

use tempfile::TempDir;

use crate::{
    proxy,
    support::{Broker, Ended, wait},
};

/// Runs it with a limit of 500 open files, and with settings that pass on any machine unless `flags` override them.
fn doctor(flags: &str) -> Ended {
    let child = Command::new("sh")
        .args(["-c", &format!("ulimit -n 500; exec \"$0\" doctor {flags}")])
        .arg(env!("CARGO_BIN_EXE_kelda"))
        .env_remove("KELDA_SERVER")
        .envs([
            ("KELDA_EPHEMERAL", "true"),
            ("KELDA_PORT", "0"),
            ("KELDA_CLUSTER_PORT", "0"),
            ("KELDA_CONNECTIONS_MAX", "100"),
            ("KELDA_FREE_FLOOR_BYTES", "1MiB"),
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    wait(child.expect("there is a shell"))
}

/// Asserts a finding whose detail or fix has `text`.
#[track_caller]
fn assert_found(ended: &Ended, check: &str, status: &str, text: &str) {
    let report = ended.json();
    let mut findings = report["findings"].as_array().expect("a list").iter();
    let is_found = findings
        .any(|it| it["check"] == check && it["status"] == status && it.to_string().contains(text));
    assert!(is_found, "{report:#}");
    if status == "failed" {
        assert_eq!((ended.code, report["status"].as_str()), (1, Some(status)));
    }
}

fn on(directory: &TempDir) -> String {
    format!(
        "-o json --ephemeral=false --data-dir '{}'",
        directory.path().display()
    )
}

/// Listeners on a cluster port, and on that port + 1000.
fn cluster_ports() -> (u16, TcpListener, TcpListener) {
    let pair = |_| {
        let gossip = TcpListener::bind("127.0.0.1:0").ok()?;
        let port = gossip.local_addr().ok()?.port();
        let raft = TcpListener::bind(("127.0.0.1", port.checked_add(1000)?)).ok()?;
        Some((port, gossip, raft))
    };
    (0..100).find_map(pair).expect("some ports are free")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn low_limits_are_warnings_with_a_fix_and_fail_only_if_strict() {
    let sound = doctor("--strict -o json");
    assert_eq!(
        (sound.code, sound.json()["status"].as_str()),
        (0, Some("ok")),
        "{sound:?}"
    );
    let flags = "--connections-max 1000 --cache-bytes 1000TiB";
    let ended = doctor(&format!("{flags} -o json"));
    assert_found(&ended, "open-files", "warning", "the limit is 500");
    assert_found(&ended, "memory", "warning", "1000.00 TiB");
    assert_eq!(ended.code, 0);
    let strict = doctor(&format!("{flags} --strict"));
    for text in ["WARNING  open-files", "fix: set ulimit -n 1256"] {
        assert!(strict.stdout.contains(text), "{strict:?}");
    }
    assert!(strict.expect_error(1).contains("2 problems"));
    assert!(
        doctor("--address 0.0.0.0")
            .expect_error(2)
            .contains("--insecure")
    );
}

#[test]
fn the_disk_is_measured_and_nothing_is_left_on_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let ended = doctor(&format!("{}/not/yet", on(&directory)));
    assert_found(&ended, "directory", "ok", "no node yet");
    assert_found(&ended, "disk-space", "ok", "1.00 MiB");
    for measured in ["with fsync takes", "with fsync reach"] {
        assert!(ended.stdout.contains(measured), "{ended:?}");
    }
    assert_eq!(fs::read_dir(&directory).expect("it is there").count(), 0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/shm")]
fn a_directory_in_memory_without_room_or_below_a_file_fails() {
    let directory = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let ended = doctor(&format!("{} --free-floor-bytes 1000TiB", on(&directory)));
    assert_found(&ended, "durability", "failed", "tmpfs");
    assert_found(&ended, "disk-space", "failed", "--free-floor-bytes");
    assert_found(&ended, "disk-speed", "skipped", "free space");
    fs::write(directory.path().join("file"), "").expect("it is written");
    let ended = doctor(&format!("{}/file/data", on(&directory)));
    assert_found(&ended, "directory", "failed", "cannot write");
}

#[test]
fn port_and_directory_of_a_running_node_are_good_only_for_that_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Broker::on(directory.path());
    let (_, port) = broker.address.split_once(':').expect("it has a port");
    // The floor saves the time of measuring.
    let flags = format!(
        "{} --port {port} --free-floor-bytes 1000TiB",
        on(&directory)
    );
    let same = doctor(&flags);
    for check in ["directory", "ports", "versions", "clock"] {
        assert_found(&same, check, "ok", "");
    }
    let other = doctor(&format!("{flags} --node-id other"));
    assert_found(&other, "ports", "failed", "another --port");
    assert_found(&other, "directory", "failed", "--node-id node1");
    let other = doctor(&format!("{flags} --cluster-id other"));
    assert_found(&other, "directory", "failed", "leave out --cluster-id");
}

#[test]
fn each_cluster_port_that_is_taken_is_named() {
    let (port, _gossip, _raft) = cluster_ports();
    // If this fails, the port is taken all the same.
    let _packets = UdpSocket::bind(("127.0.0.1", port));
    let ended = doctor(&format!("-o json --cluster-port {port}"));
    for (protocol, port) in [("TCP", port), ("UDP", port), ("TCP", port + 1000)] {
        assert_found(
            &ended,
            "ports",
            "failed",
            &format!("{protocol} 127.0.0.1:{port}"),
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.8")]
fn a_new_node_needs_one_seed_with_both_ports_open() {
    let (port, _gossip, _raft) = cluster_ports();
    let with = |seeds: &str| doctor(&format!("-o json --cluster-port 2 --seeds {seeds}"));
    let (good, dead, own) = (format!("127.0.0.1:{port}"), "127.0.0.1:1", "127.0.0.1:2");
    assert_found(&with(&format!("{good},{own}")), "seeds", "ok", "1 seed");
    assert_found(&with(&format!("{good},{dead}")), "seeds", "warning", dead);
    assert_found(&with(dead), "seeds", "failed", dead);
    assert_found(
        &with(&format!("{dead} --bootstrap-expect 2")),
        "seeds",
        "warning",
        dead,
    );
    let _half = TcpListener::bind(("127.0.0.8", port)).expect("it is free there too");
    let closed = format!("127.0.0.8:{}", port + 1000);
    assert_found(
        &with(&format!("127.0.0.8:{port}")),
        "seeds",
        "failed",
        &closed,
    );
}

#[test]
fn a_server_with_another_version_or_time_or_no_answer_is_named() {
    let broker = Broker::ephemeral();
    let version = env!("CARGO_PKG_VERSION");
    let newer = format!("9{}", &version[1..]);
    let upgraded = proxy::replacing(&broker.address, version, &newer);
    let now = prost_types::Timestamp::from(kelda_server::telemetry::clock::now()).to_string();
    let early = proxy::replacing(&broker.address, &format!(" {} ", &now[..4]), " 2400 ");
    let ended = doctor(&format!("-o json --server {upgraded},{early},127.0.0.1:1"));
    assert_found(&ended, "versions", "warning", &format!("node1 has {newer}"));
    assert_found(&ended, "clock", "failed", "ahead of this machine");
    assert_found(&ended, "server", "failed", "127.0.0.1:1");
}

#[test]
fn two_flags_that_ask_for_one_port_are_named() {
    for port in [7000, 8000] {
        let error = doctor(&format!("--cluster-port 7000 --port {port}")).expect_error(2);
        assert!(error.contains("--port must differ"), "{error}");
    }
}
