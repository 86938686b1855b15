//! `kelda secrets renew`.

use std::time::Duration;

use clap::Args;
use kelda_server::{
    config::secrets::{CA, CERTIFICATE, KEY},
    telemetry::clock::now_ms,
};
use kelda_tls::{SERVER_LIFETIME, Validity};

use super::{
    Directory, advise_to_copy, authority,
    host::{self, Host},
};
use crate::{
    failure::Failure,
    files::{self, Content},
    output::write_line,
};

/// Issue a new certificate and key for the nodes, from the same CA
///
/// It replaces tls.crt and tls.key, and keeps the hosts of the old certificate. Clients need no change.
#[derive(Debug, Args)]
pub(crate) struct Renew {
    #[command(flatten)]
    directory: Directory,
    /// Names or IP addresses to add, separated by commas
    #[arg(long, alias = "hosts", value_name = "NAME", value_delimiter = ',')]
    host: Vec<Host>,
    /// Names or IP addresses to remove
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    remove_host: Vec<Host>,
    /// Time until the certificate expires [default: 820d]
    #[arg(long, value_name = "DURATION", value_parser = authority::lifetime)]
    valid_for: Option<Duration>,
}

impl Renew {
    pub(super) fn run(self) -> Result<(), Failure> {
        let directory = &self.directory;
        let _lock = directory.open()?;
        let authority = authority::load(directory)?;
        let validity = Validity::new(now_ms(), self.valid_for.unwrap_or(SERVER_LIFETIME));
        let mut kept = self.old_hosts()?;
        if let Some(Host { name, .. }) = self.remove_host.iter().find(|it| !kept.contains(&it.name))
        {
            return Err(Failure::usage(format!(
                "the certificate has no host {name}: it has {}",
                kept.join(", ")
            )));
        }
        kept.retain(|name| self.remove_host.iter().all(|it| it.name != *name));
        let names = host::names(&kept, &self.host);
        let issued = authority.server(&names, validity)?;
        let end = authority::expiry(&issued)?;
        files::replace(&[
            Content::secret(directory.file(KEY), &issued.key),
            Content::public(directory.file(CERTIFICATE), &issued.certificate),
        ])?;
        write_line(&format!(
            "renewed the certificate for {} until {end}",
            names.join(", ")
        ))?;
        advise_to_copy(&format!("{CERTIFICATE} and {KEY}"))
    }

    fn old_hosts(&self) -> Result<Vec<String>, Failure> {
        let file = self.directory.file(CERTIFICATE);
        let path = file.display();
        match files::read(&file).and_then(|it| authority::first(&it)) {
            Ok(old) if authority::has_issued(&self.directory.file(CA), &file)? => Ok(old.hosts),
            Ok(_) => Err(Failure::failed(format!(
                "{path} is from another CA: renew it there, or move it and its key away and give --host"
            ))),
            Err(failure) if self.host.is_empty() => Err(Failure::failed(format!(
                "the hosts of {path} are unknown ({failure}): name all of them with --host"
            ))),
            Err(_) => Ok(Vec::new()),
        }
    }
}
