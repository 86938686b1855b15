//! Puts dead letters back into a queue. It has one place for each offset, so two records with one offset take turns.

use std::time::{Duration, Instant};

use kelda_machine::consumer_group::{PartitionId, Refusal, Rival};
use kelda_proto::internal::v1::{GroupRetry, Redriven, RetriedLetter};
use tokio::task::coop::consume_budget;

use super::running::Running;
use crate::{
    Error,
    consumer_groups::dead_letters::{is_same_record, read_letter},
};

/// After so long a call compares no further dead letter.
const COMPARE_TIME: Duration = Duration::from_millis(500);

impl Running {
    /// Takes the first dead letter, and those after it up to one whose place another record has.
    pub(super) async fn retry(&self, mut retry: GroupRetry) -> Result<Redriven, Error> {
        for letter in &mut retry.letters {
            self.fit_detail(&mut letter.filter_failure);
        }
        let (started, mut compared) = (Instant::now(), Vec::new());
        loop {
            // Another call may fill a place while this one compares.
            let unknown = self.with_state(|state, catalog| {
                let mut rivals = state.group.rivals(&retry);
                rivals.retain(|it| !compared.contains(it));
                if rivals.is_empty() {
                    Ok(state.group.retry(&retry, catalog))
                } else {
                    Err(rivals)
                }
            });
            let rivals = match unknown {
                Ok(done) => {
                    self.commit().await;
                    return done.map_err(|refusal| self.refused(refusal));
                }
                Err(rivals) => rivals,
            };
            for (index, rival) in rivals {
                let is_late = index > 0 && started.elapsed() >= COMPARE_TIME;
                let letter = &retry.letters[index];
                if is_late || !self.is_copy_of(retry.topic_id, letter, &rival).await? {
                    retry.letters.truncate(index);
                    if index == 0 {
                        return Err(self.refused(Refusal::OffsetTaken));
                    }
                    break;
                }
                compared.push((index, rival));
                // Pages from the cache never wait, and Raft runs on the same thread.
                consume_budget().await;
            }
        }
    }

    async fn is_copy_of(
        &self,
        letters_id: u64,
        letter: &RetriedLetter,
        rival: &Rival,
    ) -> Result<bool, Error> {
        let letters = PartitionId::new(letters_id, 0);
        let read = |offset: i64| read_letter(&self.reader, &self.name, (letters, offset));
        let other = match rival {
            Rival::Letter(offset) => read(*offset).await.map(Some),
            Rival::Logged(topic) => {
                let id = PartitionId::new(letter.topic_id, letter.partition);
                let offsets = [letter.offset];
                let picked = self.reader.pick(topic, id, &offsets, |it| it.decode());
                picked.await.map(|mut it| it.pop())
            }
        };
        let other = match other {
            // Nobody can tell, and the dead letter may be the only copy.
            Err(error) if error.deleted().is_some() || error.is_hole() || error.is_corrupt() => {
                return Ok(false);
            }
            other => other?,
        };
        let end_offset = letter.range.unwrap_or_default().end_offset;
        let own = read(end_offset.saturating_sub(1)).await?;
        Ok(other.is_some_and(|it| is_same_record(&it, &own)))
    }
}
