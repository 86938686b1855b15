//! Turns the commits and acks of a transaction into one share for each consumer group, on its gateway.

use std::collections::{BTreeMap, btree_map::Entry};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_admission::auth::Authorizer;
use kelda_machine::{
    consumer_group::{METADATA_BYTES_MAX, Refusal},
    topic_config::validate_name,
};
use kelda_proto::{
    internal::v1::{GroupShare, MemberStream},
    v1::{ErrorReason, GroupOffset, TransactAck, TransactCommit, TransactRequest},
};

use super::{ConsumerGroups, check_name};
use crate::{Error, Proof, may, read::remote::LEADERS_AT_ONCE};

#[derive(Default)]
struct Shares<'a> {
    by_group: BTreeMap<&'a str, GroupShare>,
    /// The input so far in each consumer group, topic and partition: the end of each range by its start.
    named: BTreeMap<(&'a str, &'a str, i32), BTreeMap<i64, i64>>,
}

/// The member and the session at the start of a resume token, and the rest of it.
pub fn split_resume_token(token: &str) -> Option<(MemberStream, &str)> {
    let (member_id, rest) = token.split_once(':')?;
    let (session, rest) = rest.split_once(':')?;
    validate_name(member_id).ok()?;
    let member = MemberStream {
        member_id: member_id.to_owned(),
        session: u64::from_str_radix(session, 16).ok()?,
        stream: 0,
    };
    Some((member, rest))
}

impl ConsumerGroups {
    /// Checks the grants and the fields of the commits and acks of a request. An error names its item.
    pub(crate) async fn shares(
        &self,
        authorizer: &Authorizer,
        request: &TransactRequest,
    ) -> Result<Vec<GroupShare>, Error> {
        let mut shares = Shares::default();
        for (index, commit) in (0..).zip(&request.commits) {
            let allowed = require(authorizer, &commit.group, &commit.topic).await;
            let added = allowed.and_then(|()| shares.add_commit(index, commit));
            added.map_err(|it| it.in_item(format!("commits[{index}]")))?;
        }
        for (index, ack) in (0..).zip(&request.acks) {
            let allowed = require(authorizer, &ack.group, &ack.topic).await;
            let added = allowed.and_then(|()| shares.add_ack(index, ack));
            added.map_err(|it| it.in_item(format!("acks[{index}]")))?;
        }
        let checks = stream::iter(0..request.commits.len()).map(|index| async move {
            let checked = self.check_log_end(&request.commits[index]).await;
            checked.map_err(|it| it.in_item(format!("commits[{index}]")))
        });
        checks.buffered(LEADERS_AT_ONCE).try_collect::<()>().await?;
        let catalog_version = self.catalog.view().version();
        let shares = shares.by_group.into_values();
        Ok(shares
            .map(|it| GroupShare {
                catalog_version,
                ..it
            })
            .collect())
    }

    async fn check_log_end(&self, commit: &TransactCommit) -> Result<(), Error> {
        let offset = GroupOffset {
            topic: commit.topic.clone(),
            partition: commit.partition,
            offset: commit.offset,
            topic_id: commit.topic_id,
            ..GroupOffset::default()
        };
        let Err(error) = self.check_offset(&offset).await else {
            return Ok(());
        };
        match error.reason() {
            // Retention may pass records while they are processed, and their outputs still count.
            _ if error.deleted().is_some() => Ok(()),
            ErrorReason::UnknownTopic
            | ErrorReason::UnknownPartition
            | ErrorReason::TopicReplaced
                if commit.epoch != 0 =>
            {
                Err(Error::Group {
                    group: commit.group.clone(),
                    refusal: Refusal::StaleEpoch,
                })
            }
            _ => Err(error),
        }
    }
}

async fn require(authorizer: &Authorizer, group: &str, topic: &str) -> Result<(), Error> {
    let proof = Proof::<may::ConsumeGroup>::for_name(authorizer, group).await?;
    proof.and::<may::Consume>(topic).await?;
    check_name(group)?;
    ensure(
        validate_name(topic).is_ok(),
        "topic",
        "must be the name of a topic",
    )
}

fn ensure(holds: bool, field: &str, rule: &str) -> Result<(), Error> {
    holds
        .then_some(())
        .ok_or_else(|| Error::invalid(field, rule))
}

impl<'a> Shares<'a> {
    fn add_commit(&mut self, index: u32, commit: &'a TransactCommit) -> Result<(), Error> {
        ensure(commit.from_offset >= 0, "from_offset", "must be 0 or more")?;
        ensure(
            commit.offset > commit.from_offset,
            "offset",
            "must be above from_offset",
        )?;
        if commit.metadata.len() > METADATA_BYTES_MAX {
            return Err(Error::invalid(
                "metadata",
                format!("must have at most {METADATA_BYTES_MAX} bytes"),
            ));
        }
        ensure(
            commit.resume_token.is_empty() == (commit.epoch == 0),
            "resume_token",
            "must be given together with epoch, and only by a member",
        )?;
        let partition = (&*commit.group, &*commit.topic, commit.partition);
        let is_first = self.named.insert(partition, BTreeMap::new()).is_none();
        ensure(
            is_first,
            "partition",
            "must have only one commit in its consumer group",
        )?;
        let item = TransactCommit {
            group: String::new(),
            resume_token: String::new(),
            ..commit.clone()
        };
        self.of(&commit.group, &commit.resume_token)?
            .commits
            .insert(index, item);
        Ok(())
    }

    /// All commits MUST be added before.
    fn add_ack(&mut self, index: u32, ack: &'a TransactAck) -> Result<(), Error> {
        ensure(
            !ack.ranges.is_empty(),
            "ranges",
            "must name the records that the outputs stand for",
        )?;
        let named = self
            .named
            .entry((&ack.group, &ack.topic, ack.partition))
            .or_default();
        for (index, range) in ack.ranges.iter().enumerate() {
            let invalid = |rule| Err(Error::invalid(format!("ranges[{index}]"), rule));
            if !(0..range.end_offset).contains(&range.start_offset) {
                return invalid("must have 0 <= start_offset < end_offset");
            }
            let before = named.range(..range.end_offset).next_back();
            if before.is_some_and(|(_, end)| *end > range.start_offset) {
                return invalid("must not name a record that the transaction acks already");
            }
            named.insert(range.start_offset, range.end_offset);
        }
        let share = self.of(&ack.group, &ack.resume_token)?;
        ensure(
            share.commits.is_empty(),
            "group",
            "must not have commits too: a queue takes acks, and the mode LOG commits",
        )?;
        let item = TransactAck {
            group: String::new(),
            resume_token: String::new(),
            ..ack.clone()
        };
        share.acks.insert(index, item);
        Ok(())
    }

    fn of(&mut self, group: &'a str, token: &str) -> Result<&mut GroupShare, Error> {
        let member = split_resume_token(token).map(|it| it.0);
        ensure(
            member.is_some() || token.is_empty(),
            "resume_token",
            "must be from a welcome of this member",
        )?;
        match self.by_group.entry(group) {
            Entry::Vacant(entry) => Ok(entry.insert(GroupShare {
                group: group.to_owned(),
                member,
                ..GroupShare::default()
            })),
            Entry::Occupied(entry) => {
                ensure(
                    entry.get().member == member,
                    "resume_token",
                    "must be the same in all items of one consumer group",
                )?;
                Ok(entry.into_mut())
            }
        }
    }
}
