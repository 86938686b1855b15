//! The service accounts of Kubernetes. The API server may lack some of the keys, which only the issuer's own URL then has.

use std::sync::Arc;

use crate::{
    Refusal, Verified,
    issuer::Issuer,
    rules::{UNKNOWN_KEY, WRONG_SIGNATURE},
};

const UNKNOWN_TO_API_SERVER: Refusal = Refusal::Invalid(
    "the API server publishes no key for the JWT's key id, and the keys at the issuer's own URL cannot be fetched: see the node's log",
);

/// Both sources of keys.
pub(crate) struct Accounts {
    pub(crate) api_server: Arc<Issuer>,
    /// None if the issuer's name is no URL that may be called.
    pub(crate) published: Option<Arc<Issuer>>,
    /// Whether `--oidc-issuer` has that URL. In many clusters it leads nowhere, so only then is its silence an outage.
    pub(crate) is_named: bool,
}

impl Accounts {
    pub(crate) async fn verify(&self, token: &str, now_ms: i64) -> Result<Verified, Refusal> {
        let Some(published) = &self.published else {
            return self.api_server.verify(token, now_ms).await;
        };
        // No token of a known key waits for a download.
        for source in [&self.api_server, published] {
            let verdict = source.check(token, now_ms);
            if !lacks_key(&verdict) {
                return verdict;
            }
        }
        let first = self.api_server.verify(token, now_ms).await;
        if !lacks_key(&first) {
            return first;
        }
        let leads_nowhere = || !self.is_named && published.is_out_of_reach();
        let second = match leads_nowhere() {
            true => Err(Refusal::Unavailable),
            false => published.verify(token, now_ms).await,
        };
        match (&first, &second) {
            _ if !lacks_key(&second) => second,
            (Err(UNKNOWN_KEY), _) if leads_nowhere() => Err(UNKNOWN_TO_API_SERVER),
            (Err(UNKNOWN_KEY), _) => second,
            _ => first,
        }
    }
}

/// Whether other keys could change the verdict.
fn lacks_key(verdict: &Result<Verified, Refusal>) -> bool {
    matches!(
        verdict,
        Err(UNKNOWN_KEY | WRONG_SIGNATURE | Refusal::Unavailable)
    )
}
