//! `kelda storage check`.

use clap::Args;

use super::{NodeOptions, progress::Progress, view};
use crate::{
    failure::{Exit, Failure},
    output::OutputOption,
};

/// Verify the files of a stopped node, and report damage by topic, partition and offsets
///
/// It reads every record, and changes nothing. The exit code is 6 if anything is damaged.
///
/// JSON: damaged, lost, node_name, catalog_damaged, files [{path, problem}], partitions [{topic, partition, has_replica,
/// log_start_offset, end_offset, records, damaged, ranges [{start_offset, end_offset, cause}], unplaced_records,
/// unplaced_topic}], consumer_groups [{partition, has_replica, kept, lost}], transactions {may_tear, incomplete_partitions}.
/// Also has_tier, and damaged_objects [{path, problem}] of the tier. A range excludes its end_offset. Its cause is lost,
/// unknown_end, lost_before, recoverable or unread.
#[derive(Debug, Args)]
pub(crate) struct Check {
    #[command(flatten)]
    node: NodeOptions,
    #[command(flatten)]
    output: OutputOption,
}

impl Check {
    pub(super) fn run(mut self) -> Result<(), Failure> {
        let progress = Progress::start();
        let report = kelda_salvage::check(&self.node.open()?, &mut |bytes| progress.add(bytes))?;
        drop(progress);
        self.output.output.print(&report, view::text)?;
        let message = match (report.damaged, report.lost) {
            (false, _) => return Ok(()),
            _ if !report.damaged_objects.is_empty() => {
                "found missing or damaged objects in the tier, which no node repairs; put them back, or let kelda storage salvage keep the records that this node still has"
            }
            (true, false) => {
                "found damage that has cost no data; start the node, which repairs what it can; otherwise kelda storage salvage can recover everything"
            }
            (true, true) if report.has_known_losses() => {
                "found damage that has cost data; kelda storage salvage recovers the rest"
            }
            (true, true) => {
                "found damage that may have cost data; kelda storage salvage recovers all that is readable"
            }
        };
        Err(Failure::new(
            Exit::Damaged,
            format!("{message}: see docs/run/recovery.md"),
        ))
    }
}
