//! What says who a node is must be on the disk before anybody hears of it.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use support::calls;

use kelda_server::{
    storage::{FORMAT_VERSION, Marker, write_founder, write_marker, write_token},
    types::NodeId,
};

const DIRECTORY: &str = "KELDA_TEST_DIRECTORY";
const FILES: [&str; 3] = ["kelda.founder", "kelda.joining", "kelda.marker"];

#[test]
#[ignore = "a process of its own, whose calls are noted"]
fn writes_who_it_is() {
    let Ok(directory) = std::env::var(DIRECTORY) else {
        return;
    };
    let directory = Path::new(&directory);
    let marker = Marker {
        format_version: FORMAT_VERSION,
        cluster_id: "cluster".to_owned(),
        node_id: NodeId(1),
        node_name: "node1".to_owned(),
        retired: None,
        has_checksum: true,
    };
    write_founder(directory, "node1").expect("written");
    write_token(directory, &"0".repeat(32)).expect("written");
    write_marker(directory, &marker).expect("written");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn who_a_node_is_survives_a_power_cut_once_it_is_written() {
    let parent = tempfile::tempdir().expect("a directory");
    let parent = parent.path().canonicalize().expect("it is there");
    let (library, log) = (calls::library(&parent), parent.join("log"));
    let directory = parent.join("data");
    fs::create_dir(&directory).expect("made");
    let wrote = Command::new(std::env::current_exe().expect("this binary"))
        .args(["faults::syncs::writes_who_it_is", "--exact", "--ignored"])
        .env(DIRECTORY, &directory)
        .env("LD_PRELOAD", &library)
        .env("SYNCS", &log)
        .stdout(Stdio::null())
        .status();
    assert!(wrote.expect("it runs").success());

    let log = fs::read_to_string(&log).expect("calls were noted");
    let calls: Vec<&str> = log.lines().collect();
    for name in FILES {
        let file = directory.join(name);
        let renamed = format!("rename {}", file.display());
        let at = calls.iter().position(|call| *call == renamed);
        let at = at.unwrap_or_else(|| panic!("{name} is not renamed into its place\n{log}"));
        // The content first, then the name.
        let before = at.checked_sub(1).map(|before| calls[before]);
        assert_eq!(
            before,
            Some(&*format!("sync {}.new", file.display())),
            "{log}"
        );
        let after = format!("sync {}", directory.display());
        assert_eq!(calls.get(at + 1), Some(&&*after), "{log}");
    }
}
