//! Files that change under a running node.

use std::{fs, net::SocketAddr, os::unix::fs::symlink};

use kelda_proto::v1::ErrorReason;
use kelda_server::config::secrets::{CERTIFICATE, CLIENT_CA, KEY};
use kelda_tls::{CertificateInfo, Issued, pem};
use support::{
    assert_refused,
    secure::{Caller, Secrets, SecureCluster, SecureNode},
    wait::eventually,
};
use tonic::Code;

use super::{days, who};

/// Waits until new connections get this certificate.
async fn serves(caller: &Caller, address: SocketAddr, issued: &Issued) {
    let chain = pem::certificates(&issued.certificate).expect("a chain");
    eventually("the certificate is served", async || {
        let stream = caller.connect(address).await.ok()?;
        (stream.get_ref().1.peer_certificates()? == chain).then_some(())
    })
    .await;
}

async fn shows(nodes: &SecureCluster, metric: &str, file: &str, value: f64) {
    let (admin, series) = (
        nodes.secrets.admin(),
        format!("{metric}{{file=\"{file}\"}}"),
    );
    eventually(&series, async || {
        admin
            .metric(nodes.cluster[0].address(), &series)
            .await
            .filter(|it| *it == value)
    })
    .await;
}

async fn logs(nodes: &SecureCluster, text: &str) {
    eventually(text, async || {
        nodes.cluster[0].log().contains(text).then_some(())
    })
    .await;
}

#[tokio::test]
async fn each_renewal_of_a_mounted_secret_is_served_and_drops_no_connection() {
    let mount = tempfile::tempdir().unwrap();
    let at = |name: &str| mount.path().join(name);
    // As the kubelet does it, with files that all can read.
    let renew = |version: &str, secrets: &Secrets| {
        let issued = secrets.server(&[], days(0, 90));
        fs::create_dir(at(version)).unwrap();
        fs::write(at(version).join(CERTIFICATE), &issued.certificate).unwrap();
        fs::write(at(version).join(KEY), &issued.key).unwrap();
        symlink(version, at("..data_tmp")).unwrap();
        fs::rename(at("..data_tmp"), at("..data")).unwrap();
        issued
    };
    let secrets = Secrets::generate();
    renew("..0", &secrets);
    let files = [CERTIFICATE, KEY].map(|name| {
        symlink(format!("..data/{name}"), at(name)).unwrap();
        Some(at(name))
    });
    let node =
        SecureNode::start_on(secrets, |it| [it.tls_cert_file, it.tls_key_file] = files).await;
    let open = node.admin();
    who(&open).await.unwrap();
    for version in ["..1", "..2", "..3"] {
        // Of another CA, so the open channel could not connect again.
        let other = Secrets::generate();
        serves(&other.anonymous(), node.address(), &renew(version, &other)).await;
        who(&open).await.unwrap();
    }
}

#[tokio::test]
async fn a_client_ca_is_replaced_by_way_of_a_bundle() {
    let (node, next) = (SecureNode::start().await, Secrets::generate());
    let old = node.secrets.certified("old", &[]).channel(node.address());
    let new = Caller {
        ca: node.secrets.ca(),
        ..next.certified("new", &[])
    }
    .channel(node.address());
    who(&new).await.unwrap_err();
    node.secrets
        .write(CLIENT_CA, node.secrets.ca() + &next.ca());
    eventually("the new CA is trusted", async || {
        who(&old).await.unwrap();
        who(&new).await.ok()
    })
    .await;
    who(&old).await.unwrap();

    node.secrets.write(CLIENT_CA, next.ca());
    let refused = eventually("the old CA is not trusted", async || who(&old).await.err()).await;
    assert_refused(
        &refused,
        Code::Unauthenticated,
        ErrorReason::CredentialsInvalid,
    );
    eventually("its connection is closed", async || {
        who(&old)
            .await
            .err()
            .filter(|it| it.code() != Code::Unauthenticated)
    })
    .await;
    who(&new).await.unwrap();

    fs::remove_file(node.secrets.file(CLIENT_CA)).unwrap();
    let refused = eventually("no CA is trusted", async || who(&new).await.err()).await;
    assert_eq!(refused.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn broken_files_keep_the_old_ones_and_are_reported_once() {
    const FAILING: &str = "kelda_secret_reload_failing";
    let nodes = SecureCluster::start(1).await;
    let (secrets, address) = (&nodes.secrets, nodes.cluster[0].address());
    let (client, renewed) = (
        secrets.certified("app", &[]),
        secrets.server(&[], days(0, 90)),
    );
    secrets.write(CLIENT_CA, &secrets.ca()[..200]);
    secrets.write(KEY, &renewed.key);
    for file in ["certificate", "client_ca"] {
        shows(&nodes, FAILING, file, 1.0).await;
    }
    logs(&nodes, "does not belong to the certificate").await;
    who(&client.channel(address)).await.unwrap();

    secrets.install(&secrets.server(&[], days(-2, -1)));
    logs(&nodes, "has expired or is not valid yet").await;
    who(&client.channel(address)).await.unwrap();

    secrets.install(&renewed);
    secrets.write(CLIENT_CA, secrets.ca());
    serves(&client, address, &renewed).await;
    for file in ["certificate", "client_ca"] {
        shows(&nodes, FAILING, file, 0.0).await;
    }
    let log = nodes.cluster[0].log();
    assert_eq!(log.matches("damaged or cut off").count(), 1, "{log}");
    assert!(renewed.key.lines().all(|line| !log.contains(line)));
}

#[tokio::test]
async fn log_and_metrics_warn_before_a_certificate_expires() {
    const SOON: &str = "kelda_tls_certificate_expires_soon";
    let nodes = SecureCluster::start(1).await;
    shows(&nodes, SOON, "certificate", 0.0).await;
    assert!(!nodes.cluster[0].log().contains("expires soon"));
    let aging = nodes.secrets.server(&[], days(-80, 10));
    nodes.secrets.install(&aging);
    shows(&nodes, SOON, "certificate", 1.0).await;
    shows(&nodes, SOON, "client_ca", 0.0).await;
    let end = CertificateInfo::of_pem(&aging.certificate).unwrap()[0].expire_time_ms / 1000;
    shows(
        &nodes,
        "kelda_tls_certificate_expiry_timestamp_seconds",
        "certificate",
        end as f64,
    )
    .await;
    logs(&nodes, "expires soon").await;
}
