//! `kelda secrets webhook`: makes a secret for `kelda push`.

use std::path::PathBuf;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;

use crate::{
    commands::push::parse::SECRET_PREFIX,
    failure::Failure,
    files::{self, Content},
    output::write_line,
    parse::path::new_file,
};

const EXAMPLES: &str = "\
Examples:
  kelda secrets webhook hook.secret";

/// Write a new secret with which `kelda push` signs its requests
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Webhook {
    /// The file to create; only you can read it
    #[arg(value_name = "FILE", value_parser = new_file())]
    file: PathBuf,
}

impl Webhook {
    pub(super) fn run(self) -> Result<(), Failure> {
        let name = self.file.display().to_string();
        if self.file.symlink_metadata().is_ok() {
            return Err(Failure::failed(format!(
                "{name} exists, and is never overwritten: name a new file"
            )));
        }
        let mut key = [0; 32];
        getrandom::fill(&mut key)?;
        let secret = format!("{SECRET_PREFIX}{}\n", STANDARD.encode(key));
        files::create(&[Content::secret(self.file, secret)])?;
        write_line(&format!(
            "Give the secret in {name} to the receiver, and run kelda push with --secret-file {name}."
        ))
    }
}
