//! Compares the catalog with a list of grants that is searched from start to end.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::internal::v1::{
    CatalogState,
    catalog_command::{RemoveGrants, RevokeTokens},
};
use kelda_types::access::{
    Identity,
    Operation::{Admin, Audit, Backup, Consume, Create, Describe, Manage, Produce},
    Principal,
    Resource::{Cluster, ConsumerGroup, ConsumerGroupPrefix, Topic, TopicPrefix},
    Scope,
};
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};

use super::*;

const HOLDERS: [&str; 5] = [
    "token:a",
    "token:ab",
    "cert:a",
    "token-group:a",
    "anonymous",
];
const NAMES: [&str; 10] = [
    "", "a", "A", "ab", "abc", "ba", "aé", "__", "__audit", "__groups",
];
/// Each principal with its groups.
const CALLERS: [&[&str]; 5] = [
    &["token:a"],
    &["token:ab", "token-group:b", "token-group:a"],
    &["cert:a", "cert-group:a"],
    &["anonymous"],
    &["bootstrap:admin"],
];

#[derive(Clone, Debug)]
enum Step {
    /// Tokens as their id, and whether they are revoked.
    Add(Vec<(u64, bool)>, Vec<Grant>),
    Revoke(u64),
    /// A grant that exists, and any other.
    Remove(Index, Grant),
}

#[derive(Clone, Default, PartialEq)]
struct Model {
    /// The times of expiry and of revocation.
    tokens: BTreeMap<u64, (i64, Option<i64>)>,
    grants: BTreeSet<Grant>,
}

impl Model {
    fn apply(&mut self, step: &Step, now: i64) -> Command {
        match step {
            Step::Add(tokens, grants) => {
                if grants.iter().all(|it| is_valid(&it.permission)) {
                    for (id, revoked) in tokens {
                        let known = self.tokens.entry(*id).or_insert((now, None));
                        known.1 = known.1.or(revoked.then_some(now));
                    }
                    self.grants.extend(grants.iter().cloned());
                }
                let tokens = tokens
                    .iter()
                    .map(|(id, revoked)| token(*id, now, revoked.then_some(now)));
                Command::AddAccess(page(tokens, grants.iter().map(v1::Grant::from)))
            }
            Step::Revoke(id) => {
                self.tokens
                    .entry(*id)
                    .and_modify(|it| it.1 = it.1.or(Some(now)));
                Command::RevokeTokens(RevokeTokens { ids: vec![*id] })
            }
            Step::Remove(at, other) => {
                let known = self.grants.iter().nth(at.index(self.grants.len() + 1));
                let gone = Vec::from_iter(known.into_iter().chain([other]).cloned());
                if is_valid(&other.permission) {
                    self.grants.retain(|it| !gone.contains(it));
                }
                Command::RemoveGrants(RemoveGrants {
                    grants: gone.iter().map(Into::into).collect(),
                })
            }
        }
    }
}

fn is_valid(permission: &Permission) -> bool {
    let operations: &[_] = match permission.resource() {
        Topic("") | ConsumerGroup("") => &[],
        Topic("__audit") => &[Describe, Consume],
        Topic(_) | TopicPrefix(_) => &[Describe, Produce, Consume, Create, Manage],
        ConsumerGroup(_) | ConsumerGroupPrefix(_) => &[Describe, Consume, Manage],
        Cluster => &[Describe, Manage, Audit, Backup, Admin],
    };
    permission.name.is_ascii() && operations.contains(&permission.operation)
}

fn implies(held: &Permission, wanted: &Permission) -> bool {
    let covers = match (held.resource(), wanted.resource()) {
        (TopicPrefix(_), Topic("__audit" | "__groups")) => false,
        (TopicPrefix(prefix), Topic(name) | TopicPrefix(name))
        | (ConsumerGroupPrefix(prefix), ConsumerGroup(name) | ConsumerGroupPrefix(name)) => {
            name.starts_with(prefix)
        }
        (held, wanted) => held == wanted,
    };
    let through = |operation, resource| implies(&Permission::new(operation, resource), wanted);
    match (held.operation, wanted.operation, wanted.resource()) {
        (_, Produce | Create, Topic("__audit")) => false,
        (Admin, ..) => true,
        (_, Describe, Topic("__groups")) if held.resource() == Cluster => true,
        (Audit, ..) if !covers => through(Consume, Topic("__audit")),
        (Backup, ..) if !covers => {
            through(Consume, TopicPrefix("")) || through(Describe, ConsumerGroupPrefix(""))
        }
        (_, Describe, _) | (Manage, Create, _) => covers,
        (held, wanted, _) => covers && held == wanted,
    }
}

fn permissions() -> Vec<Permission> {
    let mut all = Vec::new();
    for scope in Scope::ALL {
        for name in NAMES
            .into_iter()
            .filter(|it| scope != Scope::Cluster || it.is_empty())
        {
            all.extend(Operation::ALL.map(|operation| Permission {
                scope,
                name: name.into(),
                operation,
            }));
        }
    }
    all
}

fn any_grant() -> impl Strategy<Value = Grant> {
    let valid = Vec::from_iter(permissions().into_iter().filter(is_valid));
    let permission = prop_oneof![9 => select(valid), 1 => select(permissions())];
    (select(HOLDERS.to_vec()), permission).prop_map(|(name, permission)| Grant {
        principal: name.parse().unwrap(),
        permission,
    })
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (vec((0..5u64, any::<bool>()), 0..2), vec(any_grant(), 0..5))
            .prop_map(|(tokens, grants)| Step::Add(tokens, grants)),
        1 => (0..5u64).prop_map(Step::Revoke),
        2 => (any::<Index>(), any_grant()).prop_map(|(at, other)| Step::Remove(at, other)),
    ]
}

fn assert_answers(access: &Access, grants: &BTreeSet<Grant>, names: &[&str]) {
    let mut principals = names.iter().map(|it| Principal::parse(it).unwrap());
    let identity = Identity {
        principal: principals.next().unwrap(),
        groups: principals.collect(),
    };
    let bootstrap = Grant {
        principal: Principal::bootstrap_admin(),
        permission: Permission::new(Admin, Cluster),
    };
    let applies =
        |it: &&Grant| it.principal.is_anonymous() || names.contains(&it.principal.as_str());
    let own = BTreeSet::from_iter(grants.iter().chain([&bootstrap]).filter(applies).cloned());
    assert_eq!(access.grants_of(&identity).count(), own.len());
    assert_eq!(BTreeSet::from_iter(access.grants_of(&identity)), own);
    for wanted in permissions() {
        let expected = own.iter().any(|it| implies(&it.permission, &wanted));
        assert_eq!(
            access.allows(&identity, wanted.operation, wanted.resource()),
            expected,
            "{wanted} with {own:?}"
        );
        let named = access.allowing_grant(&identity, &wanted);
        assert_eq!(named.is_some(), expected);
        assert!(named.is_none_or(|it| own.contains(&it) && implies(&it.permission, &wanted)));
    }
}

fn run(steps: &[Step]) {
    let empty = CatalogState {
        protocol: 2,
        ..Catalog::new().state()
    };
    let (mut catalog, mut model) = (Catalog::restore(empty).unwrap(), Model::default());
    for (time_ms, step) in (0..).zip(steps) {
        let (old, old_model) = (catalog.access().clone(), model.clone());
        let command = CatalogCommand {
            time_ms,
            command: Some(model.apply(step, time_ms)),
        };
        let has_changed = catalog.apply(&command) == Ok(Change::AccessChanged);
        assert_eq!(has_changed, model != old_model);
        assert_ne!(
            catalog.apply(&command),
            Ok(Change::AccessChanged),
            "a repeat"
        );

        let access = catalog.access();
        assert_eq!(access.version(), old.version() + u64::from(has_changed));
        assert!(access.grants().eq(model.grants.iter().cloned()));
        let tokens = access
            .tokens()
            .map(|it| (it.id().0, (it.expire_time_ms, it.revoke_time_ms)));
        assert_eq!(BTreeMap::from_iter(tokens), model.tokens);
        let written = BTreeMap::from_iter(access.changed_rows().filter(|_| has_changed));
        assert_eq!(written, BTreeMap::from_iter(access.rows_since(&old)));
    }
    assert_eq!(Catalog::restore(catalog.state()).unwrap(), catalog);
    for caller in CALLERS {
        assert_answers(catalog.access(), &model.grants, caller);
    }
}

#[test]
fn each_grant_alone_allows_what_the_model_says() {
    for permission in permissions() {
        let is_valid = is_valid(&permission);
        let grant = Grant {
            principal: "a".parse().unwrap(),
            permission,
        };
        let mut access = Access::default();
        let added = access.add(&page([], [v1::Grant::from(&grant)]), 0);
        assert_eq!(added.is_ok(), is_valid, "{grant}");
        if is_valid {
            assert_answers(&access, &[grant].into(), CALLERS[0]);
        }
    }
}

proptest! {
    #[test]
    fn any_changes_leave_the_rights_of_the_model(steps in vec(any_step(), 0..30)) {
        run(&steps);
    }
}
