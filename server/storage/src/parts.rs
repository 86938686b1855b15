//! Reads parts of entries that no offset row names.

use kelda_types::OffsetRow;

use super::backend::Read;
use super::keys::Place;
use super::raft_group::{STEP_BYTES, unless_found};
use super::{BatchRead, Error, RaftGroupStore, reader};

impl RaftGroupStore {
    /// The parts at the `index` and `part` of these rows, which may be in any order. The result ends before one that is damaged
    /// or not in the log, and may end earlier, but not before the first.
    pub async fn read_parts(&self, rows: &[OffsetRow]) -> Result<Vec<BatchRead>, Error> {
        self.check()?;
        let (mut found, mut has_read_disk) = (Vec::new(), false);
        loop {
            let rest = rows[found.len()..].iter();
            self.group
                .with(|tail| found.extend(rest.map_while(|row| tail.batch(*row))));
            if found.len() == rows.len() || has_read_disk {
                return Ok(found);
            }
            let (place, rest) = (self.group.place, rows[found.len()..].to_vec());
            let stored = self.view(move |view| stored(view, place, &rest)).await;
            found.extend(unless_found(&found, stored)?);
            has_read_disk = true;
        }
    }
}

/// An entry is read whole, so the result ends once the entries make up a step.
fn stored(view: &dyn Read, place: Place, rows: &[OffsetRow]) -> Result<Vec<BatchRead>, Error> {
    let (mut found, mut read_bytes) = (Vec::new(), 0);
    for of_entry in rows.chunk_by(|a, b| a.index == b.index) {
        let read = reader::batches_of(view, place, of_entry, usize::MAX);
        let batches = unless_found(&found, read)?;
        let entry_bytes = batches.first().and_then(|it| it.buffer_bytes).unwrap_or(0);
        read_bytes += entry_bytes;
        let is_last = batches.len() < of_entry.len() || read_bytes >= STEP_BYTES;
        found.extend(reader::detached(batches));
        if is_last {
            break;
        }
    }
    Ok(found)
}
