//! A library in front of the C library: it notes calls of a process, and lets some fail.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// Builds it in a directory. `LD_PRELOAD` loads it; see `calls.c` for what it heeds.
pub fn library(directory: &Path) -> PathBuf {
    let library = directory.join("calls.so");
    let source = crate::root().join("tests/support/calls.c");
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .arg("-ldl")
        .status();
    assert!(compiled.expect("a C compiler").success());
    library
}
