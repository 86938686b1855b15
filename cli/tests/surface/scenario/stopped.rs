//! The commands that read the directory of a stopped node.

use std::fs;

use rustix::process::Signal;

use super::Session;
use crate::{Lines, binary::Binary};

pub(super) fn run(binary: &Binary) -> Lines {
    let mut session = Session::new(binary, "stopped", String::new());
    let serve = "serve --data-dir DIR/data --port 0 --cluster-port 0 --free-floor-bytes 1MiB";
    let mut node = session.spawn_with(serve, b"", &[]);
    session.address = node.ready();
    session.steps("topic create t");
    session.feed("produce t -K : -H name=value", b"key:value\n\xff:\xfe\n");
    session.steps("consume t -g g");
    session.feed("produce t", MARK);
    session.feed("produce t", b"last\n");
    node.signal(Signal::TERM);
    session.offline(
        "storage check --data-dir DIR/data -o json
        storage dump --data-dir DIR/data t
        cluster recover DIR/data --dry-run -o json
        cluster recover DIR/data --to DIR/recovered --yes -o json",
    );
    damage(&session.expand("DIR/data"));
    session.offline(
        "storage check --data-dir DIR/data --output json
        storage salvage --data-dir DIR/data --to DIR/saved -o json",
    );
    session.lines
}

/// The value of the record that is damaged.
const MARK: &[u8] = b"a record to be damaged";

fn damage(directory: &str) {
    for file in fs::read_dir(directory).expect("it is there") {
        let path = file.expect("an entry").path();
        let mut bytes = fs::read(&path).unwrap_or_default();
        let mut is_changed = false;
        while let Some(at) = bytes.windows(MARK.len()).position(|it| it == MARK) {
            bytes[at] ^= 1;
            is_changed = true;
        }
        if is_changed {
            fs::write(path, bytes).expect("written");
        }
    }
}
