//! Whether the process may have the files and the memory that its settings allow it.

use std::{fs, path::Path};

use kelda_server::config::Config;
use rustix::process::{Resource, getrlimit};

use super::finding::{Check, Finding};
use crate::parse::size::human;

const OPEN_FILES: Check = Check("open-files");
const MEMORY: Check = Check("memory");

/// For the database, the threads, and connections to other nodes.
const OTHER_FILES: u64 = 256;
/// 80 MiB to decompress batches, and the program itself.
const OTHER_BYTES: u64 = 128 << 20;
/// Batches of Kafka's producers are also converted, which makes about 200 MiB of those 80.
const KAFKA_BYTES: usize = 120 << 20;

pub(super) fn open_files(config: &Config) -> Finding {
    // A node raises its soft limit to this.
    let Some(limit) = getrlimit(Resource::Nofile).maximum else {
        return OPEN_FILES.ok("there is no limit");
    };
    let needed = OTHER_FILES.saturating_add(config.connections_max as u64);
    let detail = format!("the limit is {limit}; the node may need {needed}");
    if limit < needed {
        let fix =
            format!("set ulimit -n {needed} (systemd: LimitNOFILE), or lower --connections-max");
        OPEN_FILES.warning(detail, &fix)
    } else {
        OPEN_FILES.ok(detail)
    }
}

pub(super) fn memory(config: &Config) -> Finding {
    let Some(limit_bytes) = memory_limit(|path| fs::read_to_string(path).ok()) else {
        return MEMORY.skipped("the system does not report its memory");
    };
    let needed_bytes = memory_needed(config);
    let [limit, needed] =
        [limit_bytes, needed_bytes].map(|it| human(it.try_into().unwrap_or(i64::MAX)));
    let detail = format!("the limit is {limit}; the node may need {needed} under load");
    if limit_bytes < needed_bytes {
        let fix = "add memory, or lower --in-flight-bytes, --receive-bytes, --answer-bytes or --cache-bytes";
        MEMORY.warning(detail, fix)
    } else {
        MEMORY.ok(detail)
    }
}

fn memory_needed(config: &Config) -> u64 {
    let forwarded_bytes = config.raft_port().map_or(0, |_| config.in_flight_bytes);
    let budgets = [
        config.tail_bytes,
        config.cache_bytes,
        config.in_flight_bytes,
        forwarded_bytes,
        config.receive_bytes,
        // Requests that their calls have not read yet.
        config.receive_bytes / 4,
        config.answer_bytes,
        config.kafka_port.map_or(0, |_| KAFKA_BYTES),
    ];
    let budgets = budgets.into_iter().map(|it| it as u64);
    budgets.fold(OTHER_BYTES + config.session_bytes, u64::saturating_add)
}

/// The memory of the machine, or the lowest limit of the control groups that this process is in.
fn memory_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo"))?;
    let total = machine
        .lines()
        .find_map(|it| it.strip_prefix("MemTotal:"))?;
    let mut lowest = total.strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024;
    for line in read(Path::new("/proc/self/cgroup"))
        .unwrap_or_default()
        .lines()
    {
        let (root, file, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let limits = groups.filter_map(|it| read(&Path::new(root).join(it).join(file)));
        lowest = limits
            .filter_map(|it| it.trim().parse().ok())
            .fold(lowest, u64::min);
    }
    Some(lowest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        for (groups, expected) in [
            ("0::/", 4096),
            ("0::/pod/one", 3000),
            ("4:memory:/a/b", 2000),
        ] {
            let read = |path: &Path| {
                let text = match path.to_str()? {
                    "/proc/meminfo" => "MemTotal:   4 kB\nMemFree: 1 kB\n",
                    "/proc/self/cgroup" => groups,
                    "/sys/fs/cgroup/pod/one/memory.max" => "max\n",
                    "/sys/fs/cgroup/pod/memory.max" => "3000\n",
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "2000\n",
                    _ => return None,
                };
                Some(text.to_owned())
            };
            assert_eq!(memory_limit(read), Some(expected), "{groups}");
        }
    }

    #[test]
    fn all_budgets_count_and_forwarded_records_only_in_a_cluster() {
        assert_eq!(memory_needed(&Config::default()), 1152 << 20);
        assert_eq!(memory_needed(&Config::of_cluster()), 1408 << 20);
        let with_kafka = Config {
            kafka_port: Some(0),
            ..Config::default()
        };
        assert_eq!(memory_needed(&with_kafka), 1272 << 20);
    }
}
