//! Reloads the file of cluster keys, and shows which keys the node has.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_task::spawn_blocking;
use kelda_tls::{Mode, peer::Key};
use tokio::time::sleep;

use crate::{
    config::{read_cluster_keys, secrets::POLL_INTERVAL},
    middleware::Keys,
    telemetry::{Instruments, Metrics},
};

/// A change counts if it is still there after this time. A file that is half written would otherwise retire a key.
const SETTLE: Duration = Duration::from_millis(200);

/// Keeps `keys` as `file` has them, until it is dropped.
pub(super) async fn follow(file: PathBuf, keys: Keys, metrics: Arc<Metrics>) {
    let is_broken = Arc::new(AtomicBool::new(false));
    register(metrics.instruments(), &keys, Arc::clone(&is_broken));
    log(&keys);
    // A pipe can be read only once.
    if file.metadata().is_ok_and(|it| !it.is_file()) {
        return;
    }
    let mut last = Ok(keys.list());
    loop {
        sleep(POLL_INTERVAL).await;
        let found = read(&file).await;
        if found == last {
            continue;
        }
        sleep(SETTLE).await;
        if read(&file).await != found {
            continue;
        }
        match &found {
            Ok(found) => {
                keys.replace(found);
                log(&keys);
            }
            Err(error) => {
                tracing::error!(file = %file.display(), error, "cannot reload the cluster keys, keeping the old ones: correct the file");
            }
        }
        is_broken.store(found.is_err(), Relaxed);
        last = found;
    }
}

async fn read(file: &Path) -> Result<Vec<Key>, String> {
    let file = file.to_owned();
    let read = spawn_blocking(move || read_cluster_keys(&file)).await;
    read.map_err(|error| error.to_string())?
}

fn log(keys: &Keys) {
    tracing::info!(
        fingerprints = keys.fingerprints().join(","),
        "loaded the cluster keys"
    );
}

fn register(instruments: &Instruments, keys: &Keys, is_broken: Arc<AtomicBool>) {
    let help = "1 for each cluster key that the node accepts. It uses the primary one.";
    let shown = keys.clone();
    instruments.observe_gauges("kelda.cluster_key.info", help, move |series| {
        for (at, key) in shown.list().iter().enumerate() {
            let role = if at == 0 { "primary" } else { "secondary" };
            series.show(1.0, &[("fingerprint", &key.fingerprint()), ("role", role)]);
        }
    });
    let help = "1 while the file of cluster keys cannot be loaded.";
    instruments.observe_gauge("kelda.cluster_key.file_broken", help, move || {
        Some(is_broken.load(Relaxed).into())
    });
    if keys.tls() == Mode::Optional {
        let help = "Number of connections to nodes that have no TLS.";
        let keys = keys.clone();
        instruments.observe_gauge("kelda.peer.plain_connections", help, move || {
            keys.plain_connections().try_into().ok()
        });
    }
}
