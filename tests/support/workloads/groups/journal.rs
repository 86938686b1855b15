//! The history as one file of JSON lines, to which all processes append. So it has one order, and outlives a kill.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use tempfile::NamedTempFile;

use super::checker::{Entry, Event, Mode};
use crate::wait::soon;

/// Pause between two looks at the file.
const LOOK_AGAIN: Duration = Duration::from_millis(25);

/// Reads the file. A test that fails keeps it.
pub(super) struct Journal {
    file: NamedTempFile,
    reader: BufReader<File>,
    line: String,
    entries: Vec<Entry>,
}

/// Writes for one member of one consumer group.
pub(super) struct Pen {
    file: File,
    mode: Mode,
    member: u32,
}

impl Journal {
    pub(super) fn new() -> Self {
        let file = NamedTempFile::new().expect("a file");
        let reader = BufReader::new(file.reopen().expect("it is there"));
        Self {
            file,
            reader,
            line: String::new(),
            entries: Vec::new(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// All entries so far.
    pub(super) fn entries(&mut self) -> &[Entry] {
        while self.reader.read_line(&mut self.line).expect("readable") > 0 {
            if self.line.ends_with('\n') {
                // A kill may tear a line; the next entry then follows on the same one.
                let (_, json) = self.line.rsplit_once('\t').expect("it starts an entry");
                self.entries
                    .push(serde_json::from_str(json).expect("an entry"));
                self.line.clear();
            }
        }
        &self.entries
    }

    /// The index of the next entry.
    pub(super) fn mark(&mut self) -> usize {
        self.entries().len()
    }

    /// Waits for the first entry from a mark on that `is_it` accepts. It sees each entry once.
    pub(super) async fn find(
        &mut self,
        what: &str,
        mut mark: usize,
        mut is_it: impl FnMut(&Entry) -> bool,
    ) -> Entry {
        soon(what, async {
            loop {
                if let Some(entry) = self.entries()[mark..].iter().find(|entry| is_it(entry)) {
                    return entry.clone();
                }
                mark = self.entries.len();
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        })
        .await
    }

    pub(super) fn keep(&mut self) {
        self.file.disable_cleanup(true);
        eprintln!(
            "the journal of the members is kept in {}",
            self.path().display()
        );
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.keep();
        }
    }
}

impl Pen {
    pub(super) fn new(journal: &Path, mode: Mode, member: u32) -> Self {
        let file = File::options()
            .append(true)
            .open(journal)
            .expect("it is there");
        Self { file, mode, member }
    }

    pub(super) fn write(&self, event: Event) {
        let entry = Entry {
            time_ms: now_ms(),
            mode: self.mode,
            member: self.member,
            event,
        };
        let line = format!("\t{}\n", serde_json::to_string(&entry).expect("plain data"));
        (&self.file).write_all(line.as_bytes()).expect("written");
    }
}

/// A time that all processes of this machine agree on.
pub(super) fn now_ms() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    (now.tv_sec * 1000 + now.tv_nsec / 1_000_000).unsigned_abs()
}
