//! What each call and page needs, and what a caller is not told.

/// A message of the contract with these fields.
macro_rules! message {
    ($name:ident $(, $field:ident: $value:expr)* $(,)?) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion, reason = "it fits any message")]
        let message = kelda_proto::v1::$name { $($field: $value.into(),)* ..Default::default() };
        message
    }};
}

mod absent;
mod anonymous;
mod calls;
mod dead_letters;
mod declared;
mod dependents;
mod every_call;
mod groups;
mod hidden;
mod revoked;
mod routes;
mod stalls;
mod table;
mod tenants;
