//! Keeps groups that this node leads at the members they are to have: the catalog's group the nodes of the cluster, a
//! partition's group the replicas that the catalog says.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use kelda_consensus::{CatalogGroup, CatalogView, Group, Groups, Members};
use kelda_machine::{catalog::Node, placement};
use kelda_proto::internal::v1::{
    CatalogCommand,
    catalog_command::{Command, RaiseProtocol},
};
use kelda_telemetry::clock;
use kelda_types::{NodeId, RaftGroupId};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    Resources,
    directory::{self, Directory},
    maintenance::readiness::is_removed,
    tier::upload::local::prepare_move,
};

/// When a step that is not the last is followed by the next.
const NEXT_STEP: Duration = Duration::from_millis(200);
/// How often to check whether this node leads a group by now whose members are to change.
const MAY_LEAD: Duration = Duration::from_secs(1);
/// Partitions' groups that make a step at a time.
const STEPS_AT_ONCE: usize = 64;
/// How long a new leader replaces no voter.
const GRACE: Duration = Duration::from_secs(60);
/// How long a node that was removed still gets the catalog, so that it hears of that.
const FAREWELL: Duration = Duration::from_secs(2);

/// Keeps the groups of this node as they are to be.
pub(crate) fn spawn_tasks(
    tasks: &mut JoinSet<()>,
    resources: &Resources,
    directory: &watch::Receiver<Arc<Directory>>,
) {
    let (threads, interval) = (&resources.threads, resources.config.members_interval);
    let (catalog, raft_groups) = (&resources.catalog, &resources.raft_groups);
    let keeping = keep_catalog(catalog.clone(), raft_groups.clone(), interval);
    tasks.spawn_on(keeping.boxed(), &threads.background);
    let keeping = keep_partitions(directory.clone(), raft_groups.clone(), interval);
    tasks.spawn_on(keeping.boxed(), &threads.background);
    let noticing = notice_removal(catalog.clone(), raft_groups.node());
    tasks.spawn_on(noticing.boxed(), &threads.metadata);
}

/// Keeps the members of the catalog's group, and checks every `check_interval` although nothing changed: nodes may have gone
/// silent.
async fn keep_catalog(catalog: CatalogGroup, raft_groups: Groups, check_interval: Duration) {
    let mut view = catalog.watch();
    let raft_group = catalog.group();
    let mut leading_since = None;
    let mut leaving = HashMap::new();
    loop {
        let wanted = view.borrow_and_update().clone();
        let leader = raft_group.leader();
        let asleep = raft_groups.asleep();
        // A new leader can act only after its first entry is applied, and nothing tells of that.
        let mut settled = leader != Some(raft_groups.node());
        if raft_group.may_lead() {
            let since: &mut Instant = leading_since.get_or_insert_with(Instant::now);
            let mut members = catalog_members(&wanted, raft_group, since.elapsed() > GRACE);
            let is_lost = |node| raft_groups.is_lost(node);
            let_leave(
                &mut members,
                &raft_group.members().voters,
                &staying(&wanted),
                is_lost,
            );
            settled = !say_farewell(&mut members, raft_group, &mut leaving);
            settled &= settle(raft_group, &members).await;
            settled &= raise_protocol(&catalog, &wanted).await;
        } else {
            leading_since = None;
        }
        // All only watch, so nothing is lost with those that are dropped.
        tokio::select! {
            changed = view.changed() => if changed.is_err() { return },
            () = raft_group.leader_changed(leader) => {}
            // What depends on time, such as who is silent for too long, is of nodes that are silent, and then no node sleeps.
            () = raft_groups.rest(check_interval, asleep), if settled => {}
            () = sleep(NEXT_STEP), if !settled => {}
        }
    }
}

/// Lets the cluster speak the latest version of the protocol that all its nodes know; whether it does.
async fn raise_protocol(catalog: &CatalogGroup, view: &CatalogView) -> bool {
    let Some(protocol) = view.next_protocol() else {
        return true;
    };
    let command = CatalogCommand {
        time_ms: clock::now_ms(),
        command: Some(Command::RaiseProtocol(RaiseProtocol { protocol })),
    };
    let raised = catalog.change_here(&command).await;
    if raised.is_ok() {
        tracing::info!(
            protocol,
            "all nodes support a newer protocol version: the cluster uses it from now on"
        );
    }
    raised.is_ok()
}

/// Keeps the members of the partitions' groups, and checks every `check_interval` although nothing changed.
async fn keep_partitions(
    directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
    check_interval: Duration,
) {
    let keeper = Keeper {
        directory,
        raft_groups,
        check_interval,
        steps: JoinSet::new(),
        under_way: HashSet::new(),
        had_turn: HashSet::new(),
    };
    keeper.run().await;
}

/// Makes steps of many groups at a time, one of each. A group whose step takes long, or that cannot get on, holds up no
/// other: each gets its next turn when all have had theirs.
struct Keeper {
    directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
    check_interval: Duration,
    steps: JoinSet<RaftGroupId>,
    under_way: HashSet<RaftGroupId>,
    had_turn: HashSet<RaftGroupId>,
}

impl Keeper {
    async fn run(mut self) {
        let mut missing = self.raft_groups.missing();
        loop {
            let asleep = self.raft_groups.asleep();
            let settled = self.begin_steps();
            let wait = async {
                match settled {
                    true => self.raft_groups.rest(self.check_interval, asleep).await,
                    // Another node leads it, until it hands over to this one.
                    false if self.had_turn.is_empty() => sleep(MAY_LEAD).await,
                    false => sleep(NEXT_STEP).await,
                }
            };
            // All only watch, or hand out what has ended.
            tokio::select! {
                goes_on = directory::changed(&mut self.directory) => if !goes_on { return },
                Ok(()) = missing.changed() => {}
                Some(ended) = self.steps.join_next() => match ended {
                    Ok(raft_group) => {
                        self.under_way.remove(&raft_group);
                    }
                    // Which group it was is not known; the others are found again.
                    Err(_) => self.under_way.clear(),
                },
                () = wait => {
                    // With capacity left, all have had their turn.
                    if self.steps.len() < STEPS_AT_ONCE {
                        self.had_turn.clear();
                    }
                }
            }
        }
    }

    /// Begins the next step of groups that are not as they are to be; whether there is none.
    fn begin_steps(&mut self) -> bool {
        let mut settled = true;
        let now = self.directory.borrow_and_update().clone();
        for topic in now.topics() {
            for (placed, slot) in topic.topic.partitions.iter().zip(topic.slots()) {
                let Ok(partition) = slot else { continue };
                let raft_group = &partition.raft_group;
                if raft_group.is_of(&placed.replicas) {
                    continue;
                }
                settled = false;
                if !raft_group.may_lead() {
                    continue;
                }
                if self.steps.len() >= STEPS_AT_ONCE {
                    return false;
                }
                let id = raft_group.id();
                if self.under_way.contains(&id) || !self.had_turn.insert(id) {
                    continue;
                }
                self.under_way.insert(id);
                let raft_group = raft_group.clone();
                let wanted = Members {
                    voters: placed.replicas.iter().copied().collect(),
                    ..Members::default()
                };
                let tiered = partition
                    .log()
                    .ok()
                    .filter(|_| topic.topic.was_tiered())
                    .cloned();
                self.steps.spawn(async move {
                    if raft_group.confirm_lead().await {
                        if let Some(log) = tiered.filter(|_| adds_member(&raft_group, &wanted)) {
                            prepare_move(&log).await;
                        }
                        settle(&raft_group, &wanted).await;
                    }
                    id
                });
            }
        }
        settled
    }
}

/// Says once that this node was removed from the cluster, if it ever hears of it.
async fn notice_removal(catalog: CatalogGroup, me: NodeId) {
    let mut view = catalog.watch();
    if view
        .wait_for(|catalog| is_removed(catalog, me))
        .await
        .is_ok()
    {
        tracing::error!(
            node = %me,
            "this node was removed from the cluster, and the other nodes ignore it: stop it; to add it again, start it with a new --data-dir and with --seeds; `kelda storage dump` prints the records in the old one"
        );
    }
}

/// Whether the next step adds a replica, which then copies the log.
fn adds_member(raft_group: &Group, wanted: &Members) -> bool {
    let now = raft_group.members();
    !wanted.voters.is_subset(&(&now.voters | &now.learners))
}

/// Makes a step; whether it was the last.
async fn settle(raft_group: &Group, wanted: &Members) -> bool {
    raft_group.approach(wanted).await.unwrap_or_else(|error| {
        tracing::debug!(raft_group = %raft_group.id(), %error, "cannot change the members of a Raft group yet");
        false
    })
}

/// Every node gets the catalog, and an odd number of them votes on it, spread over the racks. A voter that has gone
/// silent is replaced by a node that answers, if there is one; a new leader has heard of nobody yet, and waits.
fn catalog_members(catalog: &CatalogView, raft_group: &Group, replace_silent: bool) -> Members {
    let nodes: BTreeSet<NodeId> = catalog.nodes().map(|node| node.id).collect();
    let voters = raft_group.members().voters;
    let mut present = raft_group.present();
    if !replace_silent {
        present.extend(&voters);
    }
    let rack_of = |node| catalog.node(node).map(|it| it.rack.clone());
    let addresses = catalog.nodes().filter(|node| !node.peer_address.is_empty());
    Members {
        addresses: addresses
            .map(|node| (node.id, node.peer_address.clone()))
            .collect(),
        ..choose(&nodes, &staying(catalog), &voters, &present, rack_of)
    }
}

/// Lets voters that do not stay give up their votes although a node that is to replace them is lost: it cannot begin to vote,
/// and they would wait for it for ever. It gets its vote when it is back.
fn let_leave(
    wanted: &mut Members,
    voters: &BTreeSet<NodeId>,
    staying: &BTreeSet<NodeId>,
    is_lost: impl Fn(NodeId) -> bool,
) {
    let new = wanted.voters.difference(voters).copied();
    let lost: BTreeSet<NodeId> = new.filter(|node| is_lost(*node)).collect();
    if !voters.is_subset(staying) && lost != wanted.voters {
        wanted.voters = &wanted.voters - &lost;
        wanted.learners.extend(lost);
    }
}

/// Keeps nodes that were just removed as learners for a while; whether there are any. `leaving` has since when.
fn say_farewell(
    members: &mut Members,
    raft_group: &Group,
    leaving: &mut HashMap<NodeId, Instant>,
) -> bool {
    let now = raft_group.members();
    let all = now.voters.iter().chain(&now.learners).copied();
    let removed =
        all.filter(|node| !members.voters.contains(node) && !members.learners.contains(node));
    let removed: BTreeSet<NodeId> = removed.collect();
    leaving.retain(|node, _| removed.contains(node));
    for node in &removed {
        leaving.entry(*node).or_insert_with(Instant::now);
    }
    let kept = leaving
        .iter()
        .filter(|(_, since)| since.elapsed() < FAREWELL);
    let kept: Vec<NodeId> = kept.map(|(node, _)| *node).collect();
    members.learners.extend(&kept);
    !kept.is_empty()
}

/// All present nodes except drained, empty ones. Those give up their vote on the catalog before they are removed: the others
/// would not listen to them after that.
fn staying(catalog: &CatalogView) -> BTreeSet<NodeId> {
    let leaves = |node: &&Node| node.draining && catalog.replicas_on(node.id) == 0;
    let staying = catalog.present_nodes().filter(|node| !leaves(node));
    staying.map(|node| node.id).collect()
}

fn choose(
    nodes: &BTreeSet<NodeId>,
    staying: &BTreeSet<NodeId>,
    voters: &BTreeSet<NodeId>,
    present: &BTreeSet<NodeId>,
    rack_of: impl Fn(NodeId) -> Option<String>,
) -> Members {
    let able = if staying.is_empty() { nodes } else { staying };
    let able = able.iter().map(|id| placement::Node {
        id: *id,
        rack: rack_of(*id).unwrap_or_default(),
        draining: false,
        alive: present.contains(id),
        far: false,
    });
    let voters = placement::catalog_voters(&Vec::from_iter(able), voters);
    Members {
        learners: nodes.difference(&voters).copied().collect(),
        voters,
        ..Members::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    fn voters(nodes: &[u64], voters: &[u64], present: &[u64]) -> BTreeSet<NodeId> {
        choose(
            &set(nodes),
            &set(nodes),
            &set(voters),
            &set(present),
            |_| None,
        )
        .voters
    }

    #[test]
    fn an_odd_number_votes_on_the_catalog_and_at_most_five() {
        for (nodes, expected) in [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (9, 5)] {
            let all: Vec<u64> = (1..=nodes).collect();
            let members = choose(&set(&all), &set(&all), &set(&[1]), &set(&all), |_| None);
            assert_eq!(members.voters.len(), expected, "{nodes}");
            assert_eq!(members.learners.len() + expected, all.len());
        }
    }

    #[test]
    fn who_is_about_to_go_has_no_vote() {
        let both = set(&[1, 2]);
        let members = choose(&both, &set(&[2]), &set(&[1]), &both, |_| None);
        assert_eq!(members.voters, set(&[2]));
        assert_eq!(members.learners, set(&[1]));
        let members = choose(&both, &set(&[]), &set(&[1]), &both, |_| None);
        assert_eq!(members.voters, set(&[1]), "somebody has to");
    }

    #[test]
    fn a_voter_leaves_without_a_successor_only_if_that_is_lost() {
        let (all, voters, staying) = (set(&[1, 2, 3, 4]), set(&[1, 2, 3]), set(&[1, 2, 4]));
        let mut wanted = choose(&all, &staying, &voters, &all, |_| None);
        let_leave(&mut wanted, &voters, &staying, |node| node == NodeId(2));
        assert_eq!(wanted.voters, staying);
        let_leave(&mut wanted, &voters, &staying, |node| node == NodeId(4));
        assert_eq!(
            (wanted.voters, wanted.learners),
            (set(&[1, 2]), set(&[3, 4]))
        );
    }

    #[test]
    fn a_successor_that_is_lost_holds_up_no_other() {
        let (all, voters, staying) = (set(&[1, 2, 3, 4, 5]), set(&[1, 2, 3]), set(&[1, 4, 5]));
        let mut wanted = choose(&all, &staying, &voters, &all, |_| None);
        let_leave(&mut wanted, &voters, &staying, |node| node == NodeId(5));
        assert_eq!(wanted.voters, set(&[1, 4]));
    }

    #[test]
    fn voters_stay_as_long_as_they_answer() {
        assert_eq!(
            voters(&[1, 2, 3, 4], &[2, 3, 4], &[1, 2, 3, 4]),
            set(&[2, 3, 4])
        );
        assert_eq!(
            voters(&[1, 2, 3, 4], &[2, 3, 4], &[1, 2, 3]),
            set(&[1, 2, 3])
        );
        // Nobody is there to replace it.
        assert_eq!(voters(&[1, 2, 3], &[1, 2, 3], &[1, 2]), set(&[1, 2, 3]));
    }

    #[test]
    fn a_node_that_was_removed_is_no_member() {
        assert_eq!(voters(&[1, 2, 4], &[1, 2, 3], &[1, 2, 4]), set(&[1, 2, 4]));
    }
}
