//! `--tier`: its forms, its mistakes, and stores that do not work.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    os::unix::fs::symlink,
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

use kelda_tier::names::MARKER_PREFIX;
use support::{
    cluster::{Cluster, Options, Ports},
    wait::eventually,
};

use crate::tiering::fixtures::Bucket;

const WORKS: &str = "the store of tiered topics works";

fn start(variables: &[(&str, &str)]) -> Cluster {
    let mut options = Options::new("node1", &Ports::client());
    // An empty variable counts as not set, so the keys of whoever runs the tests stay unused.
    let inherited = std::env::vars_os().filter_map(|it| it.0.into_string().ok());
    let inherited = inherited.filter(|name| name.starts_with("AWS_"));
    options
        .environment
        .extend(inherited.map(|name| (name, String::new())));
    let variables = variables
        .iter()
        .map(|it| (it.0.to_owned(), it.1.to_owned()));
    options.environment.extend(variables);
    let mut cluster = Cluster::empty();
    cluster.add(options);
    cluster[0].start();
    cluster
}

async fn logs(cluster: &Cluster, words: &str) {
    eventually(words, async || {
        cluster[0].log().contains(words).then_some(())
    })
    .await;
}

fn tier_threads(cluster: &Cluster) -> usize {
    let threads = cluster[0].threads();
    threads.iter().filter(|it| *it == "kelda-tier").count()
}

/// A bucket that refuses all requests. Returns its URL, and the heads of the requests so far.
fn refusing_bucket() -> (String, Arc<Mutex<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let heads = Arc::<Mutex<String>>::default();
    let seen = Arc::clone(&heads);
    thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let head = String::from_iter(lines.take_while(|it| !it.is_empty()));
            seen.lock().unwrap().push_str(&head);
            let body = "<Error><Code>InvalidAccessKeyId</Code></Error>";
            let _ = write!(
                socket,
                "HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n{body}"
            );
        }
    });
    (url, heads)
}

#[tokio::test]
async fn an_empty_variable_means_no_tier_and_no_thread() {
    let mut cluster = start(&[("KELDA_TIER", "")]);
    cluster.ready().await;
    assert_eq!(tier_threads(&cluster), 0);
}

#[tokio::test]
async fn a_directory_that_is_absent_or_hangs_stops_neither_a_start_nor_a_stop() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("mount");
    let location = format!("file://{}/", path.display());
    let mut cluster = start(&[("KELDA_TIER", location.as_str())]);
    cluster.ready().await;
    logs(&cluster, "create or mount it").await;
    fs::create_dir(&path).unwrap();
    logs(&cluster, WORKS).await;
    assert!(cluster[0].terminate().await.success());

    // A pipe without a writer blocks its reader, as a hung mount does.
    let entries = fs::read_dir(path.join(cluster[0].cluster_id())).unwrap();
    let mut paths = entries.map(|it| it.unwrap().path());
    let marker = paths
        .find(|it| it.to_string_lossy().contains(MARKER_PREFIX))
        .unwrap();
    fs::remove_file(&marker).unwrap();
    assert!(
        Command::new("mkfifo")
            .arg(&marker)
            .status()
            .unwrap()
            .success()
    );
    cluster[0].start();
    cluster.ready().await;
    eventually("a thread reads the marker", async || {
        (tier_threads(&cluster) > 1).then_some(())
    })
    .await;
    assert!(cluster[0].terminate().await.success());
}

#[tokio::test]
async fn a_node_takes_new_keys_from_its_file_and_logs_no_secret() {
    let ((url, heads), directory) = (refusing_bucket(), tempfile::tempdir().unwrap());
    let [file, next, config] = ["keys", "next", "config"].map(|it| directory.path().join(it));
    let write_keys = |id: &str| {
        let text = format!(
            "[default]\naws_access_key_id = {id}\naws_secret_access_key = hush-1\naws_session_token = hush-2\n"
        );
        fs::write(&next, text).unwrap();
        fs::rename(&next, &file).unwrap();
    };
    write_keys("old");
    let mut cluster = start(&[
        ("KELDA_TIER", "s3://records/prod/"),
        ("AWS_ENDPOINT_URL_S3", url.as_str()),
        ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
        ("AWS_CONFIG_FILE", config.to_str().unwrap()),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]);
    cluster.ready().await;
    logs(&cluster, "InvalidAccessKeyId").await;
    write_keys("new");
    eventually("a request has the new key", async || {
        heads
            .lock()
            .unwrap()
            .contains("Credential=new/")
            .then_some(())
    })
    .await;
    assert!(!cluster[0].log().contains("hush-"));
}

#[test]
fn a_tier_inside_a_data_directory_is_refused_also_behind_a_link() {
    let (bucket, parent) = (Bucket::new(), tempfile::tempdir().unwrap());
    let (data, link) = (parent.path().join("data"), parent.path().join("link"));
    fs::create_dir(&data).unwrap();
    symlink(&data, &link).unwrap();
    let validate = |tier: &Path| {
        let mut config = bucket.config(Some(data.as_path()));
        config.tier.store.as_mut().unwrap().directory = Some(tier.to_owned());
        config.validate()
    };
    for tier in [data.join(""), data.join("new"), link.join("new")] {
        let error = validate(&tier).unwrap_err().to_string();
        assert!(error.contains("--tier is inside --data-dir"), "{error}");
    }
    assert_eq!(validate(&data.join("../data-tier")), Ok(()));
}
