//! The writes of a consumer group or a home that are on their way to their commit.
//!
//! Under a light load several are, so that a lease or a decision does not wait for the commit before it. The log may refuse one and take the
//! next, so each also has the rows of those before it. Then any of them leaves a whole state in the table.

use std::collections::{BTreeMap, VecDeque};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::ProposeError;
use kelda_machine::table::Full;
use kelda_proto::internal::v1::{TableRow, TableWrite};
use prost::Message as _;
use tokio_util::sync::CancellationToken;

use super::{ASK_AGAIN, Leadership};
use crate::Error;

/// Writes that may be on their way at a time.
const WRITES_MAX: usize = 4;
/// With more bytes of rows on their way, the load is not light, and the next write takes all that changes until they are committed.
const LIGHT_BYTES_MAX: usize = 4 << 10;

/// Each has a `T` for what is to happen after its commit.
pub(crate) struct Writes<T> {
    /// The oldest first.
    writes: VecDeque<Write<T>>,
    /// So many of them did not fit into the table. A later one may still commit their rows.
    refused: usize,
    /// So many of them are committed.
    committed: usize,
}

struct Write<T> {
    /// Without those of earlier writes.
    rows: Vec<TableRow>,
    bytes: usize,
    committed: BoxFuture<'static, Result<Result<(), Full>, ProposeError>>,
    then: T,
}

impl<T> Writes<T> {
    pub(crate) fn new() -> Self {
        Self {
            writes: VecDeque::new(),
            refused: 0,
            committed: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Whether another write may begin.
    pub(crate) fn has_room(&self) -> bool {
        self.refused == 0
            && self.writes.len() < WRITES_MAX
            && self.writes.iter().map(|it| it.bytes).sum::<usize>() <= LIGHT_BYTES_MAX
    }

    /// What is to happen after each commit, the oldest first.
    pub(crate) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut T> {
        self.writes.iter_mut().map(|it| &mut it.then)
    }

    /// The rows that they change, the oldest first. It has all of them only while there is room.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &TableRow> {
        self.writes.iter().flat_map(|it| &it.rows)
    }

    /// Proposes changed rows behind the earlier writes. If this fails, the tenure has ended.
    pub(crate) async fn begin(
        &mut self,
        tenure: &Leadership,
        mut write: TableWrite,
        then: T,
    ) -> Result<(), Error> {
        let bytes = write.encoded_len();
        // No write follows a larger one.
        let rows = if bytes <= LIGHT_BYTES_MAX {
            write.rows.clone()
        } else {
            Vec::new()
        };
        write.rows = self.with_earlier(write.rows);
        let Ok(committed) = tenure.table.propose(tenure.term, &write).await else {
            tenure.ended.cancel();
            return Err(ASK_AGAIN);
        };
        self.writes.push_back(Write {
            rows,
            bytes,
            committed: committed.boxed(),
            then,
        });
        Ok(())
    }

    /// Waits for the commit of the oldest write, if there is one. Safe to cancel. No write may begin after an error.
    pub(crate) async fn next(
        &mut self,
        tenure_ended: &CancellationToken,
    ) -> Option<Result<T, Error>> {
        while self.committed == 0 {
            match (&mut self.writes.get_mut(self.refused)?.committed).await {
                Ok(Ok(())) => self.committed = std::mem::take(&mut self.refused) + 1,
                Ok(Err(Full)) if self.refused + 1 < self.writes.len() => self.refused += 1,
                // Its members try again: other consumer groups may have filled the table.
                Ok(Err(Full)) => {
                    return Some(Err(Error::Overloaded {
                        limit: "bytes of the coordinator",
                    }));
                }
                Err(_) => {
                    tenure_ended.cancel();
                    return Some(Err(ASK_AGAIN));
                }
            }
        }
        self.committed -= 1;
        self.writes.pop_front().map(|it| Ok(it.then))
    }

    /// The rows of the writes on their way, with these over them.
    fn with_earlier(&self, rows: Vec<TableRow>) -> Vec<TableRow> {
        if self.is_empty() {
            return rows;
        }
        let all = self.rows().cloned().chain(rows);
        let newest: BTreeMap<_, _> = all.map(|it| (it.key, it.value)).collect();
        let newest = newest.into_iter();
        newest.map(|(key, value)| TableRow { key, value }).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn row(key: &'static str, value: Option<&'static str>) -> TableRow {
        TableRow {
            key: key.into(),
            value: value.map(Into::into),
        }
    }

    fn writes(results: &[Result<(), Full>]) -> Writes<usize> {
        let mut writes = Writes::new();
        for (then, result) in results.iter().enumerate() {
            writes.writes.push_back(Write {
                rows: vec![row("a", Some("old")), row("b", Some("old"))],
                bytes: 1,
                committed: ready(Ok(*result)).boxed(),
                then,
            });
        }
        writes
    }

    #[test]
    fn a_write_has_the_newest_value_of_each_row_that_is_on_its_way() {
        let rows = writes(&[Ok(())]).with_earlier(vec![row("c", Some("new")), row("a", None)]);
        assert_eq!(
            rows,
            [row("a", None), row("b", Some("old")), row("c", Some("new"))]
        );
    }

    #[tokio::test]
    async fn a_refused_write_is_committed_with_a_later_one_or_not_at_all() {
        let (mut writes, ended) = (
            writes(&[Err(Full), Ok(()), Err(Full), Err(Full)]),
            CancellationToken::new(),
        );
        for number in 0..2 {
            assert_eq!(writes.next(&ended).await.unwrap().unwrap(), number);
        }
        let refused = writes.next(&ended).await;
        assert!(matches!(refused, Some(Err(Error::Overloaded { .. }))) && !ended.is_cancelled());
    }
}
