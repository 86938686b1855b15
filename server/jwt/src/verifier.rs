//! Finds a token's issuer, and remembers the tokens that passed.

use std::{fmt, sync::Arc};

use kelda_outbound::Proxies;
use kelda_types::access::{find_issuer, is_same_issuer};
use tokio::{sync::watch, task::JoinSet};

use crate::{
    Config, ConfigError, Kubernetes, Refusal, Rules, Subjects, Verified,
    accounts::{Accounts, is_of_eks},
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
    accounts: Option<Arc<Accounts>>,
    cache: Arc<Cache>,
    withdrawals: watch::Sender<()>,
}

impl Verifier {
    /// Reads files but calls no issuer, so a node starts while they are down.
    pub fn new(config: &Config) -> Result<Self, ConfigError> {
        let mut urls = config.oidc_issuers.clone();
        urls.sort();
        urls.dedup();
        let accounts = config.kubernetes.as_ref().map(|it| kubernetes(it, config));
        let accounts = accounts.transpose()?;
        // The tokens of the cluster's issuer are those of service accounts, even if it is named here too.
        urls.retain(|url| {
            accounts
                .as_ref()
                .is_none_or(|it| !is_same_issuer(url, &it.api_server.rules.issuer))
        });
        let issuers = urls.iter().map(|url| oidc(url, config).map(Arc::new));
        Ok(Self {
            issuers: issuers.collect::<Result<_, _>>()?,
            accounts: accounts.map(Arc::new),
            cache: Arc::default(),
            withdrawals: watch::Sender::new(()),
        })
    }

    /// Downloads keys until it is dropped. It MUST run, once.
    pub fn run(&self) -> impl Future<Output = ()> + Send + use<> {
        let this = self.clone();
        async move {
            let mut tasks = JoinSet::new();
            let published = this.accounts.iter().flat_map(|it| &it.published);
            for issuer in this.all().chain(published) {
                tasks.spawn(issuer.clone().keep_current(this.withdrawals.clone()));
            }
            tasks.join_all().await;
        }
    }

    /// The bearer of a token that has passed before and is still valid.
    pub fn cached(&self, token: &str, now_ms: i64) -> Option<Verified> {
        self.cache.get(token, now_ms)
    }

    /// Judges a token. If no known key has signed it, waits up to 3 s for each source of keys. Safe to cancel.
    pub async fn verify(&self, token: &str, now_ms: i64) -> Result<Verified, Refusal> {
        let claimed = claimed_issuer(token)?;
        let issuer = find_issuer(self.all(), &claimed, |it| it.rules.issuer.as_str());
        let issuer = issuer.ok_or(UNKNOWN_ISSUER)?;
        let verified = match &self.accounts {
            // Boxed, so that it does not make every call larger.
            Some(it) if Arc::ptr_eq(&it.api_server, issuer) => {
                Box::pin(it.verify(token, now_ms)).await?
            }
            _ => issuer.verify(token, now_ms).await?,
        };
        self.cache.insert(token, verified.clone());
        Ok(verified)
    }

    /// Whether one of its issuers could give a token to the principal with this full name.
    pub fn has_issuer_of(&self, principal: &str) -> bool {
        match principal
            .strip_prefix("oidc:")
            .and_then(|it| it.split_once('#'))
        {
            Some((url, _)) => self
                .issuers
                .iter()
                .any(|it| is_same_issuer(url, &it.rules.issuer)),
            None => principal.starts_with("k8s:") && self.accounts.is_some(),
        }
    }

    /// Changes after a [`Trust`](crate::Trust) has ended.
    pub fn withdrawals(&self) -> watch::Receiver<()> {
        self.withdrawals.subscribe()
    }

    /// One for each URL.
    fn all(&self) -> impl Iterator<Item = &Arc<Issuer>> + Clone {
        let accounts = self.accounts.iter().map(|it| &it.api_server);
        self.issuers.iter().chain(accounts)
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = self.all().map(|it| &it.rules);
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
    discovered(rules, config)
}

fn discovered(rules: Rules, config: &Config) -> Result<Issuer, ConfigError> {
    // Without TLS, a proxy could replace the keys.
    let has_tls = protected_url(&rules.issuer).is_some_and(|it| it.scheme_str() == Some("https"));
    let source = Source::Discovery {
        issuer: rules.issuer.clone(),
        system_roots: kelda_outbound::system_roots(),
        proxies: match has_tls {
            true => config.proxies.clone(),
            false => Proxies::default(),
        },
        ca_file: config.oidc_ca_file.clone(),
    };
    source.check().map_err(|error| ConfigError::CaFile {
        problem: error.to_string(),
    })?;
    Ok(Issuer::new(rules, source, config.cache_dir.as_deref()))
}

fn kubernetes(cluster: &Kubernetes, config: &Config) -> Result<Accounts, ConfigError> {
    let unusable = |error: fetch::Error| ConfigError::Account {
        problem: error.to_string(),
    };
    // Each distribution of Kubernetes names its issuer differently.
    let issuer = fetch::read_pod_token(&cluster.account_dir, |it| claimed_issuer(it).ok());
    let issuer = issuer.map_err(unusable)?;
    let audience = audience(&cluster.audience, "--kubernetes-audience")?;
    let rules = || Rules {
        issuer: issuer.clone(),
        audience: audience.clone(),
        subjects: Subjects::ServiceAccounts,
    };
    let url = protected_url(&format!("{}/openid/v1/jwks", cluster.api_server));
    let source = Source::ApiServer {
        url: url.ok_or(ConfigError::ApiServer)?,
        account_dir: cluster.account_dir.clone(),
    };
    source.check().map_err(unusable)?;
    let mut named = config.oidc_issuers.iter();
    let is_trusted = named.any(|it| is_same_issuer(it, &issuer)) || is_of_eks(&issuer);
    let published =
        (is_trusted && check_issuer(&issuer).is_ok()).then(|| discovered(rules(), config));
    Ok(Accounts {
        api_server: Arc::new(Issuer::new(rules(), source, config.cache_dir.as_deref())),
        published: published.transpose()?.map(Arc::new),
    })
}

fn audience(value: &str, flag: &'static str) -> Result<String, ConfigError> {
    match value {
        "" => Err(ConfigError::Audience { flag }),
        _ => Ok(value.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_principals_of_configured_issuers_have_one() {
        let config = Config {
            oidc_issuers: vec!["https://id.example".to_owned()],
            oidc_audience: "kelda".to_owned(),
            ..Default::default()
        };
        let verifier = Verifier::new(&config).unwrap();
        assert!(verifier.has_issuer_of("oidc:https://id.example#ada"));
        assert!(!verifier.has_issuer_of("oidc:https://old.example#ada"));
        assert!(!verifier.has_issuer_of("k8s:shop/app"));
    }
}
