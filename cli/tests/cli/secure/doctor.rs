//! `kelda doctor` on secrets, and on a secure node.

use std::{fs, os::unix::fs::PermissionsExt as _};

use super::Site;
use crate::support::eventually;

/// Whether it prints a finding with this status and text.
fn finds(site: &Site, flags: &str, status: &str, text: &str) -> bool {
    let ended = site.run(&format!(
        "KELDA_PORT=0 KELDA_CLUSTER_PORT=0 doctor --ephemeral {flags}"
    ));
    ended
        .stdout
        .lines()
        .any(|it| it.starts_with(status) && it.contains(text))
}

#[test]
fn each_fault_of_the_files_is_found() {
    let site = Site::new();
    site.ok("init s");
    site.ok("init other");
    let found = |status, text| finds(&site, "--secrets s", status, text);
    assert!(
        found("ok", "is valid until") && !found("WARNING  secrets", "") && !found("FAILED", "")
    );
    assert!(finds(
        &site,
        "--secrets s --auth report",
        "WARNING",
        "not secure"
    ));
    site.age_certificate(90);
    assert!(found("WARNING", "expires soon"));
    site.age_certificate(101);
    assert!(found("FAILED", "expired at"));
    for (name, status, text) in [
        ("ca.crt", "WARNING", "another CA"),
        ("admin.sha256", "WARNING", "lacks the hash"),
        ("tls.key", "FAILED", "tls.key"),
    ] {
        site.write(&format!("s/{name}"), &site.read(&format!("other/{name}")));
        assert!(found(status, text), "{name}");
    }
    site.write("s/admin.sha256", "\nbroken");
    assert!(found("FAILED", "line 2"));
    fs::set_permissions(
        site.path("s/operator/ca.key"),
        fs::Permissions::from_mode(0o644),
    )
    .unwrap();
    assert!(found("WARNING", "ca.key"));
    fs::remove_file(site.path("s/cluster.key")).unwrap();
    assert!(finds(
        &site,
        "--secrets s --cluster-port 7440",
        "FAILED",
        "cluster.key"
    ));
}

#[test]
fn a_running_node_is_examined_with_and_without_credentials() {
    let (site, broker) = Site::secure("");
    let own = format!(
        "--secrets s --port {}",
        broker.address.rsplit_once(':').unwrap().1
    );
    assert!(finds(&site, &own, "ok", "node1 is running"));
    assert!(finds(
        &site,
        &own.replace("--secrets", "--context"),
        "ok",
        "node1 is running"
    ));
    site.age_certificate(90);
    eventually("the warning", || {
        finds(&site, "--context s", "WARNING", "presents expires soon")
    });
    site.write("s/client-ca.crt", "broken");
    eventually("the report", || {
        finds(
            &site,
            "--context s",
            "FAILED",
            "cannot load the file of its client_ca",
        )
    });
    fs::remove_dir_all(site.path("s/operator")).unwrap();
    assert!(finds(&site, &own, "skipped", "cannot be asked"));
    assert!(finds(&site, &own, "WARNING", "presents expires soon"));
}
