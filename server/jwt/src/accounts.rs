//! The service accounts of Kubernetes. The API server may lack some of the keys, which only the issuer's own URL then has.

use std::sync::Arc;

use crate::{
    Refusal, Verified,
    issuer::Issuer,
    rules::{UNKNOWN_KEY, WRONG_SIGNATURE},
};

const UNKNOWN_TO_API_SERVER: Refusal = Refusal::Invalid(
    "the API server publishes no key for the JWT's key id, and the node trusts no others: if the cluster publishes further keys at the URL of its issuer (iss), add that URL to --oidc-issuer",
);

/// Both sources of keys.
pub(crate) struct Accounts {
    pub(crate) api_server: Arc<Issuer>,
    /// None unless `--oidc-issuer` has that URL, or Amazon owns it. Any other may be a placeholder or a lapsed bucket,
    /// whose new owner could sign for every account.
    pub(crate) published: Option<Arc<Issuer>>,
}

impl Accounts {
    pub(crate) async fn verify(&self, token: &str, now_ms: i64) -> Result<Verified, Refusal> {
        let Some(published) = &self.published else {
            return match self.api_server.verify(token, now_ms).await {
                Err(UNKNOWN_KEY) => Err(UNKNOWN_TO_API_SERVER),
                verdict => verdict,
            };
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
        let second = published.verify(token, now_ms).await;
        match matches!(first, Err(UNKNOWN_KEY)) || !lacks_key(&second) {
            true => second,
            false => first,
        }
    }
}

/// Whether it is `https://oidc.eks.REGION.amazonaws.com/…`, or the same in China.
pub(crate) fn is_of_eks(issuer: &str) -> bool {
    let rest = issuer.strip_prefix("https://oidc.eks.");
    let host = rest.and_then(|it| it.split_once('/')?.0.split_once('.'));
    // A bucket with the name oidc.eks has such hosts too, with `s3` in place of the region or in front of it.
    let is_region = |name: &str| match Vec::from_iter(name.split('-'))[..] {
        [ref words @ .., number] if words.len() >= 2 => {
            let mut letters = words.iter().flat_map(|it| it.bytes());
            letters.all(|it| it.is_ascii_lowercase()) && number.parse::<u8>().is_ok()
        }
        _ => false,
    };
    matches!(host, Some((region, "amazonaws.com" | "amazonaws.com.cn")) if is_region(region))
}

/// Whether other keys could change the verdict.
fn lacks_key(verdict: &Result<Verified, Refusal>) -> bool {
    matches!(
        verdict,
        Err(UNKNOWN_KEY | WRONG_SIGNATURE | Refusal::Unavailable)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hosts_of_eks_need_no_naming() {
        for (host, is_trusted) in [
            ("oidc.eks.eu-west-1.amazonaws.com", true),
            ("oidc.eks.us-gov-east-1.amazonaws.com", true),
            ("oidc.eks.cn-north-1.amazonaws.com.cn", true),
            ("oidc.eks.s3.amazonaws.com", false),
            ("oidc.eks.s3-eu-west-1.amazonaws.com", false),
            ("oidc.eks.s3.eu-west-1.amazonaws.com", false),
            ("oidc.eks.eu-west-1.amazonaws.com.id.example", false),
            ("oidc.eks.eu-west-1.amazonaws.com@id.example", false),
            ("id.example/oidc.eks.eu-west-1.amazonaws.com", false),
            ("kubernetes.default.svc", false),
        ] {
            let issuer = format!("https://{host}/id/A");
            assert_eq!(is_of_eks(&issuer), is_trusted, "{host}");
        }
        assert!(!is_of_eks("http://oidc.eks.eu-west-1.amazonaws.com/id/A"));
    }
}
