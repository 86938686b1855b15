//! Answers questions about a partition at its leader. The router confirms the lease first, which makes them linearizable.

use std::{
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use kelda_consensus::peers::{CallError, PeerClient};
use kelda_machine::{consumer_group::PartitionId, key_index::KeyIndex};
use kelda_proto::{
    internal::v1::{
        TableRequest, TableResponse,
        table_request::{Question, Revisions},
    },
    v1::{KeyEntry, TablePartition},
};
use kelda_types::{Offset, PartitionNumber, TopicId};
use tokio::task::yield_now;

use super::{
    Tables,
    entry::{Entries, entry},
    scan::scan,
    walk::walk,
};
use crate::{Error, PageRecord, Reader, log::Log, partition::Partition, route::LeaderCall};

/// Each further attempt needs a write and a whole pass, or a trim, between the index and the read.
pub(super) const ATTEMPTS_MAX: usize = 4;
/// Each revision may need a read from the disk.
const REVISIONS_TIME: Duration = Duration::from_secs(1);
/// A search for the start of a history follows so many links, and then lets others use the index.
const LINKS_AT_ONCE: usize = 4096;

/// A question on behalf of a client.
pub(super) struct Call<'a> {
    pub(super) request: TableRequest,
    pub(super) reader: &'a Reader,
}

impl LeaderCall for Call<'_> {
    type Response = TableResponse;
    type Handler = Tables;

    fn partition(&self) -> (&str, PartitionNumber) {
        (&self.request.topic, PartitionNumber(self.request.partition))
    }

    fn topic_id(&self) -> Option<TopicId> {
        Some(TopicId(self.request.topic_id))
    }

    async fn local(
        &self,
        tables: &Tables,
        partition: &Arc<Partition>,
    ) -> Result<TableResponse, Error> {
        let log = partition.log()?;
        match &self.request.question {
            Some(Question::Get(key)) => Ok(TableResponse {
                entries: Vec::from_iter(tables.getter.get(self.reader, log, key).await?),
                ..TableResponse::default()
            }),
            Some(Question::Revisions(asked)) => self.read_revisions(log, asked).boxed().await,
            Some(Question::Scan(asked)) => {
                let entries = Entries::new(&self.request);
                match asked.cursor {
                    Some(cursor) => {
                        walk(self.reader, log, (asked, cursor), entries)
                            .boxed()
                            .await
                    }
                    None => scan(self.reader, log, asked, entries).boxed().await,
                }
            }
            Some(Question::Describe(compacts)) => Ok(TableResponse {
                described: Some(tables.describe_here(log, *compacts).boxed().await?),
                ..TableResponse::default()
            }),
            Some(Question::AcceptLoss(_)) => {
                tables.accept_loss(log).boxed().await?;
                Ok(TableResponse {
                    described: Some(tables.describe_here(log, false).boxed().await?),
                    ..TableResponse::default()
                })
            }
            None => Err(Error::invalid("question", "must be given")),
        }
    }

    async fn remote(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<TableResponse, Error>, CallError> {
        let response = client.table(self.request.clone()).boxed().await;
        let response = response.map_err(|it| CallError::from(&it))?.into_inner();
        Ok(match &response.error {
            Some(error) => Err(Error::from_peer(error)),
            None => Ok(response),
        })
    }
}

impl Call<'_> {
    /// `next_offset` is the first revision that did not fit, or 0.
    async fn read_revisions(
        &self,
        log: &Arc<Log>,
        asked: &Revisions,
    ) -> Result<TableResponse, Error> {
        let (hash, started) = (log.index().hasher.hash(&asked.key), Instant::now());
        let count_max = self.request.entries_max as usize + 1;
        'attempts: for _ in 0..ATTEMPTS_MAX {
            let (mut entries, mut next_offset) = (Entries::new(&self.request), 0);
            let mut reached = None;
            let chosen = loop {
                let choose =
                    move |keys: &KeyIndex| revisions(keys, hash, asked, reached, count_max);
                match log.index().current(|it| choose(&it.keys)).await? {
                    ControlFlow::Break(chosen) => break chosen,
                    ControlFlow::Continue(revision) => reached = Some(revision),
                }
                yield_now().await;
            };
            for revision in chosen {
                let Some(found) = self.reader.record_at(log, revision, entry_of).await? else {
                    continue 'attempts;
                };
                if found.key != asked.key {
                    return Err(Error::invalid("page_token", "belongs to another key"));
                }
                let is_late = !entries.taken.is_empty() && started.elapsed() > REVISIONS_TIME;
                if is_late || !entries.add(found) {
                    next_offset = revision.0;
                    break;
                }
            }
            return Ok(TableResponse {
                entries: entries.taken,
                next_offset,
                ..TableResponse::default()
            });
        }
        Err(Error::NotReady)
    }
}

pub(super) fn entry_of(record: PageRecord<'_>) -> KeyEntry {
    entry(record.encoded, record.offset, record.append_time_ms)
}

/// The revisions of a page, or the one that the search for its first has reached.
fn revisions(
    keys: &KeyIndex,
    hash: u128,
    asked: &Revisions,
    reached: Option<Offset>,
    count_max: usize,
) -> ControlFlow<Vec<Offset>, Offset> {
    let from = Offset(asked.from_offset);
    let Some(newest) = keys.revision(hash) else {
        return ControlFlow::Break(Vec::new());
    };
    let is_linked = |it: &Offset| keys.has_history() && (keys.log_start()..=newest).contains(it);
    let known = reached.or(asked.continues.then_some(from));
    let start = known.filter(is_linked).unwrap_or(newest);
    let mut earlier = keys.back_from(start).take_while(|it| *it >= from);
    let first = earlier.by_ref().take(LINKS_AT_ONCE).last();
    if let Some(next) = earlier.next() {
        return ControlFlow::Continue(next);
    }
    let all = first.into_iter().flat_map(|it| keys.forward_from(it));
    ControlFlow::Break(all.take(count_max).collect())
}

impl Reader {
    /// What `take` makes of a record of the replica here; `None` if it is compacted or trimmed.
    pub(super) async fn record_at<T>(
        &self,
        log: &Arc<Log>,
        offset: Offset,
        take: fn(PageRecord<'_>) -> T,
    ) -> Result<Option<T>, Error> {
        let (id, at) = (
            PartitionId::new(log.topic_id.0, log.number.0),
            offset.into(),
        );
        let page = match self.page_here(&self.local_reader(log), id, at).await {
            Err(Error::OffsetOutOfRange { .. }) => return Ok(None),
            page => page?,
        };
        Ok(page.record_at(at).map(take))
    }
}

impl Tables {
    /// Answers another node, if this one leads the partition.
    pub async fn answer_here(
        &self,
        request: TableRequest,
        reader: &Reader,
    ) -> Result<TableResponse, Error> {
        let call = Call { request, reader };
        let partition = self.router.led_here(call.partition(), call.topic_id());
        call.local(self, &partition.await?).await
    }

    async fn describe_here(&self, log: &Arc<Log>, compacts: bool) -> Result<TablePartition, Error> {
        if compacts {
            // The caller may have heard of the setting first.
            self.compacted(&log.topic, Some(log.topic_id.0), false)
                .await?;
            self.compactor.request(log, false);
        }
        let topic = self.lookup.find(&log.topic, Some(log.topic_id)).await?;
        let mut described = self.compactor.describe(log);
        if topic.config.key_index {
            let counting = log.index().despite_damage(|loaded| {
                described.key_count = Some(loaded.keys.key_count().cast_signed());
                described.index_bytes = loaded.keys.bytes().cast_signed();
                described.misplaced_records = loaded.misplaced_records.cast_signed();
                described.has_lost_records |= loaded.damaged.is_some();
            });
            // Without an index, the count stays absent.
            let _ = counting.await;
        }
        Ok(described)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_history_is_searched_in_steps_that_a_trim_may_overtake() {
        let mut keys = KeyIndex::new(true);
        (0..=LINKS_AT_ONCE as u64 + 5).for_each(|it| keys.put(7, Offset(it), None));
        let step = |keys: &KeyIndex, reached| revisions(keys, 7, &Revisions::default(), reached, 1);
        let reached = step(&keys, None).continue_value();
        assert_eq!(reached, Some(Offset(5)));
        assert_eq!(step(&keys, reached), ControlFlow::Break(vec![Offset(0)]));
        keys.trim(Offset(9));
        assert_eq!(step(&keys, reached), ControlFlow::Break(vec![Offset(9)]));
    }
}
