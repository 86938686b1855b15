use super::*;

#[test]
fn a_principal_has_one_full_name() {
    let issuer = ["https://id".to_owned()];
    for (typed, full) in [
        ("app", "token:app"),
        ("anonymous", "anonymous"),
        ("token:anonymous", "token:anonymous"),
        ("cert-group:Acme, Inc.", "cert-group:Acme, Inc."),
        ("cert:bootstrap:admin", "cert:bootstrap:admin"),
        ("k8s:shop/api", "k8s:shop/api"),
        ("oidc:ann#EXT#@b", "oidc:https://id#ann#EXT#@b"),
        ("oidc:HTTPS://Id.:443/#Ann", "oidc:https://id#Ann"),
        ("oidc:https://id:8443#ann", "oidc:https://id:8443#ann"),
        ("oidc:http://id#ann", "oidc:http://id#ann"),
        ("oidc:https://id/A#ann", "oidc:https://id/A#ann"),
        (
            "oidc-group:https://other#ops",
            "oidc-group:https://other#ops",
        ),
    ] {
        let principal = Principal::parse_with_issuers(typed, &issuer).unwrap();
        assert_eq!(principal.as_str(), full);
        assert_eq!(Principal::parse(full), Ok(principal));
    }
}

#[test]
fn a_name_that_could_match_nobody_or_somebody_else_is_refused() {
    let issuers = ["https://a", "https://b"].map(str::to_owned);
    let (long, secret) = ("a".repeat(507), format!("kelda_{:064}", 0));
    for typed in [
        "",
        "*",
        "a\n",
        "cert:",
        "user:a",
        "oidc:ann",
        "oidc:https://a#",
        "k8s:shop",
        "k8s:shop/*",
        "bootstrap:b",
        &long,
        &secret,
        &secret[..69],
        &format!("{secret}."),
        &format!("KELDA_TOKEN={secret}"),
    ] {
        assert!(
            Principal::parse_with_issuers(typed, &issuers).is_err(),
            "{typed}"
        );
    }
    assert!(Principal::parse(&long[1..]).is_ok());
    for name in ["anonymous", "bootstrap:admin", "cert:a", "token-group:a"] {
        assert!(Principal::token(name).is_err(), "{name}");
    }
    assert!(Principal::oidc("https://a#b", "c").is_err());
}

#[test]
fn a_suggested_command_is_safe_to_paste() {
    let principal = Principal::cert("a'; $(b)").unwrap();
    for (resource, option) in [
        (Resource::TopicPrefix("a."), "--consume 'a.*'"),
        (Resource::Topic("--admin"), "--consume=--admin"),
        (Resource::Topic("*"), "--consume NAME"),
        (Resource::ConsumerGroup("a,b"), "--group NAME"),
        (Resource::Topic(AUDIT_TOPIC), "--cluster audit"),
    ] {
        let command = Permission::new(Operation::Consume, resource).command_for(&principal);
        assert_eq!(
            command,
            format!(r"kelda auth grant 'cert:a'\''; $(b)' {option}")
        );
    }
}

#[test]
fn operations_have_the_numbers_of_the_contract() {
    for operation in Operation::ALL {
        let name = v1::Operation::try_from(operation as i32)
            .unwrap()
            .as_str_name();
        assert_eq!(name.to_lowercase(), format!("operation_{operation}"));
    }
}
