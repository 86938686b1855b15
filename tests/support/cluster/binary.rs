//! Finds the binary `kelda`, and refuses an old one.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Names a binary to test instead of the one that was built with the tests.
const BINARY: &str = "KELDA_TEST_BINARY";

/// What the binary is built from.
const SOURCES: [&str; 5] = [
    "server",
    "backup/src",
    "cli/src",
    "clients/rust/src",
    "proto",
];

/// Which `kelda` a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Build {
    /// The binary to test.
    This,
    /// This source, with the feature that stands for the next protocol version.
    Tomorrow,
    /// The release of this commit, which `tools/build-release` builds from the history.
    Release(&'static str),
}

impl Build {
    pub fn path(self) -> PathBuf {
        // A check reads the times of all sources, and a test may start hundreds of processes.
        static THIS: OnceLock<PathBuf> = OnceLock::new();
        static TOMORROW: OnceLock<PathBuf> = OnceLock::new();
        match self {
            Self::This => env::var_os(BINARY).map_or_else(
                || {
                    THIS.get_or_init(|| built("kelda", "run `make build`"))
                        .clone()
                },
                PathBuf::from,
            ),
            Self::Tomorrow => TOMORROW
                .get_or_init(|| built("kelda-tomorrow", "run `make rolling`"))
                .clone(),
            Self::Release(commit) => {
                let binary = crate::root().join(format!("target/releases/{commit}/kelda"));
                assert!(binary.exists(), "run `tools/build-release {commit}`");
                binary
            }
        }
    }
}

fn built(name: &str, advice: &str) -> PathBuf {
    let tests = env::current_exe().expect("this binary");
    let directory = tests.ancestors().nth(5);
    let directory = directory.expect("target/debug/build/PACKAGE/HASH/out/TEST");
    let binary = directory.join(name);
    match newer_source(&binary) {
        Ok(None) => binary,
        Ok(Some(source)) => {
            let (binary, source) = (binary.display(), source.display());
            panic!("{binary} is older than {source}: {advice}")
        }
        Err(error) => panic!("{}: {error}: {advice}", binary.display()),
    }
}

/// A source that has changed since the binary was built. Cargo builds the binary only with a whole workspace.
fn newer_source(binary: &Path) -> io::Result<Option<PathBuf>> {
    let built = fs::metadata(binary)?.modified()?;
    let root = crate::root();
    let mut paths: Vec<PathBuf> = SOURCES.iter().map(|source| root.join(source)).collect();
    while let Some(path) = paths.pop() {
        // Unit tests are no part of the binary, so cargo does not build it again for them.
        let name = path.file_stem().unwrap_or_default();
        if name.to_string_lossy().ends_with("tests") {
            continue;
        }
        let metadata = fs::metadata(&path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                paths.push(entry?.path());
            }
            continue;
        }
        let is_source = path
            .extension()
            .is_some_and(|end| end == "rs" || end == "proto");
        if is_source && metadata.modified()? > built {
            return Ok(Some(path));
        }
    }
    Ok(None)
}
