//! What a client asks of a consume stream, checked.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use kelda_admission::reply::Reply;
use kelda_broker::{Error, Start};
use kelda_consensus::CatalogView;
use kelda_proto::v1::{ConsumeRequest, OutOfRangePolicy};
use kelda_types::{Offset, PartitionNumber, TopicId};

use crate::convert::{self, Checks, Format, READ_BYTES_DEFAULT};

const HEARTBEAT_MS_DEFAULT: i32 = 10_000;
const HEARTBEAT_MS_MIN: i32 = 100;
pub(super) const HEARTBEAT_MS_MAX: i32 = 60_000;
/// What a heartbeat may cost, which says where each partition is: 10,000 of them have one a second.
pub(super) const HEARTBEAT_PER_PARTITION: Duration = Duration::from_micros(100);
const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// What a client has asked for.
pub(super) struct Plan {
    pub(super) topic: String,
    pub(super) topic_id: Option<TopicId>,
    /// Those that are named, with their own start.
    pub(super) partitions: BTreeMap<PartitionNumber, Start>,
    /// Those of them that have an end of their own.
    ends: BTreeMap<PartitionNumber, Offset>,
    /// Those of them whose tombstone horizon the client has saved.
    pub(super) horizons: BTreeMap<PartitionNumber, Offset>,
    pub(super) checks_deletions: bool,
    /// Whether a gap goes before each hole.
    pub(super) announces_holes: bool,
    /// Whether the others are read, too.
    pub(super) all: bool,
    /// Where to start in the others.
    pub(super) start: Start,
    pub(super) follow: bool,
    pub(super) format: Format,
    pub(super) policy: OutOfRangePolicy,
    pub(super) skip_damaged: bool,
    /// Empty: none.
    pub(super) filter: Arc<str>,
    pub(super) heartbeat: Duration,
    pub(super) bytes_max: usize,
}

impl Plan {
    pub(super) fn check(request: ConsumeRequest) -> Result<Self, Error> {
        let mut checks = Checks::default();
        let start = convert::start(request.start);
        let start = start.unwrap_or_else(|violation| {
            checks.fail("start", violation.message);
            Start::Earliest
        });
        checks.few("partitions", request.partitions.len())?;
        let all = request.all_partitions || request.partitions.is_empty();
        let ends = check_ends(&mut checks, &request);
        let (mut partitions, mut horizons) = (BTreeMap::new(), BTreeMap::new());
        for (index, partition) in request.partitions.into_iter().enumerate() {
            let number = PartitionNumber(partition.partition);
            if partitions.contains_key(&number) {
                checks.fail(format!("partitions[{index}]"), "must be named only once");
            }
            let own = match partition.start {
                None => start,
                given => convert::start(given).unwrap_or_else(|violation| {
                    checks.fail(format!("partitions[{index}].start"), violation.message);
                    start
                }),
            };
            partitions.insert(number, own);
            match convert::horizon(partition.tombstone_horizon, own) {
                Ok(Some(saved)) if request.check_deletions => _ = horizons.insert(number, saved),
                Ok(_) => {}
                Err(it) => checks.fail(format!("partitions[{index}].{}", it.field), it.message),
            }
        }
        let heartbeat = check_heartbeat(&mut checks, request.heartbeat_interval_ms);
        let bytes_max = checks.number(
            "message_bytes_max",
            request.message_bytes_max,
            convert::most(READ_BYTES_DEFAULT),
            convert::most(MESSAGE_BYTES_MAX),
        );
        let format = checks.take(convert::format(request.format));
        let format = format.sparse_if(request.sparse_batches);
        let policy = OutOfRangePolicy::try_from(request.on_out_of_range).unwrap_or_else(|_| {
            checks.fail("on_out_of_range", "must be FAIL, EARLIEST or LATEST");
            OutOfRangePolicy::Fail
        });
        checks.done()?;
        Ok(Self {
            topic: request.topic,
            topic_id: request.topic_id.map(TopicId),
            partitions,
            ends,
            horizons,
            checks_deletions: request.check_deletions,
            announces_holes: format == Format::Batches && request.filter.is_empty(),
            all,
            start,
            follow: request.follow,
            format,
            policy,
            skip_damaged: request.skip_damaged,
            filter: request.filter.into(),
            heartbeat,
            bytes_max: convert::size(bytes_max),
        })
    }

    /// Where the stream leaves a partition whose log ends at `end`; `None` with `follow`.
    pub(super) fn stop_at(&self, partition: PartitionNumber, end: Offset) -> Option<Offset> {
        (!self.follow).then(|| self.ends.get(&partition).map_or(end, |own| end.min(*own)))
    }

    /// How many partitions are read, as a catalog says.
    pub(super) fn partition_count(&self, catalog: &CatalogView) -> usize {
        match catalog.topic(&self.topic) {
            Some(topic) if self.all => topic.partitions.len(),
            _ => self.partitions.len(),
        }
    }

    /// Makes heartbeats rarer if there are many partitions to tell of.
    pub(super) fn slow_down(&mut self, partitions: usize) {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        let least = HEARTBEAT_PER_PARTITION.saturating_mul(partitions);
        self.heartbeat = self.heartbeat.max(least);
    }

    /// The partitions that a heartbeat tells of, where the one before it came to `told`. If very many were added since the
    /// client heard of the interval, they take turns.
    pub(super) fn turn(&self, told: usize, partitions: usize) -> Range<usize> {
        let most = self.heartbeat.as_micros() / HEARTBEAT_PER_PARTITION.as_micros();
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        let start = if partitions <= most || told >= partitions {
            0
        } else {
            told
        };
        start..partitions.min(start.saturating_add(most))
    }

    pub(super) fn allows_gaps(&self) -> bool {
        matches!(
            self.policy,
            OutOfRangePolicy::Earliest | OutOfRangePolicy::Latest
        )
    }

    /// Where to go on when the position is outside the log, or `error` if the client wants to hear of it.
    pub(super) fn when_out_of_range(
        &self,
        partition: i32,
        log_start: Offset,
        end: Offset,
        error: Error,
    ) -> Result<Offset, Error> {
        match self.policy {
            OutOfRangePolicy::Earliest => Ok(log_start),
            OutOfRangePolicy::Latest => Ok(end),
            OutOfRangePolicy::Unspecified | OutOfRangePolicy::Fail => {
                Err(in_partition(partition, error))
            }
        }
    }
}

/// A stream reads many partitions, so a range alone would not tell which one is meant.
fn in_partition(partition: i32, error: Error) -> Error {
    let Error::OffsetOutOfRange {
        offset,
        log_start,
        end,
    } = error
    else {
        return error;
    };
    let reply = Reply::new(error.reason(), format!("partition {partition}: {error}"))
        .with("offset", &offset)
        .with("log_start_offset", &log_start)
        .with("end_offset", &end);
    Error::Remote(Box::new(reply))
}

fn check_heartbeat(checks: &mut Checks, interval_ms: i32) -> Duration {
    let interval_ms = match interval_ms {
        0 => HEARTBEAT_MS_DEFAULT,
        given @ HEARTBEAT_MS_MIN..=HEARTBEAT_MS_MAX => given,
        _ => {
            let rule = format!("must be 0, or {HEARTBEAT_MS_MIN} to {HEARTBEAT_MS_MAX}");
            checks.fail("heartbeat_interval_ms", rule);
            HEARTBEAT_MS_DEFAULT
        }
    };
    Duration::from_millis(u64::from(interval_ms.unsigned_abs()))
}

fn check_ends(checks: &mut Checks, request: &ConsumeRequest) -> BTreeMap<PartitionNumber, Offset> {
    let mut ends = BTreeMap::new();
    for (index, named) in request.partitions.iter().enumerate() {
        let field = || format!("partitions[{index}].end_offset");
        match named.end_offset.map(u64::try_from) {
            None => {}
            Some(_) if request.follow => checks.fail(field(), "must be absent with follow"),
            Some(Err(_)) => checks.fail(field(), "must be 0 or more"),
            Some(Ok(end)) => _ = ends.insert(PartitionNumber(named.partition), Offset(end)),
        }
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_tells_of_all_partitions_or_of_as_many_as_it_may_cost() {
        let request = ConsumeRequest {
            heartbeat_interval_ms: 100,
            ..ConsumeRequest::default()
        };
        let plan = Plan::check(request).unwrap();
        for (told, partitions, turn) in [
            (0, 1, 0..1),
            (1, 1000, 0..1000),
            (1000, 2500, 1000..2000),
            (2000, 2500, 2000..2500),
            (2500, 2500, 0..1000),
        ] {
            assert_eq!(plan.turn(told, partitions), turn);
        }
    }
}
