//! Text that several of the commands print.

use kelda_backup::{Gap, GapCause, UNKNOWN_CLUSTER};

use crate::{output::write_stderr, parse::size};

/// Retention may overtake thousands of partitions at once.
const GAPS_SHOWN_MAX: usize = 20;
/// So many digits of its digest name a cluster.
pub(super) const CLUSTER_DIGITS: usize = 8;

pub(super) fn cluster(digest: Option<&str>) -> &str {
    digest.map_or(UNKNOWN_CLUSTER, |it| it.get(..CLUSTER_DIGITS).unwrap_or(it))
}

pub(super) fn bytes(bytes: u64) -> String {
    size::human(i64::try_from(bytes).unwrap_or(i64::MAX))
}

/// Names the records that a backup lacks.
pub(super) fn warn_of_gaps(gaps: &[Gap]) {
    for gap in gaps.iter().take(GAPS_SHOWN_MAX) {
        let cause = match gap.cause {
            GapCause::Missed => {
                "retention or a trim deleted them between the last backup and this one"
            }
            GapCause::Overtaken => "retention or a trim overtook the backup",
            GapCause::Settled => "they were settled and deleted while the backup ran",
            GapCause::Damaged | GapCause::DamagedBefore => "they are damaged or lost",
            GapCause::Unavailable => "the partition was unavailable",
            GapCause::Compacted => {
                "they are compacted, so keys that changed after --until may be missing; try an earlier --backup"
            }
        };
        let some = if gap.cause == GapCause::Compacted {
            "some of the "
        } else {
            ""
        };
        let first = gap.start_offset;
        let last = match gap.cause {
            GapCause::Unavailable => "the end".to_owned(),
            _ => gap.end_offset.saturating_sub(1).to_string(),
        };
        write_stderr(&format!(
            "warning: the backup lacks {some}offsets {first} to {last} in partition {} of topic {}: {cause}",
            gap.partition, gap.topic
        ));
    }
    if gaps.len() > GAPS_SHOWN_MAX {
        let count = gaps.len();
        write_stderr(&format!(
            "warning: it has {count} such gaps; -o json lists all"
        ));
    }
}

pub(super) fn warn_of_transactions(subject: &str, may_tear: bool) {
    if may_tear {
        write_stderr(&format!(
            "warning: the {subject} may have only a part of some transactions: see docs/run/backup.md#transactions"
        ));
    }
}

/// Says which consumer groups a backup lacks.
pub(super) fn warn_of_groups(damaged_partitions: &[i32], were_unavailable: bool) {
    if were_unavailable {
        write_stderr(
            "warning: the consumer groups were unavailable: the backup has only those of the one before it, at their old positions",
        );
    }
    for partition in damaged_partitions {
        write_stderr(&format!(
            "warning: the backup lacks the consumer groups in the damaged partition {partition} of __groups"
        ));
    }
}
