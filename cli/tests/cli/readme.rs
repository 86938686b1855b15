//! The commands of the README's quick start.

use std::{path::Path, process::Command};

use crate::support::{Broker, KELDA, PATIENCE, TIMEOUT};

#[test]
fn the_quick_start_works_word_for_word() {
    let readme = std::fs::read_to_string("../README.md").unwrap();
    let (_, section) = readme.split_once("## Quick start").unwrap();
    let mut blocks = section
        .split("```")
        .filter_map(|it| it.strip_prefix("sh\n"));
    let block = blocks.find(|it| it.contains("kelda produce")).unwrap();
    // The first line finds the binary where `make run` leaves it.
    let checkout = tempfile::tempdir().unwrap();
    std::fs::create_dir(checkout.path().join("target")).unwrap();
    let built = Path::new(KELDA).parent().unwrap();
    std::os::unix::fs::symlink(built, checkout.path().join("target/local")).unwrap();
    let broker = Broker::ephemeral();
    let ended = Command::new(TIMEOUT)
        .arg(PATIENCE.as_secs().to_string())
        .args(["sh", "-ec", block])
        .current_dir(checkout.path())
        .env("KELDA_SERVER", &broker.address)
        .output()
        .unwrap();
    assert!(ended.status.success(), "{ended:?}");
    assert!(ended.stdout.ends_with(b"hello\nworld\n"), "{ended:?}");
}
