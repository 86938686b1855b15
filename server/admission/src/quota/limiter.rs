//! Decides whether a use is within this node's shares of the quotas.

use std::{
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_proto::v1::ErrorReason;
use kelda_telemetry::Metrics;
use kelda_types::{
    access::Principal,
    lock::Locked as _,
    quota::{Key, Kind, Subject},
};
use tokio::time::Instant;

use super::accounts::{Account, Accounts};
use crate::{bucket::Bucket, reply::Reply};

/// Shortest and longest wait that a client is told: the first keeps it from spinning, the second lets it notice a quota that
/// was raised.
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Up to so much is added to a wait at random. Otherwise all that wait would come back together, and the same one would
/// always be first. It costs no throughput, since a bucket holds a second.
const JITTER_MS: u64 = 250;

/// See the module.
#[derive(Debug, Default)]
pub struct Limiter {
    is_active: AtomicBool,
    limits_calls: AtomicBool,
    scopes: Mutex<Scopes>,
}

#[derive(Debug, Default)]
struct Scopes {
    node: Accounts<()>,
    addresses: Accounts<IpAddr>,
    topics: Accounts<String>,
    principals: Accounts<Principal>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Node,
    Address,
    Topic,
    Principal,
}

/// What a client uses.
#[derive(Clone, Copy, Debug)]
pub struct Usage<'a> {
    /// Where the client is; `None` for a call that came by no connection.
    pub site: Option<IpAddr>,
    /// The caller, if it has credentials.
    pub principal: Option<&'a Principal>,
    /// A topic that exists.
    pub topic: Option<&'a str>,
    /// How much of each kind; 0 asks only whether there is any left.
    pub amounts: &'a [(Kind, u64)],
    /// Whether the layer has counted the request for all but its topic.
    pub has_passed_layer: bool,
}

/// A quota is used up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the quota of {key} is used up on this node: try again in {} ms, or raise the quota", retry_after.as_millis())]
pub struct Exceeded {
    /// Whose, and of which kind. It has a name also if the quota is that of each address or topic.
    pub key: Key,
    /// When there is some again, unless others take it.
    pub retry_after: Duration,
}

impl Limiter {
    /// Whether there is any quota.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Whether the node, an address or a principal has a quota of requests.
    pub(super) fn limits_calls(&self) -> bool {
        self.limits_calls.load(Relaxed)
    }

    /// Replaces all rates, which are per second and above 0.
    pub fn set_rates(&self, rates: Vec<(Key, f64)>) {
        let is_active = !rates.is_empty();
        let limits_calls = rates.iter().any(|(key, _)| {
            key.kind == Kind::Requests && !matches!(key.subject, Subject::Topic(_))
        });
        let (mut node, mut addresses, mut topics) = (Vec::new(), Vec::new(), Vec::new());
        let mut principals = Vec::new();
        for (Key { subject, kind }, rate) in rates {
            match subject {
                Subject::Node => node.push((None, kind, rate)),
                Subject::Address(site) => addresses.push((site, kind, rate)),
                Subject::Topic(topic) => topics.push((topic, kind, rate)),
                Subject::Principal(name) => principals.push((name, kind, rate)),
            }
        }
        let (mut scopes, now) = (self.scopes.locked(), Instant::now());
        scopes.node.set_rates(node, now);
        scopes.addresses.set_rates(addresses, now);
        scopes.topics.set_rates(topics, now);
        scopes.principals.set_rates(principals, now);
        self.is_active.store(is_active, Relaxed);
        self.limits_calls.store(limits_calls, Relaxed);
    }

    /// Counts a use, if none of its quotas is used up.
    ///
    /// # Errors
    /// The quota with the longest wait; nothing is counted then.
    pub fn admit(&self, usage: &Usage<'_>) -> Result<(), Exceeded> {
        // The clock first: all workers wait for the lock.
        let (now, mut scopes) = (Instant::now(), self.scopes.locked());
        let mut accounts = scopes.accounts(usage, now);
        let mut longest = None;
        usage.each_bucket(&mut accounts, |scope, (kind, amount), bucket| {
            longest = longest.max(bucket.wait_for(amount, now).map(|wait| (wait, scope, kind)));
        });
        let Some((wait, scope, kind)) = longest else {
            usage.each_bucket(&mut accounts, |_, (_, amount), it| it.take(amount, now));
            return Ok(());
        };
        drop(scopes);
        let jitter = Duration::from_millis(RandomState::new().hash_one(0_u8) % JITTER_MS);
        let subject = match scope {
            Scope::Node => Subject::Node,
            Scope::Address => Subject::Address(usage.site),
            Scope::Topic => Subject::Topic(usage.topic.map(str::to_owned)),
            Scope::Principal => Subject::Principal(usage.principal.cloned()),
        };
        Err(Exceeded {
            key: Key { subject, kind },
            retry_after: wait.saturating_add(RETRY_MIN + jitter).min(RETRY_MAX),
        })
    }

    /// Counts a use in place of the estimate with which it was admitted.
    pub fn correct(&self, usage: &Usage<'_>, estimate: impl Fn(Kind) -> u64) {
        let (now, mut scopes) = (Instant::now(), self.scopes.locked());
        let mut accounts = scopes.accounts(usage, now);
        usage.each_bucket(&mut accounts, |_, (kind, amount), bucket| {
            bucket.correct(estimate(kind), amount, now);
        });
    }

    /// The lowest rate that limits a use, rounded up.
    pub fn lowest_rate(&self, usage: &Usage<'_>) -> Option<u64> {
        let (now, mut scopes) = (Instant::now(), self.scopes.locked());
        let mut lowest = f64::INFINITY;
        usage.each_bucket(&mut scopes.accounts(usage, now), |_, _, bucket| {
            lowest = lowest.min(bucket.per_second());
        });
        lowest.is_finite().then(|| lowest.ceil() as u64)
    }
}

type Concerned<'a> = [(Scope, Option<&'a mut Account>); 4];

impl Scopes {
    fn accounts(&mut self, usage: &Usage<'_>, now: Instant) -> Concerned<'_> {
        let address = usage.site.and_then(|site| self.addresses.of(&site, now));
        let topic = usage.topic.and_then(|topic| self.topics.of(topic, now));
        let principal = usage.principal.and_then(|it| self.principals.of(it, now));
        [
            (Scope::Node, self.node.of(&(), now)),
            (Scope::Address, address),
            (Scope::Topic, topic),
            (Scope::Principal, principal),
        ]
    }
}

impl Usage<'_> {
    /// Visits the buckets that it goes into, each with its amount.
    fn each_bucket(
        &self,
        accounts: &mut Concerned<'_>,
        mut visit: impl FnMut(Scope, (Kind, u64), &mut Bucket),
    ) {
        for (scope, account) in accounts {
            let Some(account) = account else { continue };
            for &(kind, amount) in self.amounts {
                let is_counted =
                    self.has_passed_layer && kind == Kind::Requests && *scope != Scope::Topic;
                if !is_counted && let Some(bucket) = &mut account[kind as usize] {
                    visit(*scope, (kind, amount), bucket);
                }
            }
        }
    }
}

impl Exceeded {
    /// What the client is told.
    pub fn reply(&self) -> Reply {
        Reply::new(ErrorReason::QuotaExceeded, self.to_string())
            .with("subject", &self.key.subject)
            .with("kind", &self.key.kind.name())
            .with_quota(self.key.to_string())
            .with_retry_after(self.retry_after)
    }

    /// Counts that a call was refused for it.
    pub fn count_refusal(&self, metrics: &Metrics) {
        let Key { subject, kind } = &self.key;
        metrics.limits().refused(subject.scope(), kind.name());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn set(limiter: &Limiter, rates: &[(&str, f64)]) {
        let key = |subject: &str| Key {
            subject: subject.parse().unwrap(),
            kind: Kind::Requests,
        };
        limiter.set_rates(rates.iter().map(|it| (key(it.0), it.1)).collect());
    }

    fn request(topic: &str) -> Usage<'_> {
        Usage {
            site: Some([10, 0, 0, 1].into()),
            principal: None,
            topic: Some(topic),
            amounts: &[(Kind::Requests, 1)],
            has_passed_layer: false,
        }
    }

    /// How many of a hundred are admitted.
    fn admitted(limiter: &Limiter, usage: Usage<'_>) -> usize {
        (0..100).filter(|_| limiter.admit(&usage).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_overrides_the_quota_of_each_and_a_refusal_takes_from_no_quota() {
        let limiter = Limiter::default();
        set(
            &limiter,
            &[("topic", 2.0), ("topic/b", 5.0), ("node", 10.0)],
        );
        let counts = ["a", "b", "c", "d"].map(|topic| admitted(&limiter, request(topic)));
        assert_eq!(counts, [2, 5, 2, 1]);
        assert_eq!(limiter.lowest_rate(&request("b")), Some(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_principal_over_its_quota_takes_nothing_from_the_others() {
        let limiter = Limiter::default();
        set(
            &limiter,
            &[("principal", 2.0), ("principal/b", 5.0), ("node", 20.0)],
        );
        let counts = [Some("a"), Some("token:b"), Some("cert:b"), None].map(|name| {
            let principal = name.map(|it| Principal::parse(it).unwrap());
            admitted(
                &limiter,
                Usage {
                    principal: principal.as_ref(),
                    ..request("t")
                },
            )
        });
        assert_eq!(counts, [2, 5, 2, 11]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_the_layer_has_counted_counts_only_for_its_topic() {
        let limiter = Limiter::default();
        set(&limiter, &[("topic", 5.0), ("address", 1.0), ("node", 1.0)]);
        let usage = Usage {
            has_passed_layer: true,
            ..request("a")
        };
        assert_eq!(admitted(&limiter, usage), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn use_outlasts_changes_of_other_quotas_but_not_its_own_quota() {
        let limiter = Limiter::default();
        set(&limiter, &[("topic", 2.0)]);
        assert_eq!(admitted(&limiter, request("a")), 2);
        set(&limiter, &[("topic", 2.0), ("node", 50.0)]);
        assert_eq!(admitted(&limiter, request("a")), 0);
        set(&limiter, &[("node", 50.0)]);
        set(&limiter, &[("topic", 2.0)]);
        assert_eq!(admitted(&limiter, request("a")), 2);
        set(&limiter, &[]);
        assert!(!limiter.is_active());
    }

    #[tokio::test(start_paused = true)]
    async fn the_refused_are_told_different_times_that_suffice_for_all_quotas() {
        let limiter = Limiter::default();
        set(
            &limiter,
            &[("node", 0.5), ("address", 0.125), ("topic", 0.5)],
        );
        assert_eq!(admitted(&limiter, request("a")), 1);
        let refusal = || limiter.admit(&request("a")).unwrap_err();
        assert_eq!(refusal().key.to_string(), "address/10.0.0.1:requests");
        let waits: BTreeSet<_> = (0..100).map(|_| refusal().retry_after).collect();
        assert!(waits.len() > 10 && waits.iter().all(|wait| wait.as_secs() == 7));
        tokio::time::advance(*waits.first().unwrap()).await;
        assert_eq!(admitted(&limiter, request("a")), 1);
    }
}
