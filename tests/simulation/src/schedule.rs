//! What goes wrong, and when: drawn from the seed.

use std::{collections::BTreeSet, sync::Arc, sync::atomic::Ordering, time::Duration};

use kelda_types::NodeId;

use tokio::time::sleep;

use crate::{
    disk::{Fault, Random},
    large,
    network::Weather,
    node::{DISK_MS, End},
    rows,
    steps::Crash,
    storm,
    world::World,
};

/// Which faults a run has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Faults {
    /// All kinds.
    Mixed,
    /// The same, while the leaders compact their logs.
    Compaction,
    /// The same, while transactions are open. Half of the runs compact.
    Transactions,
    /// The same, while old records move to a bucket. Half of the runs have transactions.
    Tiering,
    /// Power cuts of all nodes at once.
    Power,
    /// Syncs that fail, each with a restart on the same page cache, and a power cut soon after.
    Sync,
    /// Nodes that get a tenth of their time, and nothing else.
    Busy,
    /// Nodes that are far from each other, or one from all others, and nothing else.
    Far,
    /// Damage to single rows of what is stored, and to all volumes of a node.
    Rows,
    /// One crash at one step of a founding or a change of members.
    Steps,
    /// Hundreds of groups on nodes that get a tenth of their time, then the death of the node that leads most.
    Storm,
    /// 100 nodes, of which a tenth loses its power and a tenth is cut off.
    Large,
}

impl Faults {
    /// Partitions that a run with them has.
    pub(crate) fn partitions(self) -> i32 {
        match self {
            Self::Mixed
            | Self::Compaction
            | Self::Transactions
            | Self::Tiering
            | Self::Power
            | Self::Sync
            | Self::Busy
            | Self::Far
            | Self::Steps => 1,
            // Damage in one must not touch the other.
            Self::Rows => 2,
            // For each survivor several times as many as it may elect leaders for at a time.
            Self::Storm => 200,
            Self::Large => large::NODES as i32,
        }
    }
}

/// Latest write or sync from now at which a disk fails.
const CALLS_MAX: u64 = 60;
/// How long a fault waits for that call.
const CALL_PATIENCE: Duration = Duration::from_secs(2);

/// How long a leader with a bad link may go on.
const LEAVES_WITHIN_MS: u64 = 15_000;
/// The same where so much is lost that the nodes seldom measure how far it is: every message that nobody answers keeps the
/// next one for three seconds.
const LEAVES_LOSSY_WITHIN_MS: u64 = 60_000;

/// Draws faults and lets them happen.
pub(crate) struct Schedule {
    world: Arc<World>,
    random: Random,
}

impl Schedule {
    pub(crate) fn new(world: &Arc<World>, random: Random) -> Self {
        Self {
            world: Arc::clone(world),
            random,
        }
    }

    /// One fault after the other, with calm between.
    pub(crate) async fn run(&mut self, faults: Faults) {
        let rounds = 3 + self.random.below(4);
        for _ in 0..rounds {
            self.pause(300, 3000).await;
            match faults {
                Faults::Power => self.cut_power_of_all().await,
                Faults::Sync => self.fail_syncs().await,
                Faults::Busy => self.starve().await,
                Faults::Far => {
                    self.part().await;
                    self.send_leader_away().await;
                }
                Faults::Rows => {
                    let nodes = self.shuffled();
                    match self.random.chance(70) {
                        true => rows::strike(&self.world, &nodes, &mut self.random).await,
                        false => rows::ruin(&self.world, nodes[0], &mut self.random).await,
                    }
                }
                Faults::Steps if Crash::of(&self.world).is_founding() => return,
                Faults::Steps => return Crash::of(&self.world).strike(&self.world).await,
                Faults::Storm => {
                    self.starve().await;
                    return storm::strike(&self.world).await;
                }
                Faults::Large => return large::strike(&self.world).await,
                Faults::Mixed | Faults::Compaction | Faults::Transactions | Faults::Tiering => {
                    self.something().await;
                }
            }
        }
    }

    async fn something(&mut self) {
        if self.world.purges() && self.random.chance(40) {
            return self.cut_power_while_catching_up().await;
        }
        match self.random.below(110) {
            0..15 => self.cut_power_of_all().await,
            15..33 => self.end_some(End::PowerCut).await,
            33..43 => self.end_some(End::Kill).await,
            43..63 => self.cut_network().await,
            63..72 => self.worsen_weather().await,
            72..79 => self.slow_disk().await,
            79..86 => self.hand_over().await,
            86..93 => self.change_members().await,
            93..100 => self.cut_and_move_majority().await,
            _ => self.fail_syncs().await,
        }
    }

    async fn pause(&mut self, from_ms: u64, to_ms: u64) {
        let pause = from_ms + self.random.below(to_ms - from_ms);
        sleep(Duration::from_millis(pause)).await;
    }

    /// Some of the nodes, at least one.
    fn some_nodes(&mut self) -> Vec<NodeId> {
        let mut nodes = self.shuffled();
        let count = 1 + self.random.below(nodes.len() as u64) as usize;
        // Mostly a minority.
        let few = nodes.len().div_ceil(2).saturating_sub(1).max(1);
        let count = if self.random.chance(70) {
            count.min(few)
        } else {
            count
        };
        nodes.truncate(count);
        nodes
    }

    fn shuffled(&mut self) -> Vec<NodeId> {
        let mut nodes = self.world.nodes();
        for at in (1..nodes.len()).rev() {
            nodes.swap(at, self.random.below(at as u64 + 1) as usize);
        }
        nodes
    }

    /// The leader of the first partition, or some node.
    fn leader(&mut self) -> NodeId {
        let some = self.shuffled()[0];
        self.world.leader(0).unwrap_or(some)
    }

    /// Lets the disk of a node fail at some write or sync from now, and waits for that. Says whether it did.
    async fn arm(&mut self, node: NodeId, fault: fn(u64) -> Fault) -> bool {
        let Some(life) = self.world.life(node) else {
            return false;
        };
        life.disk.plan(fault(1 + self.random.below(CALLS_MAX)));
        let failed = async {
            while life.pulse.beats() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(CALL_PATIENCE, failed).await.is_ok()
    }

    /// A failed sync ends a process. The next one has the same page cache, and only a power cut shows what the disk has.
    async fn fail_syncs(&mut self) {
        let nodes = self.some_nodes();
        for node in &nodes {
            let has_failed = self.arm(*node, Fault::Sync).await;
            self.world
                .count(|counts| counts.failed_syncs += u64::from(has_failed));
            self.world.end(*node, End::Kill);
            while self.random.chance(20) {
                let fault = Fault::Sync(1 + self.random.below(CALLS_MAX));
                self.world.start(*node, Some(fault));
                self.pause(1, 1000).await;
                self.world.end(*node, End::Kill);
            }
            self.world.start(*node, None);
            self.arm(*node, Fault::Power).await;
            self.world.end(*node, End::PowerCut);
        }
        self.restart(&nodes).await;
    }

    /// A node misses so much that its log is to begin anew behind a snapshot, and loses its power on the way.
    async fn cut_power_while_catching_up(&mut self) {
        let nodes = self.shuffled();
        let late = nodes[0];
        self.cut(between(&[late], &nodes));
        self.pause(2000, 8000).await;
        self.world.network.cut(BTreeSet::new());
        // Chance alone hit an install in one run of fifty.
        let network = &self.world.network;
        let before = network.installs_cut();
        let begun = async {
            while network.installs_cut() == before {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let _ = tokio::time::timeout(CALL_PATIENCE, begun).await;
        self.arm(late, Fault::Power).await;
        self.world.end(late, End::PowerCut);
        self.restart(&[late]).await;
    }

    /// Starts nodes one after the other, some of which fail again meanwhile.
    async fn restart(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.pause(1, 1500).await;
            while self.random.chance(20) {
                let fault = Fault::Power(1 + self.random.below(CALLS_MAX));
                self.world.start(*node, Some(fault));
                self.pause(1, 1000).await;
                self.world.end(*node, End::PowerCut);
            }
            self.world.start(*node, None);
        }
    }

    /// Work that is late is no reason for another leader: elections would make it later still.
    async fn starve(&mut self) {
        let before = self.world.terms();
        self.world.trace.note("all nodes are starved");
        self.world.turns.starve(true);
        self.pause(10_000, 30_000).await;
        self.world.turns.starve(false);
        self.pause(1000, 3000).await;
        let after = self.world.terms();
        if after != before {
            let violation = format!("starved nodes went from terms {before:?} to {after:?}");
            self.world.violation(violation);
        }
    }

    /// A round trip of 300 ms, with more for what was sent again, and one message of a hundred is lost all the same: leaders
    /// stay, and producers are served.
    async fn part(&mut self) {
        let before = (self.world.terms(), self.world.recorder.acknowledged());
        self.world.network.set_weather(Weather {
            delay_min_ms: 150,
            delay_max_ms: 300,
            lost_permille: 10,
        });
        self.pause(10_000, 20_000).await;
        let after = (self.world.terms(), self.world.recorder.acknowledged());
        self.world.network.set_weather(Weather::FINE);
        if after.0 != before.0 || after.1 <= before.1 {
            let violation = format!("far nodes went from terms and acks {before:?} to {after:?}");
            self.world.violation(violation);
        }
    }

    /// A leader with a bad link makes everybody wait, so somebody else takes its place.
    async fn send_leader_away(&mut self) {
        let leader = self.leader();
        let (lost_permille, within_ms) = match self.random.chance(50) {
            true => (50, LEAVES_WITHIN_MS),
            false => (100 + self.random.below(101), LEAVES_LOSSY_WITHIN_MS),
        };
        let weather = Weather {
            delay_min_ms: 100,
            delay_max_ms: 200,
            lost_permille,
        };
        self.world.network.part(Some((leader, weather)));
        self.pause(within_ms, within_ms + 5000).await;
        let now = self.world.leader(0);
        self.world.network.part(None);
        if now.is_none_or(|now| now == leader) {
            let violation = format!("{leader} leads through a bad link, now {now:?}");
            self.world.violation(violation);
        }
        // The nodes find out slowly that nobody is far any more.
        self.pause(LEAVES_WITHIN_MS, LEAVES_WITHIN_MS + 1000).await;
    }

    async fn cut_power_of_all(&mut self) {
        let nodes = self.shuffled();
        // In the middle of what one of them writes, or between.
        if self.random.chance(80) {
            self.arm(nodes[0], Fault::Power).await;
        }
        for node in &nodes {
            self.world.end(*node, End::PowerCut);
        }
        self.restart(&nodes).await;
    }

    async fn end_some(&mut self, end: End) {
        let mut nodes = self.some_nodes();
        if self.random.chance(50) {
            nodes[0] = self.leader();
        }
        for node in &nodes {
            if self.random.chance(60) {
                self.arm(*node, Fault::Power).await;
            }
            self.world.end(*node, end);
        }
        self.pause(1, 4000).await;
        self.restart(&nodes).await;
    }

    fn cut(&self, ways: BTreeSet<(NodeId, NodeId)>) {
        self.world.count(|counts| counts.partitions += 1);
        self.world.network.cut(ways);
    }

    async fn cut_network(&mut self) {
        let nodes = self.shuffled();
        let mut ways = BTreeSet::new();
        match self.random.below(5) {
            // The leader cannot send, or not receive.
            0 => {
                let leader = self.leader();
                let deaf = self.random.chance(50);
                ways.extend(nodes.iter().map(|other| match deaf {
                    true => (*other, leader),
                    false => (leader, *other),
                }));
            }
            1 => ways = between(&[self.leader()], &nodes),
            // Everybody hears their neighbours only.
            2 => {
                for (at, node) in nodes.iter().enumerate() {
                    let across = nodes.iter().skip(at + 2);
                    ways.extend(across.flat_map(|other| [(*node, *other), (*other, *node)]));
                }
            }
            3 => {
                let some = self.some_nodes();
                ways = between(&some, &nodes);
            }
            // Any ways at all.
            _ => {
                for node in &nodes {
                    for other in &nodes {
                        if self.random.chance(30) {
                            ways.insert((*node, *other));
                        }
                    }
                }
            }
        }
        self.cut(ways);
        self.pause(200, 6000).await;
        self.world.network.cut(BTreeSet::new());
    }

    async fn worsen_weather(&mut self) {
        let delay_min_ms = 1 + self.random.below(100);
        self.world.network.set_weather(Weather {
            delay_min_ms,
            delay_max_ms: delay_min_ms + self.random.below(200),
            lost_permille: self.random.below(200),
        });
        self.pause(500, 5000).await;
        self.world.network.set_weather(Weather::FINE);
    }

    async fn slow_disk(&mut self) {
        let node = match self.random.chance(50) {
            true => self.leader(),
            false => self.shuffled()[0],
        };
        let Some(life) = self.world.life(node) else {
            return;
        };
        self.world
            .trace
            .note(format_args!("{node} has a slow disk"));
        self.world.count(|counts| counts.slow_disks += 1);
        life.disk_ms.store(1000, Ordering::Relaxed);
        self.pause(500, 5000).await;
        life.disk_ms.store(DISK_MS, Ordering::Relaxed);
    }

    async fn hand_over(&mut self) {
        let leader = self.leader();
        let Some(life) = self.world.life(leader) else {
            return;
        };
        if let Some(partition) = life.partition(0) {
            self.world
                .trace
                .note(format_args!("{leader} is to hand over"));
            self.world.count(|counts| counts.hand_overs += 1);
            partition.group().hand_over(Duration::from_secs(2)).await;
        }
    }

    /// Wants other replicas; the group comes to have them while other faults go on.
    async fn change_members(&mut self) {
        let mut nodes = self.shuffled();
        let count = self.world.replicas(0).len().min(nodes.len());
        nodes.truncate(count);
        let replicas: BTreeSet<NodeId> = nodes.into_iter().collect();
        self.world
            .trace
            .note(format_args!("replicas are to be {replicas:?}"));
        self.world.count(|counts| counts.member_changes += 1);
        self.world.set_replicas(replicas);
        self.pause(1, 1000).await;
    }

    /// Jepsen's `pause-kill`: a minority lacks what is acknowledged, one of the others loses its power, and with the
    /// minority it makes a majority that must still have everything.
    async fn cut_and_move_majority(&mut self) {
        let nodes = self.shuffled();
        let few = (nodes.len() - 1) / 2;
        let (minority, rest) = nodes.split_at(few);
        self.cut(between(minority, &nodes));
        self.pause(1000, 5000).await;
        let witness = rest[0];
        if self.random.chance(50) {
            self.arm(witness, Fault::Power).await;
        }
        self.world.end(witness, End::PowerCut);
        self.cut(between(&rest[1..], &nodes));
        self.world.start(witness, None);
        self.pause(1000, 6000).await;
        self.world.network.cut(BTreeSet::new());
    }
}

/// All ways between some nodes and the others.
pub(crate) fn between(some: &[NodeId], all: &[NodeId]) -> BTreeSet<(NodeId, NodeId)> {
    let others = all.iter().filter(|node| !some.contains(node));
    let ways = others.flat_map(|other| some.iter().map(move |node| (*node, *other)));
    ways.flat_map(|(one, other)| [(one, other), (other, one)])
        .collect()
}
