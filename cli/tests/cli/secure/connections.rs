//! Every way in which a command connects: with the least grants, and with each mistake.

use std::net::TcpListener;

use super::Site;
use crate::support::{Broker, KELDA, eventually};

/// One command for each way to connect. With an hour of patience, none ends by its timeout.
const WAYS: [&str; 7] = [
    "topic list",
    "produce t",
    "consume t --group g --follow --exec true",
    "cluster health --wait",
    "backup create backups",
    "top",
    "profile heap -o heap",
];

#[track_caller]
fn assert_all_fail_at_once(site: &Site, flags: &str, code: i32, part: &str) {
    for way in WAYS {
        site.fails(&format!("{way} --timeout 1h {flags}"), code, part);
    }
}

#[test]
fn commands_work_with_the_least_grants_and_are_refused_nothing() {
    let (site, _broker) = Site::secure("--profiling");
    for (number, (grants, lines)) in [
        ("--create t", &["topic create t"][..]),
        (
            "--produce t",
            &[
                "produce t",
                "bench produce --topic t --create --seconds 0.2",
            ],
        ),
        (
            "--manage t",
            &[
                "topic alter t --retention 1d",
                "topic trim t --before latest",
            ],
        ),
        ("--produce t", &["produce t"]),
        (
            "--consume t",
            &["consume t", "topic describe t", "topic list", "health"],
        ),
        (
            "--consume t --group g",
            &[
                "consume t --group g --mode queue --follow --exec true -n 1",
                "group describe g",
            ],
        ),
        (
            "--monitor",
            &[
                "top",
                "cluster health --wait",
                "cluster nodes",
                "cluster status",
                "quota list",
                "group list",
            ],
        ),
        ("--cluster backup", &["backup create backups"]),
        ("--admin", &["profile heap -o heap"]),
    ]
    .into_iter()
    .enumerate()
    {
        site.ok(&format!(
            "auth token create app{number} {grants} --token-out token"
        ));
        for line in lines {
            let ended = site.run_with(&format!("{line} --token-file token"), "one\n");
            assert_eq!(ended.code, 0, "{line}: {ended:?}");
        }
    }
    site.fails("KELDA_TOKEN=wrong topic list", 1, "not valid");
    eventually("the last event", || {
        site.ok("audit --refused").contains("CREDENTIALS_INVALID")
    });
    let refused = site.ok("audit --refused");
    assert!(!refused.contains("token:app"), "{refused}");
}

#[test]
fn each_mistake_names_its_cause_and_its_cure() {
    let (site, broker) = Site::secure("--profiling");
    let plain = Broker::ephemeral();
    site.ok("init other");
    site.ok("secrets client-cert other stranger");
    site.write("wrong", "wrong");
    site.write("large", &"e".repeat(70 << 10));
    let bare = format!("--context none --server {}", broker.address);
    for (flags, part) in [
        (bare.as_str(), "give --ca-file"),
        (&format!("{bare} --ca-file s/ca.crt"), "give --token-file"),
        (
            &format!("--context s --server {}", plain.address),
            "does not speak TLS: start the node with --secrets, or use --context none",
        ),
        ("--ca-file other/ca.crt", "unknown CA: give --ca-file"),
        ("--ca-file s/tls.key", "s/tls.key: "),
        (
            "--tls-server-name b.example",
            "secrets renew DIR --host b.example",
        ),
        (
            "--cert-file stranger.crt --key-file stranger.key",
            "refuses the client certificate \"CN=stranger\" from \"CN=Kelda CA",
        ),
        (
            "--cert-file stranger.crt --key-file s/tls.key",
            "cannot be used with",
        ),
        ("--token-file wrong", "not valid"),
        ("--token-file large", "too large"),
    ] {
        assert_all_fail_at_once(&site, flags, 1, part);
    }
    site.fails("health --ca-file other/ca.crt", 1, "unknown CA");
    site.ok(&format!("health {bare}"));
}

#[test]
fn an_expired_certificate_is_named_and_can_be_renewed() {
    let (site, _broker) = Site::secure("");
    eventually("the reload of a short-lived certificate", || {
        site.ok("secrets renew s --host short --valid-for 5s");
        let end_ms = site.certificate("s/tls.crt").expire_time_ms + 1000;
        eventually("its expiry", || {
            kelda_server::telemetry::clock::now_ms() > end_ms
        });
        site.run("health").stderr.contains("has expired")
    });
    assert_all_fail_at_once(
        &site,
        "",
        1,
        "has expired: replace it, as with kelda secrets renew",
    );
    site.ok("secrets renew s");
    eventually("the reload", || site.run("topic list").code == 0);
}

#[test]
fn a_token_goes_in_plain_to_loopback_alone() {
    let (site, broker) = Site::secure("--tls optional");
    let token = "--token-file s/operator/admin.token";
    site.ok(&format!(
        "topic list {token} --server http://{}",
        broker.address
    ));
    // 0.0.0.0 leads to this listener, but is no loopback address.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    assert_all_fail_at_once(
        &site,
        &format!("{token} --server 0.0.0.0:{port}"),
        2,
        "without TLS",
    );
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err());
}

#[test]
fn the_greeting_says_what_is_on_and_its_commands_work() {
    let (site, broker) = Site::secure("");
    for part in [
        "https://",
        "TLS for clients required",
        "grants enforced",
        "grpcurl -cacert",
    ] {
        assert!(broker.greeting.contains(part), "{}", broker.greeting);
    }
    site.ok("context none");
    let line = broker
        .greeting
        .lines()
        .find(|it| it.contains("topic create"))
        .unwrap();
    let script = format!("kelda() {{ \"$0\" \"$@\"; }}; {line}");
    let ended = site
        .program("sh")
        .args(["-c", &script, KELDA])
        .output()
        .unwrap();
    assert!(ended.status.success(), "{ended:?}");
}
