//! The promises in the comments of `AuthService`.

use kelda_client::Error;
use kelda_proto::{
    codec::Guard,
    v1::{self, ErrorReason},
};
use kelda_server::{
    config::AuthMode,
    types::access::{Operation, Permission, Resource},
};
use support::secure::SecureNode;

fn produce(topic: &str) -> v1::Permission {
    (&Permission::new(Operation::Produce, Resource::Topic(topic))).into()
}

fn grant(principal: &str, topic: &str) -> v1::Grant {
    v1::Grant {
        principal: principal.to_owned(),
        permission: Some(produce(topic)),
    }
}

fn new_token(principal: &str) -> v1::CreateTokenRequest {
    v1::CreateTokenRequest {
        principal: principal.to_owned(),
        permissions: vec![produce("t")],
        ..Default::default()
    }
}

fn hashed(id: u64) -> v1::HashedToken {
    v1::HashedToken {
        token: Some(v1::Token {
            id: format!("{id:016x}"),
            principal: format!("token:{}", id % 2),
            expire_time_ms: i64::MAX,
            ..Default::default()
        }),
        sha256: id.to_be_bytes().repeat(4).into(),
        ..Default::default()
    }
}

fn reason<T>(result: Result<T, Error>) -> Option<ErrorReason> {
    result.err()?.reason()
}

#[tokio::test]
async fn a_refused_change_leaves_no_token_and_no_grant() {
    let node = SecureNode::start().await;
    let auth = node.secrets.admin().client(node.address()).await.auth();
    let mistakes: [fn(&mut v1::CreateTokenRequest); 10] = [
        |it| it.principal = "bootstrap:admin".to_owned(),
        |it| it.principal = "anonymous".to_owned(),
        |it| it.groups = vec!["cert-group:ops".to_owned()],
        |it| it.groups = (0..17).map(|it| format!("g{it}")).collect(),
        |it| it.description = "d".repeat(257),
        |it| it.ttl_ms = Some(0),
        |it| it.ttl_ms = Some(3654 * 86_400_000),
        |it| it.permissions.push(produce("a b")),
        |it| it.permissions.push(v1::Permission::default()),
        |it| it.permissions = vec![produce("t"); 1001],
    ];
    let invalid = Some(ErrorReason::InvalidField);
    for (at, mistake) in mistakes.iter().enumerate() {
        let mut request = new_token("app");
        mistake(&mut request);
        assert_eq!(reason(auth.create_token(request).await), invalid, "{at}");
    }
    for grants in [
        vec![],
        vec![grant("app", "t"), grant("bootstrap:admin", "t")],
    ] {
        assert_eq!(reason(auth.add_grants(grants).await), invalid);
    }
    assert_eq!(auth.export_access().await.unwrap(), []);

    let created = auth.create_token(new_token("app")).await.unwrap();
    let exported = auth.export_access().await.unwrap();
    assert!(!format!("{created:?}{exported:?}").contains(&created.secret));
    let token = created.token.unwrap();
    assert_eq!(
        token.expire_time_ms - token.create_time_ms,
        365 * 86_400_000
    );
}

#[tokio::test]
async fn pages_have_each_token_and_grant_of_a_full_cluster_once() {
    let node = SecureNode::start().await;
    let auth = node.secrets.admin().client(node.address()).await.auth();
    let tokens = Vec::from_iter((0..10_000).map(hashed));
    let grants = Vec::from_iter(
        (0..2500).map(|it| grant(&format!("cert:{}", it / 1200), &format!("{it:04}"))),
    );
    for (tokens, grants) in tokens.chunks(1000).zip(grants.chunks(250)) {
        let (tokens, grants) = (tokens.to_vec(), grants.to_vec());
        auth.import_access(v1::AccessExport { tokens, grants })
            .await
            .unwrap();
    }
    assert_eq!(
        reason(auth.create_token(new_token("app")).await),
        Some(ErrorReason::AccessLimitReached)
    );
    assert!(auth.list_grants("").await.unwrap() == grants);
    assert!(auth.list_grants("cert:1").await.unwrap() == grants[1200..2400]);
    let even = tokens.iter().step_by(2).flat_map(|it| &it.token);
    assert!(auth.list_tokens("0").await.unwrap().iter().eq(even));
    let pages = auth.export_access().await.unwrap();
    assert_eq!(pages.len(), 13);
    assert!(pages.iter().flat_map(|it| &it.tokens).eq(&tokens));
    assert!(pages.iter().flat_map(|it| &it.grants).eq(&grants));
    let caller = node
        .secrets
        .certified("1", &[])
        .client(node.address())
        .await;
    let caller = caller.auth().who_am_i().await.unwrap();
    assert_eq!((caller.grants.len(), caller.grant_count), (1000, 1200));
}

#[tokio::test]
async fn only_an_administrator_changes_rights_or_asks_about_others_even_in_report_mode() {
    let node = SecureNode::start_with(|it| it.auth = Some(AuthMode::Report)).await;
    let admin = node.secrets.admin().client(node.address()).await.auth();
    admin
        .add_grants(vec![grant("token-group:team", "u")])
        .await
        .unwrap();
    let secret = node.token("app", Vec::new()).await;
    let member = v1::CreateTokenRequest {
        groups: vec!["team".to_owned()],
        ..new_token("app")
    };
    let member = admin.create_token(member).await.unwrap().token.unwrap();
    let app = node
        .secrets
        .bearer(&secret)
        .client(node.address())
        .await
        .auth();
    let question = |principal: &str, group: Option<&str>| v1::CheckPermissionRequest {
        principal: principal.to_owned(),
        groups: Vec::from_iter(group.map(str::to_owned)),
        permission: Some(produce("u")),
    };
    let refusals = [
        reason(app.create_token(new_token("app")).await),
        reason(app.check_permission(question("other", None)).await),
        reason(app.check_permission(question("", Some("team"))).await),
    ];
    assert_eq!(refusals, [Some(ErrorReason::PermissionDenied); 3]);
    let own = || question("app", None);
    assert!(!app.check_permission(own()).await.unwrap().allowed);
    assert!(admin.check_permission(own()).await.unwrap().allowed);
    let target = Some(v1::revoke_tokens_request::Target::Id(member.id));
    admin
        .revoke_tokens(v1::RevokeTokensRequest { target })
        .await
        .unwrap();
    assert!(!admin.check_permission(own()).await.unwrap().allowed);
}

#[tokio::test]
async fn a_node_without_authentication_answers_only_who_am_i() {
    let node = SecureNode::start_with(|it| it.auth = Some(AuthMode::Off)).await;
    let auth = node.secrets.admin().client(node.address()).await.auth();
    let refusals = [
        reason(auth.create_token(new_token("app")).await),
        reason(auth.list_tokens("").await),
        reason(auth.revoke_tokens(Default::default()).await),
        reason(auth.add_grants(vec![grant("app", "t")]).await),
        reason(auth.remove_grants(vec![grant("app", "t")]).await),
        reason(auth.list_grants("").await),
        reason(auth.check_permission(Default::default()).await),
        reason(auth.export_access().await),
        reason(auth.import_access(Default::default()).await),
    ];
    assert_eq!(refusals, [Some(ErrorReason::AuthDisabled); 9]);
    let caller = auth.who_am_i().await.unwrap();
    assert_eq!(
        (caller.mode(), &*caller.principal),
        (v1::AuthMode::Off, "anonymous")
    );
}

#[test]
fn every_list_of_a_request_is_bounded_before_it_is_decoded() {
    fn passes<M: Guard>(fill: impl FnOnce(&mut M)) -> bool {
        let mut request = M::default();
        fill(&mut request);
        M::guard(&request.encode_to_vec()).is_ok()
    }
    for (count, fits) in [(1000, true), (20_001, false)] {
        let grants = || vec![v1::Grant::default(); count];
        let groups = || vec![String::new(); count];
        let mut token = hashed(0);
        token.token.get_or_insert_default().groups = groups();
        let passed = [
            passes::<v1::CreateTokenRequest>(|it| it.groups = groups()),
            passes::<v1::CreateTokenRequest>(|it| it.permissions = vec![produce(""); count]),
            passes::<v1::AddGrantsRequest>(|it| it.grants = grants()),
            passes::<v1::RemoveGrantsRequest>(|it| it.grants = grants()),
            passes::<v1::CheckPermissionRequest>(|it| it.groups = groups()),
            passes::<v1::ImportAccessRequest>(|it| {
                it.page.get_or_insert_default().grants = grants();
            }),
            passes::<v1::ImportAccessRequest>(|it| {
                it.page.get_or_insert_default().tokens = vec![token];
            }),
        ];
        assert_eq!(passed, [fits; 7]);
    }
}
