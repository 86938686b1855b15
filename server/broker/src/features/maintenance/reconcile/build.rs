//! The next directory: the one before, with the topics that have changed.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use kelda_machine::catalog::{Catalog, Topic, TopicRange};
use kelda_types::{PartitionNumber, RaftGroupId};

use super::{Closed, Opener};
use crate::directory::{Directory, NotOpen, Slot, TopicHandle};

/// Names of topics.
pub(super) type Names = BTreeSet<String>;

/// The topics in which a catalog may differ from a directory.
pub(super) fn changed(catalog: &Catalog, old: &Directory) -> Names {
    if let Some(names) = catalog.topics_changed_since(old.version) {
        return names.map(str::to_owned).collect();
    }
    let topics = catalog.topics_from(TopicRange::default());
    let names = topics.map(|topic| &topic.name).chain(old.topics.keys());
    names.cloned().collect()
}

impl Opener {
    /// A directory of `catalog` that has what `old` has, but for the topics that have `changed`. It opens their partitions
    /// that are new, or new here, but for those that are `busy`.
    pub(super) async fn build(
        &self,
        (catalog, changed): (&Catalog, &Names),
        old: &Directory,
        busy: impl Fn(&RaftGroupId) -> bool,
    ) -> Directory {
        let mut new = Vec::new();
        for topic in changed.iter().filter_map(|name| catalog.shared_topic(name)) {
            new.extend(self.to_open(topic, old, &busy));
        }
        let opened = self.open_all(new).await.into_iter();
        let mut opened = opened
            .map(|(closed, slot)| (closed.raft_group, slot))
            .collect();
        let mut topics = old.topics.clone();
        for name in changed {
            match catalog.shared_topic(name) {
                Some(topic) => {
                    let handle = handle(topic, old.same_topic(topic), &mut opened);
                    topics.insert_mut(name.clone(), handle);
                }
                None => drop(topics.remove_mut(name)),
            }
        }
        Directory {
            version: catalog.version(),
            topics,
            partition_count: catalog.partition_count(),
        }
    }

    fn to_open(
        &self,
        topic: &Arc<Topic>,
        old: &Directory,
        busy: impl Fn(&RaftGroupId) -> bool,
    ) -> Vec<Closed> {
        let me = self.raft_groups.node();
        let before = old.same_topic(topic);
        let known = |number, raft_group| before?.slot_of(number, raft_group);
        let partitions = (0..).map(PartitionNumber).zip(&topic.partitions);
        let new = partitions.filter(|(number, placed)| match known(*number, placed.group) {
            Some(Err(NotOpen::Elsewhere)) => placed.replicas.contains(&me) && !busy(&placed.group),
            Some(_) => false,
            None => true,
        });
        let closed = new.map(|(number, placed)| Closed {
            topic: Arc::clone(topic),
            number,
            raft_group: placed.group,
        });
        closed.collect()
    }
}

/// The handle of a topic, with those of the `opened` partitions that are its own.
fn handle(
    topic: &Arc<Topic>,
    before: Option<&Arc<TopicHandle>>,
    opened: &mut HashMap<RaftGroupId, Slot>,
) -> Arc<TopicHandle> {
    let mut raft_groups = topic.partitions.iter().map(|placed| placed.group);
    if let Some(before) = before.filter(|before| Arc::ptr_eq(&before.topic, topic))
        && !raft_groups.any(|raft_group| opened.contains_key(&raft_group))
    {
        return Arc::clone(before);
    }
    let known = before.map_or(&[][..], |handle| handle.slots());
    let slots = topic.partitions.iter().enumerate();
    let slots = slots.map(|(number, placed)| {
        let known = || known.get(number).cloned();
        let slot = opened.remove(&placed.group).or_else(known);
        slot.unwrap_or(Err(NotOpen::Failed))
    });
    let before = before.map(Arc::as_ref);
    Arc::new(TopicHandle::new(Arc::clone(topic), slots.collect(), before))
}
