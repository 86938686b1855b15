//! The grants, and the permissions that follow from them.

use std::{collections::BTreeSet, ops::Bound, sync::Arc};

use kelda_proto::{CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC, limits::TOPIC_NAME_BYTES_MAX};
use kelda_types::access::{
    AUDIT_TOPIC, Grant, Identity, Operation, Permission, Principal, Resource, Scope,
    is_internal_topic,
};
use rpds::RedBlackTreeMapSync;

use super::Access;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Grants {
    by_principal: RedBlackTreeMapSync<Principal, Held>,
    pub(super) count: usize,
    pub(super) bytes: usize,
}

/// The permissions of one principal: for each scope, the operations by name.
#[derive(Clone, Debug, Default, PartialEq)]
struct Held([RedBlackTreeMapSync<Arc<str>, Operations>; Scope::ALL.len()]);

/// A set of operations, with one bit for each.
type Operations = u16;

/// A [`Permission`] that borrows its name.
type Found<'a> = (Scope, &'a str, Operation);

impl Access {
    /// Whether a caller may do something. For a prefix, one grant must cover all of it. It allocates nothing.
    pub fn allows(
        &self,
        identity: &Identity,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        if forges_audit(operation, resource) {
            return false;
        }
        identity.principal.is_bootstrap_admin()
            || self.find(identity, operation, resource).is_some()
    }

    /// A grant because of which [`Access::allows`] says yes.
    pub fn allowing_grant(&self, identity: &Identity, wanted: &Permission) -> Option<Grant> {
        if forges_audit(wanted.operation, wanted.resource()) {
            return None;
        }
        bootstrap_grant(identity).or_else(|| {
            let (principal, (scope, name, operation)) =
                self.find(identity, wanted.operation, wanted.resource())?;
            Some(Grant {
                principal: principal.clone(),
                permission: Permission {
                    scope,
                    name: name.into(),
                    operation,
                },
            })
        })
    }

    /// Whether exactly this grant exists.
    pub fn has_grant(&self, grant: &Grant) -> bool {
        let Permission {
            scope,
            name,
            operation,
        } = &grant.permission;
        let held = self.grants.by_principal.get(&grant.principal);
        held.is_some_and(|held| held.any_of(bit(*operation), *scope, name).is_some())
    }

    /// Goes through the grants in ascending order.
    pub fn grants(&self) -> impl Iterator<Item = Grant> {
        self.grants_from("")
    }

    /// The same, from a principal on.
    pub fn grants_from<'a>(&'a self, first: &'a str) -> impl Iterator<Item = Grant> {
        let range = (Bound::Included(first), Bound::Unbounded);
        let holders = self.grants.by_principal.range::<str, _>(range);
        holders.flat_map(|(principal, held)| held.grants(principal))
    }

    /// Goes through the grants that apply to a caller, its own first.
    pub fn grants_of<'a>(&'a self, identity: &'a Identity) -> impl Iterator<Item = Grant> {
        let mut seen = BTreeSet::new();
        let holders = self
            .holders(identity)
            .filter(move |(principal, _)| seen.insert(*principal));
        let stored = holders.flat_map(|(principal, held)| held.grants(principal));
        bootstrap_grant(identity).into_iter().chain(stored)
    }

    fn holders<'a>(
        &'a self,
        identity: &'a Identity,
    ) -> impl Iterator<Item = (&'a Principal, &'a Held)> {
        let own = [&identity.principal].into_iter().chain(&identity.groups);
        let names = own.map(Principal::as_str).chain([Principal::ANONYMOUS]);
        names.filter_map(|name| self.grants.by_principal.get_key_value(name))
    }

    fn find<'a>(
        &'a self,
        identity: &'a Identity,
        operation: Operation,
        resource: Resource<'a>,
    ) -> Option<(&'a Principal, Found<'a>)> {
        self.holders(identity)
            .find_map(|(principal, held)| Some((principal, held.find(operation, resource)?)))
    }
}

impl Grants {
    /// Adds or removes a grant. Returns whether anything has changed.
    pub(super) fn set(&mut self, grant: &Grant, exists: bool) -> bool {
        let Grant {
            principal,
            permission,
        } = grant;
        let mut held = self
            .by_principal
            .get(principal)
            .cloned()
            .unwrap_or_default();
        let names = &mut held.0[permission.scope as usize];
        let before = names.get(&permission.name).copied().unwrap_or(0);
        if (before & bit(permission.operation) != 0) == exists {
            return false;
        }
        let after = before ^ bit(permission.operation);
        if after == 0 {
            names.remove_mut(&permission.name);
        } else {
            names.insert_mut(Arc::clone(&permission.name), after);
        }
        if held.0.iter().all(RedBlackTreeMapSync::is_empty) {
            self.by_principal.remove_mut(principal);
        } else {
            self.by_principal.insert_mut(principal.clone(), held);
        }
        let bytes = principal.as_str().len() + permission.name.len();
        (self.count, self.bytes) = if exists {
            (self.count + 1, self.bytes + bytes)
        } else {
            (self.count - 1, self.bytes - bytes)
        };
        true
    }
}

impl Held {
    fn find<'a>(&self, operation: Operation, resource: Resource<'a>) -> Option<Found<'a>> {
        let (scope, name) = resource.split();
        let enough = including(operation);
        let by_prefix = || {
            let scope = covering_scope(resource).filter(|it| !self.0[*it as usize].is_empty())?;
            // The name is not validated yet: it may be huge, or not ASCII.
            (0..=name.len().min(TOPIC_NAME_BYTES_MAX))
                .find_map(|end| self.any_of(enough, scope, name.get(..end)?))
        };
        self.any_of(enough, scope, name)
            .or_else(by_prefix)
            .or_else(|| {
                self.any_of(
                    including_on_cluster(operation, resource),
                    Scope::Cluster,
                    "",
                )
            })
    }

    fn any_of<'a>(&self, wanted: Operations, scope: Scope, name: &'a str) -> Option<Found<'a>> {
        let held = self.0[scope as usize].get(name)?;
        Some((scope, name, each(held & wanted).next()?))
    }

    fn grants<'a>(&'a self, principal: &'a Principal) -> impl Iterator<Item = Grant> {
        let scopes = Scope::ALL.into_iter().zip(&self.0);
        let names = scopes.flat_map(|(scope, names)| names.iter().map(move |it| (scope, it)));
        names.flat_map(move |(scope, (name, operations))| {
            each(*operations).map(move |operation| Grant {
                principal: principal.clone(),
                permission: Permission {
                    scope,
                    name: Arc::clone(name),
                    operation,
                },
            })
        })
    }
}

/// Only the broker writes the audit log: not even an administrator may.
fn forges_audit(operation: Operation, resource: Resource<'_>) -> bool {
    resource == Resource::Topic(AUDIT_TOPIC)
        && matches!(operation, Operation::Produce | Operation::Create)
}

/// The operations that include this one on the same resource.
fn including(operation: Operation) -> Operations {
    match operation {
        Operation::Describe => Operations::MAX,
        Operation::Create => bit(Operation::Create) | bit(Operation::Manage),
        _ => bit(operation),
    }
}

/// The operations on the cluster that include this one on another resource.
fn including_on_cluster(operation: Operation, resource: Resource<'_>) -> Operations {
    use Operation::{Admin, Audit, Backup, Consume, Describe};
    let other = match (operation, resource) {
        (Describe | Consume, Resource::Topic(AUDIT_TOPIC)) => bit(Audit),
        // The health of the cluster includes its partitions.
        (Describe, Resource::Topic(GROUPS_TOPIC | CLAIMS_TOPIC | TRANSACTIONS_TOPIC)) => {
            including(Describe)
        }
        (_, Resource::Topic(name)) if is_internal_topic(name) => 0,
        (Describe, _) | (Consume, Resource::Topic(_) | Resource::TopicPrefix(_)) => bit(Backup),
        _ => 0,
    };
    other | bit(Admin)
}

/// The scope of the prefixes that can cover a resource.
fn covering_scope(resource: Resource<'_>) -> Option<Scope> {
    match resource {
        Resource::Cluster => None,
        Resource::Topic(name) if is_internal_topic(name) => None,
        Resource::Topic(_) | Resource::TopicPrefix(_) => Some(Scope::TopicPrefix),
        Resource::ConsumerGroup(_) | Resource::ConsumerGroupPrefix(_) => {
            Some(Scope::ConsumerGroupPrefix)
        }
    }
}

/// It is not stored, so that nobody can remove it.
fn bootstrap_grant(identity: &Identity) -> Option<Grant> {
    identity.principal.is_bootstrap_admin().then(|| Grant {
        principal: identity.principal.clone(),
        permission: Permission::new(Operation::Admin, Resource::Cluster),
    })
}

fn bit(operation: Operation) -> Operations {
    1 << operation as u8
}

fn each(operations: Operations) -> impl Iterator<Item = Operation> {
    Operation::ALL
        .into_iter()
        .filter(move |it| operations & bit(*it) != 0)
}
