//! Files of teams with narrow grants, and that of their administrator.

use super::{DIFFERS, write_order};
use crate::{
    secure::Site,
    support::{Broker, json},
};

const ACCESS: &str = "\
grants:
  shop: {manage: shop.*, consume: shop.*, manage-group: shop.*}
  stock: {manage: stock.*, consume: [stock.*, shop.orders], manage-group: stock.*}
  ci: {monitor: true}
  ops: {admin: true}
quotas:
  topic: {bytes-in: 10MiB}
";
const SHOP: &str = "\
prefix: shop.
topics:
  shop.orders:
    schema: {proto: shop/v1/order.proto, message: shop.v1.Order}
groups:
  shop.all: {topic-prefix: shop., mode: queue, lease: 1m}
";
const STOCK: &str = "\
prefix: stock.
groups:
  stock.secret: {topics: shop.orders, filter: value.total > 1}
";

/// A secure broker that has started with the grants, and a token for each of their principals.
fn cluster() -> (Site, Broker) {
    let site = Site::new();
    site.ok("init s");
    site.write("access.yaml", ACCESS);
    let [secrets, access] = ["s", "access.yaml"].map(|it| site.path(it).display().to_string());
    let broker = Broker::start(&["--ephemeral", "--secrets", &secrets, "--apply", &access]);
    site.ok(&format!("context set s --server {}", broker.address));
    for name in ["shop", "stock", "ci", "ops"] {
        site.ok(&format!(
            "auth token create {name} --token-out {name}.token"
        ));
    }
    (site, broker)
}

#[test]
fn teams_apply_their_own_files_without_grants() {
    let (site, _broker) = cluster();
    write_order(&site, "int32 total = 1;");
    site.write("shop.yaml", SHOP);
    site.write("stock.yaml", STOCK);
    site.fails(
        "apply -f shop.yaml --token-file ci.token --dry-run",
        DIFFERS,
        "you may not make 2 changes",
    );
    site.fails(
        "apply -f shop.yaml --token-file stock.token",
        1,
        "shop.yaml:6: token:stock lacks describe",
    );
    site.fails(
        "apply -f access.yaml --token-file shop.token",
        1,
        "access.yaml:1: token:shop lacks admin",
    );
    for team in ["shop", "stock", "shop"] {
        site.ok(&format!(
            "apply -f {team}.yaml --prune --token-file {team}.token"
        ));
    }
    site.ok("apply -f shop.yaml --token-file ci.token --dry-run");
    let own = site.ok("export --prefix shop. --token-file shop.token");
    assert_eq!(
        site.run_with("apply -f - --prune --dry-run --token-file shop.token", &own)
            .code,
        0
    );

    write_order(&site, r#"reserved 1; reserved "total";"#);
    site.write("shop.yaml", &SHOP.replace("lease: 1m", "lease: 2m"));
    let error = site.fails(
        "apply -f shop.yaml --token-file shop.token",
        7,
        "1 consumer group that you may not see",
    );
    assert!(!error.contains("secret"), "{error}");
    assert_eq!(
        site.ok("export --prefix shop. --token-file shop.token"),
        own
    );
}

#[test]
fn an_administrator_replaces_grants_but_cannot_lock_itself_out() {
    let (site, _broker) = cluster();
    let all = site.ok("export --prefix * --token-file ops.token");
    assert!(all.contains("10MiB/s") && !all.contains("kelda_"), "{all}");
    let prune =
        |text: &str| site.run_with("apply -f - --prune -o json --token-file ops.token", text);
    assert_eq!(prune(&all).json()["changes"], json("[]"));
    assert!(
        prune(&all.replace("token:ops", "token:next"))
            .stderr
            .contains("would take admin from token:ops")
    );
    let rotated = prune(&all.replace("token:shop", "token:shop2")).json();
    assert_eq!(
        [
            &rotated["changes"][0]["name"],
            &rotated["changes"][1]["name"]
        ],
        ["token:shop2", "token:shop"]
    );
    site.fails(
        "topic describe shop.orders --token-file shop.token",
        1,
        "describe",
    );
}
