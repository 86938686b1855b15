//! Commands and states as they are stored.

use kelda_machine::catalog::{Catalog, TopicRange};
use kelda_machine::consumer_group::{ConsumerGroup, Defaults, Found, Now, PartitionId, summary};
use kelda_machine::partition::{Partition, tier::Verdict};
use kelda_machine::table::Table;
use kelda_proto::internal::v1::partition_command::Command;
use kelda_proto::internal::v1::{
    CatalogCommand, CatalogNode, CatalogPartition, CatalogState, CatalogTopic, GroupLeave,
    GroupRow, GroupSubmit, GroupTake, GroupTerms, MemberStream, PartitionCommand,
    PartitionSnapshot, StoredMember, TableRow, TableWrite, group_row::Row,
};
use kelda_proto::v1::{Credit, GroupMode, GroupTopics, ResetOffsetsRequest};
use kelda_types::LogIndex;
use prost::Message as _;

use super::{decode, pieces};

/// Takes the first piece of the input as a stored snapshot, and applies the others to it as commands.
pub fn partition_machine(input: &[u8]) {
    let mut pieces = pieces(input);
    let mut partition = pieces
        .next()
        .and_then(decode::<PartitionSnapshot>)
        .and_then(|snapshot| Partition::from_snapshot(snapshot).ok())
        .unwrap_or_default();
    for (index, piece) in (1..).zip(pieces) {
        let Some(command) = decode::<PartitionCommand>(piece) else {
            continue;
        };
        let (batches, steps) = match &command.command {
            Some(Command::Append(append)) => (append.batches.len(), append.steps.len()),
            _ => (0, 0),
        };
        let before = partition.clone();
        let effects = partition.apply(LogIndex(index), &command, &vec![1; batches]);
        assert_eq!(effects.outcomes.len(), if steps > 0 { 0 } else { batches });
        assert_eq!(effects.steps.len(), steps);
        assert!(partition.next_offset() >= before.next_offset());
        assert!(partition.log_start() >= before.log_start());
        assert!(partition.log_start() <= partition.next_offset());
        let accepted: u64 = effects
            .rows
            .iter()
            .map(|row| u64::from(row.record_count))
            .sum();
        let first = match command.command {
            // Only a log that has given out no offset may jump.
            Some(Command::StartAt(_)) if before.next_offset().0 == 0 => partition.log_start(),
            _ => before.next_offset(),
        };
        assert_eq!(first.0 + accepted, partition.next_offset().0);

        let mut late = Partition::from_snapshot(before.snapshot()).expect("a state restores");
        assert_eq!(
            late.apply(LogIndex(index), &command, &vec![1; batches]),
            effects
        );
        assert_eq!(late, partition);

        let sweep = before.sweep(0);
        for object in partition.tier_objects() {
            assert_ne!(sweep.judge(&object.into()), Verdict::Delete);
        }
    }
}

/// Takes the first piece of the input as a stored state, and applies the others to it as commands.
pub fn catalog_machine(input: &[u8]) {
    let mut pieces = pieces(input);
    let mut catalog = pieces
        .next()
        .and_then(decode::<CatalogState>)
        .and_then(|state| Catalog::restore(state).ok())
        .unwrap_or_default();
    for piece in pieces {
        let Some(command) = decode::<CatalogCommand>(piece) else {
            continue;
        };
        let before = catalog.clone();
        if catalog.apply(&command).is_err() {
            assert_eq!(catalog, before, "a rejected command changes nothing");
        }
        let partitions = catalog
            .topics_from(TopicRange::default())
            .map(|topic| topic.partitions.len());
        assert_eq!(partitions.sum::<usize>(), catalog.partition_count());
        let restored = Catalog::restore(catalog.state());
        assert_eq!(restored.as_ref(), Ok(&catalog));
    }
}

/// Changes the rows of a working consumer group by each piece of the input. If they are restored, it must work on, and leave no
/// row when it is deleted.
pub fn group_machine(input: &[u8]) {
    let (catalog, mut table) = (one_topic(), Table::default());
    let mut write = |rows| {
        let write = TableWrite {
            group: "g".to_owned(),
            rows,
        };
        table.apply(&write).expect("it is small");
        assert!(table.bytes() >= table.snapshot().encoded_len());
        table.rows("g").cloned().unwrap_or_default()
    };
    let terms = GroupTerms {
        topics: Some(GroupTopics {
            names: Vec::new(),
            prefix: "t".to_owned(),
        }),
        ..Default::default()
    };
    let mode = [GroupMode::Log, GroupMode::Queue, GroupMode::QueueByKey][input.len() % 3];
    let mut group = ConsumerGroup::default();
    group
        .open(&terms, Defaults { mode, starts: &[] }, &catalog)
        .expect("it is new");
    work(&mut group, 0, &[]);
    let mut rows = group.changes();
    let pieces = || pieces(input).filter_map(<[u8]>::split_first);
    pieces().for_each(|(choice, fields)| damage(&mut rows, usize::from(*choice), fields));
    let rows = write(rows);
    summary(&rows);
    let Ok(mut group) = ConsumerGroup::restore(&rows, Now::default(), 1) else {
        return;
    };
    let submits: Vec<_> = pieces().filter_map(|(_, fields)| decode(fields)).collect();
    for time_ms in [0, 40_000] {
        work(&mut group, time_ms, &submits);
        group.follow(&catalog);
    }
    let _ = group.reset(
        &ResetOffsetsRequest {
            force: true,
            ..Default::default()
        },
        &[],
    );
    group.advance(
        Now {
            steady_ms: 1 << 40,
            wall_ms: 0,
        },
        kelda_machine::table::BYTES_MAX,
    );
    // A lease that has just ended may have been the last attempt, and a dead letter must be written before the deletion.
    let dead: Vec<_> = group.dead(PartitionId::new(1, 0)).collect();
    group.dead_letters_written(Ok(&dead));
    assert_eq!(group.exists(), group.delete().is_ok());
    assert!(write(group.changes()).is_empty());
}

fn one_topic() -> Catalog {
    let partition = |group| CatalogPartition {
        group,
        replicas: vec![1],
        founders: Vec::new(),
        recovery: Default::default(),
    };
    let state = CatalogState {
        nodes: vec![CatalogNode {
            id: 1,
            ..Default::default()
        }],
        topics: vec![CatalogTopic {
            id: 1,
            name: "t".to_owned(),
            partitions: vec![partition(1), partition(2)],
            ..Default::default()
        }],
        next_node_id: 2,
        next_topic_id: 2,
        next_group_id: 3,
        ..Default::default()
    };
    Catalog::restore(state).expect("it is valid")
}

/// Overwrites fields of a row, or of a message in it, as far as they can be decoded. Whole random rows are hardly ever restored.
fn damage(rows: &mut Vec<TableRow>, choice: usize, fields: &[u8]) {
    let (at, part) = (choice % rows.len(), choice / 32);
    let value = &mut rows[at].value;
    let Some(GroupRow { row: Some(mut row) }) = value.as_deref().and_then(decode) else {
        return;
    };
    let _ = match (&mut row, part) {
        (_, 7) => return rows.extend(decode::<TableRow>(fields)),
        (Row::Settings(it), 0..4) => it.config.get_or_insert_default().merge(fields),
        (Row::Settings(it), _) => it.merge(fields),
        (Row::Counters(it), 0..4) => it.counts.get_or_insert_default().merge(fields),
        (Row::Counters(it), _) => it.merge(fields),
        (Row::Member(it), _) => it.merge(fields),
        (Row::Position(it), _) => it.merge(fields),
        (Row::Chunk(it), _) if part < it.records.len() => it.records[part].merge(fields),
        (Row::Chunk(it), _) => it.merge(fields),
        (Row::Redriven(it), _) => it.merge(fields),
        (Row::History(it), _) => it.merge(fields),
        (Row::Generation(it), _) => it.merge(fields),
        (Row::ClassicMember(it), _) => it.merge(fields),
        (Row::Stage(it), _) => it.merge(fields),
        (Row::UniqueJob(it), _) => it.merge(fields),
        (Row::Cooldown(it), _) => it.merge(fields),
    };
    *value = Some(GroupRow { row: Some(row) }.encode_to_vec().into());
}

/// Calls a consumer group as its coordinator and two members do. It may refuse.
fn work(group: &mut ConsumerGroup, time_ms: i64, submits: &[GroupSubmit]) {
    group.advance(
        Now {
            steady_ms: time_ms,
            wall_ms: time_ms,
        },
        0,
    );
    let id = PartitionId::new(1, 0);
    group.observe(id, time_ms.min(2)..1 << 62);
    let from = group.to_read(id).next().map_or(0, |(.., from)| from);
    let found = |(key, deliver_at_ms)| Found {
        key: Some(key),
        deliver_at_ms,
        ..Found::default()
    };
    group.admit(
        id,
        from,
        &[(0, None), (1, None), (2, None), (0, None), (0, Some(9))].map(found),
    );
    let _ = group.cancel(id, 7, Some(9));
    for id in ["a", "b"] {
        let stream = MemberStream {
            member_id: id.to_owned(),
            session: 1,
            stream: 1,
        };
        let _ = group.news(&stream);
        for submit in submits {
            let _ = group.submit(Some(&stream), submit);
        }
        group.leave(
            &stream,
            GroupLeave {
                silent_ms: 0,
                stalled: id == "a",
            },
        );
        let member = StoredMember {
            stream: Some(stream.clone()),
            session_timeout_ms: 1000,
            partitions_max: 2,
            ..Default::default()
        };
        let _ = group.join(member, false);
        group.tick(|_, _| String::new());
        let take = GroupTake {
            credit: Some(Credit {
                records: 1,
                bytes: 9,
            }),
            ..Default::default()
        };
        let _ = group.take(Some(&stream), &take, 1);
        let _ = (group.describe(), group.next_deadline_ms());
    }
    let dead: Vec<_> = group.dead(id).collect();
    group.dead_letters_written(Ok(&dead));
}
