//! The names of callers. Each source of credentials has its own namespace, so that none can speak for another.

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

use super::{Invalid, ensure};

/// Longest name of a principal, with its source.
pub const PRINCIPAL_BYTES_MAX: usize = 512;
const BOOTSTRAP_ADMIN: &str = "bootstrap:admin";

/// A caller or a group of callers, such as `token:app`. The constructors fail for a name that is empty, too long, or has
/// control characters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

/// A caller with its groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The caller.
    pub principal: Principal,
    /// Their grants apply to it, too.
    pub groups: Vec<Principal>,
}

impl Identity {
    /// Reads full names. It leaves out a group that is not valid.
    pub fn parse(principal: &str, groups: &[String]) -> Option<Self> {
        let groups = groups.iter().filter_map(|it| Principal::parse(it).ok());
        Some(Self {
            principal: Principal::parse(principal).ok()?,
            groups: groups.collect(),
        })
    }
}

impl Principal {
    /// The name of [`Principal::anonymous`].
    pub const ANONYMOUS: &str = "anonymous";

    /// A caller without credentials. Its grants apply to every caller.
    pub fn anonymous() -> Self {
        Self(Self::ANONYMOUS.into())
    }

    /// The administrator of the secrets directory, who may do everything.
    pub fn bootstrap_admin() -> Self {
        Self(BOOTSTRAP_ADMIN.into())
    }

    /// The bearer of a token, from `NAME` or `token:NAME`.
    pub fn token(name: &str) -> Result<Self, Invalid> {
        ensure(
            name != Self::ANONYMOUS,
            "anonymous stands for every caller, and has no tokens",
        )?;
        Self::of_token("token", name.strip_prefix("token:").unwrap_or(name))
    }

    /// A group of bearers, from `NAME` or `token-group:NAME`.
    pub fn token_group(name: &str) -> Result<Self, Invalid> {
        Self::of_token(
            "token-group",
            name.strip_prefix("token-group:").unwrap_or(name),
        )
    }

    /// The subject of a client certificate.
    pub fn cert(name: &str) -> Result<Self, Invalid> {
        Self::new("cert", name)
    }

    /// An organization in a client certificate.
    pub fn cert_group(organization: &str) -> Result<Self, Invalid> {
        Self::new("cert-group", organization)
    }

    /// The subject of a JWT.
    pub fn oidc(issuer: &str, subject: &str) -> Result<Self, Invalid> {
        Self::of_issuer("oidc", issuer, subject)
    }

    /// A group in a JWT.
    pub fn oidc_group(issuer: &str, group: &str) -> Result<Self, Invalid> {
        Self::of_issuer("oidc-group", issuer, group)
    }

    /// A Kubernetes service account.
    pub fn k8s(namespace: &str, name: &str) -> Result<Self, Invalid> {
        check_kubernetes_name(namespace)?;
        check_kubernetes_name(name)?;
        Self::new("k8s", &format!("{namespace}/{name}"))
    }

    /// The service accounts of a namespace.
    pub fn k8s_group(namespace: &str) -> Result<Self, Invalid> {
        check_kubernetes_name(namespace)?;
        Self::new("k8s-group", namespace)
    }

    /// Reads a full name. A name without a colon stands for `token:NAME`.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        Self::parse_with_issuers(text, &[])
    }

    /// As [`Principal::parse`], but the name may leave out the OIDC issuer if there is only one, and gets the spelling that
    /// `issuers` has.
    pub fn parse_with_issuers(text: &str, issuers: &[String]) -> Result<Self, Invalid> {
        if [Self::ANONYMOUS, BOOTSTRAP_ADMIN].contains(&text) {
            return Ok(Self(text.into()));
        }
        let (source, name) = text.split_once(':').unwrap_or(("token", text));
        match source {
            "token" | "token-group" => Self::of_token(source, name),
            "cert" | "cert-group" => Self::new(source, name),
            "oidc" | "oidc-group" => match (name.split_once('#'), issuers) {
                (Some((issuer, name)), _) if issuer.contains("://") => {
                    let known = find_issuer(issuers.iter(), issuer, |it| it.as_str());
                    Self::of_issuer(source, known.map_or(issuer, String::as_str), name)
                }
                (_, [issuer]) => Self::of_issuer(source, issuer, name),
                _ => Err(Invalid(
                    "name the OIDC issuer, as in oidc:https://login.example.com#SUBJECT",
                )),
            },
            "k8s" => {
                let (namespace, name) = name.split_once('/').unwrap_or_default();
                Self::k8s(namespace, name)
            }
            "k8s-group" => Self::k8s_group(name),
            _ => Err(Invalid(
                "a principal starts with token:, cert:, oidc: or k8s:, and a group with token-group:, cert-group:, oidc-group: or k8s-group:",
            )),
        }
    }

    /// The full name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it is [`Principal::anonymous`].
    pub fn is_anonymous(&self) -> bool {
        self.as_str() == Self::ANONYMOUS
    }

    /// Whether it is [`Principal::bootstrap_admin`].
    pub fn is_bootstrap_admin(&self) -> bool {
        self.as_str() == BOOTSTRAP_ADMIN
    }

    /// Whether it is a group of principals.
    pub fn is_group(&self) -> bool {
        let source = self.0.split_once(':');
        source.is_some_and(|(source, _)| source.ends_with("-group"))
    }

    fn of_token(source: &str, name: &str) -> Result<Self, Invalid> {
        ensure(
            !name.contains([':', '*', ' ', ',']),
            "the name of a token's principal or group cannot contain ':', '*', ',' or spaces",
        )?;
        // Names are stored, listed and audited in the clear. A pasted secret may have lost or gained characters.
        let is_secret = |it: &str| it.bytes().take_while(u8::is_ascii_hexdigit).count() >= 48;
        ensure(
            !name.split("kelda_").skip(1).any(is_secret),
            "this is the secret of a token, not a name",
        )?;
        Self::new(source, name)
    }

    fn of_issuer(source: &str, issuer: &str, name: &str) -> Result<Self, Invalid> {
        ensure(
            issuer.contains("://") && !issuer.contains('#'),
            "an OIDC issuer must be a URL without '#'",
        )?;
        ensure(!name.is_empty(), "a principal must have a name")?;
        Self::new(source, &format!("{issuer}#{name}"))
    }

    fn new(source: &str, name: &str) -> Result<Self, Invalid> {
        ensure(!name.is_empty(), "a principal must have a name")?;
        ensure(
            source.len() + 1 + name.len() <= PRINCIPAL_BYTES_MAX,
            "a principal must have at most 512 bytes",
        )?;
        ensure(
            !name.contains(char::is_control),
            "a principal cannot contain control characters",
        )?;
        Ok(Self(format!("{source}:{name}").into()))
    }
}

/// The issuer that has this URL, or otherwise the first that only spells it differently.
pub fn find_issuer<'a, T>(
    mut issuers: impl Iterator<Item = &'a T> + Clone,
    url: &str,
    url_of: impl Fn(&'a T) -> &'a str,
) -> Option<&'a T> {
    let exact = issuers.clone().find(|it| url_of(it) == url);
    exact.or_else(|| issuers.find(|it| is_same_issuer(url_of(it), url)))
}

/// Whether two URLs lead to the same discovery document.
pub fn is_same_issuer(one: &str, other: &str) -> bool {
    url_parts(one) == url_parts(other)
}

/// Scheme, host, port and path, without case, final dots, default ports and final slashes where these have no meaning.
fn url_parts(url: &str) -> (String, String, &str, &str) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let scheme = scheme.to_ascii_lowercase();
    let with_port = authority.rsplit_once(':').filter(|it| !it.1.contains(']'));
    let (host, port) = match (with_port, scheme.as_str()) {
        (Some(parts), _) => parts,
        (None, "http") => (authority, "80"),
        (None, _) => (authority, "443"),
    };
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    (scheme, host, port, path.trim_end_matches('/'))
}

fn check_kubernetes_name(name: &str) -> Result<(), Invalid> {
    ensure(
        !name.is_empty() && !name.contains(['/', ':', '*']),
        "write k8s:NAMESPACE/NAME for a service account, or k8s-group:NAMESPACE for all of a namespace",
    )
}

impl FromStr for Principal {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        Self::parse(text)
    }
}

impl Borrow<str> for Principal {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Identity {
    /// A caller without credentials.
    pub fn anonymous() -> Self {
        Principal::anonymous().into()
    }
}

/// Without groups.
impl From<Principal> for Identity {
    fn from(principal: Principal) -> Self {
        Self {
            principal,
            groups: Vec::new(),
        }
    }
}
