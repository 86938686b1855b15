//! `kelda init` writes a secrets directory, and `kelda secrets` changes it. Neither prints a secret, and only `rotate-key` connects
//! to a node.

mod admin;
pub(super) mod authority;
mod client_cert;
mod cluster_key;
mod host;
mod init;
mod loaded_keys;
mod renew;
mod revoke_cert;
mod webhook;

use std::{fs::File, path::PathBuf};

use clap::{Args, Subcommand};
use kelda_server::config::secrets::{CA_KEY, CERTIFICATE, CLUSTER_KEY};

pub(crate) use self::init::Init;
use crate::{
    client::ClientOptions, failure::Failure, files, output::write_line, parse::path::directory,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Secrets {
    Renew(renew::Renew),
    ClientCert(client_cert::ClientCert),
    RevokeCert(revoke_cert::RevokeCert),
    RotateKey(cluster_key::RotateKey),
    ResetAdmin(admin::ResetAdmin),
    Webhook(webhook::Webhook),
}

#[derive(Debug, Args)]
struct Directory {
    /// The secrets directory
    #[arg(value_name = "DIRECTORY", value_parser = directory)]
    path: PathBuf,
}

impl Secrets {
    pub(crate) fn run(self, options: ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Renew(command) => command.run(),
            Self::ClientCert(command) => command.run(),
            Self::RevokeCert(command) => command.run(),
            Self::RotateKey(command) => command.run(options),
            Self::ResetAdmin(command) => command.run(),
            Self::Webhook(command) => command.run(),
        }
    }
}

impl Directory {
    fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Refuses a directory that has no secrets, and keeps other commands out until the result is dropped.
    fn open(&self) -> Result<File, Failure> {
        let is_missing = |name: &&str| self.file(name).try_exists().is_ok_and(|exists| !exists);
        if [CLUSTER_KEY, CERTIFICATE, CA_KEY].iter().all(is_missing) {
            let path = self.path.display();
            return Err(Failure::failed(format!(
                "{path} is not a secrets directory: name the one that kelda init wrote"
            )));
        }
        files::lock(&self.path)
    }
}

fn advise_to_copy(files: &str) -> Result<(), Failure> {
    write_line(&format!(
        "Copy {files} to every node. Nodes load changed files within seconds, without a restart."
    ))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl From<getrandom::Error> for Failure {
    fn from(error: getrandom::Error) -> Self {
        Self::failed(format!("the system gives no random numbers: {error}"))
    }
}
