//! Finds a token's issuer, and remembers the tokens that passed.

use std::{fmt, path::Path, sync::Arc};

use rustls::RootCertStore;
use tokio::{sync::watch, task::JoinSet};

use crate::{
    Config, ConfigError, Kubernetes, Refusal, Rules, Subjects, Verified,
    cache::Cache,
    check_issuer, claimed_issuer,
    config::protected_url,
    fetch::{self, Source},
    issuer::Issuer,
    rules::UNKNOWN_ISSUER,
};

/// Verifies the tokens of all issuers that a node trusts. Clones share their keys.
#[derive(Clone)]
pub struct Verifier {
    issuers: Arc<[Arc<Issuer>]>,
    cache: Arc<Cache>,
    withdrawals: watch::Sender<()>,
}

impl Verifier {
    /// Reads files but calls no issuer, so a node starts while they are down.
    pub fn new(config: &Config) -> Result<Self, ConfigError> {
        let mut urls = config.oidc_issuers.clone();
        urls.sort();
        urls.dedup();
        let issuers = urls.iter().map(|url| oidc(url, config));
        let mut issuers = issuers.collect::<Result<Vec<_>, _>>()?;
        if let Some(cluster) = &config.kubernetes {
            let accounts = kubernetes(cluster, config.cache_dir.as_deref())?;
            if urls.contains(&accounts.rules.issuer) {
                let issuer = accounts.rules.issuer;
                return Err(ConfigError::IssuerTwice { issuer });
            }
            issuers.push(accounts);
        }
        Ok(Self {
            issuers: issuers.into_iter().map(Arc::new).collect(),
            cache: Arc::default(),
            withdrawals: watch::Sender::new(()),
        })
    }

    /// Downloads keys until it is dropped. It MUST run, once.
    pub fn run(&self) -> impl Future<Output = ()> + Send + use<> {
        let this = self.clone();
        async move {
            let issuers = this.issuers.iter().cloned();
            let tasks: JoinSet<()> = issuers
                .map(|issuer| issuer.keep_current(this.withdrawals.clone()))
                .collect();
            tasks.join_all().await;
        }
    }

    /// The bearer of a token that has passed before and is still valid.
    pub fn cached(&self, token: &str, now_ms: i64) -> Option<Verified> {
        self.cache.get(token, now_ms)
    }

    /// Judges a token. If no known key has signed it, waits up to 3 s for the issuer's keys. Safe to cancel.
    pub async fn verify(&self, token: &str, now_ms: i64) -> Result<Verified, Refusal> {
        let claimed = claimed_issuer(token)?;
        let issuer = self.issuers.iter().find(|it| it.rules.issuer == claimed);
        let verified = issuer.ok_or(UNKNOWN_ISSUER)?.verify(token, now_ms).await?;
        self.cache.insert(token, verified.clone());
        Ok(verified)
    }

    /// Changes after a [`Trust`](crate::Trust) has ended.
    pub fn withdrawals(&self) -> watch::Receiver<()> {
        self.withdrawals.subscribe()
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = self.issuers.iter().map(|it| &it.rules);
        formatter.debug_list().entries(rules).finish()
    }
}

fn oidc(issuer: &str, config: &Config) -> Result<Issuer, ConfigError> {
    check_issuer(issuer)?;
    let rules = Rules {
        issuer: issuer.to_owned(),
        audience: audience(&config.oidc_audience, "--oidc-audience")?,
        subjects: Subjects::Oidc {
            groups_claim: config.oidc_groups_claim.clone(),
        },
    };
    let mut system_roots = RootCertStore::empty();
    system_roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let source = Source::Discovery {
        issuer: issuer.to_owned(),
        system_roots,
        ca_file: config.oidc_ca_file.clone(),
    };
    source.check().map_err(|error| ConfigError::CaFile {
        problem: error.to_string(),
    })?;
    Ok(Issuer::new(rules, source, config.cache_dir.as_deref()))
}

fn kubernetes(config: &Kubernetes, cache_dir: Option<&Path>) -> Result<Issuer, ConfigError> {
    let unusable = |error: fetch::Error| ConfigError::Account {
        problem: error.to_string(),
    };
    // Each distribution of Kubernetes names its issuer differently.
    let issuer = fetch::read_pod_token(&config.account_dir, |it| claimed_issuer(it).ok());
    let rules = Rules {
        issuer: issuer.map_err(unusable)?,
        audience: audience(&config.audience, "--kubernetes-audience")?,
        subjects: Subjects::ServiceAccounts,
    };
    let url = protected_url(&format!("{}/openid/v1/jwks", config.api_server));
    let source = Source::ApiServer {
        url: url.ok_or(ConfigError::ApiServer)?,
        account_dir: config.account_dir.clone(),
    };
    source.check().map_err(unusable)?;
    Ok(Issuer::new(rules, source, cache_dir))
}

fn audience(value: &str, flag: &'static str) -> Result<String, ConfigError> {
    match value {
        "" => Err(ConfigError::Audience { flag }),
        _ => Ok(value.to_owned()),
    }
}
