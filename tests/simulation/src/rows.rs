//! A row of one group is damaged on the disk of one node, or all its volumes are. That costs those replicas and nothing else,
//! and they are replaced.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_storage::RedbFile;
use kelda_storage::{Hooks, Mistake, Storage};
use kelda_types::{NodeId, RaftGroupId};

use redb::{Builder, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use tokio::time::sleep;

use crate::{
    disk::{Disk, Image, Random},
    node::{End, config},
    run::eventually,
    world::World,
};

/// Tables with rows of groups: see `docs/internals/formats.md`.
const TABLES: [&str; 6] = ["heads", "chunks", "offsets", "state", "meta", "extents"];
const METADATA: &str = "kelda.redb";
/// Why nothing fails here.
const WELL: &str = "the disk is well and the database is whole";

/// A row, and its file.
struct Row {
    file: String,
    key: Vec<u8>,
    value: Vec<u8>,
}

/// Damages a row while its node, the first of three, is down. It comes back while the second is away: then the other groups
/// have a majority only if it goes on with them.
pub(crate) async fn strike(world: &Arc<World>, nodes: &[NodeId], random: &mut Random) {
    let (node, away) = (nodes[0], nodes[1]);
    let (damaged, other) = if random.chance(50) { (0, 1) } else { (1, 0) };
    let partition = world.life(node).and_then(|life| life.partition(damaged));
    let Some(group) = partition.map(|partition| partition.group().id()) else {
        return;
    };
    let end = match random.chance(50) {
        true => End::PowerCut,
        false => End::Kill,
    };
    world.end(node, end);
    world.end(away, end);
    let row = world.damage(node, group, random);
    sleep(Duration::from_millis(100 + random.below(2000))).await;
    world.start(node, None);
    let before = world.acknowledged_end(other);
    let others_go_on = async || {
        let mut is_catalog_led = false;
        for life in world.lives() {
            if let Some(catalog) = life.catalog() {
                is_catalog_led |= catalog.group().confirm_lead().await;
            }
        }
        is_catalog_led && world.acknowledged_end(other) > before
    };
    if !eventually(others_go_on).await {
        world.violation(format!("damage in {row} of {node} holds up other groups"));
    }
    world.start(away, None);
    if !eventually(async || is_healed(world, node, damaged)).await {
        world.violation(format!(
            "damage in {row} of {node} is not found or not healed"
        ));
    }
}

/// Kills a node, and ruins its volumes. That costs its replicas of partitions, and not the node.
pub(crate) async fn ruin(world: &Arc<World>, node: NodeId, random: &mut Random) {
    world.end(node, End::Kill);
    world.ruin_volumes(node, random);
    sleep(Duration::from_millis(100 + random.below(2000))).await;
    world.start(node, None);
    let partitions = 0..world.plan.faults.partitions();
    let all_are_healed = async || partitions.clone().all(|it| is_healed(world, node, it));
    if !eventually(all_are_healed).await {
        world.violation(format!("the ruined volumes of {node} are not healed"));
    }
}

fn is_healed(world: &World, node: NodeId, partition: i32) -> bool {
    let leader = world.leader(partition).and_then(|it| world.life(it));
    let partition = leader.and_then(|leader| leader.partition(partition));
    partition.is_some_and(|partition| {
        let group = partition.group();
        !world.is_damaged(node, group.id()) && group.members().voters.contains(&node)
    })
}

/// Cuts each volume short, or deletes it. Returns the groups that had entries in any.
pub(crate) fn ruin_volumes(image: &mut Image, random: &mut Random) -> BTreeSet<RaftGroupId> {
    // Entries in the write-ahead log go to a new volume later, so they must be in these now.
    let disk = restarted(image);
    *image = disk.after_kill();
    image.retain(|name, bytes| {
        if !name.starts_with("volume-") {
            return true;
        }
        bytes.truncate(random.below(4096) as usize);
        random.chance(70)
    });
    let with_entries = rows(&disk, METADATA, "extents", &[]).into_iter();
    let with_entries = with_entries.filter(|row| row.key[8] == 0);
    let place = |row: Row| u64::from_be_bytes(*row.key.first_chunk().expect(WELL));
    let groups = with_entries.map(place);
    groups.map(|place| RaftGroupId(place << 16 >> 16)).collect()
}

/// The files after a start and a stop, which moves the rows of the write-ahead log to their tables.
fn restarted(image: &mut Image) -> Disk {
    let disk = Disk::new(std::mem::take(image), None);
    let opened = Storage::open_stepped(disk.clone(), config(), Hooks::default(), Mistake::None);
    let (_storage, steps) = opened.expect(WELL);
    steps.close().expect(WELL);
    disk
}

/// Flips a bit in a row of a group, in files that are closed. Returns which row.
pub(crate) fn damage(image: &mut Image, group: RaftGroupId, random: &mut Random) -> String {
    let disk = restarted(image);
    // The upper 16 bits count how often the group has come back after it was emptied.
    let places = rows(&disk, METADATA, "meta", &[]).into_iter();
    let places = places.map(|row| row.key[..8].to_vec());
    let places = places.filter(|place| place[2..] == group.0.to_be_bytes()[2..]);
    let place = places.max().expect("an open group has stored its vote");
    let first = random.below(TABLES.len() as u64) as usize;
    // Not each of them has rows of the group.
    let mut tables = TABLES.iter().cycle().skip(first).take(TABLES.len());
    let found = tables.find_map(|table| Some((*table, flip(&disk, table, &place, random)?)));
    let (table, row) = found.expect("the group has its place from one of them");
    *image = disk.after_kill();
    // A start would take the row from there.
    image.remove("kelda.mirror.redb");
    if table == "offsets" {
        // redb has put the changed row into a new leaf, and a read would take the sound one from the old leaf.
        erase(image.get_mut(&row.file).expect(WELL), &row.value);
    }
    format!("row {:?} of {table}", row.key)
}

/// Zeroes each copy of a sealed value.
fn erase(file: &mut [u8], value: &[u8]) {
    while let Some(at) = file.windows(value.len()).position(|it| it == value) {
        file[at..][..value.len()].fill(0);
    }
}

fn definition(table: &str) -> TableDefinition<'_, &'static [u8], &'static [u8]> {
    TableDefinition::new(table)
}

/// The rows of a table of a file whose keys begin with `prefix`.
fn rows(disk: &Disk, file: &str, table: &str, prefix: &[u8]) -> Vec<Row> {
    let database = Builder::new().open_read_only_with_backend(RedbFile(disk.file(file)));
    let database = database.expect(WELL);
    let transaction = database.begin_read().expect(WELL);
    let table = transaction.open_table(definition(table)).expect(WELL);
    let rows = table.iter().expect(WELL).map(|row| {
        let (key, value) = row.expect(WELL);
        Row {
            file: file.to_owned(),
            key: key.value().to_vec(),
            value: value.value().to_vec(),
        }
    });
    rows.filter(|row| row.key.starts_with(prefix)).collect()
}

/// The varints after the seal of a value.
fn numbers(value: &[u8]) -> Vec<u64> {
    let varints = value[4..].split_inclusive(|byte| byte & 0x80 == 0);
    let number = |bytes: &[u8]| {
        let high_first = bytes.iter().rev();
        high_first.fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f))
    };
    varints.map(number).collect()
}

/// The rows of a log that are not dead: an extent covers them, and they are not purged.
fn live_rows(disk: &Disk, table: &str, place: &[u8]) -> Vec<Row> {
    let is_offsets = table == "offsets";
    let prefix = [place, &[if is_offsets { 2 } else { 0 }]].concat();
    let number = |bytes: &[u8]| u64::from_be_bytes(*bytes.first_chunk().expect(WELL));
    let mut found = Vec::new();
    for extent in rows(disk, METADATA, "extents", &prefix) {
        let [volume, last, first_index, ..] = numbers(&extent.value)[..] else {
            panic!("an extent has five numbers");
        };
        let is_live = |row: &Row| {
            let at = number(&row.key[8..]);
            let index = if is_offsets {
                numbers(&row.value)[1]
            } else {
                at
            };
            (number(&extent.key[9..])..=last).contains(&at) && index >= first_index
        };
        let rows = rows(disk, &format!("volume-{volume:08}.redb"), table, place);
        found.extend(rows.into_iter().filter(is_live));
    }
    found
}

/// Flips a bit in a row at this place, if the table has one there. Returns the row as it was.
fn flip(disk: &Disk, table: &str, place: &[u8], random: &mut Random) -> Option<Row> {
    let mut found = match table {
        "state" | "meta" => rows(disk, METADATA, table, place),
        "extents" => rows(disk, METADATA, table, &[place, &[0]].concat()),
        _ => live_rows(disk, table, place),
    };
    let count = match table {
        "state" | "meta" => found.len(),
        // The next leader may replace the end of a log before anybody has read it.
        _ => found.len().div_ceil(2),
    };
    if count == 0 {
        return None;
    }
    let row = found.swap_remove(random.below(count as u64) as usize);
    let mut value = row.value.clone();
    let bit = random.below(value.len() as u64 * 8) as usize;
    value[bit / 8] ^= 1 << (bit % 8);
    let database = Builder::new().create_with_backend(RedbFile(disk.file(&row.file)));
    let database = database.expect(WELL);
    let transaction = database.begin_write().expect(WELL);
    {
        let mut rows = transaction.open_table(definition(table)).expect(WELL);
        let written = rows.insert(row.key.as_slice(), value.as_slice());
        written.expect(WELL);
    }
    transaction.commit().expect(WELL);
    Some(row)
}
