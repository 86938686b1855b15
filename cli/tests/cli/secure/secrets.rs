//! `kelda secrets`.

use std::{
    fs::{Permissions, set_permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
};

use kelda_server::config::read_cluster_keys;

use super::Site;
use crate::support::eventually;

#[test]
fn a_running_node_takes_a_renewed_certificate_with_a_new_host() {
    let (site, _broker) = Site::secure("");
    site.ok("secrets renew s --host new.example,gone.example");
    site.ok("secrets renew s --remove-host gone.example --valid-for 2d");
    let renewed = site.certificate("s/tls.crt");
    assert_eq!(
        renewed.hosts,
        ["localhost", "127.0.0.1", "::1", "new.example"]
    );
    assert_eq!(
        (renewed.expire_time_ms - renewed.start_time_ms) / 86_400_000,
        2
    );
    assert_eq!(site.mode("s/tls.key"), 0o600);
    eventually("the reload", || {
        site.run("topic list --tls-server-name new.example").code == 0
    });
}

#[test]
fn a_renewal_keeps_a_foreign_certificate_and_replaces_an_expired_or_broken_one() {
    let site = Site::new();
    site.fails("secrets renew s", 1, "not a secrets directory");
    site.ok("init s");
    site.age_certificate(101);
    site.ok("secrets renew s");
    site.ok("init other");
    site.write("s/tls.crt", &site.read("other/tls.crt"));
    let key = site.read("s/tls.key");
    site.fails("secrets renew s", 1, "from another CA");
    site.write("s/tls.crt", "broken");
    site.fails("secrets renew s", 1, "--host");
    assert_eq!(site.read("s/tls.key"), key);
    site.ok("secrets renew s --host a");
}

#[test]
fn a_client_certificate_takes_the_place_of_the_administrators_token() {
    let (site, _broker) = Site::secure("");
    site.ok("secrets client-cert s app --group team --out-dir out");
    site.fails(
        "secrets client-cert s cert:app --out-dir out",
        1,
        "never overwritten",
    );
    site.fails("secrets client-cert s ../app", 2, "slash");
    assert_eq!(site.mode("out/app.key"), 0o600);
    let pasted = "topic list --cert-file out/app.crt --key-file=-----BEGIN-secret";
    assert!(!site.fails(pasted, 2, "has PEM text").contains("secret"));
    let admin = site.read("s/operator/admin.token");
    let caller = site.ok(&format!(
        "KELDA_TOKEN={admin} auth whoami --cert-file out/app.crt --key-file out/app.key"
    ));
    assert!(
        caller.contains("cert:app") && caller.contains("cert-group:team"),
        "{caller}"
    );
}

#[test]
fn a_certificate_is_revoked_by_its_file_or_by_its_name() {
    let (site, _broker) = Site::secure("");
    for (name, folder) in [("app", "a"), ("app", "b"), ("old", "c"), ("kept", "d")] {
        site.ok(&format!("secrets client-cert s {name} --out-dir {folder}"));
    }
    site.ok("init other --no-context");
    site.ok("secrets client-cert other app --out-dir e");
    for (wrong, error) in [
        ("e/app.crt", "not a client certificate"),
        ("s/tls.crt", "not a client certificate"),
        ("s/ca.crt", "not a client certificate"),
        ("a/app.key", "no BEGIN CERTIFICATE"),
        ("kept typo", "no certificate with that name"),
    ] {
        site.fails(&format!("secrets revoke-cert s {wrong}"), 1, error);
    }
    let said = site.ok("secrets revoke-cert s cert:app");
    assert_eq!(said.matches("of cert:app").count(), 2, "{said}");
    // Release 0.3 kept no copies.
    std::fs::remove_dir_all(site.path("s/operator/issued")).unwrap();
    site.ok("secrets revoke-cert s c/old.crt");

    let whoami = |it: &str| format!("auth whoami --cert-file {it}.crt --key-file {it}.key");
    eventually("the reload", || site.run(&whoami("c/old")).code != 0);
    for revoked in ["a/app", "b/app", "c/old"] {
        site.fails(&whoami(revoked), 1, "was revoked");
    }
    site.ok(&whoami("d/kept"));
    site.write("s/client-ca.crl", "broken");
    site.fails("secrets revoke-cert s d/kept.crt", 1, "client-ca.crl");
}

#[test]
fn the_key_rotates_in_three_steps_and_in_no_other_order() {
    let site = Site::new();
    // A context would send the steps to whatever has the default port.
    site.ok("init s --no-context");
    let keys = || {
        Vec::from_iter(
            read_cluster_keys(&site.path("s/cluster.key"))
                .unwrap()
                .iter()
                .map(|it| it.0),
        )
    };
    let old = keys()[0];
    site.fails("secrets rotate-key s use", 1, "next step is add");
    let said = site.ok("secrets rotate-key s");
    assert!(
        site.read("s/cluster.key")
            .lines()
            .all(|it| !said.contains(it))
    );
    let new = keys()[1];
    assert_ne!(old, new);
    site.fails("secrets rotate-key s retire", 1, "next step is use");
    assert_eq!(keys(), [old, new]);
    site.ok("secrets rotate-key s use");
    site.fails("secrets rotate-key s use", 1, "next step is retire");
    assert_eq!(keys(), [new, old]);
    site.ok("init adopted --gossip-key-file s/cluster.key --no-context");
    site.fails("secrets rotate-key adopted", 1, "name the step");
    site.ok("secrets rotate-key s");
    assert_eq!(keys(), [new]);
}

#[test]
fn an_application_can_still_read_its_renewed_token() {
    let (site, _broker) = Site::secure("");
    let file = site.path("app.token");
    site.write("app.token", "old");
    set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
    // Only root can give a file away.
    let _ = chown(&file, Some(1234), Some(1234));
    let owner = || file.metadata().map(|it| (it.uid(), it.gid())).unwrap();
    let before = owner();
    site.ok("auth token create app --token-out app.token");
    assert_eq!((owner(), site.mode("app.token")), (before, 0o640));
}

#[test]
fn a_reset_locks_the_old_administrator_out_and_lets_the_new_one_in() {
    let (site, _broker) = Site::secure("--auth-failures-per-minute 0");
    site.write("old", &site.read("s/operator/admin.token"));
    std::fs::remove_dir_all(site.path("s/operator")).unwrap();
    let said = site.ok("secrets reset-admin s");
    assert!(!said.contains(site.read("s/operator/admin.token").trim()));
    eventually("the reload", || site.run("auth token list").code == 0);
    site.run("topic list --token-file old").expect_error(1);
}
