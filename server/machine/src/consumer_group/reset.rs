//! Resets: an operator moves a consumer group.

use kelda_proto::v1::{
    Boundary, OffsetReset, RecordState, ResetOffsetsRequest, reset_offsets_request::Target,
    start_position::Position,
};

use super::{
    ConsumerGroup, PartitionId, Refusal,
    queue::{At, Record, State},
    rows::add_to_counter,
};

impl ConsumerGroup {
    /// The partitions that a reset means, with the names of their topics.
    pub fn to_reset(
        &self,
        reset: &ResetOffsetsRequest,
    ) -> Result<Vec<(PartitionId, String)>, Refusal> {
        self.check_exists()?;
        let find = |number| {
            self.find_with_id(&reset.topic, reset.topic_id, number)
                .ok_or(Refusal::NotRead)
        };
        if !reset.partitions.is_empty() {
            let named = reset.partitions.iter();
            return named
                .map(|number| Ok((find(*number)?, reset.topic.clone())))
                .collect();
        }
        if !reset.topic.is_empty() {
            find(0)?;
        }
        let meant = self
            .partitions()
            .filter(|(_, topic)| reset.topic.is_empty() || reset.topic == *topic);
        Ok(meant.map(|(id, topic)| (id, topic.to_owned())).collect())
    }

    /// Moves to these offsets, in those of the partitions that it still has. It must have observed where their logs start.
    pub fn reset(
        &mut self,
        reset: &ResetOffsetsRequest,
        targets: &[(PartitionId, i64)],
    ) -> Result<Vec<OffsetReset>, Refusal> {
        self.check_exists()?;
        if !reset.dry_run && !reset.force {
            self.check_inactive()?;
        }
        if !reset.dry_run {
            for id in self.member_ids() {
                self.release_leases(self.members[&id].stored.epoch);
                self.remove_member(&id);
            }
            self.remove_classic_members();
        }
        let is_to = |boundary: &Boundary| {
            let position = Some(Position::Boundary((*boundary).into()));
            matches!(reset.target, Some(Target::Position(start)) if start.position == position)
        };
        let boundary = [Boundary::Earliest, Boundary::Latest]
            .into_iter()
            .find(is_to);
        let mut resets = Vec::new();
        for (id, offset) in targets.iter().copied() {
            if self.partitions.contains_key(&id) {
                let planned = self.plan_reset(id, offset, boundary);
                if !reset.dry_run {
                    self.move_to(id, &planned);
                }
                resets.push(planned);
            }
        }
        if !reset.dry_run {
            self.unpin(&targets.iter().map(|it| it.0).collect());
        }
        Ok(resets)
    }

    fn plan_reset(
        &self,
        id: PartitionId,
        to_offset: i64,
        boundary: Option<Boundary>,
    ) -> OffsetReset {
        let partition = &self.partitions[&id];
        let from_offset = partition.stored.offset.map(|_| self.position(id).offset);
        let next = partition.next().unwrap_or(0);
        // One old retry keeps `from_offset` far behind the records that the operator sees being done.
        let repeats_records =
            (self.queue.range(id, to_offset..next).count() as i64) < next - to_offset;
        let is_repeat = to_offset == partition.stored.reset_offset;
        let is_back = match boundary {
            // Retried dead letters may lie before the oldest record.
            Some(Boundary::Earliest) => to_offset <= next,
            Some(_) => false,
            None => is_repeat || repeats_records || Some(to_offset) <= from_offset,
        };
        let mut planned = OffsetReset {
            topic: partition.topic.clone(),
            partition: id.number.0,
            from_offset,
            to_offset,
            dropped_records: (to_offset - next).max(0),
            ..OffsetReset::default()
        };
        for (at, record) in self.queue.range(id, 0..to_offset) {
            if record.state == State::Cancelled {
                planned.dropped_records -= i64::from(at.1 >= next);
            } else if is_back {
                planned.kept_records += 1;
            } else {
                planned.dropped_records += i64::from(at.1 < next);
                planned.dropped_waiting_records += i64::from(record.is_waiting());
            }
        }
        planned
    }

    /// Forgets a record that the queue will read again, except that it has waited.
    fn rewind(&mut self, at: At) {
        let old = self.queue.finish(at);
        // The log itself says that a record is scheduled.
        if old.state != State::Scheduled
            && old.waited_until_ms().is_some()
            && self.settings.is_version_2
        {
            let mut record = Record {
                state: State::Unread,
                key: None,
                attempts: 0,
                past: None,
                ..old
            };
            record.past_mut().waited_until_ms = Some(self.now.wall_ms.max(old.due_ms));
            self.queue.insert(at, record);
        }
    }

    fn move_to(&mut self, id: PartitionId, planned: &OffsetReset) {
        let to_offset = planned.to_offset;
        let next = self.partitions[&id].next();
        self.forget_from(id, to_offset);
        self.remember(id, next.unwrap_or(0)..to_offset, RecordState::Dropped);
        for at in self.queue.offsets(id, 0..i64::MAX) {
            if at.1 >= to_offset {
                self.rewind(at);
            } else if self.queue.record(at).state == State::Cancelled {
                self.end(at, RecordState::Cancelled);
            } else if planned.kept_records == 0 {
                self.end(at, RecordState::Dropped);
            }
        }
        add_to_counter(&mut self.counts_mut().dropped, planned.dropped_records);
        self.store_offset(id, to_offset, "");
        let has_kept = planned.kept_records > 0 && self.settings.is_version_2;
        let position = self.position_mut(id);
        position.history_offset =
            next.map_or(to_offset, |_| position.history_offset.min(to_offset));
        position.damaged_end_offset = position.damaged_end_offset.min(to_offset);
        position.filtered_end_offset = position.filtered_end_offset.min(to_offset);
        position.reset_offset = if has_kept { to_offset } else { 0 };
        position.stall = None;
        self.note_unread(id);
    }
}
