//! Scans the new records of a partition once for all its watchers on this node, and wakes only those of their keys.
//!
//! The watchers of one key or prefix share a chain of changes, in which each has its own place. The node keeps only the newest
//! links, so a slow watcher holds no memory. When its link is gone, it scans the log by itself until it has caught up.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    convert::Infallible,
    ops::Bound::{Included, Unbounded},
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{
            AtomicU64,
            Ordering::{Acquire, Release},
        },
    },
};

use bytes::Bytes;
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    internal::v1::{
        TableResponse,
        table_request::{KeyScan, Question},
    },
    v1::{ErrorReason, KeyEntry},
};
use kelda_task::Task;
use kelda_types::{Amount, Offset, PartitionNumber, lock::Locked as _};
use tokio::{runtime::Handle, sync::SetOnce};

use super::{
    Tables,
    entry::{Entries, detached, memory, revision},
    reads::{PAGE_BYTES, PAGE_SIZE_MAX},
};
use crate::{Error, More, Reader, directory::TopicHandle};

/// The memory of the changes that a node keeps for its watchers.
const RECENT_BYTES_MAX: u64 = 8 << 20;
/// About the memory of a link without its entries.
const LINK_BYTES: u64 = 256;

/// The feeds of a node.
pub(super) struct Feeds {
    reader: Reader,
    running: Mutex<HashMap<PartitionId, Weak<Running>>>,
    /// The links that are kept, oldest first, and their memory.
    recent: Mutex<(VecDeque<Arc<Changes>>, u64)>,
}

/// The keys of a watch.
#[derive(Clone)]
pub(super) struct Pattern {
    pub(super) prefix: Bytes,
    /// Whether the prefix is the whole key.
    pub(super) is_exact: bool,
}

/// A watcher's place in the changes of its keys in one partition.
pub(super) struct Subscription {
    running: Arc<Running>,
    pattern: Pattern,
    /// The chain has all changes from this offset on.
    from: u64,
    link: Arc<Link>,
}

/// Ends the task of a feed when its last subscription is dropped.
struct Running {
    feed: Arc<Feed>,
    _task: Task<()>,
}

struct Feed {
    watched: Mutex<Watched>,
    /// The chains have all changes before this offset. It changes under the lock of `watched`.
    end: AtomicU64,
    failure: OnceLock<Error>,
}

struct Watched {
    keys: BTreeMap<Bytes, Chain>,
    prefixes: BTreeMap<Bytes, Chain>,
    /// All watched keys start with it, so a leader on another node sends no others. It never grows.
    common: Bytes,
}

#[derive(Default)]
struct Chain {
    watchers: usize,
    /// It is still empty.
    last: Arc<Link>,
}

/// An offset before which nothing more has changed, and the changes from there on.
type Link = SetOnce<(u64, Weak<Changes>)>;

/// The entries of one scan for one pattern.
struct Changes {
    entries: Vec<Arc<KeyEntry>>,
    bytes: u64,
    end: u64,
    next: Arc<Link>,
}

impl Feeds {
    pub(super) fn new(reader: Reader) -> Self {
        Self {
            reader,
            running: Mutex::default(),
            recent: Mutex::default(),
        }
    }

    fn keep(&self, changes: Arc<Changes>) {
        let (links, bytes) = &mut *self.recent.locked();
        *bytes += changes.bytes;
        links.push_back(changes);
        while *bytes > RECENT_BYTES_MAX
            && let Some(oldest) = links.pop_front()
        {
            *bytes -= oldest.bytes;
        }
    }
}

impl Tables {
    /// Subscribes a watcher that has all before `next`, and starts the feed if there is none.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        (topic, partition): (&Arc<TopicHandle>, PartitionNumber),
        pattern: &Pattern,
        next: u64,
    ) -> Subscription {
        let id = PartitionId::new(topic.topic.id.0, partition.0);
        let mut feeds = self.feeds.running.locked();
        let known = feeds.get(&id).and_then(Weak::upgrade);
        if let Some(running) = known.filter(|it| it.feed.failure.get().is_none()) {
            let (from, link) = running.feed.add(pattern);
            return Subscription::new(running, pattern, from, link);
        }
        let feed = Arc::new(Feed::new(pattern, next));
        let (from, link) = feed.add(pattern);
        // The thread of a replica is awake for each put anyway.
        let replica = topic.partition(partition);
        let runtime =
            replica.map_or_else(|_| Handle::current(), |it| it.raft_group.runtime().clone());
        let work = Arc::clone(&feed).run(Arc::clone(self), Arc::clone(topic), id);
        let running = Arc::new(Running {
            feed,
            _task: kelda_task::spawn_on(work, &runtime).abort_on_drop(),
        });
        if feeds.len() == feeds.capacity() {
            feeds.retain(|_, it| it.strong_count() > 0);
        }
        feeds.insert(id, Arc::downgrade(&running));
        Subscription::new(running, pattern, from, link)
    }
}

impl Subscription {
    fn new(running: Arc<Running>, pattern: &Pattern, from: u64, link: Arc<Link>) -> Self {
        Self {
            running,
            pattern: pattern.clone(),
            from,
            link,
        }
    }

    /// Whether the chain serves a watcher that has all before `next`.
    pub(super) fn reaches(&self, next: u64) -> bool {
        next >= self.from
    }

    /// Ends when the chain has news.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let link = Arc::clone(&self.link);
        async move { _ = link.wait().await }
    }

    /// Moves a watcher past the changes that it has, and past the records of other keys. Returns its new offset.
    pub(super) fn skip(&mut self, mut next: u64) -> u64 {
        let feed = &self.running.feed;
        while self.reaches(next) {
            // Before the link, which the feed sets first.
            let end = feed.end.load(Acquire);
            let Some((first, changes)) = self.link.get() else {
                return next.max(end);
            };
            next = next.max(*first);
            match changes.upgrade() {
                Some(changes) if changes.end <= next => self.link = Arc::clone(&changes.next),
                None if feed.failure.get().is_none() => {
                    (self.from, self.link) = feed.place(&mut feed.watched.locked(), &self.pattern);
                }
                _ => break,
            }
        }
        next
    }

    /// The changes from `next` on, as a scan would find them.
    pub(super) fn read(&self, mut next: u64, mut entries: Entries) -> Result<TableResponse, Error> {
        let changes_of = |link: &Link| link.get()?.1.upgrade();
        let mut following = changes_of(&self.link);
        if following.is_none()
            && let Some(failure) = self.running.feed.failure.get()
        {
            return Err(failure.clone());
        }
        while let Some(changes) = following {
            let all = &changes.entries;
            let mut unread = all[all.partition_point(|it| revision(it) < next)..].iter();
            if let Some(left) = unread.find(|it| !entries.add(KeyEntry::clone(it))) {
                next = revision(left);
                break;
            }
            (next, following) = (next.max(changes.end), changes_of(&changes.next));
        }
        Ok(TableResponse {
            entries: entries.taken,
            next_offset: next,
            ..TableResponse::default()
        })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut watched = self.running.feed.watched.locked();
        let chains = watched.chains(self.pattern.is_exact);
        if let Some(chain) = chains.get_mut(&self.pattern.prefix) {
            chain.watchers -= 1;
            if chain.watchers == 0 {
                chains.remove(&self.pattern.prefix);
            }
        }
    }
}

impl Feed {
    fn new(pattern: &Pattern, next: u64) -> Self {
        Self {
            watched: Mutex::new(Watched {
                keys: BTreeMap::new(),
                prefixes: BTreeMap::new(),
                common: pattern.prefix.clone(),
            }),
            end: AtomicU64::new(next),
            failure: OnceLock::new(),
        }
    }

    /// Adds a watcher, and returns its place.
    fn add(&self, pattern: &Pattern) -> (u64, Arc<Link>) {
        let mut watched = self.watched.locked();
        let length = common_length(&watched.common, &pattern.prefix);
        watched.common.truncate(length);
        watched.chain(pattern).watchers += 1;
        self.place(&mut watched, pattern)
    }

    /// The end of a pattern's chain.
    fn place(&self, watched: &mut Watched, pattern: &Pattern) -> (u64, Arc<Link>) {
        let end = self.end.load(Acquire);
        match self.failure.get() {
            // The feed may have woken its watchers already.
            Some(_) => (0, Arc::new(Link::from((0, Weak::new())))),
            None => (end, Arc::clone(&watched.chain(pattern).last)),
        }
    }

    async fn run(self: Arc<Self>, tables: Arc<Tables>, topic: Arc<TopicHandle>, id: PartitionId) {
        let Err(error) = self.follow(&tables, &topic, id).await;
        self.failure.get_or_init(|| error);
        self.break_chains(self.end.load(Acquire));
    }

    async fn follow(
        &self,
        tables: &Tables,
        topic: &TopicHandle,
        id: PartitionId,
    ) -> Result<Infallible, Error> {
        let feeds = &tables.feeds;
        let partition = feeds.reader.reader_of(&topic.topic.name, id).await?;
        // Later watchers must not wait while the feed catches up for the first.
        if partition.bounds().end.0 > self.end.load(Acquire) {
            self.break_chains(partition.bounds().end.0);
        }
        let most = Amount {
            records: PAGE_SIZE_MAX,
            bytes: PAGE_BYTES,
        };
        loop {
            let from = self.end.load(Acquire);
            let bounds = partition.wait(More::behind(Offset(from))).await?;
            let prefix = self.watched.locked().common.clone();
            let scan = Question::Scan(KeyScan {
                prefix: prefix.clone(),
                from_offset: from,
                changes_offset: from,
                ..KeyScan::default()
            });
            match tables
                .ask(&feeds.reader, (topic, id.number), scan, most)
                .await
            {
                Ok(found) => self.publish(feeds, &prefix, &found),
                // The own scan of each watcher tells whether it has missed any.
                Err(error) if error.reason() == ErrorReason::DeletionsMissed => {
                    self.break_chains(bounds.end.0);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Hands the result of a scan for `prefix` to the watchers of its keys.
    fn publish(&self, feeds: &Feeds, prefix: &[u8], found: &TableResponse) {
        let mut watched = self.watched.locked();
        if watched.common.len() < prefix.len() {
            // The scan has left out the keys of a new watcher, so the feed repeats it.
            return;
        }
        let mut matches: HashMap<(bool, &[u8]), Vec<Arc<KeyEntry>>> = HashMap::new();
        for entry in &found.entries {
            let mut shared = None;
            watched.for_each_match(&entry.key, |pattern| {
                let shared = shared.get_or_insert_with(|| Arc::new(detached(entry)));
                matches.entry(pattern).or_default().push(Arc::clone(shared));
            });
        }
        for ((is_exact, prefix), entries) in matches {
            let chain = watched.chains(is_exact).get_mut(prefix);
            let chain = chain.expect("it has just matched");
            let link = std::mem::take(&mut chain.last);
            let changes = Arc::new(Changes {
                bytes: LINK_BYTES + entries.iter().map(|it| memory(it)).sum::<u64>(),
                end: found.next_offset,
                next: Arc::clone(&chain.last),
                entries,
            });
            // Only the feed sets a link, and it has just taken this one out of the chain.
            let _ = link.set((revision(&changes.entries[0]), Arc::downgrade(&changes)));
            feeds.keep(changes);
        }
        self.end.store(found.next_offset, Release);
    }

    /// Continues at `end`, and leaves the records before that to the watchers.
    fn break_chains(&self, end: u64) {
        let Watched { keys, prefixes, .. } = &mut *self.watched.locked();
        let reached = self.end.load(Acquire);
        for chain in keys.values_mut().chain(prefixes.values_mut()) {
            // As in `publish`, the link is still empty.
            let _ = std::mem::take(&mut chain.last).set((reached, Weak::new()));
        }
        self.end.store(end, Release);
    }
}

impl Watched {
    fn chains(&mut self, is_exact: bool) -> &mut BTreeMap<Bytes, Chain> {
        match is_exact {
            true => &mut self.keys,
            false => &mut self.prefixes,
        }
    }

    fn chain(&mut self, pattern: &Pattern) -> &mut Chain {
        let chains = self.chains(pattern.is_exact);
        chains.entry(pattern.prefix.clone()).or_default()
    }

    /// Visits the patterns of a key, each as whether it is exact, and its prefix.
    fn for_each_match<'a>(&self, key: &'a [u8], mut visit: impl FnMut((bool, &'a [u8]))) {
        if self.keys.contains_key(key) {
            visit((true, key));
        }
        let last_up_to = |key| self.prefixes.range::<[u8], _>((Unbounded, Included(key)));
        // Any further prefix of the key is also one of the last pattern that sorts before it.
        let mut length = Some(key.len());
        while let Some(rest) = length.map(|it| &key[..it])
            && let Some((prefix, _)) = last_up_to(rest).next_back()
        {
            let common = common_length(prefix, rest);
            length = Some(common);
            if common == prefix.len() {
                visit((false, &key[..common]));
                length = common.checked_sub(1);
            }
        }
    }
}

fn common_length(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
