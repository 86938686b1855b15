//! Takes the unapplied entries out of a survivor's log, so that `recovery.rs` can append their commands after the gap.
//!
//! The truncation and that append are two transactions. A copy in a state row outlives a crash between them.

use bytes::Bytes;
use kelda_proto::internal::v1::{
    PartitionCommand, PartitionState,
    partition_command::Command::{Append, StartPass, Tier},
    raft_request::AppendRequest,
    tier_command::Action,
};
use kelda_storage::{Applied, RaftGroupState, RaftGroupStore};
use kelda_types::LogIndex;
use openraft::EntryPayload;
use prost::Message as _;

use crate::{
    Command, OpenError, RaftEntry,
    encode::{self, AppliedState, Invalid},
    machines::RetentionPoint,
    wire::{self, Known},
};

/// Most bytes of unapplied entries that a survivor keeps.
const BYTES_MAX: usize = 16 << 20;
/// It has the prefix of saved states, so the partition deletes it as an obsolete one when it applies its next entry.
const COPY_KEY: Bytes = Bytes::from_static(b"\xffunapplied");

/// Truncates the log at `from`, and returns the commands that it had there, up to the first damaged one. Safe to repeat.
///
/// The commands are to be appended from the index `to` on.
pub(super) async fn take(
    store: &RaftGroupStore,
    state: &RaftGroupState,
    from: LogIndex,
    to: LogIndex,
) -> Result<Vec<Command>, OpenError> {
    let entries = if state.last.is_some_and(|last| last.index >= from) {
        let entries = read(store, from).await?;
        // Storage writes these two in order.
        store.apply(with_copy(state, &entries)).await?;
        store.truncate(from).await?;
        entries
    } else {
        copied(state, from)?
    };
    let command = |entry: RaftEntry| match entry.payload {
        EntryPayload::Normal(command) => Some((entry.log_id.index, command)),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    let applied = state
        .applied
        .as_ref()
        .map(encode::decode_applied)
        .transpose()?
        .unwrap_or_default();
    let end = encode::whole::<PartitionState>(&applied.machine, "partition state")?.next_offset;
    let commands = Vec::from_iter(entries.into_iter().filter_map(command));
    let point = state
        .snapshot
        .as_ref()
        .map(RetentionPoint::decode)
        .transpose()?;
    let released = commands
        .iter()
        .filter_map(|(_, it)| local_start(it))
        .fold(point.map_or(0, |it| it.end.0), u64::max);
    let (indexes, commands): (Vec<_>, Vec<_>) = commands
        .into_iter()
        .filter(|(_, it)| !is_dropped(it, end, released))
        .unzip();
    Ok(commands
        .into_iter()
        .map(|it| repoint(it, &indexes, to))
        .collect())
}

/// Lets a publish follow its stage, if that is among the entries that move from `indexes` to `to`.
fn repoint(mut command: Command, indexes: &[u64], to: LogIndex) -> Command {
    if let Ok(mut header) = encode::whole::<PartitionCommand>(&command.header, "command")
        && let Some(Append(append)) = &mut header.command
    {
        for source in append.batches.iter_mut().flat_map(|it| &mut it.source) {
            if let Ok(at) = indexes.binary_search(&source.index) {
                source.index = to.0 + at as u64;
            }
        }
        command.header = header.encode_to_vec().into();
    }
    command
}

fn local_start(command: &Command) -> Option<u64> {
    if let Tier(tier) = PartitionCommand::decode(&*command.header).ok()?.command?
        && let Some(Action::LocalStartOffset(offset)) = tier.action
    {
        return Some(offset);
    }
    None
}

/// A pass or segment beyond `end` would keep the moved records at their old offsets too. Without a pass, its carries are ignored.
///
/// A later leader may have deleted an object whose command was never committed. So the survivor uploads its pages again, and its
/// records from `released` on.
fn is_dropped(command: &Command, end: i64, released: u64) -> bool {
    let decoded = PartitionCommand::decode(&*command.header).map(|it| it.command);
    match decoded {
        Ok(Some(StartPass(start))) => start.end_offset > end,
        Ok(Some(Tier(tier))) => match tier.action {
            Some(Action::AddSegment(it)) => {
                it.end_offset > end.cast_unsigned() || it.start_offset >= released
            }
            Some(Action::AddPage(_)) => true,
            Some(Action::SkipLost(it)) => it.end_offset > end.cast_unsigned(),
            _ => false,
        },
        _ => false,
    }
}

pub(super) async fn read(
    store: &RaftGroupStore,
    from: LogIndex,
) -> Result<Vec<RaftEntry>, OpenError> {
    let entries = match store.read(from, LogIndex(u64::MAX), BYTES_MAX).await {
        Err(error) if error.is_corrupt() => Vec::new(),
        entries => entries?,
    };
    let entries = entries.into_iter().map(encode::decode_entry);
    Ok(entries.collect::<Result<_, _>>()?)
}

fn with_copy(state: &RaftGroupState, entries: &[RaftEntry]) -> Applied {
    let copy = AppendRequest {
        entries: entries.iter().map(wire::replicated).collect(),
        ..AppendRequest::default()
    };
    let nothing = || encode::encode_applied(&AppliedState::default());
    Applied {
        state: state.applied.clone().unwrap_or_else(nothing),
        state_rows: vec![(COPY_KEY, Some(copy.encode_to_vec().into()))],
        ..Applied::default()
    }
}

fn copied(state: &RaftGroupState, from: LogIndex) -> Result<Vec<RaftEntry>, Invalid> {
    const WHAT: &str = "copy of unapplied entries";
    let Some((_, row)) = state.state_rows.iter().find(|(key, _)| *key == COPY_KEY) else {
        return Ok(Vec::new());
    };
    let entries = encode::whole::<AppendRequest>(row, WHAT)?.entries;
    entries
        .into_iter()
        .filter(|it| it.id.is_some_and(|id| id.index >= from.0))
        .map(|it| wire::from_replicated(it, Known(0)).map_err(|_| Invalid::new(WHAT)))
        .collect()
}

#[cfg(test)]
mod tests {
    use kelda_machine::{
        catalog::Partition,
        partition::{self, stages::StepEntry},
        recovery::GAP_RECORDS,
    };
    use kelda_proto::{
        batch::crc32c,
        internal::v1::{
            BatchHeader, PartitionRecovery, StageGuard, TierCommand, TierObject, TransactionId,
            partition_command,
        },
    };
    use kelda_storage::{Config, EntryId, Hooks, Part, Storage};
    use kelda_types::{Offset, RaftGroupId};

    use super::*;
    use crate::{
        DueRecovery, Groups, PartitionGroup, SnapshotMeta, Uploaded, groups::recovery::Content,
        peers::Peers,
    };

    fn seven_records() -> Command {
        let append = partition_command::Append {
            batches: vec![BatchHeader {
                record_count: 7,
                ..BatchHeader::default()
            }],
            ..Default::default()
        };
        let command = Some(Append(append));
        let part = Part {
            bytes: "records".into(),
            crc32c: crc32c(b"records"),
        };
        Command::partition(&PartitionCommand { command }, vec![part])
    }

    fn their_pass() -> Command {
        let command = Some(StartPass(partition_command::StartPass {
            number: 1,
            end_offset: 7,
            ..Default::default()
        }));
        Command::partition(&PartitionCommand { command }, Vec::new())
    }

    #[test]
    fn a_survivor_takes_over_only_the_objects_that_it_cannot_upload_again() {
        let object = TierObject {
            start_offset: 3,
            end_offset: 7,
            ..TierObject::default()
        };
        let actions = [
            Action::AddSegment(object),
            Action::AddPage(object),
            Action::LocalStartOffset(4),
        ];
        let [segment, page, start] = actions.map(|it| {
            let command = Some(Tier(TierCommand { action: Some(it) }));
            Command::partition(&PartitionCommand { command }, Vec::new())
        });
        assert_eq!(local_start(&start), Some(4));
        assert!(!is_dropped(&segment, 7, 4));
        assert!(is_dropped(&segment, 7, 3));
        assert!(is_dropped(&segment, 6, 4));
        assert!(is_dropped(&page, 7, 7));
    }

    async fn with_unapplied(
        has_first_entry: bool,
        commands: impl IntoIterator<Item = Command>,
    ) -> (Groups, RaftGroupStore) {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).unwrap();
        let groups = Groups::new(storage.clone(), Peers::alone());
        let store = storage.group(RaftGroupId(1));
        store.load().await.unwrap();
        let entry = |(index, payload)| {
            encode::encode_entry(&RaftEntry {
                log_id: encode::log_id(EntryId {
                    term: 1,
                    leader: groups.node(),
                    index: LogIndex(index),
                })
                .unwrap(),
                payload,
            })
        };
        let first = has_first_entry.then(|| EntryPayload::Membership(groups.alone()));
        let payloads = first
            .into_iter()
            .chain(commands.into_iter().map(EntryPayload::Normal));
        let entries = (0..).zip(payloads).map(entry);
        store
            .append(entries.collect(), Box::new(drop))
            .await
            .unwrap();
        (groups, store)
    }

    /// Recovers a log of unapplied commands, with so many crashes after the truncation.
    async fn recover(commands: [Command; 2], crashes: usize) -> PartitionGroup {
        let (groups, store) = with_unapplied(false, commands).await;
        let (id, index) = (store.id(), LogIndex(0));
        for _ in 0..crashes {
            let state = store.load().await.unwrap();
            take(&store, &state, index, index).await.unwrap();
        }
        open_recovered(&groups, id, Content::Records).await
    }

    fn placed(groups: &Groups, id: RaftGroupId) -> Partition {
        Partition {
            group: id,
            replicas: vec![groups.node()],
            founders: vec![groups.node()],
            recovery: PartitionRecovery {
                count: 1,
                ..Default::default()
            },
        }
    }

    async fn open_recovered(groups: &Groups, id: RaftGroupId, content: Content) -> PartitionGroup {
        let (me, placed) = (groups.node(), placed(groups, id));
        for _ in 0..2 {
            groups
                .carry_out_recovery(&placed, content, 0)
                .await
                .unwrap();
        }
        groups.open_partition(id, &[me]).await.unwrap()
    }

    #[tokio::test]
    async fn unapplied_records_that_the_store_covers_are_not_stored_again() {
        // The log has 21 records. An object with another time is of another history.
        for (end_offset, append_time_ms, is_trimmed, moved) in [
            (30, 1, false, 0),
            (30, 1, true, 0),
            (21, 0, false, 0),
            (14, 0, false, 7),
            (14, 1, false, 21),
        ] {
            let (groups, store) = with_unapplied(true, [(); 3].map(|()| seven_records())).await;
            let object = TierObject {
                end_offset,
                append_time_ms,
                ..TierObject::default()
            };
            let uploaded = Uploaded {
                log_start: if is_trimmed { end_offset } else { 0 },
                objects: Vec::from_iter((!is_trimmed).then_some(object)),
                covered_end: end_offset,
            };
            let due = DueRecovery {
                placed: placed(&groups, store.id()),
                survivor: Some((partition::Partition::new(), 0)),
            };
            groups.recover_from_tier(due, uploaded).await.unwrap();
            let partition = open_recovered(&groups, store.id(), Content::TieredRecords).await;
            let end = end_offset + u64::from(GAP_RECORDS) + moved;
            assert_eq!(partition.view().end.0, end, "{object:?}");
        }
    }

    #[tokio::test]
    async fn a_survivor_without_descriptions_never_shows_cold_records_as_deleted() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).unwrap();
        let groups = Groups::new(storage.clone(), Peers::alone());
        let store = storage.group(RaftGroupId(1));
        store.load().await.unwrap();
        let upto = EntryId {
            term: 1,
            leader: groups.node(),
            index: LogIndex(5),
        };
        let meta = SnapshotMeta {
            last_log_id: Some(encode::log_id(upto).unwrap()),
            ..SnapshotMeta::default()
        };
        let state = PartitionState {
            next_offset: 7,
            ..PartitionState::default()
        };
        let applied = Applied {
            state: encode::encode_applied_parts(
                meta.last_log_id.as_ref(),
                &meta.last_membership,
                state.encode_to_vec().into(),
            ),
            ..Applied::default()
        };
        let machine = partition::Partition::restore(state, []).unwrap().snapshot();
        let snapshot = encode::encode_snapshot(&meta, &Bytes::from(machine.encode_to_vec()));
        store.install(applied, upto, snapshot).await.unwrap();

        let partition = open_recovered(&groups, store.id(), Content::TieredRecords).await;
        let view = partition.view();
        assert_eq!((view.log_start.0, view.tier.uploaded_end.0), (0, 7));
    }

    #[tokio::test]
    async fn an_unapplied_publish_follows_its_stage_across_the_gap() {
        let (id, mut leader) = (TransactionId::default(), partition::Partition::new());
        let header = BatchHeader {
            record_count: 7,
            ..BatchHeader::default()
        };
        let (mut stage, mut publish) = (StepEntry::new(0, None), StepEntry::new(0, None));
        stage.stage(
            id,
            StageGuard::default(),
            [(header, seven_records().parts.remove(0))],
        );
        let stage = stage.finish();
        leader.apply(LogIndex(0), &stage.0, &[7]);
        publish.publish(&leader, id, 1);
        let commands = [stage, publish.finish()].map(|(it, parts)| Command::partition(&it, parts));
        let partition = recover(commands, 1).await;
        let read = partition.read_batches(Offset(GAP_RECORDS.into()), partition.view().end, 0);
        assert_eq!(read.await.unwrap()[0].part.bytes, "records");
    }

    #[tokio::test]
    async fn unapplied_records_follow_the_gap_once_despite_crashes_after_the_truncation() {
        for crashes in 0..3 {
            let partition = recover([seven_records(), their_pass()], crashes).await;
            assert_eq!(partition.view().end.0, u64::from(GAP_RECORDS) + 7);
            assert_eq!(partition.compaction().pass, None);
            assert!(
                partition
                    .store()
                    .load()
                    .await
                    .unwrap()
                    .state_rows
                    .is_empty()
            );
        }
    }
}
