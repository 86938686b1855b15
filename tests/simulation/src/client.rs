//! Clients: they write values with producer sessions and repeat what was not answered, or without one and repeat only what
//! was refused; they read, and record everything.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use kelda_consensus::{PartitionGroup, PartitionView, ProposeError, Reply};
use kelda_machine::partition::Outcome;
use kelda_proto::{
    batch::crc32c,
    internal::v1::{
        BatchHeader, PartitionCommand, SessionStamp,
        partition_command::{Append, Command as Kind},
    },
};
use kelda_storage::{BatchRead, Error, Part};
use kelda_types::Offset;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    checker::{ClientLog, Value},
    compaction,
    disk::Random,
    node::Life,
    tiering,
    world::World,
};

/// How long one attempt waits for its answer.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(3);
/// How long a client repeats a send.
const GIVE_UP: Duration = Duration::from_secs(12);
/// Most values of a send.
const VALUES_MAX: u64 = 4;
/// Bytes that one poll reads.
const POLL_BYTES: usize = 4 << 10;

/// How a send ended.
enum Ended {
    /// Acknowledged with this first offset.
    Acknowledged(u64),
    /// It certainly had no effect.
    Refused,
    Unknown,
}

/// Sends to a partition until the run is over.
pub(crate) async fn produce(world: Arc<World>, partition: i32, mut random: Random, pause_ms: u64) {
    let mut log = world.recorder.client();
    let mut sequence = 0;
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(random.below(pause_ms) + 1)).await;
        let count = 1 + random.below(VALUES_MAX) as u32;
        let values = log.values(count);
        let send = log.send(partition, &values);
        let batch = Batch::new(&log, sequence, &values, &mut random);
        let ended = deliver(&world, partition, &batch, &mut random).await;
        let client = log.client();
        match ended {
            Ended::Acknowledged(base) => {
                world
                    .trace
                    .note(format_args!("client {client} sent {count} at {base}"));
                world.acknowledge(partition, base + u64::from(count));
                send.ok(i64::try_from(base).ok());
                sequence += 1;
                continue;
            }
            Ended::Refused => send.fail(),
            Ended::Unknown => send.info(),
        }
        world.trace.note(format_args!("client {client} gave up"));
        // What this session sends next could overtake what it has given up.
        log = log.crash();
        sequence = 0;
    }
}

/// Every second client has none: whatever is in the log twice was doubled by the nodes.
fn has_session(log: &ClientLog) -> bool {
    log.client().is_multiple_of(2)
}

/// The bytes of a batch with these values.
pub(crate) fn part_of(values: &[Value], random: &mut Random) -> Part {
    let mut text: String = values.iter().map(|value| format!("{value}\n")).collect();
    // Some take several pages.
    let padding = if random.chance(10) {
        9000
    } else {
        random.below(200)
    };
    text.extend(std::iter::repeat_n('-', padding as usize));
    let bytes = Bytes::from(text);
    Part {
        crc32c: crc32c(&bytes),
        bytes,
    }
}

/// A batch that can be sent several times.
struct Batch {
    header: BatchHeader,
    part: Part,
}

impl Batch {
    fn new(log: &ClientLog, sequence: i64, values: &[Value], random: &mut Random) -> Self {
        Self {
            header: BatchHeader {
                record_count: values.len() as u32,
                session: has_session(log).then(|| SessionStamp {
                    owner: 0,
                    records: None,
                    id: format!("client {}", log.client()),
                    epoch: 1,
                    sequence,
                }),
                ..BatchHeader::default()
            },
            part: part_of(values, random),
        }
    }

    fn command(&self, world: &World) -> PartitionCommand {
        let append = Append {
            append_time_ms: i64::try_from(world.trace.elapsed_ms()).unwrap_or(i64::MAX),
            batches: vec![self.header.clone()],
            ..Append::default()
        };
        PartitionCommand {
            command: Some(Kind::Append(append)),
        }
    }
}

/// Repeats a batch on one node after the other, as the broker and its client do between them.
async fn deliver(world: &World, partition: i32, batch: &Batch, random: &mut Random) -> Ended {
    let began = Instant::now();
    let mut unknown = false;
    while began.elapsed() < GIVE_UP {
        if let Some(life) = world.some_life(partition, random)
            && let Some(partition) = life.partition(partition)
            && partition.group().confirm_lead().await
        {
            match timeout(ATTEMPT, attempt(world, &partition, batch)).await {
                // Its answer is lost with it.
                Ok(_) if !life.pulse.beats() => unknown = true,
                Ok(Ok(base)) => return Ended::Acknowledged(base),
                Ok(Err(ProposeError::NotLeader { .. } | ProposeError::Rejected(_))) => {}
                Ok(Err(ProposeError::Indefinite | ProposeError::Stopped)) | Err(_) => {
                    unknown = true;
                }
            }
            if unknown && batch.header.session.is_none() {
                return Ended::Unknown;
            }
        }
        sleep(Duration::from_millis(20 + random.below(80))).await;
    }
    if unknown {
        Ended::Unknown
    } else {
        Ended::Refused
    }
}

async fn attempt(
    world: &World,
    partition: &PartitionGroup,
    batch: &Batch,
) -> Result<u64, ProposeError> {
    let (command, parts) = (batch.command(world), vec![batch.part.clone()]);
    let proposal = partition.propose(&command, parts).await?;
    let reply = proposal.wait().await?;
    let outcome = match &reply {
        Reply::Partition(outcomes) => outcomes.first(),
        _ => None,
    };
    match outcome {
        Some(Outcome::Appended { base_offset, .. } | Outcome::Duplicate { base_offset, .. }) => {
            Ok(base_offset.0)
        }
        _ => {
            world.violation(format!("{:?} was answered {reply:?}", batch.header));
            Err(ProposeError::Indefinite)
        }
    }
}

/// Reads a partition from its start until the run is over.
pub(crate) async fn consume(world: Arc<World>, partition: i32, mut random: Random, pause_ms: u64) {
    let mut reader = Reader::new(&world, partition);
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(random.below(pause_ms) + 1)).await;
        if let Some(life) = world.some_life(partition, &mut random) {
            reader.poll(&world, &life).await;
        }
    }
}

/// Reads one partition.
pub(crate) struct Reader {
    log: ClientLog,
    partition: i32,
    next: Offset,
}

impl Reader {
    /// A new client that begins at the start.
    pub(crate) fn new(world: &World, partition: i32) -> Self {
        let log = world.recorder.client();
        log.assign(partition);
        Self {
            log,
            partition,
            next: Offset(0),
        }
    }

    /// Reads from a node, if it leads. Returns whether the end is reached.
    pub(crate) async fn poll(&mut self, world: &World, life: &Life) -> bool {
        let Some(partition) = life.partition(self.partition) else {
            return false;
        };
        if !partition.group().confirm_lead().await {
            return false;
        }
        let poll = self.log.poll(self.partition);
        let view = partition.view();
        // Old records may be gone, all of them too.
        let (next, end) = (self.next.max(view.log_start), view.end);
        self.next = next;
        let is_damaged = world.is_damaged(life.node, partition.group().id());
        match read(world, &partition, next..end, POLL_BYTES).await {
            Ok(batches) if life.pulse.beats() && !is_overtaken(&partition, &view) => {
                let records = batches.iter().flat_map(records).collect();
                if let Some(last) = batches.last() {
                    self.next = last.offsets.end;
                }
                poll.ok(records);
                self.next >= end
            }
            Err(error) if life.pulse.beats() && !life.disk.failed() && !is_damaged => {
                world.violation(format!("{} cannot be read: {error}", life.node));
                poll.fail();
                false
            }
            _ => {
                poll.fail();
                false
            }
        }
    }

    /// Says that everything was read.
    pub(crate) fn drained(self) {
        self.log.drained(self.partition);
    }
}

/// A batch that was read.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) offsets: Range<Offset>,
    /// A line for each value.
    pub(crate) text: Bytes,
}

/// Whether a read that began with this view may have lost a race with a purge.
pub(crate) fn is_overtaken(partition: &PartitionGroup, view: &PartitionView) -> bool {
    let now = partition.view();
    (now.log_start, now.keep_from.offset) != (view.log_start, view.keep_from.offset)
}

/// Reads batches of a replica. They are whole, whatever has become of what is on the disk.
pub(crate) async fn read(
    world: &World,
    partition: &PartitionGroup,
    offsets: Range<Offset>,
    bytes_max: usize,
) -> Result<Vec<Stored>, Error> {
    let mut batches = compaction::read_base(partition, offsets.clone(), bytes_max).await?;
    batches.extend(tiering::read_cold(world, partition, offsets.clone()));
    if batches.iter().map(|it| it.text.len()).sum::<usize>() >= bytes_max {
        return Ok(batches);
    }
    let from = batches.last().map_or(offsets.start, |it| it.offsets.end);
    let mut read = partition.read_batches(from, offsets.end, bytes_max).await?;
    // A read of published batches may end early, and the broker then reads on.
    while bytes_max == usize::MAX
        && let Some(next) = read.last().map(|it| it.row.end_offset())
        && next < offsets.end
    {
        let more = partition.read_batches(next, offsets.end, bytes_max).await?;
        if more.first().is_none_or(|it| it.row.base_offset != next) {
            break;
        }
        read.extend(more);
    }
    for BatchRead { row, part, .. } in read {
        if crc32c(&part.bytes) != part.crc32c {
            world.violation(format!("damaged records are served at {}", row.base_offset));
        }
        batches.push(Stored {
            offsets: row.base_offset..row.end_offset(),
            text: part.bytes,
        });
    }
    Ok(batches)
}

/// The values of a batch with their offsets.
fn records(batch: &Stored) -> Vec<(i64, Value)> {
    let text = String::from_utf8_lossy(&batch.text);
    let values = text
        .lines()
        .map(|line| line.parse().unwrap_or(Value::FOREIGN));
    (i64::from(batch.offsets.start)..batch.offsets.end.into())
        .zip(values)
        .collect()
}
