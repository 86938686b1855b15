//! Flags and variables as people type and save them, and those of earlier releases.

use std::{
    fs::{self, File},
    net::TcpListener,
    path::Path,
    process::Command,
};

use crate::support::{Broker, KELDA, run};

/// The binary in a directory, whose subdirectory `home` is the home directory.
fn kelda_in(directory: &Path, variables: &[(&str, &str)]) -> Command {
    let mut command = Command::new(KELDA);
    command
        .current_dir(directory)
        .env("HOME", directory.join("home"))
        .env("KELDA_FREE_FLOOR_BYTES", "1M")
        .envs(variables.iter().copied());
    command
}

/// A broker with these variables and flags, and the warnings of its start.
fn start(directory: &Path, variables: &[(&str, &str)], flags: &[&str]) -> (Broker, Vec<String>) {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut command = kelda_in(directory, variables);
    command.stderr(File::create(log.path()).expect("it exists"));
    let broker = Broker::start_by(&mut command, flags);
    let log = fs::read_to_string(log.path()).expect("it is text");
    let warnings = log.lines().filter(|line| line.starts_with("warning: "));
    (broker, warnings.map(str::to_owned).collect())
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("it exists");
    let name = |entry: fs::DirEntry| entry.file_name().display().to_string();
    entries
        .map(|entry| name(entry.expect("readable")))
        .collect()
}

#[test]
fn every_spelling_of_a_data_directory_finds_the_same_cluster() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    let (broker, _) = start(root, &[], &["--data-dir=~/data"]);
    broker.ok(&["topic", "create", "orders"]);
    broker.kill();
    fs::write(root.join("home/k.toml"), "data_dir = '~/data '").expect("written");
    for variable in [
        ("KELDA_DATA_DIR", "\"home/data\"\r"),
        ("KELDA_CONFIG", "~/k.toml\r"),
    ] {
        let (broker, warnings) = start(root, &[variable], &[]);
        broker.ok(&["topic", "describe", "orders"]);
        assert_eq!((names(root), warnings), (vec!["home".to_owned()], vec![]));
    }
}

#[test]
fn data_that_an_earlier_release_put_under_a_literal_tilde_are_served() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    let (broker, _) = start(root, &[], &["--data-dir=./~/data"]);
    broker.ok(&["topic", "create", "orders"]);
    broker.kill();
    let (broker, warnings) = start(root, &[("KELDA_DATA_DIR", "~/data")], &[]);
    broker.ok(&["topic", "describe", "orders"]);
    assert_eq!(names(root), ["~"]);
    assert!(
        matches!(&warnings[..], [only] if only.contains("uses \"~/data\"")),
        "{warnings:?}"
    );
}

#[test]
fn former_settings_start_a_node_and_warn_once() {
    let root = tempfile::tempdir().expect("a directory");
    let variables = [("KELDA_DRAIN_TIMEOUT_MS", "60000")];
    let flags = ["--ephemeral", "--membership-interval", "5s"];
    let (_broker, warnings) = start(root.path(), &variables, &flags);
    let expected = [
        "warning: KELDA_DRAIN_TIMEOUT_MS is deprecated: use KELDA_STOP_TIMEOUT=60000ms",
        "warning: --membership-interval is deprecated: use --members-interval=5s",
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn a_blank_variable_is_refused_where_the_default_would_be_another_cluster() {
    let root = tempfile::tempdir().expect("a directory");
    for (variable, line, cause) in [
        ("KELDA_SERVER", "topic list", "KELDA_SERVER is blank"),
        ("KELDA_CONFIG", "serve --port 0", "--config"),
    ] {
        let mut kelda = kelda_in(root.path(), &[(variable, "")]);
        let ended = kelda.args(line.split(' ')).output();
        let ended = ended.expect("the binary starts");
        let said = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(2), "{said}");
        assert!(said.contains(cause), "{said}");
    }
}

#[test]
fn the_variables_of_a_client_may_come_from_an_env_file() {
    let root = tempfile::tempdir().expect("a directory");
    let blank = [("KELDA_RACK", "\r"), ("KELDA_TIMEOUT", "")];
    let (broker, _) = start(
        root.path(),
        &blank,
        &["--ephemeral", "--address", "localhost"],
    );
    let servers = format!("\"{0}, {0},\"\r", broker.address);
    for timeout in ["1 min\r", " "] {
        let variables = [("KELDA_SERVER", &*servers), ("KELDA_TIMEOUT", timeout)];
        for line in [&["health"][..], &["topic", "list"]] {
            let ended = kelda_in(root.path(), &variables).args(line).output();
            let ended = ended.expect("the binary starts");
            assert!(ended.status.success(), "{ended:?}");
        }
    }
    // A flag wins over the variable, wherever it stands.
    for line in [
        ["--server", &broker.address, "topic", "list"],
        ["topic", "list", "--server", &broker.address],
    ] {
        assert_eq!(run("127.0.0.1:1", &line, b"").code, 0, "{line:?}");
    }
}

#[test]
fn a_rate_can_be_set_as_it_is_listed() {
    let broker = Broker::ephemeral();
    for (kind, rate) in [("bytes-in", "9.54 MiB/s"), ("records-in", "1500/s")] {
        let table = broker.ok(&["quota", "set", "node", kind, rate]);
        assert!(table.contains(rate), "{table}");
    }
}

#[test]
fn the_doctor_checks_the_legacy_port() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let line = format!("doctor --ephemeral --port 0 --cluster-port 0 --legacy-port {port}");
    let ended = run("", &Vec::from_iter(line.split(' ')), b"");
    assert_eq!(ended.code, 1, "{ended:?}");
    assert!(ended.stdout.contains("another --legacy-port"), "{ended:?}");
}
