//! Tokens and grants in backups.

use kelda_server::config::{AuthMode, TlsMode};
use serde_json::json;
use support::secure::SecureNode;

use super::Shell;

#[tokio::test]
async fn a_restore_brings_rights_back_only_to_a_new_cluster_or_when_asked() {
    let old = SecureNode::start().await;
    let mut shell = Shell::new(old.address(), &old.secrets);
    shell.fill().await;
    shell.ok("topic create other --partitions 1").await;
    shell
        .says(1, "backup create b --token-file app", "--cluster backup")
        .await;
    shell
        .ok("auth token create nightly --cluster backup --token-out nightly")
        .await;
    shell
        .says(
            0,
            "backup create b --token-file nightly",
            "saved 3 tokens and 3 grants",
        )
        .await;
    assert_eq!(
        shell.json("backup create b").await["topics"],
        json!(["orders", "other"])
    );
    shell.ok("backup verify b").await;
    let saved = shell.access().await;

    let new = SecureNode::start().await;
    shell.turn_to(new.address(), Some(&new.secrets));
    shell.says(0, "backup restore b", "may be back").await;
    assert_eq!(shell.access().await, saved);
    shell.assert_filled().await;

    shell.ok("auth revoke app --produce orders").await;
    shell.ok("auth token revoke app").await;
    shell.ok("topic delete other --yes").await;
    let withdrawn = shell.access().await;
    for (options, cause) in [("", "in_use"), (" --topic orders --as copy", "not_chosen")] {
        let restored = shell.json(&format!("backup restore b{options}")).await;
        assert_eq!(restored["access_skipped"], cause);
        assert_eq!(shell.access().await, withdrawn);
    }
    shell.ok("backup restore b --only-access").await;
    let [tokens, grants] = shell.access().await;
    assert_eq!((&tokens, &grants), (&withdrawn[0], &saved[1]));
}

#[tokio::test]
async fn only_access_passes_over_the_backups_of_a_cluster_that_came_up_empty() {
    let old = SecureNode::start().await;
    let mut shell = Shell::new(old.address(), &old.secrets);
    shell.ok("auth grant app --produce __i*").await;
    let last = shell.json("backup create b").await;

    let new = SecureNode::start().await;
    shell.turn_to(new.address(), Some(&new.secrets));
    shell.ok("backup create b").await;
    let restored = shell.json("backup restore b --only-access").await;
    assert_eq!(restored["backup"], last["id"]);
    // Release 0.3 has let users take this name.
    shell
        .ok("auth check app --produce __idempotency_claims")
        .await;
}

#[tokio::test]
async fn a_backup_without_credentials_goes_on_in_report_mode_and_says_what_it_lacks() {
    let node = SecureNode::start_with(|it| {
        (it.auth, it.tls) = (Some(AuthMode::Report), Some(TlsMode::Optional));
    })
    .await;
    let mut shell = Shell::new(node.address(), &node.secrets);
    shell.fill().await;
    shell.turn_to(node.address(), None);
    shell
        .says(0, "backup create b", "lacks the tokens and grants")
        .await;
    assert_eq!(
        shell.json("backup list b").await[0]["topics"],
        json!(["orders"])
    );
}

#[tokio::test]
async fn a_backup_of_format_2_is_restored_with_and_without_authentication() {
    let off = SecureNode::start_with(|it| it.auth = Some(AuthMode::Off)).await;
    let mut shell = Shell::new(off.address(), &off.secrets);
    let stored = support::root().join("tests/system/cluster/backup/format-2");
    let mut copy = std::process::Command::new("cp");
    copy.arg("-r")
        .arg(stored)
        .arg(shell.directory.path().join("b"));
    assert!(copy.status().unwrap().success());
    shell
        .says(0, "backup restore b", "runs without authentication")
        .await;
    assert!(shell.json("backup create c").await["access_skipped"].is_null());

    let on = SecureNode::start().await;
    shell.turn_to(on.address(), Some(&on.secrets));
    shell.ok("backup restore b --skip-access").await;
    assert_eq!(shell.access().await, [json!([]), json!([])]);
    shell
        .says(0, "backup restore b --only-access", "2 tokens and 2 grants")
        .await;
    shell
        .ok("auth check app --member-of team --produce orders --consume orders.eu")
        .await;
    assert_eq!(
        shell.json("auth token list old").await[0]["state"],
        "revoked"
    );
}
