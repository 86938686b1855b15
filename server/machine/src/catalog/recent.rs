//! Records which topics changed last, so that a follower of the catalog need not check all topics.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use super::{Catalog, Topic};

/// Changes of topics that are remembered.
const RECENT_MAX: usize = 4096;

/// It is not stored, and no part of what two catalogs are compared by.
#[derive(Clone, Debug, Default)]
pub(super) struct Recent {
    /// All changes after this version are here.
    since: u64,
    /// By the version that the change made. A command changes at most one topic.
    names: RedBlackTreeMapSync<u64, Arc<str>>,
}

impl PartialEq for Recent {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Recent {
    pub(super) fn since(version: u64) -> Self {
        Self {
            since: version,
            ..Self::default()
        }
    }

    fn note(&mut self, version: u64, name: Arc<str>) {
        self.names.insert_mut(version, name);
        if self.names.size() > RECENT_MAX
            && let Some((oldest, _)) = self.names.first()
        {
            self.since = *oldest;
            self.names.remove_mut(&self.since);
        }
    }
}

impl Catalog {
    /// Names of the topics that were created, changed or deleted after a version, one for each change. `None` if that is not
    /// known any more: then it may be any.
    pub fn topics_changed_since(&self, version: u64) -> Option<impl Iterator<Item = &str>> {
        let is_known = (self.recent.since..=self.version).contains(&version);
        let changes = is_known.then(|| self.recent.names.range(version + 1..))?;
        Some(changes.map(|(_, name)| name.as_ref()))
    }

    /// Sets a topic in the version that is made now.
    pub(super) fn put_topic(&mut self, name: Arc<str>, topic: Topic) {
        self.topics.insert_mut(Arc::clone(&name), Arc::new(topic));
        self.recent.note(self.version + 1, name);
    }

    /// Removes a topic in the version that is made now.
    pub(super) fn remove_topic(&mut self, name: &str) {
        self.topics.remove_mut(name);
        self.recent.note(self.version + 1, name.into());
    }
}
