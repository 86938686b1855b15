//! The commands of tiering. [`super::Sweep`] relies on them: no object is ever accepted that begins before the end of its
//! kind, or that is trimmed.

use kelda_proto::internal::v1::{TierCommand, TierObject, tier_command::Action};

use super::{OBJECTS_MAX, is_page, key, row};
use crate::partition::{Effects, Partition, idempotency::Row};

impl Partition {
    pub(in crate::partition) fn apply_tier(&mut self, command: &TierCommand) -> Effects {
        let mut effects = Effects::default();
        if self.base().is_some() {
            return effects;
        }
        match &command.action {
            Some(Action::AddSegment(segment)) => self.add_segment(segment, &mut effects.tier_rows),
            Some(Action::SkipLost(lost)) => {
                let start = lost.start_offset.max(self.tier_state().uploaded_end_offset);
                self.extend_uploaded(start, lost.end_offset, lost.end_bytes);
            }
            Some(Action::AddPage(page)) => self.add_page(page, &mut effects.tier_rows),
            Some(Action::LocalStartOffset(offset)) => self.raise_local_start(*offset),
            None => {}
        }
        effects
    }

    /// Forgets the objects whose records are all trimmed.
    pub(in crate::partition) fn trim_objects(&mut self) -> Vec<Row> {
        let start = self.log_start().0;
        let count = self.objects.partition_point(|it| it.end_offset <= start);
        self.objects
            .drain(..count)
            .map(|it| (key(&it), None))
            .collect()
    }

    fn add_segment(&mut self, segment: &TierObject, rows: &mut Vec<Row>) {
        if !is_page(segment)
            && self.objects.len() < OBJECTS_MAX
            && self.extend_uploaded(segment.start_offset, segment.end_offset, segment.end_bytes)
        {
            self.objects.push(*segment);
            rows.push(row(segment));
        }
    }

    /// Returns whether these offsets continue the uploaded ones. A trim into them does no harm, or steady retention could
    /// void every upload.
    fn extend_uploaded(&mut self, start: u64, end: u64, end_bytes: u64) -> bool {
        let from = self.upload_from().0;
        let continues = (self.tier_state().uploaded_end_offset..=from).contains(&start)
            && from < end
            && end <= self.next_offset().0;
        if continues {
            // A pass stays open when its topic stops being compacted. The log still has all its records.
            if let Some(compaction) = &mut self.state.compaction {
                compaction.pass = None;
            }
            let state = self.state.tier.get_or_insert_default();
            state.uploaded_end_offset = end;
            state.uploaded_end_bytes = end_bytes
                .max(state.uploaded_end_bytes)
                .min(self.state.end_bytes);
        }
        continues
    }

    fn add_page(&mut self, page: &TierObject, rows: &mut Vec<Row>) {
        let segments = self.unpaged_segments();
        let Ok(last) = segments.binary_search_by_key(&page.end_offset, |it| it.end_offset) else {
            return;
        };
        let starts = self.tier_state().paged_end_offset..=segments[0].start_offset;
        if starts.contains(&page.start_offset) && last < page.segment_count as usize {
            let first = self.objects.len() - segments.len();
            // The page takes over the row of its last segment.
            rows.extend(
                self.objects
                    .drain(first..first + last)
                    .map(|it| (key(&it), None)),
            );
            rows.push(row(page));
            self.objects[first] = *page;
            self.state.tier.get_or_insert_default().paged_end_offset = page.end_offset;
        }
    }

    fn raise_local_start(&mut self, offset: u64) {
        let Some(state) = &mut self.state.tier else {
            return;
        };
        let before = state.local_start_offset;
        state.local_start_offset = offset.min(state.uploaded_end_offset).max(before);
        // Not up to the new start, which no replica has reached yet.
        self.join_holds_before(before);
    }
}
