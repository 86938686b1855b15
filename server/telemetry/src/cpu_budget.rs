//! The cores that a node is meant to use. The alert on CPU cannot go by the cores of the machine: a pod has few workers on a
//! large one, or a limit such as half a core, which the standard library rounds.

use std::{fs, path::Path, thread};

use super::Instruments;

/// Registers the gauge. `workers` is 0 for one per core.
pub fn register_cpu_budget(instruments: &Instruments, workers: usize) {
    let help = "Number of CPU cores that the node is sized for: the least of its cores, its CPU limit and --workers.";
    instruments.observe_gauges("kelda.cpu.budget_cores", help, move |series| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let limit = limit(Path::new("/sys/fs/cgroup"), &cgroups);
        series.show(budget(cores, limit, workers), &[]);
    });
}

fn budget(cores: usize, limit: Option<f64>, workers: usize) -> f64 {
    // `cores` is the limit rounded down, unless the machine has fewer.
    let limit = limit.filter(|limit| limit.floor() <= cores as f64);
    let available = limit.unwrap_or(cores as f64);
    match workers {
        0 => available,
        workers => available.min(workers as f64),
    }
}

/// The lowest CPU limit of the process's cgroup and its parents, in cores.
fn limit(root: &Path, cgroups: &str) -> Option<f64> {
    let limits = cgroups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        // Version 2 names no controllers, and version 1 has a folder for them.
        let mount = root.join(controllers);
        let paths = Path::new(path.trim_start_matches('/')).ancestors();
        let limits = paths.filter_map(|path| limit_of(&mount.join(path)));
        limits.reduce(f64::min)
    });
    limits.reduce(f64::min)
}

fn limit_of(cgroup: &Path) -> Option<f64> {
    let read = |name: &str| fs::read_to_string(cgroup.join(name)).ok();
    let version_1 = || Some([read("cpu.cfs_quota_us")?, read("cpu.cfs_period_us")?].join(" "));
    let text = read("cpu.max").or_else(version_1)?;
    // Without a limit, the quota is "max" or -1.
    let mut numbers = text.split_whitespace().map(|it| it.parse::<u32>().ok());
    Some(f64::from(numbers.next()??) / f64::from(numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_the_least_of_cores_limit_and_workers() {
        let budgets = vec![
            budget(16, None, 0),
            budget(16, None, 2),
            budget(1, Some(0.5), 2),
            budget(1, Some(1.5), 0),
            budget(4, Some(8.0), 6),
        ];
        assert_eq!(budgets, vec![16.0, 2.0, 0.5, 1.5, 4.0]);
    }

    #[test]
    fn the_limit_is_found_in_both_versions_of_cgroups() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("cpu.max", "max 100000\n"),
            ("pod/cpu.max", "50000 100000\n"),
            ("pod/node/cpu.max", "200000 100000\n"),
            ("cpu,cpuacct/cpu.cfs_quota_us", "150000\n"),
            ("cpu,cpuacct/cpu.cfs_period_us", "100000\n"),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        assert_eq!(limit(root.path(), "0::/\n"), None);
        assert_eq!(limit(root.path(), "0::/pod/node\n"), Some(0.5));
        let container = "5:memory:/docker/a\n4:cpu,cpuacct:/docker/a\n";
        assert_eq!(limit(root.path(), container), Some(1.5));
    }
}
