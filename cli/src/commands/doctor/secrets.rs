//! Whether a node can use the files of its secrets.

use std::{
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use kelda_server::{
    config::{
        AuthMode, Config, TlsMode, read_cluster_keys,
        secrets::{self, ADMIN_HASHES, ADMIN_TOKEN, CA, CA_KEY, CERTIFICATE, KEY},
    },
    middleware::auth::{parse, token::hash},
};

use super::{
    certificates,
    finding::{Check, Finding},
};
use crate::{
    client::{tls, token},
    commands::secrets::authority,
};

pub(super) const SECRETS: Check = Check("secrets");
const RESET: &str = "run kelda secrets reset-admin DIR, and copy admin.sha256 to every node";

/// Finds nothing for a node without secrets.
pub(super) fn check(config: &Config) -> Vec<Finding> {
    let mut findings = Vec::from_iter(config.cluster_key_path().map(|it| cluster_key(&it)));
    findings.extend(administrator(config));
    let key = config.tls_key_file.clone().or_else(|| file(config, KEY));
    let private = [key, file(config, CA_KEY), file(config, ADMIN_TOKEN)];
    findings.extend(private.iter().flatten().filter_map(|it| readers(it)));
    match config.check_certificates() {
        Ok(all) => findings.extend(
            all.iter()
                .map(|it| certificates::judge(&format!("{} on the disk", it.subject), it)),
        ),
        Err(error) => findings.push(SECRETS.failed(
            error.to_string(),
            "correct the file, or issue a new certificate and key with kelda secrets renew DIR",
        )),
    }
    findings.extend(issuer(config));
    findings.extend(modes(config));
    findings
}

/// A file that the secrets directory has.
pub(super) fn file(config: &Config, name: &str) -> Option<PathBuf> {
    Some(config.secrets.as_ref()?.join(name)).filter(|it| it.exists())
}

fn cluster_key(file: &Path) -> Finding {
    let path = file.display();
    match read_cluster_keys(file).as_deref() {
        Ok([key]) => SECRETS.ok(format!(
            "the cluster key has the fingerprint {}",
            key.fingerprint()
        )),
        Ok(keys) => SECRETS.warning(
            format!("{path} has {} keys", keys.len()),
            "finish the rotation, as with kelda secrets rotate-key DIR",
        ),
        Err(mistake) => SECRETS.failed(
            format!("{path}: {mistake}"),
            "copy the file of another node, with mode 600",
        ),
    }
}

fn administrator(config: &Config) -> Option<Finding> {
    let path = config
        .admin_hash_file
        .clone()
        .or_else(|| Some(config.secrets.as_ref()?.join(ADMIN_HASHES)));
    let path = path.filter(|_| config.auth_mode() != AuthMode::Off)?;
    let failed = |mistake: String| SECRETS.failed(format!("{}: {mistake}", path.display()), RESET);
    let text = match secrets::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound && config.admin_hash_file.is_none() => {
            return None;
        }
        Err(error) => return Some(failed(error.to_string())),
        Ok(text) => text,
    };
    let hashes: Vec<_> = match parse::hashes(&text).into_iter().collect() {
        Ok(hashes) => hashes,
        Err(line) => return Some(failed(format!("line {line} is not a SHA-256 hash"))),
    };
    let own = token::text(&kelda_client::Token::File(file(config, ADMIN_TOKEN)?)).ok()?;
    (!hashes.contains(&hash(&own))).then(|| {
        SECRETS.warning(
            format!("{} lacks the hash of {ADMIN_TOKEN}", path.display()),
            RESET,
        )
    })
}

/// Files of root are left alone if they are links: that is how Kubernetes mounts a Secret.
fn readers(file: &Path) -> Option<Finding> {
    let metadata = file.metadata().ok()?;
    let is_mounted = metadata.uid() == 0 && file.is_symlink();
    (metadata.mode() & 0o004 != 0 && !is_mounted).then(|| {
        SECRETS.warning(
            format!("the mode of {} lets all users read it", file.display()),
            "run chmod 600 on it",
        )
    })
}

fn issuer(config: &Config) -> Option<Finding> {
    let (ca, own) = (file(config, CA)?, file(config, CERTIFICATE)?);
    let is_trusted = tls::certificates(&ca)
        .ok()?
        .contains(tls::certificates(&own).ok()?.first()?)
        || authority::has_issued(&ca, &own).ok()?;
    (!is_trusted && config.tls_cert_file.is_none()).then(|| {
        SECRETS.warning(
            format!("clients that trust {CA} refuse {CERTIFICATE}, which is from another CA"),
            "put that CA into ca.crt, and its intermediate certificates into tls.crt",
        )
    })
}

/// The settings for the change-over of a running cluster are easily forgotten.
fn modes(config: &Config) -> Option<Finding> {
    let lenient = [
        (config.tls_mode() == TlsMode::Optional, "--tls optional"),
        (
            config.peer_tls == Some(TlsMode::Optional),
            "--peer-tls optional",
        ),
        (config.auth_mode() == AuthMode::Report, "--auth report"),
    ];
    let flags = Vec::from_iter(lenient.iter().filter(|it| it.0).map(|it| it.1)).join(" and ");
    (!flags.is_empty()).then(|| {
        SECRETS.warning(
            format!("the node is not secure with {flags}"),
            "remove that once all nodes and clients have changed over",
        )
    })
}
