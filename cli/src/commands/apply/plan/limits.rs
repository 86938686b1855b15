//! Adds up the steps against the limits of a cluster, which the broker checks only for one step at a time.

use std::collections::BTreeSet;

use kelda_server::{
    machine::{
        access::GRANTS_MAX,
        catalog::{CLUSTER_PARTITIONS_MAX, QUOTAS_MAX, TOPICS_MAX},
    },
    types::quota::{Key, Subject},
};

use super::{Action, Planner};
use crate::failure::Exit;

impl Planner<'_> {
    /// Counts what the caller sees, so a plan that passes may still meet a limit. `staying` has the topics that are there in the end.
    pub(super) fn check_limits(&mut self, staying: &BTreeSet<String>) {
        let cluster = self.cluster;
        let count = |partitions: i32| usize::try_from(partitions).unwrap_or(0);
        let (mut topics, mut partitions, mut grants, mut quotas) = (0, 0, 0, 0);
        for step in &self.plan.steps {
            match &step.action {
                Action::CreateTopic(it) => {
                    topics += 1;
                    partitions += count(it.partition_count);
                }
                // The update that finishes a new topic adds none.
                Action::UpdateTopic(it, _) if it.partition_count > 0 => {
                    partitions +=
                        count(it.partition_count - cluster.topics[&it.name].partition_count);
                }
                Action::Grant(_, added) => grants += added.len(),
                Action::SetQuota(it) if !cluster.quotas.contains_key(&it.key) => quotas += 1,
                _ => {}
            }
        }
        // Additions come before deletions, but the quotas of a pruned topic are gone by their turn.
        let is_gone =
            |key: &&Key| matches!(&key.subject, Subject::Topic(Some(it)) if !staying.contains(it));
        let old_quotas = cluster.quotas.keys().filter(|it| !is_gone(it)).count();
        let old_partitions = cluster.topics.values().map(|it| count(it.partition_count));
        let old_grants = cluster.grants.iter().flatten().map(|it| it.1.len());
        let totals: [(_, _, usize, usize, _); 4] = [
            ("topics", "topics", cluster.topics.len(), topics, TOPICS_MAX),
            (
                "topics",
                "partitions",
                old_partitions.sum(),
                partitions,
                CLUSTER_PARTITIONS_MAX,
            ),
            ("grants", "grants", old_grants.sum(), grants, GRANTS_MAX),
            ("quotas", "quotas", old_quotas, quotas, QUOTAS_MAX),
        ];
        for (section, things, old, added, limit) in totals {
            if added > 0 && old + added > limit {
                let cause = format!(
                    "a cluster can have {limit} {things}, and the file adds {added} to {old}: ask for fewer, or delete others first"
                );
                self.refuse(Exit::Failed, &[section], cause);
            }
        }
    }
}
