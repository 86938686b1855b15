//! What the settings of security come to, and the mixes of them that are refused. No node listens here.

use kelda_server::config::{Config, Flags, secrets::CLIENT_CA};
use support::secure::Secrets;

const OWN: &str = "tls-cert-file=c tls-key-file=k";

/// Reads `name=value` as variables of the environment.
fn load(settings: &str) -> Result<Config, String> {
    let settings = settings.replace("OWN", OWN) + " ephemeral=true";
    let variables = settings.split_whitespace().map(|setting| {
        let (name, value) = setting.split_once('=').expect("it has a value");
        (
            format!("KELDA_{}", name.to_uppercase().replace('-', "_")).into(),
            value.into(),
        )
    });
    let loaded = Config::load(None, variables, &Flags::default());
    loaded.map(|it| it.config).map_err(|it| it.to_string())
}

#[test]
fn certificates_and_credentials_are_enforced_by_default() {
    for (settings, expected) in [
        ("", "Off Off Off"),
        ("gossip-key-file=g", "Off Off Off"),
        ("secrets=s", "Required Required Enforce"),
        (
            "secrets=s tls=optional auth=report",
            "Optional Optional Report",
        ),
        (
            "secrets=s tls=Optional peer-tls=required",
            "Optional Required Enforce",
        ),
        ("OWN", "Required Off Off"),
        ("OWN tls-client-ca-file=a", "Required Off Enforce"),
        ("admin-hash-file=h", "Off Off Enforce"),
        ("kubernetes-auth=true", "Off Off Enforce"),
        (
            "kubernetes-auth=true oidc-issuer=https://a.example",
            "Off Off Enforce",
        ),
        (
            "oidc-issuer=https://a.example oidc-audience=k",
            "Off Off Enforce",
        ),
    ] {
        let it = load(&format!("cluster-port=7946 {settings}")).unwrap();
        let modes = format!(
            "{:?} {:?} {:?}",
            it.tls_mode(),
            it.peer_tls_mode(),
            it.auth_mode()
        );
        assert_eq!(modes, expected, "{settings}");
    }
}

#[test]
fn off_loopback_every_gap_needs_insecure() {
    let exposed = |settings: &str| load(&format!("address=0.0.0.0 cluster-port=7946 {settings}"));
    exposed("secrets=s").unwrap();
    exposed("OWN admin-hash-file=h cluster-port=0").unwrap();
    exposed("OWN admin-hash-file=h gossip-key-file=g peer-tls=required").unwrap();
    for (settings, advice) in [
        ("", "kelda init"),
        ("admin-hash-file=h cluster-port=0", "--tls required"),
        ("secrets=s tls=optional peer-tls=required", "--tls required"),
        ("secrets=s auth=report", "--auth enforce"),
        ("OWN cluster-port=0", "--auth enforce"),
        ("secrets=s peer-tls=optional", "--peer-tls required"),
        (
            "OWN admin-hash-file=h gossip-key-file=g",
            "--peer-tls required",
        ),
    ] {
        let error = exposed(settings).expect_err(settings);
        assert!(
            error.contains(advice) && error.contains("--insecure"),
            "{error}"
        );
        exposed(&format!("{settings} insecure=true")).unwrap();
    }
}

#[test]
fn a_secret_in_place_of_its_file_is_not_repeated() {
    let secret = "5e".repeat(32);
    for setting in [
        "tls-key-file=-----BEGIN",
        "gossip-key-file=",
        "admin-hash-file=kelda_",
    ] {
        let settings = format!("secrets=s cluster-port=7946 {setting}{secret}");
        let error = load(&settings).expect_err(setting);
        assert!(error.contains("give its path"), "{error}");
        assert!(!error.contains(&secret), "{error}");
    }
}

#[test]
fn a_setting_without_effect_is_an_error() {
    for (settings, expected) in [
        ("tls=required", "needs a certificate"),
        ("tls-cert-file=c", "need each other"),
        ("tls-key-file=k", "need each other"),
        ("OWN tls=off", "no effect without TLS"),
        ("tls-client-ca-file=a", "no effect without TLS"),
        (
            "OWN tls-client-ca-file=a auth=off",
            "no effect with --auth off",
        ),
        ("OWN tls-client-crl-file=r", "no effect without client"),
        ("admin-hash-file=h auth=off", "no effect with --auth off"),
        (
            "peer-tls=required cluster-port=7946",
            "needs the cluster key",
        ),
        ("secrets=s peer-tls=required", "needs a --cluster-port"),
        ("oidc-issuer=https://a.example", "needs --oidc-audience"),
        (
            "kubernetes-auth=true oidc-issuer=https://a.example,https://b.example",
            "needs --oidc-audience",
        ),
        ("oidc-issuer=http://a.example oidc-audience=k", "https://"),
        ("oidc-audience=k", "needs --oidc-issuer"),
        ("oidc-groups-claim=g", "needs --oidc-issuer"),
        ("oidc-ca-file=a", "needs --oidc-issuer"),
        ("kubernetes-audience=k", "needs --kubernetes-auth"),
        ("kubernetes-account-dir=d", "needs --kubernetes-auth"),
        ("secrets=s auth-stale-timeout=1s", "at least 5s"),
    ] {
        let error = load(settings).expect_err(settings);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_directory_may_lack_an_optional_file_but_a_flag_must_name_one_that_exists() {
    let secrets = Secrets::generate();
    let mut config = secrets.config();
    std::fs::remove_file(secrets.file(CLIENT_CA)).unwrap();
    assert_eq!(config.check_certificates().unwrap().len(), 1);
    config.tls_client_ca_file = Some(secrets.file(CLIENT_CA));
    let error = config.check_certificates().unwrap_err().to_string();
    assert!(error.contains("--tls-client-ca-file"), "{error}");
    config.secrets = Some(secrets.file("typo"));
    let error = config.check_certificates().unwrap_err().to_string();
    assert!(error.contains("kelda init"), "{error}");
}
