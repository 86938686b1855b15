//! The cluster keys of a running node, which gossip, its peer port and its calls to other nodes share.
//!
//! A node shows that it has a key by mutual TLS, or on a plain connection by a header, see `proof.rs`. `plain.rs` decides when
//! `--peer-tls optional` does without both.

mod plain;
mod proof;
mod stream;

use std::{fmt, sync::Arc};

use kelda_tls::{
    Mode,
    peer::{Key, Tls},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use plain::{Plain, PlainGuard};
pub use proof::PROBE;
pub use stream::KeyedStream;

/// The keys of a cluster, and whether its nodes use TLS. A node uses the first key, the primary, and accepts all of them, so that
/// they can be rotated. Clones share them, and none is ever printed.
#[derive(Clone)]
pub struct Keys {
    tls: Mode,
    loaded: watch::Sender<Vec<LoadedKey>>,
    /// One entry for each [`PlainGuard`].
    plain: watch::Sender<Vec<Plain>>,
}

/// One of [`Keys`]. As an extension of a request, it is the key that the caller has shown.
#[derive(Clone)]
pub struct LoadedKey {
    key: Key,
    tls: Arc<Tls>,
    retired: CancellationToken,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.list())
    }
}

impl Default for Keys {
    fn default() -> Self {
        Self::new(&[], Mode::Off)
    }
}

impl From<&[Key]> for Keys {
    fn from(keys: &[Key]) -> Self {
        Self::new(keys, Mode::Off)
    }
}

impl Keys {
    /// With TLS and without keys, a node can talk to nobody.
    pub fn new(keys: &[Key], tls: Mode) -> Self {
        Self {
            tls,
            loaded: watch::Sender::new(keys.iter().map(LoadedKey::new).collect()),
            plain: watch::Sender::default(),
        }
    }

    /// Whether nodes use TLS.
    pub fn tls(&self) -> Mode {
        self.tls
    }

    /// The keys, with the primary first.
    pub fn list(&self) -> Vec<Key> {
        self.loaded.borrow().iter().map(LoadedKey::key).collect()
    }

    /// The fingerprints of the keys, in their order.
    pub fn fingerprints(&self) -> Vec<String> {
        self.list().iter().map(Key::fingerprint).collect()
    }

    /// The key that this node uses.
    pub fn primary(&self) -> Option<LoadedKey> {
        self.loaded.borrow().first().cloned()
    }

    /// The keys, as they change.
    pub fn watch(&self) -> watch::Receiver<Vec<LoadedKey>> {
        self.loaded.subscribe()
    }

    /// Replaces the keys, and closes the connections of those that are left out.
    pub fn replace(&self, keys: &[Key]) {
        assert!(
            !keys.is_empty(),
            "without keys, the node would admit everybody"
        );
        let before = self.loaded.borrow().clone();
        let load = |key: &Key| {
            let kept = before.iter().find(|it| it.key == *key);
            kept.cloned().unwrap_or_else(|| LoadedKey::new(key))
        };
        self.loaded.send_replace(keys.iter().map(load).collect());
        for old in before.iter().filter(|old| !keys.contains(&old.key)) {
            old.retired.cancel();
        }
    }

    /// Waits until the primary key is not the one that it is at the time of this call.
    pub fn rotated(&self) -> impl Future<Output = ()> + Send + use<> {
        let primary = |keys: &Vec<LoadedKey>| keys.first().map(LoadedKey::key);
        let (keys, before) = (self.clone(), primary(&self.loaded.borrow()));
        async move {
            // It does not fail, since `keys` has a sender.
            let _ = keys.watch().wait_for(|now| primary(now) != before).await;
        }
    }
}

impl LoadedKey {
    fn new(key: &Key) -> Self {
        Self {
            key: *key,
            tls: Arc::new(Tls::new(key)),
            retired: CancellationToken::new(),
        }
    }

    /// The secret.
    pub fn key(&self) -> Key {
        self.key
    }

    /// Waits until the node no longer accepts `key`; without one, for ever.
    pub async fn retired(key: Option<&Self>) {
        match key {
            Some(key) => key.retired.cancelled().await,
            None => std::future::pending().await,
        }
    }
}

impl AsRef<Tls> for LoadedKey {
    fn as_ref(&self) -> &Tls {
        &self.tls
    }
}
