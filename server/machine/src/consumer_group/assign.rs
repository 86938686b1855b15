//! Sticky, cooperative assignment. Each member has a share; it gives up only what it has beyond that, and a partition gets a
//! new owner only after the old one has given it up or its time is over.
//!
//! No target is stored: the next step follows from the owners alone, so a new coordinator goes on where the last one stopped.
//!
//! The topics that the same members read form a *pool*. Each pool is dealt out by itself, first to the members that have least.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, VecDeque},
};

use kelda_proto::v1::{AssignedPartition, GroupMode};
use kelda_types::PartitionNumber;

use super::{Balance, ConsumerGroup, PartitionId, topics::includes};

type RackOf<'a> = &'a dyn Fn(&str, PartitionNumber) -> String;

/// A member during a rebalance.
struct Share {
    member: String,
    rack: String,
    capacity: usize,
    /// How many it should have of the pools before this one.
    load: usize,
    /// Its partitions that are not being revoked.
    kept: Vec<PartitionId>,
    /// How many it should have.
    size: usize,
}

impl ConsumerGroup {
    pub(super) fn rebalance(&mut self, rack_of: RackOf<'_>) {
        let late = self
            .revoking
            .iter()
            .filter(|(_, until_ms)| **until_ms <= self.now.steady_ms);
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.disown(id);
        }
        if self.balance != Balance::Even && self.settings.mode() == GroupMode::Log {
            let revision_before = self.revisions.members;
            let mut loads = BTreeMap::new();
            let mut pools = self.pools().into_iter().peekable();
            while let Some(pool) = pools.next() {
                let mut shares = self.shares(&pool, &loads);
                // Only later pools need them, and most consumer groups have one pool.
                if pools.peek().is_some() {
                    loads.extend(
                        shares
                            .iter()
                            .map(|it| (it.member.clone(), it.load + it.size)),
                    );
                }
                let lacking = shares.iter().filter(|share| share.kept.len() < share.size);
                let wanted = lacking.map(|share| share.rack.clone()).collect();
                shares
                    .iter_mut()
                    .for_each(|share| self.revoke_surplus(share, &wanted, rack_of));
                self.assign_free(&pool, shares, rack_of);
            }
            if self.balance == Balance::Changed && self.revisions.members != revision_before {
                self.counts_mut().rebalances += 1;
            }
        }
        self.balance = Balance::Even;
    }

    /// The partitions of each pool. Those that few members can take come first.
    fn pools(&self) -> Vec<BTreeSet<PartitionId>> {
        let mut choices: HashMap<_, usize> = HashMap::new();
        self.members
            .values()
            .for_each(|it| *choices.entry(it.topics()).or_default() += 1);
        let mut pools: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (name, id) in &self.settings.topic_ids {
            let readers = choices
                .iter()
                .map(|(topics, count)| if includes(*topics, name) { *count } else { 0 });
            let partitions = self
                .partitions
                .range(PartitionId::new(*id, 0)..PartitionId::new(*id, i32::MAX));
            pools
                .entry(readers.collect::<Vec<_>>())
                .or_default()
                .extend(partitions.map(|it| *it.0));
        }
        let mut pools: Vec<_> = pools.into_iter().filter(|it| !it.1.is_empty()).collect();
        // This also undoes the order of the hash map.
        pools.sort_by_cached_key(|(readers, pool)| {
            (readers.iter().sum::<usize>(), pool.first().copied())
        });
        pools.into_iter().map(|it| it.1).collect()
    }

    /// Deals the partitions out evenly, as far as capacities allow. The odd ones stay with those who have them, so fewest move.
    fn shares(&self, pool: &BTreeSet<PartitionId>, loads: &BTreeMap<String, usize>) -> Vec<Share> {
        let topic = pool.first().map_or("", |id| &self.partitions[id].topic);
        let readers = self
            .members
            .iter()
            .filter(|(_, member)| member.reads(topic));
        let shares = readers.map(|(id, member)| {
            let owned = member.partitions.intersection(pool).copied();
            Share {
                member: id.clone(),
                rack: member
                    .stored
                    .description
                    .as_ref()
                    .map(|it| it.rack.clone())
                    .unwrap_or_default(),
                capacity: member.stored.partitions_max as usize,
                load: loads.get(id).copied().unwrap_or(0),
                kept: owned.filter(|id| !self.revoking.contains_key(id)).collect(),
                size: 0,
            }
        });
        let mut shares: Vec<Share> = shares.collect();
        let turn = |index: usize, share: &Share| {
            (share.load + share.size < share.capacity).then_some((
                Reverse(share.load + share.size),
                share.kept.len() > share.size,
                Reverse(index),
            ))
        };
        let turns = shares.iter().enumerate();
        let mut turns: BinaryHeap<_> = turns
            .filter_map(|(index, share)| turn(index, share))
            .collect();
        for _ in pool {
            let Some((.., Reverse(index))) = turns.pop() else {
                break;
            };
            shares[index].size += 1;
            turns.extend(turn(index, &shares[index]));
        }
        shares
    }

    /// `wanted`: the racks of the members that lack partitions.
    fn revoke_surplus(
        &mut self,
        share: &mut Share,
        wanted: &BTreeSet<String>,
        rack_of: RackOf<'_>,
    ) {
        if share.kept.len() <= share.size {
            return;
        }
        // By number and not by topic, so that it keeps a part of each.
        share.kept.sort_by_cached_key(|id| {
            let rack = rack_of(&self.partitions[id].topic, id.number);
            (rack != share.rack, wanted.contains(&rack), id.number)
        });
        let member = &self.members[&share.member];
        let until_ms = self.now.steady_ms + i64::from(member.stored.revoke_timeout_ms);
        let has_left = member.has_left;
        for id in share.kept.split_off(share.size) {
            self.position_mut(id).revoking = true;
            self.revoking.insert(id, until_ms);
        }
        self.notify(&share.member);
        if has_left {
            self.finish_revokes(&share.member);
        }
    }

    fn assign_free(
        &mut self,
        pool: &BTreeSet<PartitionId>,
        mut shares: Vec<Share>,
        rack_of: RackOf<'_>,
    ) {
        shares.retain(|share| share.kept.len() < share.size);
        let is_free = |id: &PartitionId| {
            self.partitions[id].stored.owner.is_empty() && !self.transactions.pins_partition(*id)
        };
        let free: Vec<_> = pool.iter().copied().filter(is_free).collect();
        if shares.is_empty() || free.is_empty() {
            return;
        }
        self.next_epoch();
        let mut by_rack: BTreeMap<String, VecDeque<Share>> = BTreeMap::new();
        for share in shares {
            by_rack
                .entry(share.rack.clone())
                .or_default()
                .push_back(share);
        }
        let mut far = Vec::new();
        for id in free {
            match by_rack.get_mut(&rack_of(&self.partitions[&id].topic, id.number)) {
                Some(near) if !near.is_empty() => self.assign(id, near),
                _ => far.push(id),
            }
        }
        let mut anywhere = by_rack.into_values().flatten().collect();
        far.into_iter()
            .for_each(|id| self.assign(id, &mut anywhere));
    }

    /// Gives a partition to the first of the members that lack some, which take turns.
    fn assign(&mut self, id: PartitionId, lacking: &mut VecDeque<Share>) {
        let Some(mut share) = lacking.pop_front() else {
            return;
        };
        let epoch = self.epoch;
        let position = self.position_mut(id);
        (position.owner, position.epoch) = (share.member.clone(), epoch);
        let member = self.members.get_mut(&share.member);
        member
            .expect("a share is that of a member")
            .partitions
            .insert(id);
        self.notify(&share.member);
        share.kept.push(id);
        if share.kept.len() < share.size {
            lacking.push_back(share);
        }
    }

    /// The partition that a client means, if the member owns it in that epoch.
    pub(super) fn owned(
        &self,
        member: &str,
        (topic, partition): (&str, i32),
        epoch: u64,
    ) -> Option<PartitionId> {
        let id = self.find(topic, partition)?;
        let position = &self.partitions[&id].stored;
        (position.owner == member && position.epoch == epoch).then_some(id)
    }

    pub(super) fn revoke_done(&mut self, member: &str, done: &AssignedPartition) {
        let owned = self.owned(member, (&done.topic, done.partition), done.epoch);
        if let Some(id) = owned.filter(|id| self.revoking.contains_key(id)) {
            self.disown(id);
        }
    }

    /// Takes the partitions that a member should give up.
    pub(super) fn finish_revokes(&mut self, member: &str) {
        for id in self.members[member].partitions.clone() {
            if self.revoking.contains_key(&id) {
                self.disown(id);
            }
        }
    }

    pub(super) fn disown(&mut self, id: PartitionId) {
        let position = self.position_mut(id);
        let owner = std::mem::take(&mut position.owner);
        (position.epoch, position.revoking) = (0, false);
        self.revoking.remove(&id);
        if let Some(member) = self.members.get_mut(&owner) {
            member.partitions.remove(&id);
        }
        self.notify(&owner);
        self.balance = self.balance.max(Balance::Freed);
    }
}
