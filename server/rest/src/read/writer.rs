//! Writes the events of a read as text, each with the position that resumes after it.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_proto::{
    position,
    v1::{
        ConsumeGap, ConsumeRequest, ConsumeStarted, ConsumedRecord, GroupGap, PartitionPosition,
        start_position::Position,
    },
};
use serde_json::json;
use tonic::Status;

use crate::{
    output::{Format, Output},
    record::{Decoded, Located},
};

/// A position of more partitions would dwarf the records. It is then an event of its own, once per as many events as it has
/// partitions.
const SHORT_POSITION_PARTITIONS_MAX: usize = 100;

pub(super) struct Writer {
    output: Output,
    follows: bool,
    is_filtered: bool,
    topic: String,
    topic_id: u64,
    offsets: BTreeMap<u32, u64>,
    /// Records, gaps and scans since the last position.
    unmarked: usize,
}

impl Writer {
    pub(super) fn new(format: Format, request: &ConsumeRequest, started: &ConsumeStarted) -> Self {
        let own = request
            .partitions
            .iter()
            .filter_map(|it| Some((it.partition, it.start?)));
        let own = BTreeMap::from_iter(own);
        let offsets = started.positions.iter().map(|it| {
            let asked = own.get(&it.partition).copied().or(request.start);
            let offset = match asked.and_then(|it| it.position) {
                // `started` is beyond a gap at the start. A client that resumed there would never hear of that gap.
                Some(Position::Offset(offset)) => offset,
                _ => it.next_offset,
            };
            (it.partition.cast_unsigned(), offset.cast_unsigned())
        });
        let mut writer = Self {
            output: Output::new(format),
            follows: request.follow,
            is_filtered: started.filtered,
            topic: request.topic.clone(),
            topic_id: started.topic_id,
            offsets: offsets.collect(),
            unmarked: 0,
        };
        if format == Format::Events || !writer.is_short() {
            writer.mark("position");
        }
        writer
    }

    pub(super) fn format(&self) -> Format {
        self.output.format
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.output.text.len()
    }

    pub(super) fn take(&mut self) -> Bytes {
        // An `EventSource` resumes at its last id, and would get the records after it again.
        if self.format() == Format::Events && !self.is_short() && self.unmarked > 0 {
            self.mark("position");
        }
        self.output.take()
    }

    /// The position, if it is short enough for every record and for a header.
    pub(super) fn short_position(&self) -> Option<String> {
        self.is_short().then(|| self.position())
    }

    pub(super) fn record(
        &mut self,
        partition: i32,
        record: &ConsumedRecord,
        decoded: Option<&Decoded>,
    ) {
        let position = self.move_to(partition, record.offset + 1);
        let located = Located::new(&self.topic, partition, record, decoded);
        self.output.event(None, &located, position.as_deref());
    }

    pub(super) fn gap(&mut self, gap: &ConsumeGap) {
        let position = self.move_to(gap.partition, gap.to_offset);
        let gap = GroupGap {
            topic: self.topic.clone(),
            partition: gap.partition,
            from_offset: gap.from_offset,
            to_offset: gap.to_offset,
            damaged: gap.damaged,
        };
        self.output
            .event(Some("gap"), &json!({ "gap": gap }), position.as_deref());
    }

    /// Moves past the records that a filter has left out. The next event writes the position.
    pub(super) fn scanned(&mut self, positions: &[PartitionPosition]) {
        for position in positions.iter().filter(|_| self.is_filtered) {
            let offset = self
                .offsets
                .entry(position.partition.cast_unsigned())
                .or_default();
            if *offset < position.next_offset.cast_unsigned() {
                *offset = position.next_offset.cast_unsigned();
                self.unmarked += 1;
            }
        }
    }

    pub(super) fn heartbeat(&mut self) {
        if self.unmarked > 0 {
            self.mark("position");
        } else if self.follows || self.format() == Format::Events {
            self.output.heartbeat();
        }
    }

    pub(super) fn end(&mut self) {
        if self.format() == Format::Events || self.unmarked > 0 {
            self.mark("end");
        }
    }

    pub(super) fn error(&mut self, status: &Status) {
        let position = self.position();
        self.output.error(status, Some(&position));
    }

    /// Returns the position for the event that is written next, if that gets one.
    fn move_to(&mut self, partition: i32, offset: i64) -> Option<String> {
        if self.is_short() {
            self.unmarked = 0;
        } else if self.unmarked >= self.offsets.len() {
            self.mark("position");
        }
        self.offsets
            .insert(partition.cast_unsigned(), offset.cast_unsigned());
        self.unmarked += usize::from(!self.is_short());
        self.short_position()
    }

    /// Writes an event that has only the position.
    fn mark(&mut self, name: &str) {
        let position = self.position();
        self.output.event(Some(name), &json!({}), Some(&position));
        self.unmarked = 0;
    }

    fn is_short(&self) -> bool {
        self.offsets.len() <= SHORT_POSITION_PARTITIONS_MAX
    }

    fn position(&self) -> String {
        position::text(self.topic_id, &self.offsets)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn writer(format: Format, partitions: i32, follow: bool) -> Writer {
        let at_start = |partition| PartitionPosition {
            partition,
            ..Default::default()
        };
        let started = ConsumeStarted {
            positions: (0..partitions).map(at_start).collect(),
            topic_id: 7,
            ..Default::default()
        };
        Writer::new(
            format,
            &ConsumeRequest {
                follow,
                ..Default::default()
            },
            &started,
        )
    }

    fn record(offset: i64) -> ConsumedRecord {
        ConsumedRecord {
            offset,
            ..Default::default()
        }
    }

    #[test]
    fn a_heartbeat_is_no_line_and_no_event() {
        for (format, follow, expected) in [
            (Format::Lines, true, " "),
            (Format::Lines, false, ""),
            (Format::Events, true, ":\n\n"),
        ] {
            let mut writer = writer(format, 1, follow);
            writer.take();
            writer.heartbeat();
            assert_eq!(writer.take(), expected);
        }
    }

    #[test]
    fn a_heartbeat_has_the_position_only_after_a_filter_has_moved_it() {
        let mut writer = writer(Format::Lines, 2, true);
        let moved = "{\"position\":\"7:0=9,1=0\"}\n";
        for (is_filtered, next_offset, expected) in [
            (false, 9, " "),
            (true, 9, moved),
            (true, 9, " "),
            (true, 3, " "),
        ] {
            writer.is_filtered = is_filtered;
            writer.scanned(&[PartitionPosition {
                next_offset,
                ..Default::default()
            }]);
            writer.heartbeat();
            assert_eq!(writer.take(), expected);
        }
    }

    #[test]
    fn each_chunk_of_events_ends_with_its_long_position() {
        let mut writer = writer(Format::Events, 101, true);
        writer.record(3, &record(0), None);
        let chunk = writer.take();
        let mut lines = str::from_utf8(&chunk).unwrap().lines().rev();
        let id = lines.find_map(|it| it.strip_prefix("id: ")).unwrap();
        assert_eq!(position::parse(id).unwrap().1[&3], 1);
    }

    #[test]
    fn a_long_position_comes_now_and_then_and_is_never_ahead_of_the_records() {
        assert!(writer(Format::Lines, 100, true).short_position().is_some());
        let mut writer = writer(Format::Lines, 101, true);
        (0..250).for_each(|offset| writer.record(3, &record(offset), None));
        writer.heartbeat();
        writer.heartbeat();
        writer.record(3, &record(250), None);
        writer.end();
        let (mut records, mut marks) = (0, Vec::new());
        for line in str::from_utf8(&writer.take()).unwrap().lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            if let Some(text) = line["position"].as_str() {
                assert_eq!(position::parse(text).unwrap().1[&3], records);
                marks.push(records);
            } else {
                records += 1;
            }
        }
        assert_eq!(marks, [0, 101, 202, 250, 251]);
    }
}
