//! `kelda init`.

use std::fs;

use serde_json::json;

use super::Site;

const PRIVATE: [&str; 4] = [
    "cluster.key",
    "tls.key",
    "operator/ca.key",
    "operator/admin.token",
];

#[test]
fn secrets_are_random_private_and_never_printed() {
    let site = Site::new();
    let shown = ["init s", "context show", "context list -o json"].map(|it| site.run(it));
    let shown = format!("{shown:?}{}", site.read("config/kelda/contexts.json"));
    assert!(shown.contains("kelda serve --secrets s"), "{shown}");
    site.ok("init other");
    for name in PRIVATE {
        let file = format!("s/{name}");
        assert_eq!(site.mode(&file), 0o600, "{name}");
        assert_ne!(site.read(&file), site.read(&format!("other/{name}")));
        assert!(
            site.read(&file).lines().all(|it| !shown.contains(it)),
            "{name}"
        );
    }
    assert_eq!(
        ["s", "s/operator", "config/kelda/contexts.json"].map(|it| site.mode(it)),
        [0o700, 0o700, 0o600]
    );
}

#[test]
fn hosts_go_into_the_certificate_and_the_context() {
    let site = Site::new();
    site.ok("init s --host https://A.example:9000/,a.example:9001, --host [fd00::1],*.b.example,[fd00::2]");
    let hosts = site.certificate("s/tls.crt").hosts.join(" ");
    assert_eq!(
        hosts,
        "a.example fd00::1 *.b.example fd00::2 localhost 127.0.0.1 ::1"
    );
    let context = site.run("context show -o json").json();
    assert_eq!(
        context["servers"],
        json!([
            "a.example:9000",
            "a.example:9001",
            "[fd00::1]:8080",
            "[fd00::2]:8080"
        ])
    );
    assert_eq!(context["local_server"], "127.0.0.1:9000");
}

#[test]
fn a_failure_overwrites_nothing_and_leaves_nothing() {
    let site = Site::new();
    site.fails("init s --host 0.0.0.0", 2, "names that clients use");
    site.fails("init s --gossip-key-file missing", 1, "missing");
    assert_eq!(fs::read_dir(site.path("")).unwrap().count(), 0);
    fs::create_dir(site.path("s")).unwrap();
    for (name, cause) in [
        ("s/tls.crt", "never overwritten"),
        ("s/operator", "cannot write"),
    ] {
        site.write(name, "mine");
        site.fails("init s", 1, cause);
        assert_eq!(site.read(name), "mine");
        fs::remove_file(site.path(name)).unwrap();
        assert_eq!(fs::read_dir(site.path("s")).unwrap().count(), 0);
    }
    assert!(!site.path("config").exists());
    site.ok("init s");
}

#[test]
fn a_second_directory_may_adopt_a_key_and_leaves_the_first_context_alone() {
    let site = Site::new();
    site.ok("init a/s");
    let first = site.ok("context show");
    let said = site.ok("init b/s --gossip-key-file a/s/cluster.key");
    assert!(said.contains("orders --context s-2\n"), "{said}");
    assert_eq!(site.read("a/s/cluster.key"), site.read("b/s/cluster.key"));
    site.ok("init c --context named");
    site.fails("init d --context named", 1, "context named exists");
    assert!(
        site.ok("init d --no-context")
            .contains("--ca-file d/ca.crt")
    );
    site.fails("context show d", 2, "no context d");
    site.fails("XDG_CONFIG_HOME= init e", 0, "saved no context");
    assert_eq!(site.ok("context show"), first);
}
