//! The coordinator's part in the filter of a consumer group: checks it, and applies it to the records that a queue reads.

use futures::FutureExt as _;
use kelda_admission::auth::Mode;
use kelda_machine::{
    catalog::Catalog,
    consumer_group::{Judged, PartitionId, selected},
};
use kelda_proto::{
    internal::v1::{GroupTerms, Scanned},
    v1::{DescribeRecordRequest, RecordState, UpdateGroupRequest},
};
use tokio::task::coop::consume_budget;

use super::{
    feed::found,
    running::{Running, State},
};
use crate::{Error, PageRecord, Reader, consumer_groups::redact::unquote_filter};

impl Running {
    /// As [`Running::change`]. `work` also hears whether `filter` means the same as the one that the consumer group has by then.
    pub(super) async fn change_comparing<T>(
        &self,
        filter: &str,
        mut work: impl FnMut(&mut State, &Catalog, bool) -> T,
    ) -> Result<T, Error> {
        let mut compared: Option<(String, bool)> = None;
        loop {
            let step = self.change(|state, catalog| {
                let own = state.group.filter();
                let is_same = match &compared {
                    _ if own == filter || own.is_empty() || filter.is_empty() => own == filter,
                    Some((text, is_same)) if text == own => *is_same,
                    _ => return Err(own.to_owned()),
                };
                Ok(work(state, catalog, is_same))
            });
            let own = match step {
                Ok(done) => return Ok(done),
                Err(own) => own,
            };
            // Raft runs on this thread, so the filters are parsed on another. A new one may come meanwhile.
            let is_same = self.reader.is_same_filter(&own, filter).boxed().await?;
            compared = Some((own, is_same));
        }
    }

    /// Checks the filter against the topics that a member's terms add to the consumer group.
    pub(super) async fn check_terms(&self, terms: &GroupTerms) -> Result<(), Error> {
        let unchecked = self.with_state(|state, catalog| {
            let group = &state.group;
            let is_given = group.takes_filter() && !terms.filter.is_empty();
            let filter = if is_given {
                &terms.filter
            } else {
                group.filter()
            };
            let named = terms.topics.as_ref().filter(|_| !filter.is_empty())?;
            let added = selected(named, catalog)
                .into_iter()
                .filter(|it| group.lacks(&it.name));
            let added: Vec<_> = added.map(|it| it.name.clone()).collect();
            (is_given || !added.is_empty()).then(|| (filter.to_owned(), added))
        });
        match unchecked {
            Some((filter, topics)) => check_filter(&self.reader, &filter, &topics).await,
            None => Ok(()),
        }
    }

    /// Checks the filter against the topics, if an update changes either.
    pub(super) async fn check_update(&self, change: &UpdateGroupRequest) -> Result<(), Error> {
        if change.filter.is_none() && change.topics.is_none() {
            return Ok(());
        }
        let (filter, mut topics) = self.with_state(|state, catalog| {
            let topics: Vec<_> = match &change.topics {
                Some(topics) => selected(topics, catalog)
                    .iter()
                    .map(|it| it.name.clone())
                    .collect(),
                None => state
                    .group
                    .partitions()
                    .map(|(_, topic)| topic.to_owned())
                    .collect(),
            };
            (
                change
                    .filter
                    .as_deref()
                    .unwrap_or(state.group.filter())
                    .to_owned(),
                topics,
            )
        });
        topics.dedup();
        check_filter(&self.reader, &filter, &topics).await
    }

    /// Makes the cause of a failure of the filter fit for a dead letter, whose readers may not be allowed to see the filter.
    pub(super) fn fit_detail(&self, cause: &mut String) {
        if self.context.auth != Mode::Off {
            unquote_filter(cause);
        }
    }

    /// The state of a record that the history has as done, since it stores neither holes nor those that did not match.
    pub(super) async fn done_or_filtered(
        &self,
        id: PartitionId,
        record: &DescribeRecordRequest,
        compacted_offset: i64,
    ) -> RecordState {
        let at = record.offset;
        if at < compacted_offset
            && self
                .reader
                .pick(&record.topic, id, &[at], |_| ())
                .await
                .is_err()
        {
            return RecordState::Passed;
        }
        let Some(filter) =
            self.with_state(|state, _| state.group.filter_of(id, at).map(str::to_owned))
        else {
            return RecordState::Done;
        };
        let (reader, topic) = (&self.reader, record.topic.as_str());
        let scan = || reader.scan_log(topic, id, &filter, at..at + 1, 1);
        let scanned = reader.when_loaded((topic, id), at, scan).await;
        match scanned.as_ref().map(|it| it.records.first()) {
            Ok(None) => RecordState::Filtered,
            Ok(Some(found)) if found.failure.is_empty() => RecordState::Done,
            _ => RecordState::Passed,
        }
    }
}

pub(super) async fn check_filter(
    reader: &Reader,
    filter: &str,
    topics: &[String],
) -> Result<(), Error> {
    if topics.is_empty() {
        // None exists yet, so it is checked as for JSON.
        return reader.check_filter(filter, "").await;
    }
    for topic in topics {
        let mut checked = reader.check_filter(filter, topic).await;
        if let Err(Error::InvalidFilter { message, .. }) = &mut checked
            && topics.len() > 1
        {
            message.push_str(&format!(", in topic {topic}"));
        }
        checked?;
        // There may be thousands, and Raft runs on the same thread.
        consume_budget().await;
    }
    Ok(())
}

/// The records of a read that began at offset `next`, and the holes before them.
pub(super) fn unfiltered<'a>(
    records: impl Iterator<Item = PageRecord<'a>>,
    mut next: i64,
) -> Vec<Judged> {
    let (mut runs, mut run) = (Vec::new(), Vec::with_capacity(records.size_hint().0));
    for record in records {
        if record.offset > next {
            runs.extend((!run.is_empty()).then(|| Judged::Matched(std::mem::take(&mut run))));
            runs.push(Judged::Hole(record.offset - next));
        }
        next = record.offset + 1;
        run.push(found(record));
    }
    runs.push(Judged::Matched(run));
    runs
}

/// All records of a scan that began at offset `next`. Of the holes between two matches, a scan tells only the sum.
pub(super) fn judged(scanned: Scanned, mut next: i64) -> Vec<Judged> {
    let (mut runs, mut holes) = (Vec::new(), scanned.holes.into_iter());
    let mut pass = |runs: &mut Vec<Judged>, offsets: i64| {
        let empty = holes.next().unwrap_or(0);
        runs.extend((empty > 0).then_some(Judged::Hole(empty)));
        runs.extend((offsets > empty).then_some(Judged::Unmatched(offsets - empty)));
    };
    for record in scanned.records {
        pass(&mut runs, record.offset - next);
        next = record.offset + 1;
        let found = found((&record).into());
        match runs.last_mut() {
            _ if !record.failure.is_empty() => runs.push(Judged::Failed(found, record.failure)),
            Some(Judged::Matched(run)) => run.push(found),
            _ => runs.push(Judged::Matched(vec![found])),
        }
    }
    pass(&mut runs, scanned.next_offset - next);
    runs
}
