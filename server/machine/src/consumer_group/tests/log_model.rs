//! Models the mode LOG as the contract describes it. The model does not choose owners: it checks those that the members
//! are notified of.

use kelda_proto::{internal::v1::GroupNews, v1::AssignedPartition};

use super::*;

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) members: BTreeMap<String, Session>,
    pub(super) partitions: BTreeSet<PartitionId>,
    pub(super) owners: BTreeMap<PartitionId, Owner>,
    pub(super) offsets: BTreeMap<PartitionId, i64>,
    /// The highest epoch that any member was notified of.
    pub(super) epoch: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) stream: MemberStream,
    pub(super) epoch: u64,
    pub(super) capacity: usize,
    /// `None` while it is connected.
    pub(super) until_ms: Option<i64>,
    pub(super) has_left: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) member: String,
    pub(super) epoch: u64,
    pub(super) revoked_until_ms: Option<i64>,
}

pub(super) fn id_of(assigned: &AssignedPartition) -> PartitionId {
    PartitionId::new(assigned.topic_id, assigned.partition)
}

impl Model {
    pub(super) fn follow(&mut self, topics: &[Topic]) {
        let read = topics
            .iter()
            .filter(|it| it.0.starts_with('t') && !it.0.ends_with(".dlq"));
        self.partitions = read
            .flat_map(|it| (0..it.2).map(|number| PartitionId::new(it.1, number)))
            .collect();
        self.owners.retain(|id, _| self.partitions.contains(id));
        self.offsets.retain(|id, _| self.partitions.contains(id));
    }

    pub(super) fn session(&mut self, stream: &MemberStream) -> Option<&mut Session> {
        self.members
            .get_mut(&stream.member_id)
            .filter(|it| it.stream == *stream)
    }

    /// A new process has joined in this epoch, perhaps in the place of another.
    pub(super) fn begin_session(&mut self, id: &str, epoch: u64) {
        assert!(epoch > self.epoch);
        self.epoch = epoch;
        self.give_up_revoked(id);
        self.owners
            .values_mut()
            .filter(|it| it.member == id)
            .for_each(|it| it.epoch = epoch);
    }

    fn give_up_revoked(&mut self, id: &str) {
        self.owners
            .retain(|_, it| it.member != id || it.revoked_until_ms.is_none());
    }

    pub(super) fn leave(&mut self, stream: &MemberStream, leave: GroupLeave, now_ms: i64) {
        let Some(session) = self.session(stream) else {
            return;
        };
        let (id, has_left) = (&stream.member_id, leave.silent_ms == 0);
        session.stream.stream = 0;
        session.until_ms = Some(now_ms + SESSION_MS - i64::from(leave.silent_ms));
        session.has_left = has_left;
        if leave.stalled || (has_left && !id.starts_with("static")) {
            self.members.remove(id);
            self.owners.retain(|_, it| it.member != *id);
        } else if has_left {
            self.give_up_revoked(id);
        }
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        let lasts = |until_ms: Option<i64>| until_ms.is_none_or(|it| it > now_ms);
        self.members.retain(|_, it| lasts(it.until_ms));
        self.owners
            .retain(|_, it| self.members.contains_key(&it.member) && lasts(it.revoked_until_ms));
    }

    pub(super) fn deadline_ms(&self) -> Option<i64> {
        let sessions = self.members.values().filter_map(|it| it.until_ms);
        sessions
            .chain(self.owners.values().filter_map(|it| it.revoked_until_ms))
            .min()
    }

    /// All times start again, on a clock that is at 0.
    pub(super) fn take_over(&mut self) {
        for session in self.members.values_mut() {
            (session.until_ms, session.has_left) = (Some(SESSION_MS.max(GRACE_MS)), false);
        }
        for owner in self.owners.values_mut() {
            owner.revoked_until_ms = owner.revoked_until_ms.and(Some(REVOKE_MS));
        }
    }

    /// Judges a rebalance by the news of all members, and goes on from it.
    pub(super) fn judge(&mut self, news: &[GroupNews], now_ms: i64) {
        let (even, before) = (self.even_sizes(), self.sizes());
        let announced = self.announced(news, now_ms);
        let mut moves = 0;
        for (id, old) in self
            .owners
            .iter()
            .filter(|(id, old)| announced.get(id) != Some(old))
        {
            assert_eq!(old.revoked_until_ms, None, "{id:?} moves too early");
            let asked = Owner {
                revoked_until_ms: Some(now_ms + REVOKE_MS),
                ..old.clone()
            };
            let has_left = self.members[&old.member].has_left;
            assert_eq!(
                announced.get(id) == Some(&asked),
                !has_left,
                "an owner is asked if it is there"
            );
            moves += 1;
        }
        let surplus = |sizes: &Vec<usize>| {
            before
                .iter()
                .zip(sizes)
                .map(|(has, size)| has.saturating_sub(*size))
                .sum::<usize>()
        };
        assert_eq!(Some(moves), even.iter().map(surplus).min(), "moves");
        for (id, new) in &announced {
            let stays = self
                .owners
                .get(id)
                .is_some_and(|old| (&old.member, old.epoch) == (&new.member, new.epoch));
            assert!(
                stays || new.epoch > self.epoch,
                "{id:?} has two owners in an epoch"
            );
        }
        self.epoch = announced
            .values()
            .map(|it| it.epoch)
            .fold(self.epoch, u64::max);
        self.owners = announced;
        let sizes = self.sizes();
        let is_full = self
            .members
            .values()
            .zip(&sizes)
            .all(|(it, size)| it.capacity == *size);
        assert!(
            is_full || self.owners.len() == self.partitions.len(),
            "a partition has no owner"
        );
        let is_moving = self.owners.values().any(|it| it.revoked_until_ms.is_some());
        let fits = |even: &Vec<usize>| {
            sizes
                .iter()
                .zip(even)
                .all(|(size, most)| size == most || (is_moving && size < most))
        };
        assert!(even.iter().any(fits), "{sizes:?} is not even");
    }

    fn announced(&self, news: &[GroupNews], now_ms: i64) -> BTreeMap<PartitionId, Owner> {
        let mut announced = BTreeMap::new();
        for (member, news) in self.members.keys().zip(news) {
            let mut last_ms = None;
            for assigned in &news.assign.as_ref().unwrap().partitions {
                let id = id_of(assigned);
                assert!(self.partitions.contains(&id));
                assert_eq!(assigned.offset, self.offsets.get(&id).copied());
                let is_revoked = news
                    .revoke
                    .iter()
                    .any(|it| it.partitions.contains(assigned));
                let until_ms = self.owners.get(&id).and_then(|it| it.revoked_until_ms);
                let revoked_until_ms = is_revoked.then_some(until_ms.unwrap_or(now_ms + REVOKE_MS));
                last_ms = last_ms.max(revoked_until_ms);
                let owner = Owner {
                    member: member.clone(),
                    epoch: assigned.epoch,
                    revoked_until_ms,
                };
                assert_eq!(announced.insert(id, owner), None, "{id:?} has two owners");
            }
            assert_eq!(
                news.revoke.as_ref().map(|it| now_ms + it.timeout_ms),
                last_ms
            );
        }
        announced
    }

    /// How many partitions each member has and may keep.
    fn sizes(&self) -> Vec<usize> {
        let kept = || {
            self.owners
                .values()
                .filter(|it| it.revoked_until_ms.is_none())
        };
        self.members
            .keys()
            .map(|id| kept().filter(|it| it.member == *id).count())
            .collect()
    }

    /// All ways to own as much as possible with sizes that differ by at most one, except where a capacity is lower.
    fn even_sizes(&self) -> Vec<Vec<usize>> {
        let capacities = Vec::from_iter(self.members.values().map(|it| it.capacity));
        let owned = self.partitions.len().min(capacities.iter().sum());
        let mut all = Vec::new();
        for level in 0..=owned {
            for odd in 0..1_usize << capacities.len() {
                let sizes =
                    (0..capacities.len()).map(|at| capacities[at].min(level + ((odd >> at) & 1)));
                if sizes.clone().sum::<usize>() == owned {
                    all.push(sizes.collect());
                }
            }
        }
        all
    }
}
