//! The settings of the release 302415a.

use super::*;

#[test]
fn each_key_and_variable_in_milliseconds_sets_its_successor_and_warns_once() {
    for (former, today) in [
        ("drain_timeout_ms", "stop_timeout"),
        ("membership_interval_ms", "members_interval"),
        ("retention_interval_ms", "retention_interval"),
        ("rebalance_interval_ms", "rebalance_interval"),
        ("load_report_interval_ms", "load_report_interval"),
        ("gossip_interval_ms", "gossip_interval"),
        ("gossip_push_pull_interval_ms", "gossip_push_pull_interval"),
        ("gossip_probe_interval_ms", "gossip_probe_interval"),
        ("gossip_probe_timeout_ms", "gossip_probe_timeout"),
        ("gossip_metadata_interval_ms", "gossip_metadata_interval"),
        ("gossip_metadata_refresh_ms", "gossip_metadata_refresh"),
    ] {
        let expected = load(&format!("{today} = '1.234s'"), &[], &[]).expect("valid");
        let variable = |key: &str| format!("KELDA_{}", key.to_uppercase());
        let by_key = load_bytes(format!("{former} = 1234").as_bytes(), &[], &[]);
        let by_variable = load_bytes(b"", &[(&variable(former), "1234")], &[]);
        for (loaded, advice) in [
            (by_key, format!("use {today} = \"1234ms\"")),
            (by_variable, format!("use {}=1234ms", variable(today))),
        ] {
            let Loaded { config, warnings } = loaded.expect(former);
            assert_eq!(config, expected, "{former}");
            assert!(
                matches!(&warnings[..], [only] if only.ends_with(&advice)),
                "{warnings:?}"
            );
        }
        let command = Flags::augment_args(Command::new("kelda"));
        let given = [(variable(former).into(), "1".into())];
        assert_eq!(unknown_variables(given, &command), []);
    }
}

#[test]
fn former_flags_work_and_are_hidden() {
    let flags = [
        "--drain-timeout=3s",
        "--membership-interval=4s",
        "--connection-receive-bytes=64MiB",
    ];
    let Loaded { config, warnings } = load_bytes(b"", &[], &flags).expect("valid");
    let today = ["--stop-timeout=3s", "--members-interval=4s"];
    assert_eq!(config, load("", &[], &today).expect("valid"));
    let expected = [
        "--connection-receive-bytes has no effect any more: a connection may take half of --receive-bytes",
        "--drain-timeout is deprecated: use --stop-timeout=3s",
        "--membership-interval is deprecated: use --members-interval=4s",
    ];
    assert_eq!(warnings, expected);
    let help = Flags::augment_args(Command::new("kelda")).render_long_help();
    for flag in flags {
        let (name, _) = flag.split_once('=').expect("it has a value");
        assert!(!help.to_string().contains(name), "{name}");
    }
    assert!(load("connection_receive_bytes = 67108864", &[], &[]).is_ok());
    let error = load("", &[], &["--drain-timeout=soon"]).expect_err("no duration");
    assert!(error.to_string().contains("--drain-timeout: expected"));
}

#[test]
fn the_order_of_sources_holds_across_names_and_within_one_the_new_name_wins() {
    let former = ("KELDA_DRAIN_TIMEOUT_MS", "2000");
    let config = load("stop_timeout = '1s'", &[former], &[]).expect("valid");
    assert_eq!(config.stop_timeout, Duration::from_secs(2));
    let loaded = load_bytes(b"", &[("KELDA_STOP_TIMEOUT", "3s"), former], &[]).expect("valid");
    assert_eq!(loaded.config.stop_timeout, Duration::from_secs(3));
    let ignored = "KELDA_DRAIN_TIMEOUT_MS is ignored, since KELDA_STOP_TIMEOUT sets the same";
    assert!(loaded.warnings.iter().any(|it| it == ignored), "{loaded:?}");
}

#[test]
fn receive_bytes_that_were_enough_then_are_raised() {
    for (size, bytes, warnings) in [("17MiB", 34, 1), ("34MiB", 34, 0), ("35MiB", 35, 0)] {
        let loaded = load_bytes(b"", &[("KELDA_RECEIVE_BYTES", size)], &[]).expect("valid");
        assert_eq!(loaded.config.receive_bytes, bytes << 20);
        assert_eq!(loaded.warnings.len(), warnings, "{size}");
    }
    assert!(load("receive_bytes = '16MiB'", &[], &[]).is_err());
}
