//! Quotas, as the contract, the configuration and the command line write them.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr},
    str::FromStr,
};

use kelda_proto::v1::{self, QuotaScope};

use crate::access::{Principal, is_same_issuer};

/// Names of the scopes.
pub const SCOPES: [&str; 4] = ["node", "address", "topic", "principal"];
/// The kinds with their names, in the order of [`Kind`].
pub const KINDS: [(Kind, &str); 5] = [
    (Kind::Requests, "requests"),
    (Kind::RecordsIn, "records-in"),
    (Kind::BytesIn, "bytes-in"),
    (Kind::RecordsOut, "records-out"),
    (Kind::BytesOut, "bytes-out"),
];
/// Highest rate: JSON has exact numbers up to here.
const PER_SECOND_MAX: i64 = 1 << 53;

/// A limit on a rate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    /// Which rate.
    pub key: Key,
    /// How much of it is allowed: from 1 to 2^53.
    pub per_second: i64,
}

/// Names a quota; written as `topic/orders:bytes-in`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// Whose use is counted.
    pub subject: Subject,
    /// What is counted.
    pub kind: Kind,
}

/// Whose use a quota counts. Without a name, each address, topic or principal that has no such quota of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// All clients of a node.
    Node,
    /// The clients at a [`site`].
    Address(Option<IpAddr>),
    /// The clients of a topic.
    Topic(Option<String>),
    /// The callers with a principal.
    Principal(Option<Principal>),
}

/// What a quota counts, in the order of the contract's `QuotaKind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Calls, and appends of streams.
    Requests,
    /// Records from producers.
    RecordsIn,
    /// Their payload.
    BytesIn,
    /// Records to consumers.
    RecordsOut,
    /// Their payload.
    BytesOut,
}

/// A field of a quota that is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {rule}")]
pub struct Invalid {
    /// Its path in `kelda.v1.Quota`.
    pub field: &'static str,
    /// How it must be.
    pub rule: &'static str,
}

const fn invalid(field: &'static str, rule: &'static str) -> Invalid {
    Invalid { field, rule }
}

/// What one party can be taken to have: an IPv4 address, or an IPv6 network of 64 bits.
pub fn site(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let network = address.to_bits() >> 64 << 64;
            IpAddr::V6(Ipv6Addr::from_bits(network))
        }
        address => address,
    }
}

impl Quota {
    /// Checks the rate.
    ///
    /// # Errors
    /// If it is out of range.
    pub fn new(key: Key, per_second: i64) -> Result<Self, Invalid> {
        if !(1..=PER_SECOND_MAX).contains(&per_second) {
            return Err(invalid(
                "per_second",
                "must be from 1 to 2^53; to lift a limit, delete its quota",
            ));
        }
        Ok(Self { key, per_second })
    }
}

impl Key {
    /// The key, with the spelling that `issuers` has for the OIDC issuer of its principal.
    #[must_use]
    pub fn with_issuers(&self, issuers: &[String]) -> Self {
        let mut key = self.clone();
        if let Subject::Principal(Some(name)) = &mut key.subject
            && let Ok(respelled) = Principal::parse_with_issuers(name.as_str(), issuers)
        {
            *name = respelled;
        }
        key
    }

    /// Whether the keys differ at most in the spelling of an OIDC issuer.
    pub fn is_like(&self, other: &Self) -> bool {
        let [Some((issuer, name)), Some((other_issuer, other_name))] =
            [self, other].map(|it| it.subject.oidc_parts())
        else {
            return self == other;
        };
        self.kind == other.kind && name == other_name && is_same_issuer(issuer, other_issuer)
    }
}

impl Kind {
    /// Its name.
    pub fn name(self) -> &'static str {
        KINDS[self as usize].1
    }
}

impl Subject {
    /// Name of its scope.
    pub fn scope(&self) -> &'static str {
        let [node, address, topic, principal] = SCOPES;
        match self {
            Self::Node => node,
            Self::Address(_) => address,
            Self::Topic(_) => topic,
            Self::Principal(_) => principal,
        }
    }

    fn new(scope: QuotaScope, name: Option<&str>) -> Result<Self, Invalid> {
        match (scope, name) {
            (QuotaScope::Unspecified, _) => Err(invalid(
                "key.scope",
                "must be node, address, topic or principal",
            )),
            (QuotaScope::Node, None) => Ok(Self::Node),
            (QuotaScope::Node, Some(_)) => Err(invalid(
                "key.name",
                "must be absent: the quota is for each node",
            )),
            (QuotaScope::Address, name) => match name.map(str::parse).transpose() {
                Ok(address) => Ok(Self::Address(address.map(site))),
                Err(_) => Err(invalid("key.name", "must be an IP address without a port")),
            },
            (QuotaScope::Topic, name) => Ok(Self::Topic(name.map(str::to_owned))),
            (QuotaScope::Principal, name) => match name.map(Principal::parse).transpose() {
                Ok(name)
                    if !name
                        .as_ref()
                        .is_some_and(|it| it.is_group() || it.is_anonymous()) =>
                {
                    Ok(Self::Principal(name))
                }
                _ => Err(invalid(
                    "key.name",
                    "must be one principal, as kelda auth whoami shows it",
                )),
            },
        }
    }

    fn oidc_parts(&self) -> Option<(&str, &str)> {
        match self {
            Self::Principal(Some(name)) => name.as_str().strip_prefix("oidc:")?.split_once('#'),
            _ => None,
        }
    }

    fn parts(&self) -> (QuotaScope, Option<String>) {
        match self {
            Self::Node => (QuotaScope::Node, None),
            Self::Address(address) => (QuotaScope::Address, address.map(|it| it.to_string())),
            Self::Topic(topic) => (QuotaScope::Topic, topic.clone()),
            Self::Principal(name) => (
                QuotaScope::Principal,
                name.as_ref().map(Principal::to_string),
            ),
        }
    }
}

impl FromStr for Subject {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.splitn(2, '/');
        let scope = match parts.next() {
            Some("node") => QuotaScope::Node,
            Some("address") => QuotaScope::Address,
            Some("topic") => QuotaScope::Topic,
            Some("principal") => QuotaScope::Principal,
            _ => QuotaScope::Unspecified,
        };
        Self::new(scope, parts.next()).map_err(|_| match scope {
            QuotaScope::Principal => "expected one principal, as kelda auth whoami shows it",
            _ => {
                "expected node, address, address/IP, topic, topic/NAME, principal or principal/NAME"
            }
        })
    }
}

impl FromStr for Kind {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = KINDS.into_iter().find(|(_, name)| *name == text);
        found
            .map(|(kind, _)| kind)
            .ok_or("expected requests, records-in, bytes-in, records-out or bytes-out")
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parts() {
            (_, Some(name)) => write!(f, "{}/{name}", self.scope()),
            (_, None) => f.write_str(self.scope()),
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.subject, self.kind.name())
    }
}

impl TryFrom<&v1::QuotaKey> for Key {
    type Error = Invalid;

    fn try_from(key: &v1::QuotaKey) -> Result<Self, Invalid> {
        let subject = Subject::new(key.scope(), key.name.as_deref())?;
        let found = (1..).zip(KINDS).find(|(number, _)| *number == key.kind);
        let (_, (kind, _)) = found.ok_or(invalid("key.kind", "must be given"))?;
        Ok(Self { subject, kind })
    }
}

impl TryFrom<&v1::Quota> for Quota {
    type Error = Invalid;

    fn try_from(quota: &v1::Quota) -> Result<Self, Invalid> {
        let key = quota.key.as_ref().ok_or(invalid("key", "must be given"))?;
        Self::new(key.try_into()?, quota.per_second)
    }
}

impl From<&Key> for v1::QuotaKey {
    fn from(key: &Key) -> Self {
        let (scope, name) = key.subject.parts();
        Self {
            scope: scope.into(),
            name,
            kind: key.kind as i32 + 1,
        }
    }
}

impl From<&Quota> for v1::Quota {
    fn from(quota: &Quota) -> Self {
        Self {
            key: Some((&quota.key).into()),
            per_second: quota.per_second,
        }
    }
}
