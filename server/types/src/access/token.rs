//! Bearer tokens, without their secrets.

use std::{fmt, str::FromStr, sync::Arc};

use kelda_proto::v1;

use super::{Identity, Invalid, Principal, ensure};

/// Most groups of a token.
pub const TOKEN_GROUPS_MAX: usize = 16;
/// Longest description of a token.
pub const DESCRIPTION_BYTES_MAX: usize = 256;
/// Two keys of SHA-256, and two of SHA-512.
pub const SCRAM_KEYS_BYTES: usize = 2 * (32 + 64);

/// A bearer token. Its times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// SHA-256 of its secret.
    pub sha256: [u8; 32],
    /// `None` if it was created before all nodes supported SCRAM.
    pub scram_keys: Option<ScramKeys>,
    /// Its bearer.
    pub identity: Arc<Identity>,
    /// Free text.
    pub description: String,
    /// When it was created.
    pub create_time_ms: i64,
    /// The first moment at which it is not valid.
    pub expire_time_ms: i64,
    /// When it was revoked. A revocation holds whatever the clock says.
    pub revoke_time_ms: Option<i64>,
}

/// Verifies SCRAM logins, as `HashedToken.scram_keys` says. `Debug` hides it, since its holder can pose as the cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramKeys(pub [u8; SCRAM_KEYS_BYTES]);

/// The first 8 bytes of a token's hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(pub u64);

impl Token {
    /// Its id.
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.sha256)
    }

    /// Whether it is neither revoked nor expired.
    pub fn is_valid(&self, now_ms: i64) -> bool {
        self.revoke_time_ms.is_none() && now_ms < self.expire_time_ms
    }

    /// Checks a description.
    ///
    /// # Errors
    /// If it is too long.
    pub fn check_description(description: &str) -> Result<(), Invalid> {
        ensure(
            description.len() <= DESCRIPTION_BYTES_MAX,
            "a description must have at most 256 bytes",
        )
    }

    /// Reads the groups of a token, sorted and each once.
    ///
    /// # Errors
    /// If there are too many, or one is no `token-group`.
    pub fn parse_groups(names: &[String]) -> Result<Vec<Principal>, Invalid> {
        ensure(
            names.len() <= TOKEN_GROUPS_MAX,
            "a token can have at most 16 groups",
        )?;
        let groups = names.iter().map(|name| Principal::token_group(name));
        let mut groups = groups.collect::<Result<Vec<_>, _>>()?;
        groups.sort();
        groups.dedup();
        Ok(groups)
    }
}

impl TryFrom<&v1::HashedToken> for Token {
    type Error = Invalid;

    fn try_from(hashed: &v1::HashedToken) -> Result<Self, Invalid> {
        let token = hashed
            .token
            .as_ref()
            .ok_or(Invalid("a hash must come with its token"))?;
        let sha256 =
            <[u8; 32]>::try_from(&*hashed.sha256).map_err(|_| Invalid("a SHA-256 has 32 bytes"))?;
        ensure(
            token.id.parse() == Ok(TokenId::of(&sha256)),
            "the id of a token must be the start of its hash",
        )?;
        Self::check_description(&token.description)?;
        let scram_keys = (*hashed.scram_keys).try_into().ok().map(ScramKeys);
        ensure(
            scram_keys.is_some() || hashed.scram_keys.is_empty(),
            "the SCRAM keys of a token have 192 bytes",
        )?;
        Ok(Self {
            sha256,
            scram_keys,
            identity: Arc::new(Identity {
                principal: Principal::token(&token.principal)?,
                groups: Self::parse_groups(&token.groups)?,
            }),
            description: token.description.clone(),
            create_time_ms: token.create_time_ms,
            expire_time_ms: token.expire_time_ms,
            revoke_time_ms: token.revoke_time_ms,
        })
    }
}

impl From<&Token> for v1::Token {
    fn from(token: &Token) -> Self {
        let Identity { principal, groups } = &*token.identity;
        Self {
            id: token.id().to_string(),
            principal: principal.to_string(),
            groups: groups.iter().map(Principal::to_string).collect(),
            description: token.description.clone(),
            create_time_ms: token.create_time_ms,
            expire_time_ms: token.expire_time_ms,
            revoke_time_ms: token.revoke_time_ms,
        }
    }
}

impl From<&Token> for v1::HashedToken {
    fn from(token: &Token) -> Self {
        let scram_keys = token.scram_keys.as_ref().map(|it| it.0.to_vec());
        Self {
            token: Some(token.into()),
            sha256: token.sha256.to_vec().into(),
            scram_keys: scram_keys.unwrap_or_default().into(),
        }
    }
}

impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramKeys")
    }
}

impl TokenId {
    /// The id of the token with this hash.
    pub fn of(sha256: &[u8; 32]) -> Self {
        Self(u64::from_be_bytes(std::array::from_fn(|at| sha256[at])))
    }
}

impl FromStr for TokenId {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match u64::from_str_radix(text, 16) {
            Ok(id) if text.len() == 16 && !text.starts_with('+') => Ok(Self(id)),
            _ => Err(Invalid("the id of a token has 16 hexadecimal digits")),
        }
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
