//! `kelda secrets revoke-cert`, and the copies of client certificates that it finds by their names.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use clap::Args;
use kelda_server::{
    config::secrets::{self, CA, CLIENT_CRL, ISSUED},
    telemetry::clock::now_ms,
};
use kelda_tls::{Authority, CertificateInfo};
use rustls::pki_types::CertificateDer;

use super::{Directory, advise_to_copy, authority};
use crate::{
    client::tls,
    failure::Failure,
    files::{self, Content},
    output::write_line,
    parse::time,
    printable::printable,
};

/// Revoke client certificates that the CA of this directory has issued
///
/// It adds them to the revocation list client-ca.crl. A node that has loaded this file refuses them, and closes their
/// connections. Grants stay, and so apply to a new certificate with the same name.
#[derive(Debug, Args)]
pub(crate) struct RevokeCert {
    #[command(flatten)]
    directory: Directory,
    /// The file of a certificate, or cert:NAME for all certificates with that name of which operator/issued has a copy
    #[arg(required = true, value_name = "CERTIFICATE")]
    certificates: Vec<String>,
}

impl RevokeCert {
    pub(super) fn run(self) -> Result<(), Failure> {
        let _lock = self.directory.open()?;
        let authority = authority::load(&self.directory)?;
        let mut revoked = Vec::new();
        for wanted in &self.certificates {
            revoked.extend(self.find(wanted, &authority)?);
        }
        let file = self.directory.file(CLIENT_CRL);
        let failed = |cause: String| Failure::failed(cause).context(file.display());
        let before = match secrets::read_revocation_lists(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.map_err(|it| failed(it.to_string()))?),
        };
        let text = authority.revoke(before.as_deref(), &revoked, now_ms());
        let text = text.map_err(|it| failed(it.to_string()))?;
        files::replace(&[Content::public(file, text)])?;
        for info in revoked.iter().flat_map(|it| CertificateInfo::of_der(it)) {
            write_line(&format!(
                "revoked the certificate {} of cert:{}, which was valid until {}",
                info.serial,
                printable(info.name.as_deref().unwrap_or_default()),
                time::written(info.expire_time_ms)
            ))?;
        }
        advise_to_copy(CLIENT_CRL)
    }

    /// The certificate of a file, or otherwise those of a name.
    fn find(
        &self,
        wanted: &str,
        authority: &Authority,
    ) -> Result<Vec<CertificateDer<'static>>, Failure> {
        let (file, name) = (Path::new(wanted), wanted.strip_prefix("cert:"));
        // `tls::certificates` refuses pasted PEM without repeating it.
        if name.is_none() && (file.is_file() || wanted.contains("-----BEGIN")) {
            let mut chain = tls::certificates(file)?;
            chain.truncate(1);
            if !chain.iter().all(|it| authority.has_issued_client(it)) {
                return Err(Failure::failed(format!(
                    "{wanted} is not a client certificate of the CA in {CA}: if it is from another CA, revoke it there, and add that CA's list to {CLIENT_CRL}"
                )));
            }
            return Ok(chain);
        }
        let (name, mut found) = (name.unwrap_or(wanted), Vec::new());
        for copy in copies(&self.directory.file(ISSUED))? {
            found.extend(tls::certificates(&copy)?.into_iter().filter(|der| {
                CertificateInfo::of_der(der).is_ok_and(|it| it.name.as_deref() == Some(name))
                    && authority.has_issued_client(der)
            }));
        }
        if found.is_empty() {
            return Err(Failure::failed(format!(
                "{wanted} is not a file, and {ISSUED} has no certificate with that name: name the file of the certificate"
            )));
        }
        Ok(found)
    }
}

/// Keeps a copy of a new client certificate, so that it can be revoked after its file is lost.
pub(super) fn keep_copy(directory: &Directory, certificate: &str) -> Result<(), Failure> {
    let name = format!("{ISSUED}/{}.crt", authority::first(certificate)?.serial);
    files::create(&[Content::public(directory.file(&name), certificate)])
}

fn copies(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let listed = fs::read_dir(folder).and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let mut files: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed
            .map_err(|it| Failure::failed(format!("cannot read {}: {it}", folder.display())))?,
    };
    files.retain(|it| it.extension().is_some_and(|it| it == "crt"));
    files.sort();
    Ok(files)
}
