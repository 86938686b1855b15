//! Tests of the configuration.

mod directories;
mod former;
mod memory;
mod ordinary;

use std::fmt::Debug;

use clap::{Command, Parser};

use super::*;
use crate::{broker, membership, middleware};

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

/// The configuration that a file, variables of the environment and flags make.
fn load(file: &str, variables: &[(&str, &str)], flags: &[&str]) -> Result<Config, Error> {
    load_bytes(file.as_bytes(), variables, flags).map(|loaded| loaded.config)
}

fn load_bytes(file: &[u8], variables: &[(&str, &str)], flags: &[&str]) -> Result<Loaded, Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("kelda.toml");
    std::fs::write(&path, file).expect("written");
    let variables = variables
        .iter()
        .map(|(name, text)| (name.into(), text.into()));
    let line = Line::parse_from([&["kelda"], flags].concat());
    Config::load(Some(&path), variables, &line.flags)
}

#[test]
fn several_data_directories_keep_their_order_and_each_needs_a_writer() {
    let repeated = load("", &[], &["--data-dir", "b", "--data-dir", "a"]).expect("valid");
    assert_eq!(repeated.first_dir(), Path::new("b"));
    assert_eq!(repeated.writers().more_dirs, [Path::new("a")]);
    assert_eq!(
        load(r#"data_dir = ["b", "a"]"#, &[], &[]).expect("valid"),
        repeated
    );
    for (flags, mistake) in [
        (
            ["--data-dir=a,b", "--storage-writers=1"],
            "at least the number",
        ),
        (["--data-dir=a", "--storage-writers=33"], "at most 32"),
        (["--data-dir=a", "--data-dir=a"], "twice"),
        (["--data-dir=a", "--data-dir=./a/"], "twice"),
        (["--data-dir=.", "--data-dir=src/.."], "twice"),
    ] {
        let error = load("", &[], &flags).expect_err(mistake).to_string();
        assert!(error.contains(mistake), "{error}");
    }
}

#[test]
fn a_setting_has_one_name_and_one_value_wherever_it_is_written() {
    let flags = Config::augment_args(Command::new("kelda"));
    for flag in flags.get_arguments() {
        let name = flag.get_long().expect("every field is a long flag");
        let kind = flag.get_value_names().expect("it has a value")[0].as_str();
        let text = match (name, kind) {
            ("gossip-probe-interval", _) => "1m30s",
            ("gossip-packet-bytes" | "tier-segment-bytes", _) => "2KB",
            ("address", _) => "127.0.0.2",
            ("cluster-port" | "gossip-key-file" | "seeds" | "bootstrap-expect", _) => continue,
            ("advertise-cluster-address" | "advertise-kafka-address", _) => continue,
            ("kafka-compression", _) => "lz4",
            // These need each other: see tests/system/security/settings.rs.
            _ if name.starts_with("tls-") || name.starts_with("oidc-") => continue,
            ("kubernetes-audience" | "kubernetes-account-dir", _) => continue,
            ("auth-stale-timeout", _) => "1m",
            (_, "MODE") => "off",
            ("quotas", _) => "node:requests=5,topic/a:bytes-in=1KiB",
            ("peer-messages-per-second", _) => "700",
            (_, "SIZE") => "1023MiB",
            (_, "DURATION") => "900ms",
            (_, "N" | "PORT") => "7",
            (_, "true|false") => "true",
            (_, "FORMAT") => "json",
            (_, "FILTER") => "warn",
            (_, "URL") => "http://collector:4317",
            (_, "ORIGIN") => "https://a.example",
            _ => "12e4",
        };
        let key = name.replace('-', "_");
        let variable = format!("KELDA_{}", key.to_uppercase());
        let by_flag = load("", &[], &[&format!("--{name}={text}")]).expect("valid");
        assert_ne!(by_flag, Config::default(), "{name}");
        let by_variable = load("", &[(variable.as_str(), text)], &[]).expect("valid");
        assert_eq!(by_variable, by_flag);
        let by_key = load(&format!("{key} = {text:?}"), &[], &[]).expect("valid");
        assert_eq!(by_key, by_flag);
        for typed in [
            format!("{text}\r"),
            format!("\u{feff} {text}\u{a0}"),
            format!("\"{text}\""),
        ] {
            let by_variable = load("", &[(variable.as_str(), &typed)], &[]);
            assert_eq!(by_variable.expect(&variable), by_flag, "{typed:?}");
        }
        let by_key = load(&format!("{key} = ' {text} '"), &[], &[]).expect("valid");
        assert_eq!(by_key, by_flag);
        let blank = load("", &[(variable.as_str(), " \r")], &[]).expect("valid");
        assert_eq!(blank, Config::default(), "{name}");
    }
}

#[test]
fn lists_numbers_and_switches_are_also_written_as_such_in_the_file() {
    let file = "cluster_port = 1\nseeds = [\"a:1\", \"b:2\"]\nephemeral = true\ntail_bytes = 7";
    let flags = [
        "--cluster-port=1",
        "--seeds=a:1,b:2",
        "--ephemeral",
        "--tail-bytes=7",
    ];
    let by_flags = load("", &[], &flags).expect("valid");
    assert_eq!(load(file, &[], &[]).expect("valid"), by_flags);
    let variables = [("KELDA_EPHEMERAL", "1"), ("KELDA_SEEDS", "a:1,b:2")];
    let by_variables = load("", &variables, &["--cluster-port=1", "--tail-bytes=7"]);
    assert_eq!(by_variables.expect("valid"), by_flags);
}

#[test]
fn flags_win_over_the_environment_which_wins_over_the_file() {
    let file = "port = 1\ncalls_max = 1\nstreams_max = 1\nephemeral = true";
    let variables = [
        ("KELDA_PORT", "2"),
        ("KELDA_CALLS_MAX", "2"),
        ("KELDA_LOG", ""),
    ];
    let config = load(file, &variables, &["--port=3", "--ephemeral=false"]).expect("valid");
    let numbers = (config.port, config.calls_max, config.streams_max);
    assert_eq!((numbers, config.ephemeral), ((3, 2, 1), false));
}

#[test]
fn mistakes_of_file_and_environment_name_their_place_all_at_once() {
    let file = "prot = 1\ntail_bytes = \"much\"\nretention_interval = 30\n[log]\na = 1";
    let variables = [("KELDA_LOG_FORMAT", "xml"), ("KELDA_PORT", "seventy")];
    let error = load(file, &variables, &[])
        .expect_err("mistakes")
        .to_string();
    for part in [
        "kelda.toml: prot: unknown setting: did you mean port?",
        "kelda.toml: tail_bytes: expected a size such as",
        "kelda.toml: retention_interval: expected a duration such as",
        "kelda.toml: log: expected a string",
        "KELDA_LOG_FORMAT: invalid value 'xml'",
        "KELDA_PORT: it must be a number",
    ] {
        assert!(error.contains(part), "{part} in {error}");
    }
}

#[test]
fn variables_that_are_no_settings_are_named_with_the_nearest_that_is() {
    let command = Config::augment_args(Command::new("kelda"));
    let variables = [
        ("KELDA_DATADIR", "d"),
        ("KELDA_XYZ", "1"),
        ("KELDA_DATA_DIR", "d"),
        ("HOME", "h"),
        // What Kubernetes says of a service named kelda.
        ("KELDA_PORT", "tcp://10.0.0.1:8080"),
        ("KELDA_SERVICE_HOST", "10.0.0.1"),
        ("KELDA_SERVICE_PORT_GRPC", "8080"),
        ("KELDA_PORT_8080_TCP_ADDR", "10.0.0.1"),
    ];
    let given = variables.map(|(name, text)| (name.into(), text.into()));
    let unknown = unknown_variables(given, &command);
    let nearest = Some("KELDA_DATA_DIR".to_owned());
    let expected = [
        ("KELDA_DATADIR".to_owned(), nearest),
        ("KELDA_XYZ".to_owned(), None),
    ];
    assert_eq!(unknown, expected);
    assert_eq!(load("", &variables, &[]).expect("valid").port, 8080);
}

#[test]
fn rooms_that_are_used_without_a_node_have_the_same_defaults() {
    let config = Config::default();
    let same = |ours: &dyn Debug, theirs: &dyn Debug| {
        assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
    };
    same(&config.broker(), &broker::Config::default());
    same(
        &config.client_stack(),
        &middleware::stacks::ClientConfig::default(),
    );
    let gossip = Config::of_cluster()
        .gossip(config.address)
        .expect("no keys");
    let theirs = membership::Config {
        advertise: gossip.advertise,
        ..membership::Config::default()
    };
    same(&gossip, &theirs);
}

#[test]
fn all_mistakes_are_listed_at_once() {
    let config = Config {
        node_id: String::new(),
        address: IpAddr::from([0, 0, 0, 0]),
        log: "loud".to_owned(),
        ..Config::default()
    };
    let error = config.validate().expect_err("mistakes").to_string();
    for flag in ["--node-id", "--insecure", "--log"] {
        assert!(error.contains(flag), "{flag} in {error}");
    }
}

fn mistakes(config: &Config) -> String {
    match config.validate() {
        Ok(()) => String::new(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn nodes_that_found_together_name_each_other_and_nobody_else() {
    let config = |expect, seeds: &[&str]| Config {
        bootstrap_expect: expect,
        seeds: seeds
            .iter()
            .map(|seed| seed.parse().expect("an address"))
            .collect(),
        ..Config::of_cluster()
    };
    for seeds in [&["b:1", "c:1"][..], &["a:1", "b:1", "c:1"]] {
        assert_eq!(mistakes(&config(3, seeds)), "");
    }
    for seeds in [
        &[][..],
        &["b:1"],
        &["a:1", "b:1", "c:1", "d:1"],
        &["b:1", "b:1"],
    ] {
        let mistakes = mistakes(&config(3, seeds));
        assert!(mistakes.contains("--seeds"), "{seeds:?}: {mistakes}");
    }
    assert_eq!(mistakes(&config(1, &[])), "");
    let alone = Config {
        cluster_port: 0,
        ..config(1, &[])
    };
    assert!(mistakes(&alone).contains("--cluster-port"));
}

#[test]
fn the_legacy_port_is_no_other_port_of_the_node() {
    let config = |port, legacy_port| Config {
        port,
        legacy_port: Some(legacy_port),
        ..Config::of_cluster()
    };
    for taken in [8080, 7946, 8946] {
        assert!(mistakes(&config(8080, taken)).contains("--legacy-port"));
    }
    assert_eq!(mistakes(&config(8080, 8081)), "");
    assert_eq!(mistakes(&config(0, 0)), "");
}

#[test]
fn origins_and_hosts_are_written_as_browsers_write_them() {
    let config = |origin: &str, host: &str| Config {
        allowed_origins: vec![origin.to_owned()],
        allowed_hosts: vec![host.to_owned()],
        ..Config::default()
    };
    for origin in [
        "https://a.example",
        "http://localhost:3000",
        "http://[::1]:8080",
    ] {
        assert_eq!(mistakes(&config(origin, ".b.example")), "", "{origin}");
    }
    for origin in [
        "*",
        "null",
        "a.example",
        "ftp://a.example",
        "https://a.example/",
        "https://a.example:443",
        "https://A.example",
        "https://",
        "https://b@a.example",
    ] {
        let mistakes = mistakes(&config(origin, "b"));
        assert!(
            mistakes.contains("--allowed-origins"),
            "{origin}: {mistakes}"
        );
    }
    for host in ["", ".", "a:8080", "*", "http://a", "a/b"] {
        let mistakes = mistakes(&config("http://a", host));
        assert!(mistakes.contains("--allowed-hosts"), "{host}: {mistakes}");
    }
    let known = config("http://a", "Kelda.example").browsers(None);
    assert!(known.allowed_hosts.contains(&"kelda.example".to_owned()));
    assert!(
        known.allowed_hosts.contains(&"node1".to_owned()),
        "its own name"
    );
}

#[test]
fn gossip_is_checked_as_a_whole() {
    let config = Config {
        gossip_interval: Duration::ZERO,
        gossip_probe_interval: Duration::from_secs(1),
        gossip_probe_timeout: Duration::from_secs(1),
        gossip_nodes: 0,
        gossip_packet_bytes: 100,
        gossip_key_file: Some(PathBuf::from("keys")),
        ..Config::default()
    };
    let mistakes = mistakes(&config);
    for flag in [
        "--gossip-interval",
        "--gossip-probe-timeout must be below --gossip-probe-interval",
        "--gossip-nodes",
        "--gossip-packet-bytes",
        "--gossip-key-file",
    ] {
        assert!(mistakes.contains(flag), "{flag} in {mistakes}");
    }
}

#[test]
fn the_cluster_address_is_found_back_from_the_peer_address() {
    let address = |text: &str| text.parse::<Address>().expect("an address");
    let raft = peer_address(&address("[::1]:7946")).expect("it has room");
    assert_eq!(raft, address("[::1]:8946"));
    assert_eq!(cluster_address(&raft), Some(address("[::1]:7946")));
    assert_eq!(cluster_address(&address("a:999")), None);
}
