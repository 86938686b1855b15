//! Paths as a timer's file of variables gives them, which no shell has expanded.

use std::{fs, path::Path};

use crate::support::{Broker, Ended, command, wait};

/// Runs a line in `root/work`, with the home directory `root/home`.
fn kelda(root: &Path, broker: &Broker, line: &str) -> Ended {
    let work = root.join("work");
    fs::create_dir_all(&work).expect("a directory");
    let mut command = command(&broker.address, &Vec::from_iter(line.split(' ')));
    command
        .current_dir(work)
        .env("HOME", root.join("home"))
        .env("XDG_CONFIG_HOME", "$HOME/config");
    wait(command.spawn().expect("the binary starts"))
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).expect("it exists").next().is_none()
}

/// Commands that create the path at their end.
const WRITERS: [&str; 5] = [
    "backup create",
    "export --file",
    "man-pages",
    "schema validate-proto --dir",
    "secrets webhook",
];

#[test]
fn every_command_that_writes_expands_the_home_directory() {
    let (root, broker) = (tempfile::tempdir().unwrap(), Broker::ephemeral());
    let root = root.path();
    for (number, writer) in WRITERS.into_iter().enumerate() {
        let home = ["$HOME", "~", "${HOME}"][number % 3];
        let ended = kelda(root, &broker, &format!("{writer} {home}/{number}"));
        assert_eq!(ended.code, 0, "{writer}: {ended:?}");
        assert!(root.join(format!("home/{number}")).exists(), "{writer}");
    }
    let ended = kelda(root, &broker, "context set a --server localhost:1");
    assert!(root.join("home/config/kelda").is_dir(), "{ended:?}");
    assert!(is_empty(&root.join("work")));
}

#[test]
fn no_command_makes_a_directory_with_the_name_of_a_variable() {
    let (root, broker) = (tempfile::tempdir().unwrap(), Broker::ephemeral());
    for writer in WRITERS
        .into_iter()
        .chain(["auth token create a --token-out"])
    {
        for path in ["$DATA/a", "~anna/a", "srv/${NODE}/a"] {
            let ended = kelda(root.path(), &broker, &format!("{writer} {path}"));
            assert!(ended.expect_error(2).contains("shell"), "{writer} {path}");
        }
    }
    assert!(is_empty(&root.path().join("work")));
}

#[test]
fn backups_that_a_release_has_put_into_the_literal_directory_stay_in_use() {
    let (root, broker) = (tempfile::tempdir().unwrap(), Broker::ephemeral());
    let root = root.path();
    for literal in ["$HOME/backups", "$DATA/backups"] {
        assert_eq!(kelda(root, &broker, "backup create old").code, 0);
        let place = root.join("work").join(literal);
        fs::create_dir_all(&place).unwrap();
        fs::rename(root.join("work/old"), place).unwrap();
        let listed = kelda(root, &broker, &format!("backup list {literal} -o json"));
        assert_eq!(listed.json().as_array().map(Vec::len), Some(1), "{literal}");
    }
}
