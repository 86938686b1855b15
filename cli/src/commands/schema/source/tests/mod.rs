mod editions;
mod imports;
mod syntax;

use std::fs;

use kelda_proto::{
    batch,
    v1::{Compression, LogRecord},
};
use tempfile::TempDir;

use super::{Descriptors, compile};

/// Files on the disk.
struct Tree(TempDir);

impl Tree {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("it is below the tree")).expect("created");
        fs::write(path, content).expect("written");
    }

    /// The descriptor set, or the error without the path of the tree.
    fn compile(&self, name: &str, includes: &[&str]) -> Result<Vec<u8>, String> {
        let root = self.0.path().canonicalize().expect("it exists");
        let includes = Vec::from_iter(includes.iter().map(|it| root.join(it)));
        let compiled = compile(&root.join(name), &includes).map(|it| it.set);
        compiled.map_err(|it| it.to_string().replace(&format!("{}/", root.display()), ""))
    }
}

fn compiled(content: impl AsRef<[u8]>) -> Result<Vec<u8>, String> {
    let tree = Tree::new();
    tree.write("a.proto", content);
    tree.compile("a.proto", &[])
}

#[track_caller]
fn assert_refused(outcome: Result<Vec<u8>, String>, cause: &str) {
    let error = outcome.map(drop).expect_err(cause);
    assert!(error.contains(cause), "no {cause:?} in {error:?}");
}

#[test]
fn a_compressed_descriptor_set_is_unpacked() {
    let (tree, records) = (Tree::new(), [LogRecord::default()]);
    let path = tree.0.path().join("image");
    for compression in [Compression::Gzip, Compression::Zstd] {
        // Any content will do, and a batch is one plain frame.
        let packed = batch::pack(&records, compression).unwrap().records;
        tree.write("image", &packed);
        assert_eq!(
            Descriptors::read(&path).unwrap().set,
            batch::encode_records(&records)
        );
        tree.write("image", &packed[..packed.len() - 1]);
        let cut = Descriptors::read(&path).map(|it| it.set);
        assert_refused(cut.map_err(|it| it.to_string()), "cannot be unpacked");
    }
}
