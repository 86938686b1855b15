//! The waiting events of one kind. In a full queue, the caller that has the most gives way to the others.

use std::{collections::HashMap, mem};

use kelda_telemetry::clock;

use super::{AuditBatch, AuditEntry, AuditEvent, Source};

/// How much a queue holds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) entries_max: usize,
    pub(super) source_entries_max: usize,
    pub(super) sums_equal_events: bool,
}

/// A caller's changes, or its other events.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lane {
    source: Source,
    is_change: bool,
}

impl Lane {
    /// Events that changed nothing give way first.
    fn weight(&self) -> usize {
        self.source.weight() * if self.is_change { 1 } else { 4 }
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Queue {
    limits: Limits,
    /// Each entry has its place in the order of arrival. No list is empty.
    by_source: HashMap<Lane, Vec<(u64, AuditEntry)>>,
    len: usize,
    arrivals: u64,
    pub(super) dropped: u64,
}

impl Queue {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            by_source: HashMap::new(),
            len: 0,
            arrivals: 0,
            dropped: 0,
        }
    }

    /// Returns the number of events that were dropped: this one, or those that gave way to it.
    pub(super) fn push(&mut self, event: AuditEvent) -> u64 {
        let source = Lane {
            source: event.source(),
            is_change: event.is_change,
        };
        let own = self.by_source.get_mut(&source);
        let own = own.map(Vec::as_mut_slice).unwrap_or_default();
        if self.limits.sums_equal_events
            && let Some((_, equal)) = own.iter_mut().find(|(_, it)| it.event == event)
        {
            equal.count += 1;
            return 0;
        }
        let wanted = own.len() + 1;
        let evicted = if wanted > self.limits.source_entries_max {
            None
        } else if self.len < self.limits.entries_max {
            Some(0)
        } else {
            self.evict_above(wanted * source.weight())
        };
        if evicted.is_some() {
            let entry = AuditEntry {
                time_ms: clock::now_ms(),
                event,
                count: 1,
            };
            let own = self.by_source.entry(source).or_default();
            own.push((self.arrivals, entry));
            self.arrivals += 1;
            self.len += 1;
        }
        let dropped = evicted.unwrap_or(1);
        self.dropped += dropped;
        dropped
    }

    pub(super) fn take(&mut self) -> AuditBatch {
        let taken = mem::replace(self, Self::new(self.limits));
        let mut entries = Vec::from_iter(taken.by_source.into_values().flatten());
        entries.sort_unstable_by_key(|(arrival, _)| *arrival);
        AuditBatch {
            entries: entries.into_iter().map(|(_, it)| it).collect(),
            dropped: taken.dropped,
        }
    }

    /// Removes the newest entry of the heaviest source, if that has more than this load. Returns the entry's count.
    fn evict_above(&mut self, load: usize) -> Option<u64> {
        let sources = self.by_source.iter_mut();
        let (source, entries) = sources
            .max_by_key(|(source, entries)| entries.len() * source.weight())
            .filter(|(source, entries)| entries.len() * source.weight() > load)?;
        let (_, evicted) = entries.pop()?;
        if entries.is_empty() {
            let source = source.clone();
            self.by_source.remove(&source);
        }
        self.len -= 1;
        Some(evicted.count)
    }
}
