//! How a stream goes on when its next records are deleted or damaged, or it has missed deletions.

use kelda_broker::{Error, TableError};
use kelda_proto::v1::ConsumeGap;
use kelda_types::Offset;

use super::{Partition, plan::Plan};
use crate::convert;

impl Partition {
    /// Moves past the records that a read has failed for, if the client asked for that. Otherwise gives the error back.
    pub(super) fn skip(&mut self, plan: &Plan, error: Error) -> Result<ConsumeGap, Error> {
        let bounds = self.reader.bounds();
        let gap = match error {
            Error::OffsetOutOfRange { .. } => {
                let partition = self.reader.partition().0;
                let next =
                    plan.when_out_of_range(partition, bounds.log_start, bounds.end, error)?;
                ConsumeGap {
                    partition,
                    from_offset: convert::offset(self.position),
                    to_offset: convert::offset(next),
                    ..ConsumeGap::default()
                }
            }
            Error::Table(TableError::DeletionsMissed { horizon, .. }) if plan.allows_gaps() => {
                self.tombstone_horizon = horizon;
                ConsumeGap {
                    partition: self.reader.partition().0,
                    from_offset: convert::offset(self.position),
                    to_offset: convert::offset(self.position),
                    tombstone_horizon: Some(convert::offset(horizon)),
                    ..ConsumeGap::default()
                }
            }
            _ if plan.skip_damaged => {
                let wanted = self.position..self.stop_at.unwrap_or(Offset(u64::MAX));
                self.reader.skip_damaged(wanted, error)?
            }
            _ => return Err(error),
        };
        self.position = Offset(gap.to_offset.unsigned_abs());
        self.end = bounds.end.max(self.position);
        Ok(gap)
    }
}
