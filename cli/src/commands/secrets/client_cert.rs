//! `kelda secrets client-cert`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use kelda_server::telemetry::clock::now_ms;
use kelda_tls::Validity;

use super::{Directory, authority, directory, revoke_cert};
use crate::{
    failure::Failure,
    files::{self, Content},
    output::{shell_word, write_line, write_stderr},
};

/// Issue a client certificate for the principal cert:NAME
///
/// It writes NAME.crt and NAME.key, and overwrites nothing. It keeps a copy of the certificate in operator/issued, for
/// `kelda secrets revoke-cert`.
#[derive(Debug, Args)]
pub(crate) struct ClientCert {
    #[command(flatten)]
    directory: Directory,
    /// Name of the client
    #[arg(value_parser = |text: &str| name(text, "cert:"))]
    name: String,
    /// Up to two groups of principals that the client is in, separated by commas; grants name them as cert-group:NAME
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = |text: &str| name(text, "cert-group:"))]
    group: Vec<String>,
    /// Time until the certificate expires
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = authority::lifetime)]
    valid_for: Duration,
    /// Where to write the two files
    #[arg(long, value_name = "DIRECTORY", default_value = ".", value_parser = directory)]
    out_dir: PathBuf,
}

impl ClientCert {
    pub(super) fn run(self) -> Result<(), Failure> {
        let _lock = self.directory.open()?;
        let authority = authority::load(&self.directory)?;
        let validity = Validity::new(now_ms(), self.valid_for);
        let issued = authority.client(&self.name, &self.group, validity)?;
        let end = authority::expiry(&issued)?;
        let [certificate, key] =
            ["crt", "key"].map(|it| self.out_dir.join(format!("{}.{it}", self.name)));
        let flags = format!(
            "--cert-file {} --key-file {}",
            shell_word(&certificate),
            shell_word(&key)
        );
        files::create(&[
            Content::secret(key, &issued.key),
            Content::public(certificate, &issued.certificate),
        ])?;
        // The directory may be read-only, and the certificate works without its copy.
        if let Err(failure) = revoke_cert::keep_copy(&self.directory, &issued.certificate) {
            write_stderr(&format!(
                "warning: only its file can revoke this certificate: {failure}"
            ));
        }
        let name = shell_word(Path::new(&self.name));
        write_line(&format!("issued a certificate for cert:{name} until {end}"))?;
        write_line(&format!(
            "Give it permissions:  kelda auth grant cert:{name} --produce TOPIC"
        ))?;
        write_line(&format!("Try it:               kelda auth whoami {flags}"))
    }
}

/// Reads a name, which may have the prefix that it has in a grant.
fn name(text: &str, prefix: &str) -> Result<String, String> {
    let name = text.strip_prefix(prefix).unwrap_or(text).trim();
    if name.contains(|it: char| it.is_control() || it == '/') {
        return Err("a name has no slash and no control character".to_owned());
    }
    Ok(name.to_owned())
}
