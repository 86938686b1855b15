//! `kelda secrets reset-admin`.

use clap::Args;
use kelda_server::{
    config::secrets::{ADMIN_HASHES, ADMIN_TOKEN},
    middleware::auth::token,
};

use super::{Directory, advise_to_copy, hex};
use crate::{
    failure::Failure,
    files::{self, Content},
    output::write_line,
};

/// Replace the administrator's token: the way back after it was lost or leaked
///
/// It writes operator/admin.token and admin.sha256, and needs no running node. A node refuses the old token once it has
/// the new admin.sha256. Other tokens and all grants stay.
#[derive(Debug, Args)]
pub(crate) struct ResetAdmin {
    #[command(flatten)]
    directory: Directory,
}

impl ResetAdmin {
    pub(super) fn run(self) -> Result<(), Failure> {
        let _lock = self.directory.open()?;
        files::replace(&generate(&self.directory)?)?;
        let file = self.directory.file(ADMIN_TOKEN);
        write_line(&format!(
            "wrote a new administrator's token to {}",
            file.display()
        ))?;
        advise_to_copy(ADMIN_HASHES)
    }
}

/// The files of a new token and of its hash.
pub(super) fn generate(directory: &Directory) -> Result<[Content; 2], Failure> {
    let token = token::generate()?;
    let hash = hex(&token::hash(&token));
    Ok([
        Content::secret(directory.file(ADMIN_TOKEN), token + "\n"),
        Content::public(directory.file(ADMIN_HASHES), hash + "\n"),
    ])
}
