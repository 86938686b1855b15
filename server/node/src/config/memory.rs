//! One number for memory: the budgets that follow from it, and their sum.

use std::{fs, path::Path};

use clap::Args;
use kelda_proto::limits::DECOMPRESSED_BYTES_MAX;

use super::{
    Config, MEMORY,
    check::{IN_FLIGHT_BYTES_MIN, TRANSFER_BYTES_MIN},
    size,
};
use crate::broker::Budgets;

const MIB: usize = 1 << 20;
/// The least `--memory`. Less is probably a number without its unit.
pub const MEMORY_BYTES_MIN: u64 = 64 << 20;
/// The program, its threads, the rows since the last checkpoint, and small caches.
const PROGRAM_BYTES: usize = 40 * MIB;
/// A batch of a Kafka producer is decompressed, converted, and compressed again.
const CONVERTED_BYTES_MAX: usize = 40 * MIB;
/// Rows on their way to another volume, for each writer. A smaller cache limits them further.
const REWRITTEN_BYTES_MAX: usize = 24 * MIB;
/// The indexes of the tier's objects.
const TIER_INDEX_BYTES: usize = 16 * MIB;
/// One watch of keys, and the recent changes that all watches share.
const WATCH_BYTES: usize = 20 << 10;
const CHANGES_BYTES: usize = 8 * MIB;
/// As many as a node has streams.
const WATCHES_MIN: usize = 1024;
/// The budgets shrink in so many steps.
const STEPS: usize = 1024;

/// The setting `--memory`, and the budgets that only it sets.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct MemorySettings {
    /// Memory of the node; the budgets that you have not set shrink to fit into it; by default the limit of its container; 0: no limit
    ///
    /// No budget grows beyond its default. `kelda doctor` shows their sum. See docs/run/memory.md.
    #[arg(id = "memory", long = "memory", value_name = "SIZE", value_parser = size::size, help_heading = MEMORY)]
    pub bytes: Option<u64>,
    /// The budgets without a flag.
    #[arg(skip)]
    pub budgets: Budgets,
    /// The `--key-index-bytes` that `bytes` has lowered. The tables that were filled under it must still be served.
    #[arg(skip)]
    pub unlimited_key_index_bytes: u64,
}

impl Config {
    /// The sum of all budgets, and of the program itself. It leaves out replicas and connections, whose number users choose.
    pub fn memory_needed(&self) -> u64 {
        let budgets = &self.memory.budgets;
        let if_used = |is_used: bool, bytes: usize| if is_used { bytes } else { 0 };
        let has_tier = self.tier.named_location().is_some();
        let batch_bytes = match self.kafka_port {
            Some(_) => CONVERTED_BYTES_MAX,
            None => DECOMPRESSED_BYTES_MAX,
        };
        let writers = self.storage_writers.max(self.data_dir.len()).max(1);
        let parts = [
            PROGRAM_BYTES,
            self.tail_bytes,
            self.cache_bytes,
            self.cache_bytes.min(writers * REWRITTEN_BYTES_MAX),
            self.receive_bytes,
            // Requests that their calls have not read yet.
            self.receive_bytes / 4,
            self.answer_bytes,
            self.in_flight_bytes,
            // Undecided transactions, and forwarded records.
            self.in_flight_bytes,
            if_used(self.raft_port().is_some(), self.in_flight_bytes),
            self.compaction_bytes,
            self.watches_max.saturating_mul(WATCH_BYTES),
            CHANGES_BYTES,
            budgets.decompressions * batch_bytes,
            // Filters and compaction each have so many.
            2 * budgets.scans * DECOMPRESSED_BYTES_MAX,
            budgets.page_cache_bytes,
            budgets.schema_cache_bytes,
            if_used(has_tier, self.tier.read_bytes),
            if_used(has_tier, TIER_INDEX_BYTES),
            if_used(
                has_tier,
                budgets
                    .upload_bytes
                    .max(self.tier.segment_bytes.saturating_mul(2)),
            ),
        ];
        // Idempotency keys take as much as the sessions.
        let more = [self.session_bytes, self.session_bytes, self.key_index_bytes];
        let parts = parts.into_iter().map(|it| it as u64).chain(more);
        parts.fold(0, u64::saturating_add)
    }

    /// Logs that sum.
    pub(crate) fn log_memory(&self) {
        let human = |bytes: u64| size::human(bytes.try_into().unwrap_or(i64::MAX));
        let budgets = human(self.memory_needed());
        let limit = self.memory.bytes.map_or_else(|| "none".to_owned(), human);
        tracing::info!(%budgets, %limit, "the budgets of memory are set");
    }

    /// Shrinks the budgets, except those whose flag `is_given`, until they leave a fifth of the memory for all else.
    pub(super) fn fit_memory(&mut self, is_given: impl Fn(&str) -> bool) {
        // A node that ran in a smaller container must still start.
        let detected = || Some(container_memory()?.max(MEMORY_BYTES_MIN));
        let bytes = self.memory.bytes.or_else(detected);
        self.memory.bytes = bytes.filter(|it| *it > 0);
        let Some(bytes) = self.memory.bytes else {
            return;
        };
        // The given ones do not count here: a generous one would leave nothing for the others.
        let (defaults, mut trial) = (Self::default(), self.clone());
        let fits = |step: &usize| {
            trial.scale(&defaults, *step, |_| false);
            trial.memory_needed() <= bytes - bytes / 5
        };
        let step = (0..=STEPS).rev().find(fits).unwrap_or(0);
        self.memory.unlimited_key_index_bytes = self.key_index_bytes;
        self.scale(&defaults, step, is_given);
    }

    /// Gives each budget the same part of its default, but at least as much as it needs to work.
    fn scale(&mut self, defaults: &Self, step: usize, is_given: impl Fn(&str) -> bool) {
        let part = |default: usize, least: usize| (default * step / STEPS).max(least);
        let bytes = |default: usize, least: usize| part(default / MIB, least / MIB) * MIB;
        macro_rules! flags {
            ($($flag:literal: $($field:ident).+, $least:expr;)+) => {$(
                if !is_given($flag) {
                    self.$($field).+ = bytes(defaults.$($field).+ as _, $least) as _;
                }
            )+};
        }
        flags! {
            "receive-bytes": receive_bytes, TRANSFER_BYTES_MIN;
            "answer-bytes": answer_bytes, TRANSFER_BYTES_MIN;
            "in-flight-bytes": in_flight_bytes, IN_FLIGHT_BYTES_MIN;
            "tail-bytes": tail_bytes, 4 * MIB;
            "cache-bytes": cache_bytes, 4 * MIB;
            "session-bytes": session_bytes, 4 * MIB;
            "key-index-bytes": key_index_bytes, 16 * MIB;
            "compaction-bytes": compaction_bytes, 4 * MIB;
            "tier-read-bytes": tier.read_bytes, 8 * MIB;
        }
        if !is_given("watches-max") {
            self.watches_max = part(defaults.watches_max, WATCHES_MIN);
        }
        let full = defaults.memory.budgets;
        self.memory.budgets = Budgets {
            decompressions: part(full.decompressions, 2),
            scans: part(full.scans, 1),
            page_cache_bytes: bytes(full.page_cache_bytes, 4 * MIB),
            schema_cache_bytes: bytes(full.schema_cache_bytes, 4 * MIB),
            upload_bytes: bytes(full.upload_bytes, 4 * MIB),
        };
    }
}

/// The lowest limit of the control groups that this process is in. Blocks.
pub fn container_memory() -> Option<u64> {
    cgroup_limit(|path| fs::read_to_string(path).ok())
}

fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let cgroups = read(Path::new("/proc/self/cgroup"))?;
    let limits = cgroups.lines().filter_map(|line| {
        let (root, file, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => return None,
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let limits = groups.filter_map(|it| read(&Path::new(root).join(it).join(file)));
        limits.filter_map(|it| it.trim().parse().ok()).min()
    });
    // Without a limit, version 2 writes "max", and version 1 a number near 2^63.
    limits.min().filter(|it| *it < 1 << 62)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        for (groups, expected) in [
            ("0::/", None),
            ("0::/pod/one", Some(3000)),
            ("4:memory:/a/b\n0::/pod", Some(2000)),
            ("4:memory:/c", None),
        ] {
            let read = |path: &Path| {
                let text = match path.to_str()? {
                    "/proc/self/cgroup" => groups,
                    "/sys/fs/cgroup/pod/one/memory.max" => "max\n",
                    "/sys/fs/cgroup/pod/memory.max" => "3000\n",
                    "/sys/fs/cgroup/memory/a/memory.limit_in_bytes" => "2000\n",
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "9223372036854771712\n",
                    _ => return None,
                };
                Some(text.to_owned())
            };
            assert_eq!(cgroup_limit(read), expected, "{groups}");
        }
    }
}
