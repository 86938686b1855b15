//! The tokens, by id.
//!
//! A token is forgotten only when its room is needed. So its bearer hears why it is refused, a restore does not undo its
//! revocation, and a proposer whose clock is years ahead does not delete all tokens.

use std::{cmp::Reverse, sync::Arc};

use kelda_types::access::{Identity, Principal, Token, TokenId};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::{Access, TOKENS_BYTES_MAX, TOKENS_MAX};
use crate::catalog::{Rejection, limited};

/// The principal of a token, whether it is revoked, its expiry, and its id. Valid tokens sort first at any time.
type Rank = (Principal, bool, Reverse<i64>, TokenId);

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Tokens {
    by_id: RedBlackTreeMapSync<TokenId, Token>,
    /// The tokens that have keys for SCRAM.
    for_scram: RedBlackTreeSetSync<Rank>,
    bytes: usize,
}

impl Access {
    /// The token with this hash. It may be expired or revoked.
    pub fn token(&self, sha256: &[u8; 32]) -> Option<&Token> {
        // The time of this comparison tells at most the hash, from which nobody can find the secret.
        self.token_by_id(TokenId::of(sha256))
            .filter(|token| token.sha256 == *sha256)
    }

    /// The token with this id. An id is public, and proves nothing.
    pub fn token_by_id(&self, id: TokenId) -> Option<&Token> {
        self.tokens.by_id.get(&id)
    }

    /// Goes through the tokens in ascending order of id.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.tokens_from(TokenId(0))
    }

    /// The same, from an id on.
    pub fn tokens_from(&self, first: TokenId) -> impl Iterator<Item = &Token> {
        self.tokens.by_id.range(first..).map(|(_, token)| token)
    }

    /// How a principal could call with its valid tokens, which may have different groups. `None` if it is not the name of tokens.
    pub fn token_identities<'a>(
        &'a self,
        principal: &'a str,
        wall_ms: i64,
    ) -> Option<impl Iterator<Item = &'a Arc<Identity>>> {
        let is_own =
            move |it: &&Token| it.identity.principal.as_str() == principal && it.is_valid(wall_ms);
        let own = self.tokens().filter(is_own).map(|it| &it.identity);
        principal.starts_with("token:").then_some(own)
    }

    /// Whether tokens that were valid at this time may have made room for new ones.
    pub fn may_have_forgotten(&self, wall_ms: i64) -> bool {
        let Tokens { by_id, bytes, .. } = &self.tokens;
        // Tokens leave only a full table, which stays nearly full, and those that have expired first leave first.
        (by_id.size() > TOKENS_MAX / 10 * 9 || *bytes > TOKENS_BYTES_MAX / 10 * 9)
            && self.tokens().all(|it| it.expire_time_ms > wall_ms)
    }

    /// The tokens of a principal that have keys for SCRAM, with the latest expiry first and the revoked ones last.
    pub fn scram_tokens(&self, principal: Principal) -> impl Iterator<Item = &Token> {
        let first = (principal.clone(), false, Reverse(i64::MAX), TokenId(0));
        let ranks = self.tokens.for_scram.range(first..);
        ranks
            .take_while(move |(owner, ..)| *owner == principal)
            .filter_map(|(.., id)| self.token_by_id(*id))
    }
}

impl Tokens {
    /// Returns whether anything has changed.
    pub(super) fn merge(&mut self, token: Token) -> Result<bool, Rejection> {
        let id = token.id();
        match self.by_id.get(&id) {
            Some(known) if known.sha256 != token.sha256 => {
                Err(Rejection::Malformed("two tokens with the same id"))
            }
            Some(_) => Ok(token.revoke_time_ms.is_some_and(|it| self.revoke(id, it))),
            None => {
                self.bytes += bytes(&token);
                if token.scram_keys.is_some() {
                    self.for_scram.insert_mut(rank(&token));
                }
                self.by_id.insert_mut(id, token);
                Ok(true)
            }
        }
    }

    /// Returns whether anything has changed.
    pub(super) fn revoke(&mut self, id: TokenId, time_ms: i64) -> bool {
        let Some(token) = self.by_id.get_mut(&id) else {
            return false;
        };
        let is_new = token.revoke_time_ms.is_none();
        let is_ranked = self.for_scram.remove_mut(&rank(token));
        token.revoke_time_ms.get_or_insert(time_ms);
        if is_ranked {
            self.for_scram.insert_mut(rank(token));
        }
        is_new
    }

    /// Forgets invalid tokens in the order of their expiry until the rest fits, and returns them.
    pub(super) fn make_room(&mut self, time_ms: i64) -> Vec<TokenId> {
        let mut forgotten = Vec::new();
        if self.check_limits().is_ok() {
            return forgotten;
        }
        let invalid = self.by_id.values().filter(|it| !it.is_valid(time_ms));
        let mut invalid: Vec<_> = invalid
            .map(|it| (it.expire_time_ms, it.id(), bytes(it)))
            .collect();
        invalid.sort_unstable();
        for (_, id, bytes) in invalid {
            self.for_scram.remove_mut(&rank(&self.by_id[&id]));
            self.by_id.remove_mut(&id);
            self.bytes -= bytes;
            forgotten.push(id);
            if self.check_limits().is_ok() {
                break;
            }
        }
        forgotten
    }

    pub(super) fn check_limits(&self) -> Result<(), Rejection> {
        limited(self.by_id.size(), TOKENS_MAX)?;
        limited(self.bytes, TOKENS_BYTES_MAX)
    }
}

fn rank(token: &Token) -> Rank {
    (
        token.identity.principal.clone(),
        token.revoke_time_ms.is_some(),
        Reverse(token.expire_time_ms),
        token.id(),
    )
}

fn bytes(token: &Token) -> usize {
    let names = token
        .identity
        .groups
        .iter()
        .chain([&token.identity.principal]);
    token.description.len() + names.map(|it| it.as_str().len()).sum::<usize>()
}
