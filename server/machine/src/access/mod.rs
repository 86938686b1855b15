//! The tokens and grants of a cluster: a part of the catalog.
//!
//! Every change is all or nothing, and safe to repeat. `grants.rs` decides what a caller may do, `tokens.rs` which tokens
//! are forgotten, and `rows.rs` stores both.

mod grants;
mod rows;
#[cfg(test)]
mod tests;
mod tokens;

use std::sync::Arc;

use kelda_proto::v1;
use kelda_types::access::{Grant, Invalid, Token, TokenId};

use crate::catalog::{Change, Rejection, limited};
use grants::Grants;
use rows::Key;
use tokens::Tokens;

pub use rows::{GRANT_ROW, TOKEN_ROW};

/// Most tokens of a cluster. Expired and revoked ones make room for new ones.
pub const TOKENS_MAX: usize = 10_000;
/// Most bytes in the principals, groups and descriptions of all tokens.
pub const TOKENS_BYTES_MAX: usize = 4 << 20;
/// Most grants of a cluster.
pub const GRANTS_MAX: usize = 50_000;
/// Most bytes in the principals and names of all grants.
pub const GRANTS_BYTES_MAX: usize = 8 << 20;

/// Tokens and grants. A clone shares them with the original.
#[derive(Clone, Debug, Default)]
pub struct Access {
    tokens: Tokens,
    grants: Grants,
    version: u64,
    /// The rows that the last change touched. Not stored.
    changed: Arc<[Key]>,
}

impl Access {
    /// Counts the changes of tokens and grants.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Adds tokens and grants. A token that exists only takes over a revocation.
    ///
    /// # Errors
    /// If one is not valid, or a limit is reached.
    pub fn add(&mut self, added: &v1::AccessExport, time_ms: i64) -> Result<Change, Rejection> {
        let mut next = self.clone();
        let mut changed = next.insert(&added.tokens, &added.grants)?;
        changed.extend(next.tokens.make_room(time_ms).into_iter().map(Key::Token));
        next.check_limits()?;
        *self = next;
        Ok(self.finish(changed))
    }

    /// Revokes the tokens with these ids.
    pub fn revoke(&mut self, ids: &[u64], time_ms: i64) -> Change {
        let ids = ids.iter().copied().map(TokenId);
        let revoked = ids.filter(|id| self.tokens.revoke(*id, time_ms));
        let changed = revoked.map(Key::Token).collect();
        self.finish(changed)
    }

    /// Removes grants.
    ///
    /// # Errors
    /// If one is not valid.
    pub fn remove(&mut self, grants: &[v1::Grant]) -> Result<Change, Rejection> {
        let grants = grants.iter().map(Grant::try_from);
        let mut grants = grants.collect::<Result<Vec<_>, _>>().map_err(malformed)?;
        grants.retain(|grant| self.grants.set(grant, false));
        Ok(self.finish(grants.into_iter().map(Key::Grant).collect()))
    }

    pub(crate) fn restore(
        tokens: &[v1::HashedToken],
        grants: &[v1::Grant],
        version: u64,
    ) -> Result<Self, Rejection> {
        let mut access = Self {
            version,
            ..Self::default()
        };
        access.insert(tokens, grants)?;
        access.check_limits().map(|()| access)
    }

    fn insert(
        &mut self,
        tokens: &[v1::HashedToken],
        grants: &[v1::Grant],
    ) -> Result<Vec<Key>, Rejection> {
        let mut changed = Vec::new();
        for token in tokens {
            let token = Token::try_from(token).map_err(malformed)?;
            let id = token.id();
            if self.tokens.merge(token)? {
                changed.push(Key::Token(id));
            }
        }
        for grant in grants {
            let grant = Grant::try_from(grant).map_err(malformed)?;
            if self.grants.set(&grant, true) {
                changed.push(Key::Grant(grant));
            }
        }
        Ok(changed)
    }

    fn check_limits(&self) -> Result<(), Rejection> {
        self.tokens.check_limits()?;
        limited(self.grants.count, GRANTS_MAX)?;
        limited(self.grants.bytes, GRANTS_BYTES_MAX)
    }

    fn finish(&mut self, changed: Vec<Key>) -> Change {
        if changed.is_empty() {
            return Change::Unchanged;
        }
        self.version += 1;
        self.changed = changed.into();
        Change::AccessChanged
    }
}

impl PartialEq for Access {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version && self.tokens == other.tokens && self.grants == other.grants
    }
}

fn malformed(invalid: Invalid) -> Rejection {
    Rejection::Malformed(invalid.0)
}
