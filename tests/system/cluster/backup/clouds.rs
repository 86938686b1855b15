//! Backups and a tier in emulators of Google Cloud Storage and Azure Blob Storage.

use std::process::Command;

use serde_json::json;
use support::{
    cluster::{Cluster, Options, Ports},
    emulators::{AZURE_ACCOUNT, AZURE_KEY, Emulator, azure_signature},
    wait::eventually,
};

use super::operator::{Operator, assert_same, items};

type Environment = Vec<(&'static str, String)>;

/// With the key file of a service account.
fn google(emulator: &Emulator) -> Environment {
    let key = Command::new("openssl")
        .args(["genrsa", "2048"])
        .output()
        .unwrap();
    let account = json!({
        "type": "service_account",
        "private_key": String::from_utf8(key.stdout).unwrap(),
        "private_key_id": "1",
        "client_email": "kelda@project.test",
    });
    let file = emulator.directory.path().join("key.json");
    std::fs::write(&file, account.to_string()).unwrap();
    vec![
        ("GOOGLE_BASE_URL", emulator.endpoint.clone()),
        ("GOOGLE_APPLICATION_CREDENTIALS", file.display().to_string()),
    ]
}

fn azure(emulator: &Emulator, variable: &'static str, value: &str) -> Environment {
    vec![
        ("AZURE_STORAGE_ENDPOINT", emulator.endpoint.clone()),
        ("AZURE_STORAGE_ACCOUNT", AZURE_ACCOUNT.to_owned()),
        (variable, value.to_owned()),
    ]
}

/// One node whose topic `orders` has 300 cold records.
async fn tier_in(scheme: &str, environment: Environment) -> Operator {
    let flags = "--tier-segment-bytes=64KiB --tier-page-segments=2 --tier-delete-delay=1s --retention-interval=200ms";
    let flags = format!("--tier={scheme}://backups/tier {flags}");
    let variables = environment.iter();
    let options = Options {
        arguments: flags.split(' ').map(str::to_owned).collect(),
        environment: variables
            .map(|it| (it.0.to_owned(), it.1.clone()))
            .collect(),
        ..Options::new("node1", &Ports::cluster())
    };
    let mut cluster = Cluster::empty();
    cluster.found(vec![options]).await;
    let mut operator = Operator::of(cluster);
    operator.environment = environment;
    operator.ok("topic create orders --tiered");
    operator.produce("orders", "first", 300);
    let records = operator.records("orders");
    operator.ok("topic alter orders --local-retention 1s");
    eventually("the records are cold", async || {
        let described = operator.json("topic describe orders").to_string();
        described
            .contains(r#""local_start_offset":300"#)
            .then_some(())
    })
    .await;
    assert_same(&operator.records("orders"), &records);
    assert!(operator.json("topic verify")["segment_count"].as_u64() > Some(2));
    operator
}

/// Leaves one backup in `backups/prod`.
fn back_up_and_restore(operator: &Operator, scheme: &str) {
    operator.says(
        &format!("backup create {scheme}://backups/tier/b"),
        1,
        "--tier",
    );
    // A prefix is literal.
    for bucket in [
        format!("{scheme}://backups/100%25~"),
        format!("{scheme}://backups/prod"),
    ] {
        let create = format!("backup create {bucket} --segment-bytes 64kB");
        operator.ok(&create);
        assert_eq!(operator.json(&create)["copied_bytes"], 0);
        operator.ok(&format!("backup prune {bucket} --keep 1"));
        assert_eq!(
            items(&operator.json(&format!("backup list {bucket}"))).len(),
            1
        );
        operator.ok(&format!("backup verify {bucket}"));
    }
    operator.ok(&format!(
        "backup restore {scheme}://backups/prod --topic orders --as again"
    ));
    assert_same(&operator.records("again"), &operator.records("orders"));
}

#[tokio::test]
#[ignore = "needs emulators: make clouds"]
async fn google_holds_a_tier_and_backups_for_a_key_file_or_a_named_metadata_server() {
    let emulator = Emulator::google().await;
    let mut operator = tier_in("gs", google(&emulator)).await;
    back_up_and_restore(&operator, "gs");

    let host = emulator.endpoint.trim_start_matches("http://");
    operator.environment.truncate(1);
    let metadata = ["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|it| (it, host.to_owned()));
    operator.environment.extend(metadata);
    operator.ok("backup verify gs://backups/prod");
}

#[tokio::test]
#[ignore = "needs emulators: make clouds"]
async fn azure_holds_a_tier_and_backups_and_its_refusals_and_archives_are_told() {
    let emulator = Emulator::azure().await;
    let mut operator = tier_in("az", azure(&emulator, "AZURE_STORAGE_KEY", AZURE_KEY)).await;
    back_up_and_restore(&operator, "az");
    operator.says("backup list az://missing", 1, "ContainerNotFound");

    let segments = |folder: &str| {
        let query = format!("?restype=container&comp=list&prefix={folder}/");
        let listing = emulator.azure_request("GET", &query, "");
        assert!(listing.starts_with("HTTP/1.1 200"), "{listing}");
        let names = listing
            .split("<Name>")
            .filter_map(|it| it.split('<').next());
        Vec::from_iter(
            names
                .filter(|it| it.ends_with(".segment"))
                .map(str::to_owned),
        )
    };
    for folder in ["prod", "tier"] {
        let object = format!("/{}?comp=tier", segments(folder)[0]);
        emulator.azure_request("PUT", &object, "x-ms-access-tier: Archive\r\n");
    }
    operator.cluster[0].kill();
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.says("consume orders", 1, "is archived");
    operator.ok("topic delete orders --yes");
    operator.ok("topic delete again --yes");
    let is_empty = async || segments("tier").is_empty().then_some(());
    eventually("the objects are deleted", is_empty).await;

    let signature = azure_signature("rl");
    operator.environment = azure(&emulator, "AZURE_STORAGE_SAS_TOKEN", &signature);
    let verified = operator
        .start("backup verify az://backups/prod")
        .wait()
        .exited(6);
    assert!(verified.stdout.contains("archived"), "{verified:?}");
    assert!(
        operator
            .ok("backup list az://backups/prod")
            .contains("archived")
    );
    let refused = operator.says(
        "backup create az://backups/prod",
        1,
        "AuthorizationPermission",
    );
    assert!(!refused.stderr.contains("sig="), "{refused:?}");
    operator.environment = azure(&emulator, "AZURE_STORAGE_KEY", "d3Jvbmc=");
    operator.says("backup list az://backups/prod", 1, "Auth");
}
