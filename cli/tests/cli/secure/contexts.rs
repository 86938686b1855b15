//! Which context and which credentials a command uses.

use std::thread;

use super::Site;
use crate::support::{Broker, KELDA};

const FILE: &str = "config/kelda/contexts.json";

#[test]
fn contexts_are_set_chosen_and_deleted() {
    let site = Site::new();
    let current = || site.run("context show -o json").json();
    site.fails("KELDA_SERVER=a:1 context set a", 2, "needs --server");
    site.fails("context set a --server a:1 --ca-file missing", 1, "missing");
    site.fails("context set none --server a:1", 2, "is not none");
    site.ok("KELDA_TOKEN=secret context set a --server localhost:1");
    assert!(!site.read(FILE).contains("secret"));
    let set = site.run_with(
        "context set b --server localhost:1 --token-file -",
        "\u{feff}secret\r\n",
    );
    assert!(site.read(FILE).contains("\"secret\""), "{set:?}");
    assert_eq!(current()["name"], "a");
    site.fails("context set b --server b:1", 2, "without TLS");
    site.fails("context use c", 2, "no context c");
    site.ok("context use b");
    assert_eq!(current()["has_stored_token"], true);
    for line in ["show", "show -o json", "list", "list -o json"] {
        assert!(!site.ok(&format!("context {line}")).contains("secret"));
    }
    site.ok("context delete b");
    site.fails("context show", 1, "no context is current");
    assert!(!site.read(FILE).contains("secret"));
    site.ok("context use a");
    site.ok("context none");
    site.fails("context show", 1, "no context is current");
}

#[test]
fn commands_that_run_at_once_lose_no_context() {
    let site = &Site::new();
    thread::scope(|scope| {
        for number in 0..8 {
            scope.spawn(move || site.ok(&format!("context set c{number} --server a:1")));
        }
    });
    assert_eq!(site.ok("context list").matches("a:1").count(), 8);
}

#[test]
fn credentials_leave_their_addresses_only_if_the_context_is_named() {
    let (site, own) = Site::secure("");
    let other = Broker::start_by(&mut site.program(KELDA), &["--ephemeral", "--secrets", "s"]);
    let (own, other) = (&own.address, &other.address);
    site.ok(&format!("topic create at-own --server {own}"));
    for line in [
        format!("topic list --server {other}"),
        format!("topic list --server {own},{other}"),
        format!("topic list --server {own} --context none"),
        format!("KELDA_CONTEXT=s KELDA_SERVER={other} top"),
    ] {
        site.fails(
            &format!("{line} --ca-file s/ca.crt"),
            1,
            "give --token-file",
        );
    }
    site.fails(
        &format!("topic describe at-own --context s --server {other}"),
        4,
        "error: context s: ",
    );
    site.ok(&format!(
        "KELDA_SERVER={other} topic describe at-own --context s"
    ));
}

#[test]
fn a_node_on_this_machine_serves_a_context_whose_hosts_do_not() {
    let (site, broker) = Site::secure("");
    let plain = Broker::ephemeral();
    site.ok(&format!("context set s --server {}", plain.address));
    let local = format!("\"local_server\": \"{}\"", broker.address);
    site.write(
        FILE,
        &site.read(FILE).replace("\"local_server\": null", &local),
    );
    site.ok("topic list");
}

#[test]
fn a_broken_file_stops_only_commands_that_need_it() {
    let (site, broker) = (Site::new(), Broker::ephemeral());
    site.ok("init s");
    site.write(FILE, "{\"contexts\": \"secret\"}");
    site.ok(&format!("topic list --server {}", broker.address));
    site.ok("secrets renew s");
    for line in [
        &format!("topic list --context s --server {}", broker.address),
        "context set a --server a:1",
    ] {
        assert!(
            !site
                .fails(line, 2, "contexts.json: line 1")
                .contains("secret")
        );
    }
}

#[test]
fn a_token_of_the_environment_wins_and_goes_nowhere_else() {
    let (site, _broker) = Site::secure("");
    site.ok("topic create t");
    site.run_with("produce t", "one\n");
    let token = site.ok("auth token create app --consume t --group g");
    let token = token.trim();
    for (line, part) in [
        ("auth whoami", "token:app"),
        (
            "auth whoami --token-file s/operator/admin.token",
            "bootstrap:admin",
        ),
        ("--help", "KELDA_TOKEN"),
        ("consume t --group g --exec env", "RECORD_TOPIC=t"),
    ] {
        let shown = format!("{:?}", site.run(&format!("KELDA_TOKEN={token} {line}")));
        assert!(
            shown.contains(part) && !shown.contains(token) && !shown.contains("warning"),
            "{shown}"
        );
    }
    for variable in ["KELDA_TOKEN", "KELDA_TOKEN_FILE", "KELDA_CONTEXT"] {
        site.fails(&format!("{variable}= topic delete t"), 2, "is blank");
    }
    assert!(
        !site
            .fails(
                &format!("topic list --token-file {token}"),
                2,
                "not a token"
            )
            .contains(token)
    );
}
