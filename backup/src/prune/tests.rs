use std::ops::Range;

use kelda_proto::v1;

use super::{
    PruneOptions,
    choice::{Choice, Verdict},
};
use crate::format::{
    manifest::{Encoded, Manifest, Partition, Topic},
    segment::Segment,
};

/// Where a forced recovery without a survivor starts a log.
const RESTARTED: i64 = 1_800_000_000_000_000;

/// A log with a segment for every ten offsets.
fn log(offsets: Range<i64>, since: &str) -> Partition {
    let segment = |start_offset| Segment {
        start_offset,
        end_offset: start_offset + 10,
        last_batch: 0,
        crc32c: 0,
        bytes: 1,
        sparse: None,
    };
    Partition {
        log_start_offset: offsets.start,
        end_offset: offsets.end,
        segments: offsets.step_by(10).map(segment).collect(),
        since: since.to_owned(),
        loss_accept_time_ms: None,
    }
}

/// Each topic has a name, an id and one partition.
fn backup(cluster: Option<&str>, topics: &[(&str, u64, Partition)]) -> Manifest {
    let topic = |(name, id, log): &(&str, u64, Partition)| Topic {
        name: (*name).to_owned(),
        source: Encoded(v1::Topic {
            id: *id,
            ..Default::default()
        }),
        schema_versions: Vec::new(),
        partitions: vec![log.clone()],
    };
    Manifest {
        cluster: cluster.map(str::to_owned),
        topics: topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

/// The indexes of the backups, given oldest first, that stay with `--keep 1`.
fn kept(backups: &[Manifest], clusters: &[&str], topics: &[&str]) -> Vec<usize> {
    let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect();
    let options = PruneOptions {
        keep: 1,
        dropped_clusters: owned(clusters),
        dropped_topics: owned(topics),
        is_dry_run: false,
    };
    let mut choice = Choice::new(&options);
    let mut kept = Vec::from_iter((0..backups.len()).rev());
    kept.retain(|at| choice.judge(&backups[*at]) != Verdict::Delete);
    kept.reverse();
    kept
}

#[test]
fn the_newest_backup_of_each_cluster_stays_until_it_is_dropped() {
    let backups = [None, None, Some("aa"), Some("aa"), Some("bb"), Some("bb")]
        .map(|cluster| backup(cluster, &[("orders", 1, log(0..10, "first"))]));
    assert_eq!(kept(&backups, &[], &[]), [1, 3, 5]);
    assert_eq!(kept(&backups, &[], &["orders"]), [1, 3, 5]);
    assert_eq!(kept(&backups, &["a"], &[]), [1, 5]);
    assert_eq!(kept(&backups, &["unknown", "bb"], &[]), [3, 5]);
}

#[test]
fn the_newest_backup_of_a_topic_that_has_vanished_or_gone_back_stays_until_it_is_dropped() {
    let (old, new) = (log(0..10, "first"), log(0..10, "fourth"));
    let backups = [
        vec![("jobs", 1, old.clone()), ("orders", 2, old.clone())],
        vec![("jobs", 1, old.clone()), ("orders", 2, old.clone())],
        vec![("jobs", 3, old.clone()), ("orders", 2, old.clone())],
        vec![("jobs", 3, old.clone()), ("orders", 2, new.clone())],
        vec![("jobs", 3, old), ("orders", 2, new)],
    ]
    .map(|topics| backup(Some("aa"), &topics));
    assert_eq!(kept(&backups, &[], &[]), [1, 2, 4]);
    assert_eq!(kept(&backups, &[], &["jobs"]), [2, 4]);
    assert_eq!(kept(&backups, &[], &["job", "o*"]), [1, 4]);
}

#[test]
fn a_log_that_went_back_is_noticed_also_in_older_formats() {
    for (logs, expected) in [
        ([0..10, 0..20, 0..30], &[2][..]),
        ([0..10, 0..20, 20..30], &[2]),
        ([0..20, 0..30, 0..10], &[1, 2]),
        ([0..10, 0..20, RESTARTED..RESTARTED], &[1, 2]),
    ] {
        let backups = logs.map(|it| backup(None, &[("orders", 1, log(it, ""))]));
        assert_eq!(kept(&backups, &[], &[]), expected);
    }
}

#[test]
fn a_copy_covers_an_older_one_unless_it_lacks_records_that_retention_has_left() {
    let older = log(10..40, "");
    for offsets in [10..40, 0..50, 30..40, 40..40, 900..910] {
        assert!(log(offsets.clone(), "").covers(&older), "{offsets:?}");
    }
    for offsets in [0..0, 10..30, RESTARTED..RESTARTED + 10] {
        assert!(!log(offsets.clone(), "").covers(&older), "{offsets:?}");
    }
    let mut holed = log(10..50, "");
    holed.segments.remove(1);
    assert!(!holed.covers(&older) && holed.covers(&holed) && older.covers(&log(10..20, "")));
}
