//! When certificates expire, and whether running nodes have loaded their files.

use std::time::Duration;

use kelda_server::telemetry::clock::now_ms;
use kelda_tls::CertificateInfo;

use super::{
    cluster::Contact,
    finding::{Check, Finding},
    secrets::SECRETS,
};
use crate::{
    client::{Security, tls},
    parse::time::written,
};

const CERTIFICATE: Check = Check("certificate");
const RENEW: &str =
    "replace it on every node; kelda secrets renew DIR issues a new certificate for the nodes";

pub(super) fn judge(name: &str, certificate: &CertificateInfo) -> Finding {
    let (now_ms, end) = (now_ms(), written(certificate.expire_time_ms));
    if now_ms > certificate.expire_time_ms {
        CERTIFICATE.failed(format!("{name} expired at {end}"), RENEW)
    } else if now_ms < certificate.start_time_ms {
        let start = written(certificate.start_time_ms);
        CERTIFICATE.failed(
            format!("{name} is not valid before {start}"),
            "correct the clock of this machine or of its CA",
        )
    } else if certificate.expires_soon(now_ms) {
        CERTIFICATE.warning(format!("{name} expires soon, at {end}"), RENEW)
    } else {
        CERTIFICATE.ok(format!("{name} is valid until {end}"))
    }
}

/// Judges the certificate that a node presents, which takes no credentials.
pub(super) async fn presented(
    address: &str,
    security: &Security,
    timeout: Duration,
) -> Option<Finding> {
    let probe = tls::probe(address, security.tls.as_ref()?);
    let chain = tokio::time::timeout(timeout, Box::pin(probe))
        .await
        .ok()?
        .ok()?;
    let chain = chain
        .iter()
        .filter_map(|it| CertificateInfo::of_der(it).ok());
    let first_to_expire = chain.min_by_key(|it| it.expire_time_ms)?;
    Some(judge(
        &format!("the certificate that {address} presents"),
        &first_to_expire,
    ))
}

/// The problems that a node reports in its metrics.
pub(super) fn reported(contact: &Contact) -> Vec<Finding> {
    let (address, metrics) = (&contact.address, &contact.reading.metrics);
    let files = |metric| {
        let raised = metrics.series(metric).filter(|(_, value)| *value > 0.0);
        Vec::from_iter(raised.map(|(labels, _)| labels.get("file").unwrap_or("cluster_key")))
    };
    let mut findings = Vec::new();
    for file in files("kelda_tls_certificate_expires_soon") {
        // With TLS, the handshake has told the date.
        if file != "certificate" || contact.security.tls.is_none() {
            findings.push(CERTIFICATE.warning(
                format!("{address} reports that its {file} expires soon"),
                RENEW,
            ));
        }
    }
    for file in [
        "kelda_secret_reload_failing",
        "kelda_cluster_key_file_broken",
    ]
    .into_iter()
    .flat_map(files)
    {
        findings.push(SECRETS.failed(
            format!("{address} cannot load the file of its {file}"),
            "correct the file that the node's log names, before the node restarts",
        ));
    }
    findings
}
