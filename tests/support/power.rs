//! Power cuts for real nodes. A killed process leaves its writes in the page cache; here they are undone unless they were synced.
//!
//! Names and lengths of files stay, and no write is torn. The simulation and the tests of the storage cover that.

use std::{fs, io, os::unix::fs::FileExt as _, path::Path};

use tempfile::TempDir;

use crate::{calls, cluster::Node};

/// `calls.c` saves the place of a block, and then its bytes.
const PLACE_BYTES: usize = 8;
const BLOCK_BYTES: usize = 4096;

/// The power of some nodes. It must outlive them.
pub struct Power {
    directory: TempDir,
    library: String,
}

impl Power {
    pub fn on() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let library = calls::library(directory.path()).display().to_string();
        Self { directory, library }
    }

    /// The environment with which the node of this name must start.
    pub fn environment(&self, name: &str) -> Vec<(String, String)> {
        let logs = self.directory.path().join(name);
        fs::create_dir(&logs).expect("created");
        vec![
            ("LD_PRELOAD".to_owned(), self.library.clone()),
            ("UNDO".to_owned(), logs.display().to_string()),
            ("SLOW".to_owned(), format!("{}.slow", logs.display())),
            ("FAILING".to_owned(), format!("{}.failing", logs.display())),
        ]
    }

    /// Makes the writes of a node slow, or fast again.
    pub fn slow_down(&self, name: &str, is_slow: bool) {
        self.delay_writes(name, if is_slow { 300 } else { 0 });
    }

    pub fn delay_writes(&self, name: &str, delay_ms: usize) {
        let file = self.directory.path().join(format!("{name}.slow"));
        fs::write(file, vec![0; delay_ms]).expect("it is ours");
    }

    /// Kills the nodes together, and returns how many writes of blocks they have lost.
    pub fn cut(&self, nodes: &mut [Node]) -> usize {
        for node in &mut *nodes {
            node.signal(rustix::process::Signal::STOP);
        }
        nodes.iter_mut().for_each(Node::kill);
        nodes.iter().map(|it| self.undo_writes(it)).sum()
    }

    /// Lets the next sync of a node fail, and waits until the node has stopped for it. Returns as [`Power::cut`].
    pub async fn fail_sync(&self, node: &mut Node) -> usize {
        let name = format!("{}.failing", node.options.name);
        fs::write(self.directory.path().join(name), []).expect("it is ours");
        let status = node.ended().await;
        assert!(!status.success(), "a failed sync is no stop in order");
        self.undo_writes(node)
    }

    fn undo_writes(&self, node: &Node) -> usize {
        let (logs, mut lost) = (self.directory.path().join(&node.options.name), 0);
        for log in fs::read_dir(logs).expect("listed") {
            let log = log.expect("listed");
            let file = node.directory().join(log.file_name());
            if file.is_file() {
                lost += undo(&log.path(), &file).expect("undone");
            }
            fs::remove_file(log.path()).expect("deleted");
        }
        lost
    }
}

fn undo(log: &Path, file: &Path) -> io::Result<usize> {
    let log = fs::read(log)?;
    let file = fs::File::options().write(true).open(file)?;
    let length = file.metadata()?.len();
    let (blocks, _torn) = log.as_chunks::<{ PLACE_BYTES + BLOCK_BYTES }>();
    for block in blocks.iter().rev() {
        let (place, bytes) = block.split_first_chunk().expect("it has a place");
        file.write_all_at(bytes, u64::from_le_bytes(*place))?;
    }
    file.set_len(length)?;
    Ok(blocks.len())
}
