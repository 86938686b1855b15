//! Takes every row of the table through every kind of credentials, on both ports.

use std::{collections::BTreeSet, fs, io, net::SocketAddr, path::Path, time::Duration};

use kelda_proto::v1;
use kelda_server::telemetry::clock::now_ms;
use kelda_tls::Validity;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use serde_json::{Value, json};
use support::{
    issuer::{AUDIENCE, Issuer, now_s},
    secure::{Caller, Secrets, SecureChannel, SecureNode},
    wait::{eventually, soon},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Code;
use tonic_types::StatusExt as _;

use super::{
    calls::{call, fill, grant, missing, next, open, succeed, token},
    table::{PUBLIC, Row, revoke, rows},
};

const DAY: Duration = Duration::from_secs(86_400);
const INVALID: &str = "CREDENTIALS_INVALID";
const EXPIRED: &str = "CREDENTIALS_EXPIRED";

#[derive(Debug, PartialEq)]
enum Outcome {
    /// With the reason of the handler's error, or the status of the page.
    Served(String),
    /// With the reason.
    Unauthenticated(String),
    /// With the missing grant.
    Denied(String),
    Disconnected,
}

/// One caller at one port.
struct Visitor {
    caller: Caller,
    address: SocketAddr,
    channel: SecureChannel,
}

impl Visitor {
    fn new(caller: Caller, address: SocketAddr) -> Self {
        Self {
            channel: caller.channel(address),
            caller,
            address,
        }
    }

    async fn visit(&self, row: &Row) -> Outcome {
        let Some(request) = &row.request else {
            return soon("a page", Box::pin(self.get(row)))
                .await
                .unwrap_or(Outcome::Disconnected);
        };
        let calling = async {
            let mut responses =
                open(&self.channel, &row.path, vec![request.clone()], false).await?;
            next::<()>(&mut responses).await
        };
        let Err(status) = calling.await else {
            return Outcome::Served(String::new());
        };
        let Some(info) = status.get_details_error_info() else {
            return Outcome::Disconnected;
        };
        match status.code() {
            Code::Unauthenticated => Outcome::Unauthenticated(info.reason),
            Code::PermissionDenied => Outcome::Denied(missing(&status)),
            Code::Internal | Code::Unimplemented => panic!("{}: {status:?}", row.path),
            _ => Outcome::Served(info.reason),
        }
    }

    async fn get(&self, row: &Row) -> io::Result<Outcome> {
        let header = self
            .caller
            .authorization
            .as_ref()
            .map(|it| format!("authorization: {it}\r\n"));
        let (path, header) = (&row.path, header.unwrap_or_default());
        let head =
            format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{header}\r\n");
        let (mut stream, mut page) = (self.caller.connect(self.address).await?, String::new());
        stream.write_all(head.as_bytes()).await?;
        stream.flush().await?;
        stream.read_to_string(&mut page).await?;
        let (head, body) = page
            .split_once("\r\n\r\n")
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        let field = |name: &str| {
            serde_json::from_str::<Value>(body).unwrap()[name]
                .as_str()
                .unwrap()
                .to_owned()
        };
        Ok(match head.split(' ').nth(1).unwrap() {
            "401" => Outcome::Unauthenticated(field("reason")),
            "403" => {
                let error = field("error");
                let (_, flag) = error.split_once("--cluster ").expect(&error);
                let operation = flag.split(|it: char| !it.is_alphabetic()).next().unwrap();
                Outcome::Denied(format!("{operation} cluster"))
            }
            status => Outcome::Served(status.to_owned()),
        })
    }
}

fn methods(descriptors: &[u8]) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    let files = FileDescriptorSet::decode(descriptors).unwrap().file;
    for file in files
        .iter()
        .filter(|it| it.package() != "kelda.internal.v1")
    {
        for service in &file.service {
            for method in &service.method {
                paths.insert(format!(
                    "/{}.{}/{}",
                    file.package(),
                    service.name(),
                    method.name()
                ));
            }
        }
    }
    paths
}

/// A router cannot list its routes, so they are read from the sources.
fn routes(path: &Path) -> Vec<String> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flat_map(|it| routes(&it.unwrap().path())).collect();
    }
    if path.ends_with("tests.rs") {
        return Vec::new();
    }
    let text = fs::read_to_string(path).unwrap();
    let shipped = text.split("mod tests {").next().unwrap();
    shipped
        .split(".route(")
        .skip(1)
        .map(|it| {
            it.split(',')
                .next()
                .unwrap()
                .trim()
                .trim_matches('"')
                .to_owned()
        })
        .collect()
}

#[test]
fn the_table_and_the_manual_have_every_method_and_route() {
    let sets = [
        kelda_proto::DESCRIPTORS,
        kelda_legacy::DESCRIPTORS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let mut served: BTreeSet<_> = sets.into_iter().flat_map(methods).collect();
    // The server adds it to the descriptors of the library.
    served.insert("/grpc.health.v1.Health/List".to_owned());
    served.extend(routes(&support::root().join("server/grpc/src")));
    let listed: BTreeSet<_> = rows().into_iter().map(|it| it.path).collect();
    let different: Vec<_> = served.symmetric_difference(&listed).collect();
    assert!(
        different.is_empty(),
        "served or in table.rs, but not both: {different:?}"
    );
    let manual = fs::read_to_string(support::root().join("docs/run/access.md")).unwrap();
    for path in served.iter().filter(|it| !it.starts_with("/grpc.")) {
        let name = path.rsplit("Service/").next().unwrap();
        assert!(
            manual.contains(&format!("`{name}`")),
            "docs/run/access.md lacks {name}"
        );
    }
}

/// `alice` is an administrator by JWT and by certificate, so only her credentials can be the cause of a refusal.
async fn start(issuer: &Issuer) -> SecureNode {
    let node = SecureNode::start_with(|config| {
        config.legacy_port = Some(0);
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
        config.auth_failures_per_minute = 0;
    })
    .await;
    fill(&node, &["orders"]).await;
    for principal in ["oidc:alice", "cert:alice"] {
        let request = message!(AddGrantsRequest, grants: grant(principal, "admin cluster"));
        succeed(&node.admin(), "Auth/AddGrants", request).await;
    }
    let alice = node.bearer(&issuer.token("alice"));
    eventually("the node is ready, and has the issuer's keys", || async {
        call::<()>(&alice, "Auth/WhoAmI", ()).await.ok()?;
        (node.get("/health/ready").await.status == 200).then_some(())
    })
    .await;
    node
}

/// Each port with its rows.
fn ports(node: &SecureNode) -> [(SocketAddr, Vec<Row>); 2] {
    let (old_methods, mut old) = (methods(kelda_legacy::DESCRIPTORS), rows());
    old.retain(|it| !it.path.starts_with("/kelda.") || old_methods.contains(&it.path));
    [
        (node.address(), rows()),
        (node.node.server().legacy_address().unwrap(), old),
    ]
}

async fn expired_token(node: &SecureNode) -> String {
    let request = message!(CreateTokenRequest, principal: "expired", ttl_ms: 1000_i64);
    let created: v1::CreateTokenResponse = call(&node.admin(), "Auth/CreateToken", request)
        .await
        .unwrap();
    let end = created.token.unwrap().expire_time_ms;
    eventually("the token expires", || async {
        (now_ms() > end).then_some(())
    })
    .await;
    created.secret
}

async fn bad_credentials(
    node: &SecureNode,
    issuer: &Issuer,
) -> Vec<(&'static str, Caller, Outcome)> {
    let (secrets, claims) = (&node.secrets, issuer.claims("alice"));
    let with = |name: &str, value: Value| {
        let mut claims = claims.clone();
        claims[name] = value;
        issuer.sign(&claims)
    };
    let revoked = node.token("revoked", Vec::new()).await;
    succeed(&node.admin(), "Auth/RevokeTokens", revoke("revoked")).await;
    let tokens = [
        ("malformed", "not a token".to_owned(), INVALID),
        ("unknown", format!("kelda_{}", "0".repeat(64)), INVALID),
        ("expired", expired_token(node).await, EXPIRED),
        ("revoked", revoked, "CREDENTIALS_REVOKED"),
        ("malformed JWT", "a.b.c".to_owned(), INVALID),
        ("expired JWT", with("exp", json!(now_s() - 3600)), EXPIRED),
        ("early JWT", with("nbf", json!(now_s() + 1800)), INVALID),
        (
            "issuer",
            with("iss", json!(issuer.url() + "/other")),
            INVALID,
        ),
        ("audience", with("aud", json!("other")), INVALID),
        ("key", issuer.sign_with_other_key(&claims), INVALID),
        ("no algorithm", issuer.sign_as("none", &claims), INVALID),
        ("algorithm", issuer.sign_as("HS256", &claims), INVALID),
    ];
    let refused = |reason: &str| Outcome::Unauthenticated(reason.to_owned());
    let mut all = vec![("none", secrets.anonymous(), refused("CREDENTIALS_MISSING"))];
    all.extend(tokens.map(|(name, token, reason)| (name, secrets.bearer(&token), refused(reason))));
    let foreign = Secrets::generate();
    for (name, signer, days) in [
        ("CA", &foreign, 0),
        ("expired certificate", secrets, -9),
        ("early certificate", secrets, 9),
    ] {
        let validity = Validity::new(now_ms() + days * DAY.as_millis() as i64, DAY);
        let certificate = Some(signer.authority.client("alice", &[], validity).unwrap());
        all.push((
            name,
            Caller {
                certificate,
                ..secrets.anonymous()
            },
            Outcome::Disconnected,
        ));
    }
    all
}

#[tokio::test]
async fn everything_but_health_is_refused_with_every_kind_of_bad_credentials() {
    let issuer = Issuer::start().await;
    let node = start(&issuer).await;
    for (name, caller, refusal) in bad_credentials(&node, &issuer).await {
        for (address, rows) in ports(&node) {
            let visitor = Visitor::new(caller.clone(), address);
            for row in rows {
                let outcome = visitor.visit(&row).await;
                let is_right = match &outcome {
                    Outcome::Served(how) => row.needs == PUBLIC && matches!(&**how, "" | "200"),
                    Outcome::Disconnected => outcome == refusal,
                    _ => row.needs != PUBLIC && outcome == refusal,
                };
                assert!(is_right, "{name} at {address}{}: {outcome:?}", row.path);
            }
        }
    }
}

/// The grants that come closest to one without including it.
fn near_misses(need: &str) -> Vec<String> {
    let (operation, resource) = need.split_once(' ').unwrap();
    let others: &[_] = match resource.split(' ').next().unwrap() {
        _ if operation == "describe" => &[],
        _ if operation == "create" => &["produce", "consume"],
        "topic" => &["produce", "consume", "create", "manage"],
        "group" => &["consume", "manage"],
        _ => &["manage", "audit", "backup"],
    };
    let mut near: Vec<_> = others
        .iter()
        .filter(|it| **it != operation)
        .map(|it| format!("{it} {resource}"))
        .collect();
    match need.strip_suffix('*') {
        _ if resource == "cluster" => {
            near.extend(["manage topic *", "manage group *"].map(String::from));
        }
        Some(name) => near.extend([name.to_owned(), format!("{name}e*")]),
        None => near.push(format!("{need}e*")),
    }
    near
}

#[tokio::test]
async fn everything_is_served_with_its_grants_and_refused_without_any_one_of_them() {
    let issuer = Issuer::start().await;
    let node = start(&issuer).await;
    let secrets = &node.secrets;
    for (address, rows) in ports(&node) {
        let visitor = |caller| Visitor::new(caller, address);
        let holder = async |grants: &str| visitor(secrets.bearer(&token(&node, grants).await));
        let person = |name| {
            [
                secrets.bearer(&issuer.token(name)),
                secrets.certified(name, &[]),
            ]
            .map(visitor)
        };
        let (admin, alice, bob, nobody) = (
            visitor(secrets.admin()),
            person("alice"),
            person("bob"),
            holder("").await,
        );
        for row in rows.iter().filter(|it| it.needs != PUBLIC) {
            let (served, place) = (admin.visit(row).await, format!("{address}{}", row.path));
            assert!(matches!(served, Outcome::Served(_)), "{place}: {served:?}");
            for allowed in alice.iter().chain([&holder(row.needs).await]) {
                assert_eq!(allowed.visit(row).await, served, "{place}");
            }
            let needs: Vec<_> = row.needs.split_terminator(", ").map(String::from).collect();
            let expected = needs.first().cloned().map_or(served, Outcome::Denied);
            for unprivileged in bob.iter().chain([&nobody]) {
                assert_eq!(unprivileged.visit(row).await, expected, "{place}");
            }
            for need in &needs {
                let mut grants = near_misses(need);
                // Either operation on a consumer group allows to create it.
                grants.retain(|it| !row.path.ends_with("/CreateGroup") || it != "manage group new");
                // The manager of a topic may stop the schedules of its producers.
                if row.path.ends_with("/PauseSchedule") || row.path.ends_with("/DeleteSchedule") {
                    let managing = "manage topic orders";
                    let outcome = holder(managing).await.visit(row).await;
                    assert!(matches!(outcome, Outcome::Served(_)), "{place}");
                    grants.retain(|it| it != managing);
                }
                grants.extend(needs.iter().filter(|it| *it != need).cloned());
                let outcome = holder(&grants.join(", ")).await.visit(row).await;
                assert_eq!(outcome, Outcome::Denied(need.clone()), "{place}");
            }
        }
    }
}

#[tokio::test]
async fn every_administrative_call_tells_the_audit_log_what_was_asked() {
    let node = SecureNode::start().await;
    let admin = Visitor::new(node.secrets.admin(), node.address());
    let mut rows = rows();
    rows.retain(|row| {
        let is_administrative = ["manage", "create", "backup"]
            .iter()
            .any(|it| row.needs.starts_with(it));
        let has_fields = row.request.as_ref().is_some_and(|it| !it.is_empty());
        let changes_nothing = row.path.ends_with("/PreviewTrim");
        is_administrative && has_fields && !changes_nothing
    });
    for row in &rows {
        admin.visit(row).await;
    }
    for row in &rows {
        let event = eventually(&row.path, || async {
            let request = message!(FetchRequest, topic: "__audit");
            let fetched: v1::FetchResponse =
                call(&admin.channel, "Consume/Fetch", request).await.ok()?;
            let values = fetched
                .records
                .into_iter()
                .filter_map(|it| it.record?.value);
            let mut events = values.map(|it| serde_json::from_slice::<Value>(&it).unwrap());
            events.find(|it| it["method"] == row.path[1..])
        })
        .await;
        assert!(
            event["detail"].as_str().is_some_and(|it| it.contains('=')),
            "{event}"
        );
    }
}
