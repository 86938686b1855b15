//! Keeps the entries of stages from the purge, while they are open and while their records are visible.

use kelda_proto::internal::v1::staging_state::Hold;
use kelda_types::Offset;

use crate::partition::{LogPosition, Partition};

/// Beyond so many holds, neighbours are joined. Up to a sixteenth of the log then stays for longer than it is needed.
const HOLDS_MAX: usize = 32;

impl Partition {
    /// Index of the first entry with bytes of an open stage, or of a published record from this offset on.
    pub(in crate::partition) fn first_staged_index(&self, from: Offset) -> Option<u64> {
        let holds = &self.state.staging.as_ref()?.holds;
        let held = holds.iter().find(|it| it.end_offset > from.0);
        let held = held.map(|it| it.first_index);
        held.into_iter().chain(self.stages.open.first_index()).min()
    }

    /// Joins the holds of records that only a lagging replica has in its log. Otherwise the uploaded history would use up all
    /// holds, and a sixteenth of it could stay on the disk.
    pub(in crate::partition) fn join_holds_before(&mut self, offset: u64) {
        let Some(holds) = self.state.staging.as_mut().map(|it| &mut it.holds) else {
            return;
        };
        while holds.get(1).is_some_and(|it| it.end_offset <= offset) {
            join(holds, 1);
        }
    }

    /// Adds the hold of the stage that was published last.
    pub(super) fn hold(&mut self, mut hold: Hold) {
        let start = self.keep_from(LogPosition::default()).offset;
        let holds = &mut self.state.staging.get_or_insert_default().holds;
        holds.retain(|it| it.end_offset > start.0);
        while let Some(covered) = holds.pop_if(|it| it.first_index >= hold.first_index) {
            hold.start_bytes = covered.start_bytes;
        }
        holds.push(hold);
        let span = |at: &usize| holds[*at].end_bytes.abs_diff(holds[at - 1].start_bytes);
        if holds.len() > HOLDS_MAX
            && let Some(at) = (1..holds.len()).min_by_key(span)
        {
            join(holds, at);
        }
    }
}

/// Joins a hold with the one before it.
fn join(holds: &mut Vec<Hold>, at: usize) {
    let later = holds.remove(at);
    let joined = &mut holds[at - 1];
    (joined.end_offset, joined.end_bytes) = (later.end_offset, later.end_bytes);
}
