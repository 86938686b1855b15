//! The steps for grants and quotas.

use std::collections::BTreeSet;

use kelda_proto::limits::ACCESS_PAGE_ITEMS_MAX;
use kelda_server::types::{
    access::{Operation, Permission, Resource},
    quota::{Key, Kind, Quota, Subject},
};

use super::{Action, Detail, Phase, Planner, some_of};
use crate::{
    commands::apply::{file::values::exact_size, model::Grants},
    failure::Exit,
};

impl Planner<'_> {
    pub(super) fn grants(&mut self) {
        let (wanted, cluster) = (self.wanted, self.cluster);
        let (Some(given), Some(stored)) = (&wanted.grants, &cluster.grants) else {
            if wanted.grants.as_ref().is_some_and(|it| !it.is_empty()) {
                let note = "the grants are skipped, since the cluster runs with --auth off";
                self.plan.notes.push(note.to_owned());
            }
            return;
        };
        let mut kept = Grants::new();
        for (typed, permissions) in given {
            let principal = cluster.principals.get(typed).unwrap_or(typed);
            let own = kept.entry(principal.clone()).or_default();
            let missing = permissions
                .iter()
                .filter(|it| own.insert((*it).clone()) && !has(stored, principal, it));
            for page in Vec::from_iter(missing.cloned()).chunks(ACCESS_PAGE_ITEMS_MAX) {
                let details = page
                    .iter()
                    .map(|it| Detail::new(it.operation.name(), it.resource()));
                self.step(
                    Phase::Grant,
                    Action::Grant(typed.clone(), page.to_vec()),
                    details.collect(),
                );
            }
        }
        let (mut foreign, mut revoked) = (Vec::new(), Grants::new());
        for (principal, permissions) in stored {
            for permission in permissions.iter().filter(|it| !has(&kept, principal, it)) {
                let grant = format!("the grant of {permission} to {principal}");
                if !wanted.owns_permission(permission) {
                    foreign.extend(kept.contains_key(principal).then_some(grant));
                } else if self.deletes(grant) {
                    revoked
                        .entry(principal.clone())
                        .or_default()
                        .insert(permission.clone());
                }
            }
        }
        if !foreign.is_empty() {
            self.plan.notes.push(format!(
                "these stay, since they are not below a prefix of the file; kelda auth revoke removes them: {}",
                some_of(&foreign)
            ));
        }
        self.revoke(&revoked, &kept);
    }

    fn revoke(&mut self, revoked: &Grants, kept: &Grants) {
        let (admin, caller) = (
            Permission::new(Operation::Admin, Resource::Cluster),
            &self.cluster.caller,
        );
        let holder = |grants: &Grants| caller.iter().find(|it| has(grants, it, &admin));
        if let (Some(principal), None) = (holder(revoked), holder(kept)) {
            let cause = format!(
                "--prune would take admin from {principal}, and so from you: give it admin: true in the file, or run this as another administrator"
            );
            self.refuse(Exit::Failed, &["grants"], cause);
        }
        for (principal, permissions) in revoked {
            for page in Vec::from_iter(permissions.iter().cloned()).chunks(ACCESS_PAGE_ITEMS_MAX) {
                let details = page
                    .iter()
                    .map(|it| Detail::removed(it.operation.name(), it.resource()));
                self.step(
                    Phase::Revoke,
                    Action::Revoke(principal.clone(), page.to_vec()),
                    details.collect(),
                );
            }
        }
    }

    /// A quota of a topic needs that topic, and goes with it.
    pub(super) fn quotas(&mut self, topics: &BTreeSet<String>) {
        let (wanted, stored) = (self.wanted, &self.cluster.quotas);
        let Some(given) = &wanted.quotas else { return };
        let lacks_topic =
            |key: &Key| matches!(&key.subject, Subject::Topic(Some(it)) if !topics.contains(it));
        for subject in BTreeSet::from_iter(
            given
                .keys()
                .filter(|it| lacks_topic(it))
                .map(|it| it.subject.to_string()),
        ) {
            let cause = format!(
                "the topic of the quota {subject} would not exist: add it to topics, or create it first"
            );
            self.refuse(Exit::Failed, &["quotas", &subject], cause);
        }
        // The node stores an OIDC issuer in its own spelling.
        let others = Vec::from_iter(stored.iter().filter(|it| !given.contains_key(it.0)));
        let present = |key: &Key| {
            let respelled = || others.iter().find(|it| it.0.is_like(key)).map(|it| it.1);
            stored.get(key).or_else(respelled)
        };
        for (key, &per_second) in given.iter().filter(|(key, it)| present(key) != Some(it)) {
            let detail = Detail {
                from: present(key).map(|it| rate(key, *it)),
                ..Detail::new(key.kind.name(), rate(key, per_second))
            };
            let key = key.clone();
            self.step(
                Phase::Quotas,
                Action::SetQuota(Quota { key, per_second }),
                vec![detail],
            );
        }
        for &(key, per_second) in &others {
            if !given.keys().any(|it| it.is_like(key))
                && !lacks_topic(key)
                && wanted.owns_quota(key)
                && self.deletes(format!("quota {key}"))
            {
                let detail = Detail::removed(key.kind.name(), rate(key, *per_second));
                self.step(
                    Phase::Quotas,
                    Action::DeleteQuota(key.clone()),
                    vec![detail],
                );
            }
        }
    }
}

fn has(grants: &Grants, principal: &str, permission: &Permission) -> bool {
    grants
        .get(principal)
        .is_some_and(|it| it.contains(permission))
}

/// A rate as the file would have it.
pub(in crate::commands::apply) fn rate(key: &Key, per_second: i64) -> String {
    match key.kind {
        Kind::BytesIn | Kind::BytesOut => format!("{}/s", exact_size(per_second)),
        _ => format!("{per_second}/s"),
    }
}
