//! Principals, permissions and grants, as the contract and the command line write them.
//!
//! The catalog parses its commands with these types. So their rules are part of the storage format.

mod permission;
mod principal;
#[cfg(test)]
mod tests;
mod token;

use std::fmt;

use kelda_proto::{CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC, v1};

pub use permission::{Operation, Permission, Resource, Scope};
pub use principal::{Identity, PRINCIPAL_BYTES_MAX, Principal, find_issuer, is_same_issuer};
pub use token::{
    DESCRIPTION_BYTES_MAX, SCRAM_KEYS_BYTES, ScramKeys, TOKEN_GROUPS_MAX, Token, TokenId,
};

/// The topic of the audit log.
pub const AUDIT_TOPIC: &str = "__audit";
/// The topics that no prefix covers.
const INTERNAL_TOPICS: [&str; 4] = [AUDIT_TOPIC, CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC];

/// Gives a permission to a principal, or to a group of principals.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Grant {
    /// The principal or group.
    pub principal: Principal,
    /// The permission.
    pub permission: Permission,
}

/// The rule that a value breaks. It never quotes the value, which may be a secret in the wrong place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub &'static str);

impl Grant {
    /// Reads a grant whose principal may leave out the only OIDC issuer.
    ///
    /// # Errors
    /// If its principal or its permission is not valid.
    pub fn parse(grant: &v1::Grant, issuers: &[String]) -> Result<Self, Invalid> {
        let principal = Principal::parse_with_issuers(&grant.principal, issuers)?;
        ensure(
            !principal.is_bootstrap_admin(),
            "bootstrap:admin may always do everything: to disable it, empty admin.sha256",
        )?;
        let permission = grant.permission.as_ref();
        let permission = permission.ok_or(Invalid("a grant must have a permission"))?;
        let permission = Permission::try_from(permission)?;
        let reads = matches!(
            permission.operation,
            Operation::Describe | Operation::Consume
        );
        ensure(
            reads || permission.resource() != Resource::Topic(AUDIT_TOPIC),
            "only the broker writes the audit log, and only an administrator manages it",
        )?;
        Ok(Self {
            principal,
            permission,
        })
    }
}

impl TryFrom<&v1::Grant> for Grant {
    type Error = Invalid;

    fn try_from(grant: &v1::Grant) -> Result<Self, Invalid> {
        Self::parse(grant, &[])
    }
}

impl From<&Grant> for v1::Grant {
    fn from(grant: &Grant) -> Self {
        Self {
            principal: grant.principal.to_string(),
            permission: Some((&grant.permission).into()),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {}", self.permission, self.principal)
    }
}

/// Whether the broker keeps this topic for itself.
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

fn ensure(condition: bool, rule: &'static str) -> Result<(), Invalid> {
    condition.then_some(()).ok_or(Invalid(rule))
}
