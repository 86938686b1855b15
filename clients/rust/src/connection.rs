//! Connections to the servers in use, and moving on from one that fails.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use tokio::task::AbortHandle;

use crate::choice::{self, ANSWER_MAX, Choice};
use crate::client::Options;
use crate::credentials::Credentials;
use crate::error::{Error, UNVERIFIED};
use crate::transport::{Channel, Route, TURN_MAX};

/// Pause between two probes of a server that is not in use, when calls are spread.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Most streams on a connection. A broker allows 256 calls and streams together.
const STREAMS_MAX: usize = 200;

/// Connections to one server.
pub(crate) struct Pool {
    /// Counts the pools: says which one failed.
    pub(crate) generation: u64,
    server: usize,
    /// Whether the server said that it can serve when it was chosen.
    is_ready: bool,
    /// Never empty. The first is next. Each further reference is a stream.
    channels: Mutex<Vec<Arc<Channel>>>,
}

impl Pool {
    /// The channels in turn.
    pub(crate) fn channel(&self) -> Channel {
        let mut channels = self.channels();
        let channel = Channel::clone(&channels[0]);
        channels.rotate_left(1);
        channel
    }

    /// A channel with room for a stream, which MUST keep it for as long as it is open.
    pub(crate) fn stream_channel(&self) -> Arc<Channel> {
        let mut channels = self.channels();
        let has_room = |channel: &&Arc<Channel>| Arc::strong_count(channel) <= STREAMS_MAX;
        let channel = channels.iter().find(has_room).cloned();
        let channel = channel.unwrap_or_else(|| {
            let added = Arc::new(channels[0].sibling());
            channels.push(Arc::clone(&added));
            added
        });
        channels.rotate_left(1);
        channel
    }

    fn has_failed(&self) -> bool {
        self.channels()[0].has_failed()
    }

    fn has_moved_within(&self, time: Duration) -> bool {
        self.channels().iter().any(|it| it.has_moved_within(time))
    }

    fn channels(&self) -> MutexGuard<'_, Vec<Arc<Channel>>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The pools in use.
pub(crate) struct Connections {
    pub(crate) credentials: Arc<Credentials>,
    servers: Arc<Servers>,
    /// How long each server may take to answer while the client has none to use.
    patience: Duration,
    /// Held while a new pool is made: those who find the old one broken wait for one of them.
    replacing: tokio::sync::Mutex<()>,
    /// If calls are spread: the task that brings servers into use.
    prober: Option<AbortHandle>,
}

struct Servers {
    addresses: Vec<String>,
    routes: Vec<Arc<Route>>,
    channels: usize,
    /// At most one for each server, and never none once the client is made. The first is next.
    in_use: Mutex<Vec<Arc<Pool>>>,
    generations: AtomicU64,
}

impl Connections {
    /// Connects to the first server that answers.
    pub(crate) async fn open(options: &Options) -> Result<Connections, Error> {
        let credentials = Arc::new(Credentials::new(options)?);
        let routes = options.servers.iter();
        let routes = routes.map(|server| Route::new(server, options, Arc::clone(&credentials)));
        let servers = Arc::new(Servers {
            addresses: options.servers.clone(),
            routes: routes.collect::<Result<_, _>>()?,
            channels: options.channels,
            in_use: Mutex::default(),
            generations: AtomicU64::new(0),
        });
        let patience = options.connect_timeout.clamp(ANSWER_MAX, TURN_MAX);
        servers.take(servers.choose(0, patience).await?, None);
        let prober = (options.spread && servers.routes.len() > 1)
            .then(|| tokio::spawn(Arc::clone(&servers).probe_all()).abort_handle());
        Ok(Connections {
            credentials,
            servers,
            patience,
            replacing: tokio::sync::Mutex::new(()),
            prober,
        })
    }

    /// The pools in use, in turn.
    pub(crate) fn current(&self) -> Arc<Pool> {
        let mut in_use = self.servers.in_use();
        // Nobody reports the failures of bare stubs.
        while in_use.len() > 1 && in_use[0].has_failed() {
            in_use.remove(0);
        }
        let pool = Arc::clone(&in_use[0]);
        in_use.rotate_left(1);
        pool
    }

    /// A pool to follow the one of generation `failed`: another one in use, otherwise a new one to the next server that
    /// answers. Tries each server once, the one that failed last.
    pub(crate) async fn replace(&self, failed: u64) -> Result<Arc<Pool>, Error> {
        let _replacing = self.replacing.lock().await;
        let current = self.without(failed);
        if current.generation != failed {
            return Ok(current);
        }
        let next = self
            .servers
            .choose(current.server + 1, self.patience)
            .await?;
        Ok(self.servers.take(next, Some(failed)))
    }

    /// Whether the server of `pool` does not say that it can serve, while another one does. That one is in use then.
    pub(crate) async fn is_outdone(&self, pool: &Pool) -> bool {
        if self.servers.routes.len() < 2 {
            return false;
        }
        match choice::is_ready(pool.channel(), ANSWER_MAX).await {
            Ok(true) => return false,
            // The answer waits behind other bytes, as it would at any other server.
            Err(Error::Timeout { .. }) if pool.has_moved_within(ANSWER_MAX) => return false,
            _ => {}
        }
        let _replacing = self.replacing.lock().await;
        let current = self.without(pool.generation);
        if current.generation != pool.generation && current.is_ready {
            return true;
        }
        // A server that is just as slow is no better.
        match self.servers.choose(current.server + 1, ANSWER_MAX).await {
            Ok(next) if next.is_ready => {
                self.servers.take(next, Some(current.generation));
                true
            }
            _ => false,
        }
    }

    /// Gives the pool of generation `failed` up, unless it is the only one. Returns the next.
    fn without(&self, failed: u64) -> Arc<Pool> {
        let mut in_use = self.servers.in_use();
        if in_use.len() > 1 {
            in_use.retain(|pool| pool.generation != failed);
        }
        drop(in_use);
        self.current()
    }
}

impl Drop for Connections {
    fn drop(&mut self) {
        if let Some(prober) = &self.prober {
            prober.abort();
        }
    }
}

impl Servers {
    fn in_use(&self) -> MutexGuard<'_, Vec<Arc<Pool>>> {
        self.in_use.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects to the first of the servers, from `first` on, that can serve, or else to one that answers.
    async fn choose(&self, first: usize, patience: Duration) -> Result<Choice, Error> {
        let chosen = match self.routes.as_slice() {
            // There is no choice, and so nothing to ask.
            [only] => only.connect().await.map(|channel| Choice {
                server: 0,
                channel,
                is_ready: true,
            }),
            // Seldom needed, and large for every call to carry along.
            several => Box::pin(choice::choose(several, first, patience)).await,
        };
        // After a first connection, a bad certificate may pass: a CA may be in rotation.
        let is_first = self.in_use().is_empty();
        chosen.map_err(|it| Error::Connect {
            servers: self.addresses.clone(),
            detail: match is_first && it.is_unverified {
                true => format!("{}: {UNVERIFIED}", it.detail),
                false => it.detail,
            },
        })
    }

    /// Brings a server into use, in place of the pool of generation `failed` and of any that could not serve. Returns the
    /// pool to go on with.
    fn take(&self, choice: Choice, failed: Option<u64>) -> Arc<Pool> {
        let mut in_use = self.in_use();
        in_use.retain(|it| it.is_ready && Some(it.generation) != failed);
        // The prober has found a better one while this one was chosen.
        if let Some(ready) = in_use.first().filter(|_| !choice.is_ready) {
            return Arc::clone(ready);
        }
        let mut channels = vec![Arc::new(choice.channel)];
        while channels.len() < self.channels {
            channels.push(Arc::new(channels[0].sibling()));
        }
        let pool = Arc::new(Pool {
            generation: self.generations.fetch_add(1, Ordering::Relaxed),
            server: choice.server,
            is_ready: choice.is_ready,
            channels: Mutex::new(channels),
        });
        in_use.retain(|it| it.server != pool.server);
        in_use.push(Arc::clone(&pool));
        pool
    }

    async fn probe_all(self: Arc<Self>) {
        join_all((0..self.routes.len()).map(|server| self.probe(server))).await;
    }

    /// Brings a server into use whenever it is not, and says that it can serve.
    async fn probe(&self, server: usize) {
        let is_it = |pool: &Arc<Pool>| pool.server == server && pool.is_ready && !pool.has_failed();
        loop {
            let is_in_use = self.in_use().iter().any(is_it);
            if !is_in_use
                && let Ok(choice) = choice::ask(server, &self.routes[server], ANSWER_MAX).await
                && choice.is_ready
            {
                self.take(choice, None);
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_that_cannot_serve_does_not_join_one_that_came_into_use_meanwhile() {
        let route = |_| Route::new("127.0.0.1:1", &Options::default(), Arc::default()).unwrap();
        let servers = Servers {
            addresses: Vec::new(),
            routes: (0..2).map(route).collect(),
            channels: 1,
            in_use: Mutex::default(),
            generations: AtomicU64::new(0),
        };
        let choice = |server: usize, is_ready| Choice {
            server,
            channel: servers.routes[server].connect_lazy(),
            is_ready,
        };
        let ready = servers.take(choice(0, true), None).generation;
        for server in 0..2 {
            assert_eq!(servers.take(choice(server, false), None).generation, ready);
            assert_eq!(servers.in_use().len(), 1);
        }
        assert!(!servers.take(choice(1, false), Some(ready)).is_ready);
    }

    #[tokio::test]
    async fn an_unreachable_server_is_named_in_the_error() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = listener.local_addr().expect("an address").to_string();
        drop(listener);
        let options = Options {
            servers: vec![server.clone()],
            ..Options::default()
        };
        let error = Connections::open(&options)
            .await
            .err()
            .expect("nobody listens");
        let text = error.to_string();
        assert!(
            text.starts_with(&format!("cannot connect to {server}: ")),
            "{text}"
        );
        assert!(text.contains("refused"), "{text}");
    }
}
