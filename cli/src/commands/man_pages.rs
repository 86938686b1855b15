//! `kelda man-pages`.

use std::{fs, path::PathBuf};

use clap::{Args, CommandFactory};

use crate::{arguments::Arguments, failure::Failure, parse::path::directory};

/// Write a man page for each command into a directory
///
/// For one user: kelda man-pages ~/.local/share/man/man1
#[derive(Debug, Args)]
pub(crate) struct ManPages {
    /// Directory for the pages; it is created if it is missing
    #[arg(value_parser = directory)]
    directory: PathBuf,
}

impl ManPages {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(Arguments::command(), &self.directory))
            .map_err(|error| {
                let directory = self.directory.display();
                Failure::failed(format!("cannot write man pages to {directory}: {error}"))
            })
    }
}
