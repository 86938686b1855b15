//! The commands that get a reader or a consumer group past damaged records.

use std::{fs, path::Path};

use rustix::process::{Signal, kill_process};

use crate::support::{Broker, json};

const MARK: &[u8] = b"<marked>";

fn damage(directory: &Path) {
    for file in fs::read_dir(directory)
        .expect("listed")
        .map(|it| it.expect("a file"))
    {
        if file.file_name().as_encoded_bytes().starts_with(b"volume-") {
            let mut bytes = fs::read(file.path()).expect("read");
            while let Some(place) = bytes.windows(MARK.len()).position(|it| it == MARK) {
                bytes[place] ^= 1;
            }
            fs::write(file.path(), bytes).expect("written");
        }
    }
}

#[test]
fn consume_names_damaged_records_and_skips_them_only_when_told() {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Broker::on(directory.path());
    broker.ok(&["topic", "create", "orders"]);
    for line in ["before\n", "<marked>\n", "after\n"] {
        broker.produce(&["orders"], line);
    }
    kill_process(broker.pid(), Signal::TERM).expect("it runs");
    assert_eq!(broker.wait(), Some(0));
    damage(directory.path());
    let broker = Broker::on(directory.path());

    let failed = broker.kelda(&["consume", "orders"]);
    assert_eq!(failed.stdout, "before\n");
    assert!(failed.expect_error(1).contains("offsets 1 to 1 "));
    let skipped = broker.kelda(&["consume", "orders", "--skip-damaged"]);
    assert_eq!((skipped.code, &*skipped.stdout), (0, "before\nafter\n"));
    assert!(
        skipped.stderr.contains("offset 2 instead of 1"),
        "{skipped:?}"
    );

    let member =
        |more: &[&str]| broker.kelda(&[&["consume", "orders", "--group", "g"], more].concat());
    assert!(
        member(&["--skip-damaged"])
            .expect_error(2)
            .contains("kelda group alter g")
    );
    let stopped = member(&[]);
    assert_eq!(stopped.stdout, "before\n");
    assert!(stopped.expect_error(1).contains("offsets 1 to 1 "));
    broker.ok(&["group", "alter", "g", "--skip-damaged"]);
    let skipped = member(&[]);
    assert_eq!((skipped.code, &*skipped.stdout), (0, "after\n"));
    assert!(skipped.stderr.contains("were damaged"), "{skipped:?}");
    broker.ok(&["group", "alter", "g", "--skip-damaged=false"]);
    let described = json(&broker.ok(&["group", "describe", "g", "-o", "json"]));
    assert_eq!(described["counts"]["damaged"], 1);
    assert_eq!(described["group"]["skip_damaged"], false);
}
