//! The memory of a node, as its process has it.

use std::{fs, process::Command};

use crate::support::{Broker, KELDA, run};

#[test]
fn the_start_logs_the_sum_that_the_doctor_shows() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let flags = [
        "--ephemeral",
        "--memory=1GiB",
        "--cluster-port=0",
        "--port=0",
    ];
    let mut command = Command::new(KELDA);
    command.stderr(log.reopen().unwrap());
    let broker = Broker::start_by(&mut command, &[flags[0], flags[1], "--log=info"]);
    rustix::process::kill_process(broker.pid(), rustix::process::Signal::TERM).unwrap();
    assert_eq!(broker.wait(), Some(0));

    let report = run("", &[&["doctor", "--timeout=1s"], &flags[..]].concat(), b"").stdout;
    let (_, sum) = report
        .split_once("the limit is 1.00 GiB; the node may need ")
        .expect(&report);
    let (sum, _) = sum.split_once(" under load").unwrap();
    let log = fs::read_to_string(log.path()).unwrap();
    assert!(sum.ends_with("MiB") && log.contains(sum), "{sum}: {log}");
}

/// With them an idle node takes three times the heap. An update of the allocator can turn them on.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_node_takes_no_transparent_huge_pages() {
    let broker = Broker::ephemeral();
    let status = fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}
