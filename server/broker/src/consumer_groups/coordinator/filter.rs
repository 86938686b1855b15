//! The coordinator's part in the filter of a consumer group: checks it, and applies it to the records that a queue reads.

use kelda_admission::auth::Mode;
use kelda_machine::consumer_group::{Judged, PartitionId, selected};
use kelda_proto::{
    internal::v1::{GroupTerms, Scanned},
    v1::{DescribeRecordRequest, RecordState, UpdateGroupRequest},
};
use tokio::task::coop::consume_budget;

use super::{feed::found, running::Running};
use crate::{Error, consumer_groups::redact::unquote_filter};

impl Running {
    /// Checks the filter against the topics that a member's terms add to the consumer group.
    pub(super) async fn check_terms(&self, terms: &GroupTerms) -> Result<(), Error> {
        let unchecked = self.with_state(|state, catalog| {
            let group = &state.group;
            let is_given = !group.has_topics() && !terms.filter.is_empty();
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
            Some((filter, topics)) => self.check_filter(&filter, &topics).await,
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
        self.check_filter(&filter, &topics).await
    }

    async fn check_filter(&self, filter: &str, topics: &[String]) -> Result<(), Error> {
        if topics.is_empty() {
            // None exists yet, so it is checked as for JSON.
            return self.reader.check_filter(filter, "").await;
        }
        for topic in topics {
            let mut checked = self.reader.check_filter(filter, topic).await;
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

    /// Makes the cause of a failure of the filter fit for a dead letter, whose readers may not be allowed to see the filter.
    pub(super) fn fit_detail(&self, cause: &mut String) {
        if self.context.auth != Mode::Off {
            unquote_filter(cause);
        }
    }

    /// The state of a record that the history has as done, since it does not store those that did not match.
    pub(super) async fn done_or_filtered(
        &self,
        id: PartitionId,
        record: &DescribeRecordRequest,
    ) -> RecordState {
        let at = record.offset;
        let Some(filter) =
            self.with_state(|state, _| state.group.filter_of(id, at).map(str::to_owned))
        else {
            return RecordState::Done;
        };
        let scanned = self
            .reader
            .scan_log(&record.topic, id, &filter, at..at + 1, 1)
            .await;
        match scanned.as_ref().map(|it| it.records.first()) {
            Ok(None) => RecordState::Filtered,
            Ok(Some(found)) if found.failure.is_empty() => RecordState::Done,
            _ => RecordState::Passed,
        }
    }
}

/// All records of a scan that began at offset `next`.
pub(super) fn judged(scanned: Scanned, mut next: i64) -> Vec<Judged> {
    let mut runs = Vec::new();
    for record in scanned.records {
        runs.extend((record.offset > next).then_some(Judged::Unmatched(record.offset - next)));
        next = record.offset + 1;
        let found = found((&record).into());
        match runs.last_mut() {
            _ if !record.failure.is_empty() => runs.push(Judged::Failed(found, record.failure)),
            Some(Judged::Matched(run)) => run.push(found),
            _ => runs.push(Judged::Matched(vec![found])),
        }
    }
    runs.extend(
        (scanned.next_offset > next).then_some(Judged::Unmatched(scanned.next_offset - next)),
    );
    runs
}
