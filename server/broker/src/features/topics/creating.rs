//! Creating a topic: it is opened to clients once all its partitions have leaders, and taken back if they do not get them.

use std::{collections::HashSet, pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt as _, future::BoxFuture};
use kelda_machine::catalog::Topic;
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::{
        catalog_command::{Command, DeleteTopic, OpenTopic},
        read_request::Question,
    },
    v1::{self, ErrorReason, StartPosition},
};
use kelda_types::{PartitionNumber, TopicId};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::TopicAdmin;
use crate::{
    Error, Proof,
    directory::{self, Directory, TopicHandle},
    may,
    partition::Partition,
    timing::POLL_INTERVAL,
};

/// How long to wait for a further partition to get its leader: longer than most elections take. However many there are, all
/// get as long as they need while one after the other has one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(8);
/// After how long another node finishes a topic that is not open yet.
const FINISH_AFTER: Duration = Duration::from_secs(10);

impl TopicAdmin {
    /// The topic that a caller accepts in place of the one that could not be created, once it is open.
    ///
    /// # Errors
    /// `refusal`, if that has another cause, or if there is no such topic.
    pub async fn existing(
        &self,
        proof: &Proof<may::Create>,
        refusal: Error,
    ) -> Result<v1::Topic, Error> {
        // A cluster that has no room for a new topic says so before it looks at the name.
        if !matches!(
            refusal.reason(),
            ErrorReason::TopicExists | ErrorReason::LimitReached | ErrorReason::NotEnoughNodes
        ) {
            return Err(refusal);
        }
        self.lookup.catch_up_soon().await?;
        match self.lookup.find(proof.name(), None).await {
            Ok(_) => self.get_topic(&Proof::own(proof.name()), None).await,
            Err(Error::UnknownTopic { .. }) => Err(refusal),
            Err(error) => Err(error),
        }
    }

    /// Creates a topic and opens it, also if the caller does not wait. With [`Error::NoLeader`] there is none.
    pub(super) async fn create(self: &Arc<Self>, name: &str, create: Command) -> Result<(), Error> {
        let (topics, name) = (Arc::clone(self), name.to_owned());
        self.changes
            .to_the_end(async move { topics.create_now(name, create).await })
            .await
    }

    fn create_now(&self, name: String, create: Command) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let created = self.change(&name, create).await;
            if matches!(&created, Err(error) if !matches!(error, Error::TopicExists { .. })) {
                return created;
            }
            let handle = match self.lookup.directory().topic(&name) {
                Ok(handle) => Arc::clone(handle),
                // This node has not heard yet of a topic that is there, or it is deleted already.
                Err(gone) => return created.and(Err(gone)),
            };
            // Also for whoever repeats the call: it is not done yet.
            if handle.topic.unopened {
                self.open_or_take_back(&handle).await?;
            }
            created
        })
    }

    /// Opens a new topic once its partitions have leaders. Several nodes may do so at a time: what comes first in the
    /// catalog's log counts, and an open topic is not taken back.
    async fn open_or_take_back(&self, handle: &TopicHandle) -> Result<(), Error> {
        let (name, topic_id) = (handle.topic.name.clone(), handle.topic.id);
        let missing = match self.wait_for_leaders(handle, 0).await {
            Ok(()) => {
                let open = Command::OpenTopic(OpenTopic {
                    name: name.clone(),
                    topic_id: topic_id.0,
                });
                return self.change(&name, open).await;
            }
            Err(error @ Error::NoLeader { .. }) => error,
            // `finish` sees to it.
            Err(error) => return Err(error),
        };
        let delete = Command::DeleteTopic(DeleteTopic {
            name: name.clone(),
            topic_id: topic_id.0,
            only_unopened: true,
            deleter: 0,
        });
        match self.change(&name, delete).await {
            // Another node has found all leaders.
            Ok(())
                if self
                    .lookup
                    .directory()
                    .topic_of(&name, Some(topic_id))
                    .is_ok() =>
            {
                Ok(())
            }
            // Another one may have taken it back first.
            Ok(()) | Err(Error::UnknownTopic { .. }) => Err(missing),
            Err(error) => Err(error),
        }
    }

    /// Waits for the leaders of the partitions that a call added to a topic, which was as `before`. Those that get none stay all
    /// the same. A repeated call has added none; it waits for all, since the call before may have added any of them.
    pub(crate) async fn wait_for_added(
        &self,
        before: &Topic,
        is_repeated: bool,
    ) -> Result<(), Error> {
        let handle = self.lookup.directory().same_topic(before).cloned();
        let handle = handle.ok_or_else(|| Error::unknown_topic(&before.name))?;
        // Others may have added more meanwhile: how many there are now says nothing.
        let known = before.partitions.len();
        let first = if is_repeated { 0 } else { known };
        let waited = self.wait_for_leaders(&handle, first).await;
        waited.map_err(|error| match error {
            Error::NoLeader { topic, partition } => Error::AddedWithoutLeader { topic, partition },
            error => error,
        })
    }

    /// Waits for the leaders of the partitions from number `first` on.
    fn wait_for_leaders<'a>(
        &'a self,
        handle: &'a TopicHandle,
        first: usize,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.wait_for_leaders_here(handle, first).await?;
            self.wait_for_leaders_elsewhere(handle, first).await
        })
    }

    /// Waits for the leaders of the partitions with a replica here, where they are known.
    async fn wait_for_leaders_here(&self, handle: &TopicHandle, first: usize) -> Result<(), Error> {
        let here = (0..).map(PartitionNumber).zip(handle.slots()).skip(first);
        let here = here.filter_map(|(number, slot)| Some((number, slot.as_ref().ok()?)));
        let mut waiting: Vec<(PartitionNumber, &Arc<Partition>)> = here.collect();
        let mut deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let (before, begun) = (waiting.len(), Instant::now());
            // A replica hears of its leader before it gets the members, and without them it could not succeed that leader.
            waiting.retain(|(_, it)| {
                let raft_group = &it.raft_group;
                raft_group.leader_in_touch().is_none() || raft_group.members().voters.is_empty()
            });
            let Some((first, partition)) = waiting.first() else {
                return Ok(());
            };
            if waiting.len() < before {
                deadline = Instant::now() + LEADER_TIMEOUT;
            }
            if Instant::now() >= deadline {
                return Err(Error::NoLeader {
                    topic: handle.topic.name.clone(),
                    partition: *first,
                });
            }
            // A scan of thousands takes a while.
            let soonest = Instant::now() + begun.elapsed() * 10;
            let raft_group = &partition.raft_group;
            // One that has a leader already waits for signs of life.
            match raft_group.leader() {
                None => drop(timeout(POLL_INTERVAL, raft_group.leader_changed(None)).await),
                Some(_) => sleep(POLL_INTERVAL).await,
            }
            sleep_until(soonest).await;
        }
    }

    /// Waits until the leaders of all other partitions answer.
    async fn wait_for_leaders_elsewhere(
        &self,
        handle: &TopicHandle,
        first: usize,
    ) -> Result<(), Error> {
        let new = (0..).map(PartitionNumber).zip(handle.slots()).skip(first);
        let elsewhere = new.filter(|(_, slot)| slot.is_err());
        let mut waiting: Vec<PartitionNumber> = elsewhere.map(|(number, _)| number).collect();
        let question = Question::Start(StartPosition::default());
        let mut responded = Instant::now();
        while !waiting.is_empty() {
            let asked = std::mem::take(&mut waiting);
            let mut responses = pin!(self.reader.read_each(handle, asked, &question));
            while let Some((number, response)) = responses.next().await {
                match response {
                    Ok(_) => responded = Instant::now(),
                    Err(Error::NoLeader { .. }) if responded.elapsed() < LEADER_TIMEOUT => {
                        waiting.push(number);
                    }
                    Err(error) => return Err(error),
                }
            }
            if !waiting.is_empty() {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// The name `GROUP.dlq` belongs to its consumer group: the broker writes dead letters there for any of its workers. A stranger
/// who took the name could block them, and would have a topic that those workers can write to.
pub(super) async fn check_dead_letter_name(proof: &Proof<may::Create>) -> Result<(), Error> {
    let group = proof.name().strip_suffix(DEAD_LETTER_SUFFIX);
    if let Some(group) = group.filter(|it| !it.is_empty()) {
        proof.and::<may::ManageGroup>(group).await?;
    }
    Ok(())
}

/// Finishes, on the node that leads the catalog, what takes long to create: whoever began it may be gone. Runs until the broker
/// ends.
pub(crate) async fn finish(topics: Arc<TopicAdmin>) {
    let mut directory = topics.lookup.watch();
    loop {
        let found = directory.borrow_and_update().clone();
        let before: HashSet<TopicId> = unopened(&found).map(|it| it.topic.id).collect();
        drop(found);
        if before.is_empty() {
            if directory::changed(&mut directory).await {
                continue;
            }
            return;
        }
        sleep(FINISH_AFTER).await;
        if !topics.catalog.group().may_lead() {
            continue;
        }
        let now = directory.borrow().clone();
        for handle in unopened(&now).filter(|it| before.contains(&it.topic.id)) {
            let opened = topics.open_or_take_back(handle).await;
            let error = opened.err().map(tracing::field::display);
            tracing::info!(
                topic = handle.topic.name,
                error,
                "finished the creation of a topic that another node may have started"
            );
        }
    }
}

fn unopened(directory: &Directory) -> impl Iterator<Item = &Arc<TopicHandle>> {
    directory.topics().filter(|it| it.topic.unopened)
}
