//! Topics that come from a backup (ADR 0038).

use std::sync::Arc;

use kelda_proto::{
    internal::v1::catalog_command::{AdvanceRestore, BeginRestore},
    v1::{RestoreState, TopicRestore},
};
use kelda_types::TopicId;

use super::{Catalog, Change, Rejection, Topic};

/// Highest id of a backup's topic that later ids count on from. They stay below 2^53, where JSON numbers are exact.
pub const SOURCE_ID_MAX: u64 = 1 << 52;

impl Topic {
    /// Whether a restore still writes it.
    pub fn is_restoring(&self) -> bool {
        self.restore
            .is_some_and(|it| it.state() == RestoreState::Restoring)
    }

    /// Whether clients may write and read it.
    pub fn is_open(&self) -> bool {
        !self.unopened && !self.is_restoring()
    }

    /// Whether retention must leave it alone.
    pub fn is_held(&self) -> bool {
        self.restore
            .is_some_and(|it| it.state() != RestoreState::Released)
    }

    /// Whether this restore has made it from this topic.
    pub fn is_restored_from(&self, source: TopicId, restore_id: u64) -> bool {
        self.restore
            .is_some_and(|it| (it.source_topic_id, it.restore_id) == (source.0, restore_id))
    }
}

impl Catalog {
    pub(super) fn begin_restore(
        &mut self,
        begin: &BeginRestore,
        time_ms: i64,
    ) -> Result<Change, Rejection> {
        let create = begin
            .create
            .as_ref()
            .ok_or(Rejection::Malformed("no topic"))?;
        let passed = match begin.is_source_ahead {
            true => 0,
            false => begin.source_topic_id,
        };
        if passed > SOURCE_ID_MAX {
            return Err(Rejection::Malformed("id of the source out of range"));
        }
        self.create(create, begin.create_time_ms)?;
        let mut topic = self
            .topic(&create.name)
            .ok_or(Rejection::UnknownTopic)?
            .clone();
        // The old cluster went on giving out ids after the backup, and so did each earlier restore. The clock is ahead of them.
        let by_clock = time_ms.max(0).cast_unsigned().min(SOURCE_ID_MAX);
        let lowest = topic.id.0.max(passed + 1).max(by_clock);
        let id = TopicId(lowest + u64::from(lowest == begin.source_topic_id));
        (topic.id, self.next_topic_id) = (id, id.0 + 1);
        topic.tier_id = 0;
        topic.note_tiering();
        topic.restore = Some(TopicRestore {
            state: RestoreState::Restoring.into(),
            restore_id: begin.restore_id,
            source_topic_id: begin.source_topic_id,
            start_time_ms: time_ms,
        });
        self.put_topic(create.name.as_str().into(), topic);
        Ok(Change::TopicCreated { topic: id })
    }

    pub(super) fn advance_restore(
        &mut self,
        advance: &AdvanceRestore,
    ) -> Result<Change, Rejection> {
        let (name, topic) = self.find(&advance.name, advance.topic_id)?;
        let before = match advance.state() {
            RestoreState::Held => RestoreState::Restoring,
            RestoreState::Released => RestoreState::Held,
            _ => return Err(Rejection::Malformed("no later state of a restore")),
        };
        let Some(restore) = topic.restore.filter(|it| it.state() == before) else {
            return Ok(Change::Unchanged);
        };
        let (name, mut topic) = (Arc::clone(name), topic.as_ref().clone());
        topic.restore = Some(TopicRestore {
            state: advance.state,
            ..restore
        });
        self.put_topic(name, topic);
        Ok(Change::TopicUpdated)
    }
}
