//! Whether the process may have the files and the memory that its settings allow it.

use std::fs;

use kelda_server::config::{Config, container_memory};
use rustix::process::{Resource, getrlimit};

use super::finding::{Check, Finding};
use crate::parse::size::human;

const OPEN_FILES: Check = Check("open-files");
const MEMORY: Check = Check("memory");

/// For the database, the threads, and connections to other nodes.
const OTHER_FILES: u64 = 256;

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
    let limits = [machine_memory(), container_memory(), config.memory.bytes];
    let Some(limit_bytes) = limits.into_iter().flatten().min() else {
        return MEMORY.skipped("the system does not report its memory");
    };
    let needed_bytes = config.memory_needed();
    let [limit, needed] =
        [limit_bytes, needed_bytes].map(|it| human(it.try_into().unwrap_or(i64::MAX)));
    let detail = format!("the limit is {limit}; the node may need {needed} under load");
    if limit_bytes >= needed_bytes {
        return MEMORY.ok(detail);
    }
    let fix = match config.memory.bytes {
        Some(bytes) if bytes <= limit_bytes => "add memory, or lower the budgets that you have set",
        _ => "set --memory to the memory that the node may use",
    };
    MEMORY.warning(detail, fix)
}

fn machine_memory() -> Option<u64> {
    let machine = fs::read_to_string("/proc/meminfo").ok()?;
    let total = machine
        .lines()
        .find_map(|it| it.strip_prefix("MemTotal:"))?;
    Some(total.strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}
