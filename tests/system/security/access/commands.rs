//! `kelda auth`.

use std::{fs, os::unix::fs::PermissionsExt as _};

use kelda_server::{
    config::Config,
    types::quota::{Key, Kind, Quota},
};
use serde_json::json;
use support::{
    issuer::{AUDIENCE, Issuer},
    secure::SecureNode,
    wait::eventually,
};

use super::Shell;

#[tokio::test]
async fn a_quota_with_an_earlier_spelling_of_its_issuer_is_deleted_or_replaced_by_that_name() {
    let (directory, issuer) = (tempfile::tempdir().unwrap(), Issuer::start().await);
    let key = |end| format!("principal/oidc:{}{end}#ann requests", issuer.url());
    let on_disk = |config: &mut Config| {
        (config.data_dir, config.ephemeral) = (vec![directory.path().to_owned()], false);
    };
    let SecureNode { node, secrets } = SecureNode::start_with(on_disk).await;
    let shell = Shell::new(node.address(), &secrets);
    for end in ["", "/", "//"] {
        shell.ok(&format!("quota set {} 5", key(end))).await;
    }
    node.shutdown().await;
    let node = SecureNode::start_on(secrets, |config| {
        on_disk(config);
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
    })
    .await;
    let shell = Shell::new(node.address(), &node.secrets);
    let told = shell.json(&format!("quota delete {}", key("/"))).await;
    assert_eq!(told["deleted"], true);
    assert_eq!(shell.json("quota list").await.as_array().unwrap().len(), 2);
    let set = shell.json(&format!("quota set {} 7", key("//"))).await;
    assert_eq!(
        format!("{} requests", set["subject"].as_str().unwrap()),
        key("")
    );
    assert_eq!(shell.json("quota list").await, json!([set]));
}

#[tokio::test]
async fn a_secret_goes_to_standard_output_or_to_a_private_file_and_nowhere_else() {
    let node = SecureNode::start().await;
    let shell = Shell::new(node.address(), &node.secrets);
    let (out, error) = shell.run(0, "auth token create app --produce orders").await;
    let secret = out.strip_suffix('\n').unwrap();
    assert_eq!(secret.strip_prefix("kelda_").unwrap().len(), 64);
    assert!(error.contains("it has produce on topic orders") && !error.contains(secret));
    let (_, error) = shell.run(1, &format!("auth token revoke {secret}")).await;
    assert!(!error.contains(secret), "{error}");

    let file = shell.directory.path().join("app");
    fs::write(&file, "readable by all").unwrap();
    let created = shell
        .json("auth token create app --token-out app --expires-in 1d")
        .await;
    assert!(created["secret"].is_null());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    shell
        .says(
            1,
            "auth token create app --token-out missing/app",
            "cannot write",
        )
        .await;
    shell
        .says(1, "auth token create cert:app --token-out app", "principal")
        .await;
    assert_eq!(
        shell.json("auth whoami --token-file app").await["token_id"],
        created["id"]
    );
    shell
        .says(
            0,
            "auth whoami --token-file app",
            "warning: this token expires",
        )
        .await;

    let id = created["id"].as_str().unwrap();
    assert_eq!(
        shell.json(&format!("auth token revoke {id}")).await,
        json!({"ids": [id]})
    );
    assert_eq!(
        shell
            .json("auth token list --valid")
            .await
            .as_array()
            .unwrap()
            .len(),
        1
    );
    shell
        .says(0, "auth token revoke app", "revoked 2 tokens")
        .await;
    shell
        .says(4, "auth token revoke ap", "no token of token:ap")
        .await;
}

#[tokio::test]
async fn grants_are_explained_and_a_revoke_without_effect_says_so() {
    let node = SecureNode::start().await;
    let shell = Shell::new(node.address(), &node.secrets);
    for (code, line, expected) in [
        (
            1,
            "check app --consume a.*",
            "kelda auth grant token:app --consume 'a.*'",
        ),
        (0, "grant app --consume a.*,b", "token:app has no token yet"),
        (
            0,
            "check app --describe a.1",
            "grant of consume on topics a.* for token:app",
        ),
        (
            1,
            "check app --consume a* --consume b",
            "1 permission denied",
        ),
        (
            4,
            "revoke app --consume a.1",
            "still has consume on topic a.1",
        ),
        (
            0,
            "revoke app --consume b --group b",
            "had no grant of consume on consumer group b",
        ),
        (
            0,
            "grant k8s-group:shop --monitor",
            "describe on consumer groups *",
        ),
        (
            0,
            "check k8s:shop/api --describe t --cluster describe",
            "allowed",
        ),
        (1, "check k8s:shop/api --consume t", "denied"),
        (
            0,
            "grant anonymous --consume news",
            "even without credentials",
        ),
        (2, "grant app", "name a permission"),
        (2, "grant app --produce a*b", "invalid --produce"),
    ] {
        shell.says(code, &format!("auth {line}"), expected).await;
    }
    let left = json!([{
        "principal": "token:app", "operation": "consume", "resource_kind": "topic",
        "name": "a.", "prefix": true,
    }]);
    assert_eq!(shell.json("auth grants app").await, left);
}

#[tokio::test]
async fn a_quota_gets_the_spelling_that_the_node_has_for_its_issuer() {
    let issuer = Issuer::start().await;
    let [own, typed] = ["", "/"].map(|end| format!("principal/oidc:{}{end}#ann", issuer.url()));
    let node = SecureNode::start_with(|config| {
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
        let (subject, kind) = (typed.parse().unwrap(), Kind::Requests);
        config.quotas = vec![Quota::new(Key { subject, kind }, 5).unwrap()];
    })
    .await;
    let shell = Shell::new(node.address(), &node.secrets);
    assert_eq!(shell.json("quota list").await[0]["subject"], own);
    let set = shell.json(&format!("quota set {typed} requests 7")).await;
    assert_eq!(set["subject"], own);
    assert_eq!(set["per_second"], 7_u8);

    let file = format!("prefix: \"*\"\nquotas:\n  \"{typed}\":\n    requests: 7\n");
    fs::write(shell.directory.path().join("kelda.yaml"), file).unwrap();
    let planned = shell.ok("apply -f kelda.yaml --dry-run --prune").await;
    assert!(planned.starts_with("no changes"), "{planned}");

    let told = shell.json(&format!("quota delete {typed} requests")).await;
    assert_eq!(told, json!({"deleted": true, "default_per_second": 5_u8}));
}

#[tokio::test]
async fn the_audit_log_has_each_change_with_the_full_name_of_its_principal() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| {
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
    })
    .await;
    let shell = Shell::new(node.address(), &node.secrets);
    shell.ok("auth grant oidc:ann --admin").await;
    shell.fill().await;
    let log = eventually("the last change is audited", || async {
        Some(shell.ok("audit").await).filter(|it| it.contains("revoke tokens of token:old"))
    })
    .await;
    for change in [
        &format!(
            "add grant: admin on the cluster for oidc:{}#ann",
            issuer.url()
        ),
        "in token-group:team; grant admin on the cluster, produce on topic orders",
        "remove grant: admin on the cluster for token:app",
    ] {
        assert!(log.contains(change), "{change}: {log}");
    }
}

#[tokio::test]
async fn an_empty_list_says_that_the_issuer_has_left_the_groups_out() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| {
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
    })
    .await;
    let shell = Shell::new(node.address(), &node.secrets);
    shell.ok("topic create orders --partitions 1").await;
    shell.ok("auth grant oidc:bob --produce orders").await;
    for (user, has_groups, list, has_note) in [
        ("ann", true, "topic", true),
        ("ann", true, "group", true),
        ("ann", false, "topic", false),
        ("bob", true, "topic", false),
    ] {
        let mut claims = issuer.claims(user);
        claims["hasgroups"] = json!(has_groups);
        fs::write(shell.directory.path().join("jwt"), issuer.sign(&claims)).unwrap();
        let line = format!("{list} list -o json --token-file jwt");
        let (out, error) = shell.run(0, &line).await;
        assert_eq!(out.trim() == "[]", user == "ann", "{out}");
        assert_eq!(error.contains("left the groups out"), has_note, "{error}");
    }
}
