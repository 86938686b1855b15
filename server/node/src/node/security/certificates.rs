//! Keeps the acceptor's certificate, CAs and revocations equal to their files, and warns before they expire.

use std::os::unix::fs::MetadataExt as _;

use kelda_tls::{Acceptor, CertificateInfo, ClientAuthorities, Revocations, ServerCertificate};

use super::watched::Watched;
use crate::{
    config::{
        CertificateFiles, Config, Error, RevocationContent, RevocationFiles, secrets::SecretFile,
    },
    telemetry::{Instruments, clock::now_ms},
};

const CERTIFICATE: &str = "certificate";
const CLIENT_CA: &str = "client_ca";
const CLIENT_CRL: &str = "client_crl";
const HOUR_MS: i64 = 3_600_000;
const WARN_AGAIN_MS: i64 = 24 * HOUR_MS;

/// See the module.
pub(super) struct Certificates {
    pub(super) acceptor: Acceptor,
    pub(super) own: Watched<[String; 2]>,
    pub(super) authorities: Watched<Option<String>>,
    pub(super) revocations: Watched<RevocationContent>,
    files: CertificateFiles,
    ca_file: Option<SecretFile>,
    revocation_files: Option<RevocationFiles>,
    /// The due time of a revocation list that the last warning was about.
    warned_update_ms: Option<i64>,
    /// The ends that the last warning was about, each with whether it had passed.
    warned: Vec<(i64, bool)>,
    warn_time_ms: i64,
}

impl Certificates {
    /// Nothing without TLS. An expired certificate does not stop a start, since the other nodes need this one.
    pub(super) fn load(config: &Config) -> Result<Option<Self>, Error> {
        let Some(files) = config.certificate_files() else {
            return Ok(None);
        };
        let ca_file = config.client_ca_file();
        let read = files.clone();
        let own = Watched::new(CERTIFICATE, move || read.read())?;
        let read = ca_file.clone();
        let authorities = Watched::new(CLIENT_CA, move || {
            read.as_ref().map_or(Ok(None), SecretFile::read_optional)
        })?;
        let revocation_files = config.revocation_files();
        let read = revocation_files.clone();
        let revocations = Watched::new(CLIENT_CRL, move || {
            read.as_ref().map_or(Ok(None), RevocationFiles::read)
        })?;
        let certificate = files.parse(own.content())?;
        let clients = parse_authorities(&ca_file, authorities.content())?;
        warn_of_flaws(&files, &certificate);
        let acceptor = Acceptor::new(certificate, clients);
        acceptor.set_revocations(parse_revocations(&revocation_files, revocations.content())?);
        Ok(Some(Self {
            acceptor,
            own,
            authorities,
            revocations,
            files,
            ca_file,
            revocation_files,
            warned_update_ms: None,
            warned: Vec::new(),
            warn_time_ms: 0,
        }))
    }

    /// Blocks.
    pub(super) fn poll(&mut self, authorities_changed: impl Fn()) {
        self.own.poll(|texts| {
            let (new, now_ms) = (self.files.parse(texts)?, now_ms());
            if !new.leaf().is_valid_at(now_ms)
                && self.acceptor.certificate().leaf().is_valid_at(now_ms)
            {
                return Err(self.files.chain.mistake(
                    "the certificate has expired or is not valid yet: renew it, or check the clock",
                ));
            }
            warn_of_flaws(&self.files, &new);
            self.acceptor.set_certificate(new);
            Ok(())
        });
        self.authorities.poll(|text| {
            self.acceptor
                .set_client_authorities(parse_authorities(&self.ca_file, text)?);
            authorities_changed();
            Ok(())
        });
        self.revocations.poll(|content| {
            self.acceptor
                .set_revocations(parse_revocations(&self.revocation_files, content)?);
            authorities_changed();
            Ok(())
        });
        self.warn_of_expiry(now_ms());
        self.warn_of_outdated_list(now_ms());
    }

    pub(super) fn observe(&self, instruments: &Instruments) {
        let acceptor = self.acceptor.clone();
        let help = "When the first certificate of a file expires, in seconds since 1970.";
        instruments.observe_gauges(
            "kelda.tls.certificate_expiry_timestamp_seconds",
            help,
            move |series| {
                for (file, first) in first_to_expire(&acceptor) {
                    series.show((first.expire_time_ms / 1000) as f64, &[("file", file)]);
                }
            },
        );
        let acceptor = self.acceptor.clone();
        let help = "1 if a certificate has less than 30 days and less than a quarter of its lifetime left.";
        instruments.observe_gauges("kelda.tls.certificate_expires_soon", help, move |series| {
            for (file, first) in first_to_expire(&acceptor) {
                series.show(first.expires_soon(now_ms()).into(), &[("file", file)]);
            }
        });
        let acceptor = self.acceptor.clone();
        let help = "Number of certificates in the loaded revocation lists.";
        instruments.observe_gauge("kelda.tls.revoked_certificates", help, move || {
            acceptor.revocations().count().try_into().ok()
        });
    }

    fn warn_of_outdated_list(&mut self, now_ms: i64) {
        let due_ms = self.acceptor.revocations().next_update_ms();
        let due_ms = due_ms.filter(|it| *it < now_ms);
        if due_ms.is_some() && due_ms != self.warned_update_ms {
            tracing::warn!(
                file = CLIENT_CRL,
                "a revocation list is past its next update, and stays in force: get the current one from its CA"
            );
        }
        self.warned_update_ms = due_ms;
    }

    fn warn_of_expiry(&mut self, now_ms: i64) {
        let mut due = first_to_expire(&self.acceptor);
        due.retain(|(_, it)| it.expires_soon(now_ms));
        let ends = Vec::from_iter(
            due.iter()
                .map(|(_, it)| (it.expire_time_ms, it.expire_time_ms < now_ms)),
        );
        if ends == self.warned && now_ms - self.warn_time_ms < WARN_AGAIN_MS {
            return;
        }
        (self.warned, self.warn_time_ms) = (ends, now_ms);
        for (file, certificate) in due {
            let (subject, left_ms) = (certificate.subject, certificate.expire_time_ms - now_ms);
            if left_ms < 0 {
                tracing::error!(
                    file,
                    subject,
                    "a certificate has expired: replace it; see docs/run/security.md"
                );
            } else {
                let hours_left = left_ms / HOUR_MS;
                tracing::warn!(
                    file,
                    subject,
                    hours_left,
                    "a certificate expires soon: replace it; see docs/run/security.md"
                );
            }
        }
    }
}

fn parse_authorities(
    file: &Option<SecretFile>,
    text: &Option<String>,
) -> Result<Option<ClientAuthorities>, Error> {
    let Some((file, text)) = file.as_ref().zip(text.as_ref()) else {
        return Ok(None);
    };
    let authorities = file.parse_authorities(text)?;
    for authority in authorities.certificates() {
        if let Some(fault) = authority.key_fault {
            let (path, subject) = (file.path.display(), authority.subject.as_str());
            tracing::warn!(%path, subject, "no client of a CA can connect, since its certificate {fault}");
        }
    }
    Ok(Some(authorities))
}

fn parse_revocations(
    files: &Option<RevocationFiles>,
    content: &RevocationContent,
) -> Result<Revocations, Error> {
    files
        .as_ref()
        .map_or_else(|| Ok(Revocations::default()), |it| it.parse(content))
}

/// One for each file.
fn first_to_expire(acceptor: &Acceptor) -> Vec<(&'static str, CertificateInfo)> {
    let first = |file, all: &[CertificateInfo]| {
        Some((file, all.iter().min_by_key(|it| it.expire_time_ms)?.clone()))
    };
    let own = first(CERTIFICATE, acceptor.certificate().chain());
    let clients = acceptor
        .client_authorities()
        .and_then(|it| first(CLIENT_CA, it.certificates()));
    own.into_iter().chain(clients).collect()
}

fn warn_of_flaws(files: &CertificateFiles, certificate: &ServerCertificate) {
    let path = files.chain.path.display();
    if certificate.leaf().hosts.is_empty() {
        tracing::warn!(%path, "most clients refuse a certificate without hosts: issue it with a subjectAltName");
    }
    if certificate.leaf().start_time_ms > now_ms() {
        tracing::warn!(%path, "the certificate is not valid yet: check the clock");
    }
    // A mounted Secret is a link, has the mode 644 by default, and is visible only in its pod.
    let key = files.key.path.symlink_metadata();
    if key.is_ok_and(|it| it.is_file() && it.mode() & 0o004 != 0) {
        let path = files.key.path.display();
        tracing::warn!(%path, "other users can read the private key: run chmod 600 on it");
    }
}
