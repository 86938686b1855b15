//! Reads the records at given offsets, for queues.

use std::time::Duration;

use kelda_machine::consumer_group::PartitionId;

use super::{Reader, records::PageRecord};
use crate::{Error, TableError, contract::offset};

impl Reader {
    /// What `take` makes of the records at these ascending offsets.
    ///
    /// # Errors
    /// [`TableError::RecordCompacted`] for an offset in a hole, and those of [`Reader::page`].
    pub(crate) async fn pick<T>(
        &self,
        topic: &str,
        id: PartitionId,
        offsets: &[i64],
        take: fn(PageRecord<'_>) -> T,
    ) -> Result<Vec<T>, Error> {
        let mut picked = Vec::with_capacity(offsets.len());
        loop {
            let rest = &offsets[picked.len()..];
            let picking = self.pick_each(topic, id, rest, |record| picked.push(take(record)));
            let outcome = picking.await;
            match (outcome, offsets.get(picked.len())) {
                (Err(error), Some(at)) if error.is_loading() => {
                    self.load(topic, id, *at, Duration::ZERO).await;
                }
                (outcome, _) => return outcome.map(|()| picked),
            }
        }
    }

    /// As [`Reader::pick`], for a caller that keeps the first records if the others fail or take too long. It does not
    /// wait for the store.
    pub(crate) async fn pick_each(
        &self,
        topic: &str,
        id: PartitionId,
        offsets: &[i64],
        mut take: impl FnMut(PageRecord<'_>),
    ) -> Result<(), Error> {
        let visiting = self.visit(topic, id, offsets, |at, record| {
            take(record.ok_or_else(|| TableError::RecordCompacted {
                topic: topic.to_owned(),
                partition: id.number,
                offset: offset(at),
            })?);
            Ok(())
        });
        visiting.await
    }

    /// Adds those of these ascending offsets to `holes` whose records compaction has removed. It stops at the first that it
    /// cannot read.
    pub(crate) async fn find_holes(
        &self,
        topic: &str,
        id: PartitionId,
        offsets: &[i64],
        holes: &mut Vec<i64>,
    ) {
        let visiting = self.visit(topic, id, offsets, |at, record| {
            holes.extend(record.is_none().then_some(at));
            Ok(())
        });
        // The next read of that record meets the error again.
        let _ = visiting.await;
    }

    async fn visit(
        &self,
        topic: &str,
        id: PartitionId,
        mut offsets: &[i64],
        mut see: impl FnMut(i64, Option<PageRecord<'_>>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        while let [first, ..] = offsets {
            let page = self.page_at_hand(topic, id, *first).await?;
            while let [next, rest @ ..] = offsets
                && let Some(record) = page.records_from(*next).next()
            {
                see(*next, (record.offset == *next).then_some(record))?;
                offsets = rest;
            }
        }
        Ok(())
    }
}

impl Error {
    /// Whether [`Reader::pick`] has met a hole.
    pub(crate) fn is_hole(&self) -> bool {
        matches!(self, Self::Table(TableError::RecordCompacted { .. }))
    }
}
