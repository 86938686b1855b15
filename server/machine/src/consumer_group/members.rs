//! Members: joining, resuming, leaving and expiry. A *session* is one process of a member; it has one stream at a time.

use std::collections::BTreeSet;

use kelda_proto::{
    internal::v1::{GroupLeave, MemberStream, StallReport, StoredMember},
    limits::GROUP_MEMBERS_MAX,
    v1::{GroupTopics, MemberState, SubscribeWelcome},
};

use super::{Balance, ConsumerGroup, Key, PartitionId, Refusal, routing::Health, topics::includes};

/// A member counts as connected for so long after a watch, since the next is on its way.
const BETWEEN_WATCHES_MS: i64 = 500;
/// Members that a consumer group may have when the table is full.
const MEMBERS_MIN: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub(super) stored: StoredMember,
    /// With those that are being revoked.
    pub(super) partitions: BTreeSet<PartitionId>,
    /// Changes when these do.
    pub(super) revision: u64,
    /// When its session ends, unless it is connected.
    pub(super) until_ms: i64,
    /// Calls of its stream that wait for news.
    pub(super) watches: usize,
    pub(super) is_stalled: bool,
    /// See [`ConsumerGroup::set_stuck`].
    pub(super) stuck: Option<StallReport>,
    /// Whether it has said that it processes nothing any more.
    pub(super) has_left: bool,
    pub(super) health: Health,
    /// As in `GroupNews`.
    pub(super) last_stage: u64,
}

impl Member {
    pub(super) fn state(&self, now_ms: i64) -> MemberState {
        let unseen_ms = now_ms - (self.until_ms - self.session_ms());
        if self.has_left || (self.watches == 0 && unseen_ms > BETWEEN_WATCHES_MS) {
            MemberState::Disconnected
        } else if self.is_stalled {
            MemberState::Stalled
        } else {
            MemberState::Active
        }
    }

    pub(super) fn session_ms(&self) -> i64 {
        self.stored.session_timeout_ms.into()
    }

    /// `None`: all of the consumer group.
    pub(super) fn topics(&self) -> Option<&GroupTopics> {
        self.stored.description.as_ref()?.topics.as_ref()
    }

    pub(super) fn reads(&self, topic: &str) -> bool {
        includes(self.topics(), topic)
    }

    pub(super) fn is_session_of(&self, stream: &MemberStream) -> bool {
        self.stored
            .stream
            .as_ref()
            .is_some_and(|own| own.session == stream.session)
    }

    fn is_static(&self) -> bool {
        self.stored
            .description
            .as_ref()
            .is_some_and(|it| it.is_static)
    }
}

impl ConsumerGroup {
    /// Adds a member, or gives one a new stream or session. `resumes`: the session has had a stream before.
    pub fn join(
        &mut self,
        mut stored: StoredMember,
        resumes: bool,
    ) -> Result<SubscribeWelcome, Refusal> {
        self.check_exists()?;
        self.check_no_classic_members()?;
        self.forget_classic();
        let stream = stored.stream.clone().unwrap_or_default();
        let id = &stream.member_id;
        let old = self.members.get(id);
        let goes_on = old.is_some_and(|old| old.is_session_of(&stream));
        stored.epoch = match old {
            Some(old) if goes_on => old.stored.epoch,
            Some(_) if resumes => return Err(Refusal::Fenced),
            Some(_) => self.replace_session(id),
            // An empty owner is none.
            None if id.is_empty() => return Err(Refusal::SessionEnded("it has no member id")),
            None if self.members.len() >= GROUP_MEMBERS_MAX => {
                return Err(Refusal::Limit {
                    what: "members",
                    limit: GROUP_MEMBERS_MAX,
                });
            }
            None if self.is_table_full() && self.members.len() >= MEMBERS_MIN => {
                return Err(Refusal::TABLE_FULL);
            }
            None => self.next_epoch(),
        };
        let welcome = SubscribeWelcome {
            member_id: id.clone(),
            epoch: stored.epoch,
            resumed: resumes && goes_on,
            mode: self.settings.mode,
            config: self.settings.config,
            filter: self.settings.filter.clone(),
            ..Default::default()
        };
        let member = self.members.entry(id.clone()).or_default();
        // The same call may come twice.
        if member.stored != stored {
            *member = Member {
                until_ms: self.now.steady_ms + i64::from(stored.session_timeout_ms),
                partitions: std::mem::take(&mut member.partitions),
                health: if goes_on {
                    member.health.resumed()
                } else {
                    Health::default()
                },
                stored,
                ..Member::default()
            };
            // A static member may come back with other topics.
            let mut foreign = member.partitions.clone();
            foreign.retain(|it| !member.reads(&self.partitions[it].topic));
            foreign.into_iter().for_each(|it| self.disown(it));
            self.member_changed(id);
        }
        Ok(welcome)
    }

    /// Another process takes a static member over, in the epoch that this returns.
    fn replace_session(&mut self, id: &str) -> u64 {
        self.fail_leases(self.members[id].stored.epoch);
        self.finish_revokes(id);
        let epoch = self.next_epoch();
        for partition in self.members[id].partitions.clone() {
            if self.transactions.pins_partition(partition) {
                self.disown(partition);
            } else {
                self.position_mut(partition).epoch = epoch;
            }
        }
        epoch
    }

    /// The member that a stream speaks for.
    pub(super) fn member(&self, stream: &MemberStream) -> Result<&Member, Refusal> {
        match self.members.get(&stream.member_id) {
            Some(member) if member.stored.stream.as_ref() == Some(stream) => Ok(member),
            Some(member) if member.is_session_of(stream) => Err(Refusal::SessionEnded(
                "another stream has resumed it, or the filter has changed",
            )),
            Some(_) => Err(Refusal::Fenced),
            None => Err(Refusal::SessionEnded(
                "it timed out, or the offsets were reset",
            )),
        }
    }

    /// The topics that a member has named. `None`: all of the consumer group.
    pub fn topics_of(&self, stream: &MemberStream) -> Result<Option<&GroupTopics>, Refusal> {
        Ok(self.member(stream)?.topics())
    }

    pub(super) fn member_mut(&mut self, stream: &MemberStream) -> Result<&mut Member, Refusal> {
        self.member(stream)?;
        Ok(self
            .members
            .get_mut(&stream.member_id)
            .expect("it was found above"))
    }

    /// A member is connected until [`ConsumerGroup::end_watch`].
    pub fn begin_watch(&mut self, stream: &MemberStream, is_stalled: bool) -> Result<(), Refusal> {
        let member = self.member_mut(stream)?;
        member.watches += 1;
        member.is_stalled = is_stalled;
        self.index_expiry(&stream.member_id);
        Ok(())
    }

    /// Its session timeout runs from now, unless it has another watch.
    pub fn end_watch(&mut self, stream: &MemberStream) {
        let now_ms = self.now.steady_ms;
        if let Ok(member) = self.member_mut(stream) {
            member.watches = member.watches.saturating_sub(1);
            member.until_ms = now_ms + member.session_ms();
            self.index_expiry(&stream.member_id);
        }
    }

    /// Ends a stream, unless it has ended already.
    pub fn leave(&mut self, stream: &MemberStream, leave: GroupLeave) {
        let (id, now_ms) = (&stream.member_id, self.now.steady_ms);
        let Ok(member) = self.member_mut(stream) else {
            return;
        };
        member.stored.stream = Some(MemberStream {
            stream: 0,
            ..stream.clone()
        });
        member.watches = 0;
        member.until_ms = now_ms + member.session_ms() - i64::from(leave.silent_ms);
        member.has_left = leave == GroupLeave::default();
        let (holder, has_left, is_static) =
            (member.stored.epoch, member.has_left, member.is_static());
        self.member_changed(id);
        if has_left {
            self.release_leases(holder);
            self.finish_revokes(id);
        }
        if leave.stalled || (has_left && !is_static) {
            self.remove_member(id);
        }
    }

    /// The members that got news, or were removed, since the last call.
    pub fn take_notified(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.notified)
    }

    /// When the session of each member without a watch ends.
    pub(super) fn expiries(&self) -> impl Iterator<Item = (&String, i64)> {
        self.unwatched
            .iter()
            .map(|id| (id, self.members[id].until_ms))
    }

    /// MUST follow when a member is added or removed, or its watches change.
    pub(super) fn index_expiry(&mut self, id: &str) {
        if self.members.get(id).is_some_and(|it| it.watches == 0) {
            self.unwatched.insert(id.to_owned());
        } else {
            self.unwatched.remove(id);
        }
    }

    pub(super) fn expire_members(&mut self) {
        let now_ms = self.now.steady_ms;
        let over = self.expiries().filter(|(_, until_ms)| *until_ms <= now_ms);
        for id in over.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove_member(&id);
        }
    }

    pub(super) fn remove_member(&mut self, id: &str) {
        if let Some(member) = self.members.get(id) {
            self.fail_leases(member.stored.epoch);
        }
        if let Some(member) = self.members.remove(id) {
            member
                .partitions
                .into_iter()
                .for_each(|partition| self.disown(partition));
            self.member_changed(id);
        }
    }

    pub(super) fn member_ids(&self) -> Vec<String> {
        self.members.keys().cloned().collect()
    }

    fn member_changed(&mut self, id: &str) {
        self.changed.insert(Key::Member(id.to_owned()));
        self.balance = Balance::Changed;
        self.index_expiry(id);
        self.notify(id);
    }

    /// Notes that a member has news.
    pub(super) fn notify(&mut self, id: &str) {
        self.revisions.members += 1;
        if !self.notified.contains(id) {
            self.notified.insert(id.to_owned());
        }
        if let Some(member) = self.members.get_mut(id) {
            member.revision = self.revisions.members;
        }
    }
}
