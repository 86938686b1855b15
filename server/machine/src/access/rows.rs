//! Each token and each grant is a row of the catalog's state, so that a change writes no other.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelda_proto::v1;
use kelda_types::access::{Grant, TokenId};
use prost::Message as _;

use super::Access;

/// First byte of the key of a row with a `HashedToken`; its id follows. No topic's name starts with it.
pub const TOKEN_ROW: u8 = 1;
/// First byte of the key of a row with a `Grant`; the same message follows. No topic's name starts with it.
pub const GRANT_ROW: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Token(TokenId),
    Grant(Grant),
}

/// A key and its value. Without a value, the row is deleted.
type Row = (Bytes, Option<Bytes>);

impl Access {
    /// The rows that the last change wrote or deleted.
    pub fn changed_rows(&self) -> impl Iterator<Item = Row> {
        self.changed.iter().map(|key| self.row(key))
    }

    /// The rows that turn those of `old` into these. It compares all of them.
    pub fn rows_since(&self, old: &Self) -> Vec<Row> {
        let differs = |key: &Key| match key {
            Key::Token(id) => old.token_by_id(*id) != self.token_by_id(*id),
            Key::Grant(grant) => old.has_grant(grant) != self.has_grant(grant),
        };
        let keys: BTreeSet<_> = old.keys().chain(self.keys()).filter(differs).collect();
        keys.iter().map(|key| self.row(key)).collect()
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        let tokens = self.tokens().map(|token| Key::Token(token.id()));
        tokens.chain(self.grants().map(Key::Grant))
    }

    fn row(&self, key: &Key) -> Row {
        let prefixed = |kind: u8, rest: &[u8]| Bytes::from([&[kind], rest].concat());
        match key {
            Key::Token(id) => {
                let token = self.token_by_id(*id).map(v1::HashedToken::from);
                (
                    prefixed(TOKEN_ROW, &id.0.to_be_bytes()),
                    token.map(|it| it.encode_to_vec().into()),
                )
            }
            Key::Grant(grant) => {
                let key = prefixed(GRANT_ROW, &v1::Grant::from(grant).encode_to_vec());
                let value = self.has_grant(grant).then(|| key.slice(1..));
                (key, value)
            }
        }
    }
}
