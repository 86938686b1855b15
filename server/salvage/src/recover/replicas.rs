//! Orders the logs that the directories have of one Raft group.
//!
//! The best log is the one that would win an election: its last entry has the highest term, and then the highest index. It has
//! all that any of the others knows to be committed, unless old copies have elected a leader among themselves (ADR 0018). Then
//! the histories have diverged, and the one with more commands wins.

use std::{cmp::Reverse, collections::BTreeSet};

use kelda_machine::recovery::TERMS;
use kelda_proto::internal::v1::{AppliedState, Membership};
use kelda_storage::{EntryHead, EntryId, EntryKind, salvage::Log};
use kelda_types::{CATALOG_GROUP, LogIndex, NodeId, RaftGroupId};
use prost::Message as _;

use super::{Origin, Risk};
use crate::{Error, Source};

/// The logs of one history, the best first.
pub(super) struct Replicas<'a> {
    pub(super) ranked: Vec<Replica<'a>>,
    /// Whether a log was left out whose committed entries contradict these.
    has_diverged: bool,
}

pub(super) struct Replica<'a> {
    pub(super) source: &'a Source,
    pub(super) log: Log<'a>,
    applied: AppliedState,
    /// Its last entry; if that is not known, the last that can be read.
    last: Option<EntryId>,
}

impl<'a> Replicas<'a> {
    pub(super) fn find(
        sources: impl IntoIterator<Item = &'a Source>,
        group: RaftGroupId,
    ) -> Result<Self, Error> {
        let mut all = Vec::new();
        for source in sources {
            all.extend(Replica::open(source, group)?);
        }
        all.sort_by_key(|it| Reverse((it.last, it.log.end().is_some(), it.log.has_metadata)));
        // A partition that was forced to go on has given its other replicas up.
        let forced = all.first().map(Replica::times_forced);
        all.retain(|it| Some(it.times_forced()) == forced);
        for at in 1..all.len() {
            let (best, other) = (&all[0], &all[at]);
            if best.lacks_commits_of(other)?
                && other.commands_beyond(best)? > best.commands_beyond(other)?
            {
                all[..=at].rotate_right(1);
            }
        }
        let mut replicas = Self {
            ranked: Vec::new(),
            has_diverged: false,
        };
        for other in all {
            match replicas.ranked.first() {
                Some(best) if best.lacks_commits_of(&other)? => {
                    replicas.has_diverged |= other.commands_beyond(best)? > 0;
                }
                _ => replicas.ranked.push(other),
            }
        }
        Ok(replicas)
    }

    /// Describes the choice of one of them. `assigned` are the nodes that the catalog names, if it names any.
    pub(super) fn origin(&self, chosen: usize, assigned: &[u64]) -> Origin {
        let Some(replica) = self.ranked.get(chosen) else {
            return Origin {
                replicas: assigned.len(),
                ..Origin::default()
            };
        };
        let sound = self.ranked.iter().filter(|it| it.log.end().is_some());
        let found: BTreeSet<u64> = sound.filter_map(|it| it.source.node_id).collect();
        let count = |nodes: &[u64]| nodes.iter().filter(|it| found.contains(it)).count();
        // While a replica moves, the voters differ from the catalog, and either may have committed.
        let voters = replica.applied.membership.iter().flat_map(|it| &it.configs);
        let sets = [assigned].into_iter().chain(voters.map(|it| &it.nodes[..]));
        let sets: Vec<_> = sets.filter(|it| !it.is_empty()).collect();
        let nodes = sets.first().copied().unwrap_or_default();
        let risk = if self.has_diverged {
            Risk::Diverged
        } else if replica.last != self.ranked[0].last {
            Risk::Damaged
        } else if !sets.is_empty() && sets.iter().all(|it| 2 * count(it) > it.len()) {
            Risk::Majority
        } else {
            Risk::Minority
        };
        Origin {
            directory: Some(replica.source.dirs[0].display().to_string()),
            replicas: nodes.len(),
            replicas_found: count(nodes),
            risk,
        }
    }
}

impl<'a> Replica<'a> {
    /// `None` if the directory has nothing of this Raft group.
    fn open(source: &'a Source, group: RaftGroupId) -> Result<Option<Self>, Error> {
        let log = source.remains.log(group)?;
        let mut last = log.state.last;
        while log.end().is_none()
            && let Some(entry) = log.entry_from(LogIndex(last.map_or(0, |it| it.index.0 + 1)))?
        {
            last = Some(entry.head.id);
        }
        // A lost catalog is made up from the logs.
        let is_made_up = group == CATALOG_GROUP && !log.has_metadata;
        let exists = last.is_some() || log.state.applied.is_some() || is_made_up;
        let applied = AppliedState::decode(log.state.applied.clone().unwrap_or_default());
        Ok(exists.then(|| Self {
            source,
            log,
            applied: applied.unwrap_or_default(),
            last,
        }))
    }

    /// Whether the other log certainly is a prefix of this one.
    pub(super) fn continues(&self, other: &Self) -> Result<bool, Error> {
        let last = other.last.filter(|_| other.log.has_metadata);
        last.map_or(Ok(false), |last| Ok(self.has(last)? == Some(true)))
    }

    /// Whether its node was the only voter for all entries that it has not applied. Then its whole log is committed.
    pub(super) fn is_only_voter(&self) -> Result<bool, Error> {
        let is_alone = |membership: &Membership| {
            let voters = membership.configs.iter().flat_map(|it| &it.nodes);
            self.source.node_id.is_some_and(|own| voters.eq([&own]))
        };
        let (Some(applied), Some(last)) = (self.applied.applied, self.last) else {
            return Ok(false);
        };
        if !self.applied.membership.as_ref().is_some_and(is_alone) {
            return Ok(false);
        }
        for index in applied.index + 1..=last.index.0 {
            // A damaged entry may have added voters.
            let stays_alone = self.head(LogIndex(index))?.is_some_and(|head| {
                head.kind != EntryKind::Membership
                    || Membership::decode(head.header).is_ok_and(|it| is_alone(&it))
            });
            if !stays_alone {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn times_forced(&self) -> u64 {
        self.last.map_or(0, |it| it.term / TERMS)
    }

    fn lacks_commits_of(&self, other: &Self) -> Result<bool, Error> {
        let applied = other.applied.applied.map(|it| EntryId {
            term: it.term,
            leader: NodeId(it.node),
            index: LogIndex(it.index),
        });
        let committed = if other.is_only_voter()? {
            other.last
        } else {
            applied
        };
        committed.map_or(Ok(false), |id| Ok(self.has(id)? == Some(false)))
    }

    /// Counts the commands at the end of this log that the other lacks.
    fn commands_beyond(&self, other: &Self) -> Result<u64, Error> {
        let applied = self.applied.applied.map_or(0, |it| it.index);
        let last = self.last.map_or(applied, |it| it.index.0);
        let mut commands = 0;
        for index in (0..=last).rev() {
            match self.head(LogIndex(index))? {
                Some(head) if other.has(head.id)? == Some(false) => {
                    commands += u64::from(head.kind == EntryKind::Command);
                }
                _ => break,
            }
        }
        Ok(commands)
    }

    /// Whether this log has an entry; `None` if that part is purged or damaged.
    fn has(&self, id: EntryId) -> Result<Option<bool>, Error> {
        Ok(match self.log.state.last.and(self.last) {
            Some(last) if id.index > last.index => Some(false),
            Some(last) if (id.term, id.leader) == (last.term, last.leader) => Some(true),
            _ => self.head(id.index)?.map(|it| it.id == id),
        })
    }

    fn head(&self, index: LogIndex) -> Result<Option<EntryHead>, Error> {
        if self.log.state.purged.is_some_and(|it| index <= it.index) {
            return Ok(None);
        }
        let head = self.log.entry_from(index)?.map(|it| it.head);
        Ok(head.filter(|it| it.id.index == index))
    }
}
