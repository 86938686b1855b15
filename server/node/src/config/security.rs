//! What the settings of TLS and authentication come to, and which mixes of them are refused.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::ValueEnum;
use kelda_outbound::Proxies;
use kelda_tls::peer::Key;

use super::{
    Config,
    secrets::{self, SecretFile},
};

/// With less, an ordinary election of the catalog would refuse all calls.
const STALE_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// Whether a port speaks TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TlsMode {
    /// Plaintext only
    Off,
    /// Both TLS and plaintext, while a cluster changes over
    Optional,
    /// TLS only
    Required,
}

/// Whether callers need credentials and grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AuthMode {
    /// Everybody may do everything
    Off,
    /// Calls pass, and the audit log shows those that would be refused
    Report,
    /// Calls need credentials and a grant
    Enforce,
}

impl From<TlsMode> for kelda_tls::Mode {
    fn from(mode: TlsMode) -> Self {
        match mode {
            TlsMode::Off => Self::Off,
            TlsMode::Optional => Self::Optional,
            TlsMode::Required => Self::Required,
        }
    }
}

impl Config {
    /// `--tls`, or its default.
    pub fn tls_mode(&self) -> TlsMode {
        self.tls.unwrap_or(if self.has_certificate() {
            TlsMode::Required
        } else {
            TlsMode::Off
        })
    }

    /// `--peer-tls`, or its default.
    pub fn peer_tls_mode(&self) -> TlsMode {
        let follows = self.secrets.is_some() && self.cluster_port != 0;
        self.peer_tls.unwrap_or(if follows {
            self.tls_mode()
        } else {
            TlsMode::Off
        })
    }

    /// `--auth`, or its default.
    pub fn auth_mode(&self) -> AuthMode {
        let is_meant = self.secrets.is_some() || self.credential_flags().next().is_some();
        self.auth.unwrap_or(if is_meant {
            AuthMode::Enforce
        } else {
            AuthMode::Off
        })
    }

    /// The file of the cluster key. A node that runs alone needs none.
    pub fn cluster_key_path(&self) -> Option<PathBuf> {
        let file = self.secret_file(
            "--gossip-key-file",
            &self.gossip_key_file,
            secrets::CLUSTER_KEY,
        );
        file.filter(|_| self.cluster_port != 0).map(|it| it.path)
    }

    pub(crate) fn admin_hashes_file(&self) -> Option<SecretFile> {
        let file = self.secret_file(
            "--admin-hash-file",
            &self.admin_hash_file,
            secrets::ADMIN_HASHES,
        );
        file.filter(|_| self.auth_mode() != AuthMode::Off)
    }

    /// The issuers of JWTs, if there are any.
    pub(crate) fn jwt(&self, proxies: Proxies) -> Option<kelda_jwt::Config> {
        let or =
            |given: &Option<String>, default: &str| given.as_deref().unwrap_or(default).to_owned();
        let account_dir = self.kubernetes_account_dir.clone();
        let kubernetes = self.kubernetes_auth.then(|| kelda_jwt::Kubernetes {
            audience: or(&self.kubernetes_audience, "kelda"),
            account_dir: account_dir.unwrap_or_else(|| kelda_jwt::ACCOUNT_DIR.into()),
            api_server: kelda_jwt::api_server_of_pod(),
        });
        (self.kubernetes_auth || !self.oidc_issuer.is_empty()).then(|| kelda_jwt::Config {
            oidc_issuers: self.oidc_issuer.clone(),
            oidc_audience: or(&self.oidc_audience, ""),
            oidc_groups_claim: or(&self.oidc_groups_claim, "groups"),
            oidc_ca_file: self.oidc_ca_file.clone(),
            proxies,
            kubernetes,
            cache_dir: (!self.ephemeral).then(|| self.first_dir().to_owned()),
        })
    }

    /// The file that a flag names, or else the one of this name in `--secrets`.
    pub(super) fn secret_file(
        &self,
        flag: &'static str,
        given: &Option<PathBuf>,
        name: &str,
    ) -> Option<SecretFile> {
        let (flag, path) = match given {
            Some(path) => (flag, path.clone()),
            None => ("--secrets", self.secrets.as_ref()?.join(name)),
        };
        Some(SecretFile { path, flag })
    }

    fn has_certificate(&self) -> bool {
        self.secrets.is_some() || self.tls_cert_file.is_some()
    }

    fn credential_flags(&self) -> impl Iterator<Item = &'static str> {
        those([
            (self.admin_hash_file.is_some(), "--admin-hash-file"),
            (self.tls_client_ca_file.is_some(), "--tls-client-ca-file"),
            (!self.oidc_issuer.is_empty(), "--oidc-issuer"),
            (self.kubernetes_auth, "--kubernetes-auth"),
        ])
    }

    pub(super) fn check_security(&self, require: &mut impl FnMut(bool, &str)) {
        self.check_paths(require);
        self.check_exposure(require);
        self.check_tls(require);
        self.check_issuers(require);
        for flag in self.credential_flags() {
            require(
                self.auth_mode() != AuthMode::Off,
                &format!("{flag} has no effect with --auth off: remove one of them"),
            );
        }
        require(
            self.auth_stale_timeout.is_zero() || self.auth_stale_timeout >= STALE_TIMEOUT_MIN,
            "--auth-stale-timeout must be at least 5s, or 0 for no limit",
        );
    }

    /// Any later error would repeat the path.
    fn check_paths(&self, require: &mut impl FnMut(bool, &str)) {
        for (flag, path) in [
            ("--secrets", &self.secrets),
            ("--tls-cert-file", &self.tls_cert_file),
            ("--tls-key-file", &self.tls_key_file),
            ("--tls-client-ca-file", &self.tls_client_ca_file),
            ("--tls-client-crl-file", &self.tls_client_crl_file),
            ("--admin-hash-file", &self.admin_hash_file),
            ("--gossip-key-file", &self.gossip_key_file),
        ] {
            require(
                !path.as_deref().is_some_and(is_pasted_secret),
                &format!("{flag} seems to have the content of a file: give its path instead"),
            );
        }
    }

    fn check_exposure(&self, require: &mut impl FnMut(bool, &str)) {
        if self.address.is_loopback() || self.insecure {
            return;
        }
        let (tls, auth) = (self.tls_mode(), self.auth_mode());
        let has_open_peer_port =
            self.cluster_port != 0 && self.peer_tls_mode() != TlsMode::Required;
        let gaps = Vec::from_iter(those([
            (
                tls != TlsMode::Required,
                "tokens and records may travel in the clear without --tls required",
            ),
            (
                auth != AuthMode::Enforce,
                "anybody may call without --auth enforce",
            ),
            (
                has_open_peer_port,
                "calls between nodes are open without --peer-tls required",
            ),
        ]));
        let gap = if (tls, auth) == (TlsMode::Off, AuthMode::Off) && self.secrets.is_none() {
            "there is no TLS and no authentication: use --secrets with a directory from `kelda init`".to_owned()
        } else {
            format!("{}: set that", gaps.join(", and "))
        };
        require(
            gaps.is_empty(),
            &format!(
                "--address is not loopback, and {gap}, or add --insecure if you trust the network"
            ),
        );
    }

    fn check_tls(&self, require: &mut impl FnMut(bool, &str)) {
        let is_on = self.tls_mode() != TlsMode::Off;
        require(
            self.secrets.is_some() || self.tls_cert_file.is_some() == self.tls_key_file.is_some(),
            "--tls-cert-file and --tls-key-file need each other; both may name the same file",
        );
        require(
            !is_on || self.has_certificate(),
            "--tls needs a certificate: add --secrets, or --tls-cert-file and --tls-key-file",
        );
        for flag in those([
            (self.tls_cert_file.is_some(), "--tls-cert-file"),
            (self.tls_key_file.is_some(), "--tls-key-file"),
            (self.tls_client_ca_file.is_some(), "--tls-client-ca-file"),
        ]) {
            require(
                is_on,
                &format!(
                    "{flag} has no effect without TLS, which needs a certificate and a --tls other than off"
                ),
            );
        }
        require(
            self.tls_client_crl_file.is_none() || self.client_ca_file().is_some(),
            "--tls-client-crl-file has no effect without client certificates, which need TLS, authentication, and --secrets or --tls-client-ca-file",
        );
        if self.peer_tls_mode() != TlsMode::Off {
            require(
                self.cluster_port != 0,
                "--peer-tls needs a --cluster-port other than 0",
            );
            require(
                self.secrets.is_some() || self.gossip_key_file.is_some(),
                "--peer-tls needs the cluster key: add --secrets or --gossip-key-file",
            );
        }
    }

    fn check_issuers(&self, require: &mut impl FnMut(bool, &str)) {
        for issuer in &self.oidc_issuer {
            if let Err(error) = kelda_jwt::check_issuer(issuer) {
                require(false, &error.to_string());
            }
        }
        // The issuer of the cluster has --kubernetes-audience. Only the pod's token tells which one that is, so the verifier checks it.
        let of_cluster = usize::from(self.kubernetes_auth);
        require(
            self.oidc_issuer.len() <= of_cluster || self.oidc_audience.is_some(),
            "--oidc-issuer needs --oidc-audience, or tokens for any other application would pass",
        );
        for (flag, name) in [
            ("--oidc-audience", &self.oidc_audience),
            ("--oidc-groups-claim", &self.oidc_groups_claim),
            ("--kubernetes-audience", &self.kubernetes_audience),
        ] {
            require(
                name.as_deref() != Some(""),
                &format!("{flag} must not be empty"),
            );
        }
        for flag in those([
            (self.oidc_audience.is_some(), "--oidc-audience"),
            (self.oidc_groups_claim.is_some(), "--oidc-groups-claim"),
            (self.oidc_ca_file.is_some(), "--oidc-ca-file"),
        ]) {
            require(
                !self.oidc_issuer.is_empty(),
                &format!("{flag} needs --oidc-issuer"),
            );
        }
        for flag in those([
            (self.kubernetes_audience.is_some(), "--kubernetes-audience"),
            (
                self.kubernetes_account_dir.is_some(),
                "--kubernetes-account-dir",
            ),
        ]) {
            require(
                self.kubernetes_auth,
                &format!("{flag} needs --kubernetes-auth"),
            );
        }
    }
}

/// Whether it is PEM, a cluster key or a token, and names no file.
fn is_pasted_secret(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let is_key = |word: &str| Key::parse(word.trim_start_matches("kelda_")).is_some();
    (text.contains("-----BEGIN") || text.split_whitespace().any(is_key)) && !path.exists()
}

/// The texts whose conditions hold.
fn those<const N: usize>(texts: [(bool, &'static str); N]) -> impl Iterator<Item = &'static str> {
    texts
        .into_iter()
        .filter_map(|(holds, text)| holds.then_some(text))
}
