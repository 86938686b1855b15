//! Entries that stand in for damaged ones on a Raft group's only voter, which no other replica can heal (ADR 0014).
//!
//! openraft ends a group whose log fails a read. It reads the first entry at a start, each entry that it applies, and all of
//! them for a new replica. A stand-in changes the state as its entry would, and is never stored here.
//!
//! A new replica does store it, and the original may then be deleted. So it gets lost batches only for bytes that fail their
//! checksum. After any other damage it waits: a read error may pass, and without the entry's head it would give out other
//! offsets than this replica has.
//!
//! A leader among several voters has no stand-ins. It stops, so that another replica leads. If it is elected again, it may be
//! the only one that can be, and so it withholds the damaged entry instead.

use std::{io, ops::Range, sync::Mutex, time::Duration};

use bytes::Bytes;
use kelda_proto::{
    batch::crc32c,
    internal::v1::{
        PartitionCommand,
        partition_command::{Append, Command},
    },
};
use kelda_storage::{
    self as storage, Entry, EntryHead, EntryId, EntryKind, Part, RaftGroupState, RaftGroupStore,
    Search,
};
use kelda_types::{LogIndex, NodeId, Offset, OffsetRow, lock::Locked as _};
use openraft::EntryPayload;
use prost::Message as _;
use tokio::time::Instant;

use super::{
    LogId, Membership, RaftEntry,
    encode::{self, AppliedState},
    home::Home,
    inbox::Inbox,
};

/// Heads that one read of a scan takes.
const SCAN_HEADS: usize = 64;
/// A replica that waits is logged once in this time.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// See the module.
pub(super) struct StandIns {
    store: RaftGroupStore,
    inbox: Inbox,
    node: NodeId,
    has_records: bool,
    /// The entries that were not applied at the start.
    unapplied: Range<u64>,
    was_damaged_at_start: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest membership that was seen, and what it says.
    members_index: Option<u64>,
    is_sole_voter: bool,
    has_learners: bool,
    /// Whether the unapplied entries were searched for memberships.
    is_scanned: bool,
    /// The entry that replication has just been refused.
    withheld: Option<LogId>,
    next_reminder: Option<Instant>,
}

impl StandIns {
    pub(super) fn new(
        home: &Home,
        store: RaftGroupStore,
        state: &RaftGroupState,
        applied: &AppliedState,
        has_records: bool,
    ) -> Self {
        let first = applied.applied.map_or(0, |id| id.index + 1);
        let stand_ins = Self {
            was_damaged_at_start: store.damage().is_some(),
            store,
            inbox: home.inbox.clone(),
            node: home.peers.node(),
            has_records,
            unapplied: first..state.last.map_or(0, |id| id.index.0 + 1),
            state: Mutex::default(),
        };
        if let Some(id) = applied.membership.log_id() {
            stand_ins.set_members(id.index, applied.membership.membership());
        }
        stand_ins
    }

    /// Follows the members through an entry that is read or appended.
    pub(super) fn see(&self, entry: &RaftEntry) {
        if let EntryPayload::Membership(members) = &entry.payload {
            self.set_members(entry.log_id.index, members);
        }
    }

    fn set_members(&self, index: u64, members: &Membership) {
        let mut state = self.state.locked();
        if state.members_index <= Some(index) {
            state.members_index = Some(index);
            state.is_sole_voter = members.voter_ids().eq([self.node]);
            state.has_learners = members.non_write_voter_ids().next().is_some();
        }
    }

    /// Whether no other replica votes. Only then may an entry have a stand-in.
    pub(super) async fn is_sole_voter(&self) -> io::Result<bool> {
        let is_scanned = self.state.locked().is_scanned;
        let Range {
            start: mut next,
            end,
        } = self.unapplied;
        while !is_scanned && next < end {
            let heads = self.heads(next..end).await?;
            next += heads.len().max(1) as u64;
            for head in heads.iter().filter(|it| it.kind == EntryKind::Membership) {
                self.set_members(head.id.index.0, &encode::decode_membership(&head.header)?);
            }
        }
        let mut state = self.state.locked();
        state.is_scanned = true;
        Ok(state.is_sole_voter)
    }

    /// For a start, and for applying. `last` is the end of the log. `None`: the state cannot do without the entry.
    pub(super) async fn for_this_replica(
        &self,
        index: u64,
        last: EntryId,
        damage: &storage::Error,
    ) -> io::Result<Option<Entry>> {
        if let Some(head) = self.heads(index..index + 1).await?.pop() {
            // A machine takes only the lengths of parts. Readers go to the disk, and get what is sound there.
            let parts = head.part_lengths.iter().copied().map(filler).collect();
            return Ok(Some(entry(head, parts)));
        }
        let (blank, is_exact) = self.blank(index, last).await?;
        // Of an applied entry, openraft wants only the id.
        let is_applied = index < self.unapplied.start;
        // Storage has a second head of each unapplied entry with records, so this one takes no offsets: at worst a trim, a pass or an upload is lost.
        // With learners, it may have made them voters. After a read error that passes, a new replica would apply it.
        let is_dispensable = self.has_records
            && damage.damage() != Some(storage::Damage::Unreadable)
            && index < self.unapplied.end
            && !self.state.locked().has_learners;
        Ok((is_exact || is_applied || is_dispensable).then_some(blank))
    }

    /// For replication. `None`: the other replica must wait, see [`StandIns::take_withheld`].
    pub(super) async fn for_new_replica(
        &self,
        index: u64,
        last: EntryId,
    ) -> io::Result<Option<Entry>> {
        let entry = match self.heads(index..index + 1).await?.pop() {
            Some(head) if head.part_lengths.is_empty() => Some(entry(head, Vec::new())),
            Some(head) => self.with_lost_batches(head).await,
            None => {
                let (blank, is_exact) = self.blank(index, last).await?;
                is_exact.then_some(blank)
            }
        };
        if entry.is_none() {
            self.withhold(index, last).await?;
        }
        Ok(entry)
    }

    /// Whether a leader among several voters goes on without this entry. It must be committed, or it could block all later ones.
    pub(super) fn may_withhold(&self, index: u64) -> bool {
        self.was_damaged_at_start && index < self.unapplied.start
    }

    pub(super) async fn withhold(&self, index: u64, last: EntryId) -> io::Result<()> {
        let (blank, _) = self.blank(index, last).await?;
        let (mut state, now) = (self.state.locked(), Instant::now());
        state.withheld = Some(encode::log_id(blank.id)?);
        if state.next_reminder <= Some(now) {
            state.next_reminder = Some(now + REMINDER_INTERVAL);
            if state.is_sole_voter {
                tracing::error!(raft_group = %self.store.id(), index, "a new replica waits for an entry that the only replica cannot read: mend the disk, trim the damaged records, or run kelda storage salvage");
            } else {
                tracing::error!(raft_group = %self.store.id(), index, "the leader withholds a damaged entry: if writes stall, start the nodes of all other replicas");
            }
        }
        Ok(())
    }

    /// The id of this entry, if replication has just been refused it.
    pub(super) fn take_withheld(&self, index: u64) -> Option<LogId> {
        self.state.locked().withheld.take_if(|it| it.index == index)
    }

    /// The entry with its sound parts, and lost batches of the same lengths for those that fail their checksum again.
    async fn with_lost_batches(&self, mut head: EntryHead) -> Option<Entry> {
        let mut command: PartitionCommand = encode::whole(&head.header, "command").ok()?;
        let index = head.id.index;
        let parts = match command.command.as_mut()? {
            Command::Append(append) if !append.steps.is_empty() => {
                self.sound_stages(&head, append).await?
            }
            Command::Append(append) => self.sound_batches(&head, append).await?,
            Command::Carry(carry) => {
                let read = self.store.read(index, LogIndex(index.0 + 1), 0).await;
                if !matches!(read, Err(storage::Error::Corrupt { .. })) {
                    return read.ok()?.pop();
                }
                carry.lost = true;
                head.part_lengths.iter().copied().map(filler).collect()
            }
            _ => return None,
        };
        self.inbox.check_command(&command).ok()?;
        tracing::warn!(raft_group = %self.store.id(), %index, "a new replica gets an entry without its damaged batches");
        head.header = command.encode_to_vec().into();
        Some(entry(head, parts))
    }

    /// The parts of an append. It marks the batches as lost whose parts it fills in.
    async fn sound_batches(&self, head: &EntryHead, append: &mut Append) -> Option<Vec<Part>> {
        let index = head.id.index;
        // Without a row from here on, it may not be applied yet, and its batches would all seem refused.
        self.store
            .find(Search::Part { index, part: 0 })
            .await
            .ok()??;
        let mut parts = Vec::with_capacity(head.part_lengths.len());
        for (part, (batch, length)) in (0..).zip(append.batches.iter_mut().zip(&head.part_lengths))
        {
            let row = self.store.find(Search::Part { index, part }).await.ok()?;
            let sound = match row.filter(|row| (row.index, row.part) == (index, part)) {
                Some(row) => match self
                    .store
                    .read_batches(row.base_offset, row.end_offset(), 0)
                    .await
                {
                    Err(storage::Error::Corrupt { .. }) => None,
                    read => Some(read.ok()?.pop()?.part),
                },
                // It was refused, as it will be on the new replica.
                None => None,
            };
            batch.lost |= sound.is_none();
            parts.push(sound.unwrap_or_else(|| filler(*length)));
        }
        Some(parts)
    }

    /// The same for steps of transactions, whose bytes have no offset rows.
    async fn sound_stages(&self, head: &EntryHead, append: &mut Append) -> Option<Vec<Part>> {
        let mut parts: Vec<_> = head.part_lengths.iter().copied().map(filler).collect();
        let staged = (0..).zip(append.batches.iter_mut().zip(&mut parts));
        for (number, (batch, part)) in staged.filter(|(_, (it, _))| it.source.is_none()) {
            let row = OffsetRow {
                index: head.id.index,
                part: number,
                record_count: batch.record_count,
                base_offset: Offset(0),
                append_time_ms: 0,
                max_timestamp_ms: 0,
                end_bytes: 0,
            };
            match self.store.read_parts(&[row]).await {
                Err(storage::Error::Corrupt { .. }) => batch.lost = true,
                read => *part = read.ok()?.pop()?.part,
            }
        }
        Some(parts)
    }

    /// A blank entry with the id of the one at `index`, and whether that one is blank, too, as the first of every leader is.
    async fn blank(&self, index: u64, last: EntryId) -> io::Result<(Entry, bool)> {
        let ends = self.store.leader_ends().await?;
        let end = ends
            .iter()
            .find(|end| end.index.0 >= index)
            .unwrap_or(&last);
        let blank = Entry {
            id: EntryId {
                index: LogIndex(index),
                ..*end
            },
            kind: EntryKind::Blank,
            header: Bytes::new(),
            parts: Vec::new(),
        };
        Ok((blank, ends.iter().any(|end| end.index.0 + 1 == index)))
    }

    /// None if the first is damaged.
    async fn heads(&self, range: Range<u64>) -> Result<Vec<EntryHead>, storage::Error> {
        let (from, to) = (LogIndex(range.start), LogIndex(range.end));
        match self.store.read_heads(from, to, SCAN_HEADS).await {
            Err(error) if error.is_corrupt() => Ok(Vec::new()),
            heads => heads,
        }
    }
}

fn entry(head: EntryHead, parts: Vec<Part>) -> Entry {
    Entry {
        id: head.id,
        kind: head.kind,
        header: head.header,
        parts,
    }
}

fn filler(length: u32) -> Part {
    let bytes = Bytes::from(vec![0; length as usize]);
    Part {
        crc32c: crc32c(&bytes),
        bytes,
    }
}

#[cfg(test)]
mod tests {
    use kelda_storage::{Config, Error, Hooks, Storage};
    use kelda_types::RaftGroupId;

    use super::*;

    #[tokio::test]
    async fn an_unapplied_entry_is_not_given_up_for_a_read_error() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).unwrap();
        let stand_ins = StandIns {
            store: storage.group(RaftGroupId(1)),
            inbox: Inbox::default(),
            node: NodeId(1),
            has_records: true,
            unapplied: 3..4,
            was_damaged_at_start: false,
            state: Mutex::default(),
        };
        let last = EntryId {
            term: 1,
            leader: NodeId(1),
            index: LogIndex(3),
        };
        for (damage, is_given_up) in [
            (Error::Damaged("a page".into()), true),
            (Error::Read(io::Error::other("it may pass").into()), false),
        ] {
            let stand_in = stand_ins.for_this_replica(3, last, &damage).await.unwrap();
            assert_eq!(stand_in.is_some(), is_given_up, "{damage}");
        }
    }
}
