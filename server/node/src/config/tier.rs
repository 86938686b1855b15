//! The settings of tiered storage.

use std::{
    fmt,
    ops::RangeInclusive,
    path::{self, Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use clap::Args;
use kelda_tier::Store;
use tokio::runtime::Handle;

use super::{Config, Error, duration, size};
use crate::broker::TierConfig;

const HEADING: &str = "Tiered storage";
/// An upload holds its whole segment in memory.
const SEGMENT_BYTES: RangeInclusive<usize> = 1024..=(256 << 20);
const READ_BYTES_MIN: usize = 1 << 20;
/// The default rates for each worker. Each takes less than a tenth of a core.
const READ_RATE: u64 = 32 << 20;
const UPLOAD_RATE: u64 = 8 << 20;
/// A lower rate is probably a number without its unit.
const RATE_MIN: u64 = 1024;
const DELETE_DELAY_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
const PAGE_SEGMENTS: RangeInclusive<usize> = 2..=256;
/// A hung mount delays each check of the settings by so long.
const RESOLVE_TIMEOUT: Duration = Duration::from_millis(500);

/// The settings of tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct TierSettings {
    /// Store for the older records of tiered topics: s3://bucket/prefix, gs://bucket/prefix, az://container/prefix, or an existing directory that all nodes share
    ///
    /// Give every node the same one. A bucket takes the variables of `kelda backup`. See docs/run/tiering.md.
    #[arg(id = "tier", long = "tier", value_name = "LOCATION", help_heading = HEADING)]
    pub location: Option<String>,
    /// Size at which a partition uploads its records as one object
    #[arg(id = "tier_segment_bytes", long = "tier-segment-bytes", value_name = "SIZE", value_parser = size::size_in_memory, default_value = "16MiB", help_heading = HEADING)]
    pub segment_bytes: usize,
    /// How long an object stays in the store after its records are deleted
    #[arg(id = "tier_delete_delay", long = "tier-delete-delay", value_name = "DURATION", value_parser = duration::duration, default_value = "10m", help_heading = HEADING)]
    pub delete_delay: Duration,
    /// Memory for records that are read from the store; when it is full, those reads wait
    #[arg(id = "tier_read_bytes", long = "tier-read-bytes", value_name = "SIZE", value_parser = size::size_in_memory, default_value = "256MiB", help_heading = HEADING)]
    pub read_bytes: usize,
    /// Rate of those reads while producers write, plus the rate at which tiered topics grow; default: 32MiB for each worker; 0: no limit
    #[arg(id = "tier_read_bytes_per_second", long = "tier-read-bytes-per-second", value_name = "SIZE", value_parser = size::size, help_heading = HEADING)]
    pub read_bytes_per_second: Option<u64>,
    /// Rate of uploads while producers write, plus the rate at which tiered topics grow; default: 8MiB for each worker; 0: no limit
    #[arg(id = "tier_upload_bytes_per_second", long = "tier-upload-bytes-per-second", value_name = "SIZE", value_parser = size::size, help_heading = HEADING)]
    pub upload_bytes_per_second: Option<u64>,
    /// Number of segments that a page describes; only tests change it
    #[arg(
        id = "tier_page_segments",
        long = "tier-page-segments",
        value_name = "N",
        default_value = "256",
        hide = true
    )]
    pub page_segments: usize,
    /// The program around the node opens the location, so that the server needs no client of S3.
    #[arg(skip)]
    pub store: Option<TierStore>,
}

/// An open store.
#[derive(Clone)]
pub struct TierStore {
    /// The node calls it on the thread `kelda-tier`.
    pub store: Arc<dyn Store>,
    /// Logs show this text, so it must have no secret.
    pub location: String,
    /// Its path, if it is a directory.
    pub directory: Option<PathBuf>,
}

impl fmt::Debug for TierStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

impl PartialEq for TierStore {
    fn eq(&self, other: &Self) -> bool {
        self.location == other.location
    }
}

impl Eq for TierStore {}

impl Default for TierSettings {
    fn default() -> Self {
        Config::default().tier
    }
}

impl TierSettings {
    /// The text of `--tier`. An empty flag overrides the environment and the file, and means none.
    pub fn named_location(&self) -> Option<&str> {
        self.location.as_deref().filter(|it| !it.is_empty())
    }

    pub(crate) fn check_opened(&self) -> Result<(), Error> {
        if self.named_location().is_some() && self.store.is_none() {
            let mistake =
                "--tier needs a store: a program that embeds the node must set tier.store";
            return Err(Error(vec![mistake.to_owned()]));
        }
        Ok(())
    }
}

impl Config {
    pub(crate) fn broker_tier(&self, runtime: &Handle) -> Option<TierConfig> {
        let (tier, workers) = (&self.tier, self.worker_count() as u64);
        tier.store.as_ref().map(|opened| TierConfig {
            store: Arc::clone(&opened.store),
            location: opened.location.clone(),
            runtime: runtime.clone(),
            segment_bytes: tier.segment_bytes,
            delete_delay: tier.delete_delay,
            read_bytes: tier.read_bytes,
            upload_bytes: self.memory.budgets.upload_bytes,
            read_bytes_per_second: tier.read_bytes_per_second.unwrap_or(READ_RATE * workers),
            upload_bytes_per_second: tier
                .upload_bytes_per_second
                .unwrap_or(UPLOAD_RATE * workers),
            page_segments: tier.page_segments,
        })
    }

    pub(super) fn check_tier(&self, require: &mut impl FnMut(bool, &str)) {
        let tier = &self.tier;
        require(
            SEGMENT_BYTES.contains(&tier.segment_bytes),
            "--tier-segment-bytes must be 1 KiB to 256 MiB",
        );
        require(
            tier.delete_delay <= DELETE_DELAY_MAX,
            "--tier-delete-delay must be at most 365 days",
        );
        require(
            tier.read_bytes >= READ_BYTES_MIN,
            "--tier-read-bytes must be at least 1 MiB",
        );
        for (flag, rate) in [
            ("--tier-read-bytes-per-second", tier.read_bytes_per_second),
            (
                "--tier-upload-bytes-per-second",
                tier.upload_bytes_per_second,
            ),
        ] {
            require(
                rate.is_none_or(|it| it == 0 || it >= RATE_MIN),
                &format!("{flag} must be 0 or at least 1 KiB"),
            );
        }
        require(
            PAGE_SEGMENTS.contains(&tier.page_segments),
            "--tier-page-segments must be 2 to 256",
        );
        let directory = tier.store.as_ref().and_then(|it| it.directory.as_deref());
        if let Some(directory) = directory.filter(|_| !self.ephemeral) {
            let directory = resolve_mount(directory);
            require(
                !self
                    .data_dir
                    .iter()
                    .any(|it| directory.starts_with(resolve(it))),
                "--tier is inside --data-dir, and would be lost with this node: use a bucket, or a directory that all nodes share",
            );
        }
    }
}

/// Follows the links in that part of the path which exists.
fn resolve(directory: &Path) -> PathBuf {
    let full = absolute(directory);
    let resolved = full
        .ancestors()
        .find_map(|it| Some(it.canonicalize().ok()?.join(full.strip_prefix(it).ok()?)));
    resolved.unwrap_or(full)
}

/// The same, but takes the path as it is written if its file system does not respond.
fn resolve_mount(directory: &Path) -> PathBuf {
    let (sender, resolved) = mpsc::sync_channel(1);
    let owned = directory.to_owned();
    // If no thread starts, the sender is dropped and the wait ends.
    let _ = thread::Builder::new().spawn(move || sender.send(resolve(&owned)));
    resolved
        .recv_timeout(RESOLVE_TIMEOUT)
        .unwrap_or_else(|_| absolute(directory))
}

fn absolute(directory: &Path) -> PathBuf {
    path::absolute(directory).unwrap_or_else(|_| directory.to_owned())
}
