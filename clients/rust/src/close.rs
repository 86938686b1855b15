//! Closing a client with its members and producers.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use futures::future::join_all;
use tokio::sync::watch;

use crate::client::Client;
use crate::error::Error;
use crate::{kv, overrides, producer};

/// Most errors that wait for the close. It returns only the first, and all are in the log.
const UNSEEN_MAX: usize = 1000;

/// The members and producers of a client.
#[derive(Default)]
pub(crate) struct Parts {
    /// Whether members and tables must stop. Each holds a receiver while it runs.
    closing: watch::Sender<bool>,
    state: Mutex<State>,
    /// Those that [`crate::Groups::receive`] has logged.
    pub(crate) overrides: Mutex<overrides::Seen>,
    pub(crate) writers: kv::Writers,
}

#[derive(Default)]
struct State {
    is_closed: bool,
    producers: Vec<Weak<producer::Shared>>,
    /// Errors of members and dropped producers that no caller has had, oldest first.
    unseen: Vec<Error>,
}

impl Client {
    /// Stops the members and tables of this client and its clones, and waits for them, so a handler must not await it. Then it closes the
    /// producers, each within its delivery timeout. Later members and producers fail with [`Error::ClientClosed`].
    ///
    /// # Errors
    /// The first that no caller has seen: [`Error::Lost`], also of a dropped producer, or that of a [`crate::RunningMember`].
    pub async fn close(&self) -> Result<(), Error> {
        let parts = &self.parts;
        // Members go first, since their handlers may produce.
        parts.closing.send_replace(true);
        parts.closing.closed().await;
        let producers: Vec<_> = {
            let mut state = parts.lock();
            state.is_closed = true;
            state.producers.iter().filter_map(Weak::upgrade).collect()
        };
        join_all(producers.iter().map(|it| it.close())).await;
        // Further losses stay with their producers, which log them when they are dropped.
        let lost = producers.iter().find_map(|it| it.take_loss());
        let unseen = std::mem::take(&mut parts.lock().unseen).into_iter().next();
        lost.or(unseen).map_or(Ok(()), Err)
    }
}

impl Parts {
    /// The close changes the receiver, and waits until it is dropped.
    pub(crate) fn add_member(&self) -> Result<watch::Receiver<bool>, Error> {
        let closing = self.closing.subscribe();
        if *closing.borrow() {
            return Err(Error::ClientClosed);
        }
        Ok(closing)
    }

    pub(crate) fn add_producer(&self, producer: &Arc<producer::Shared>) -> Result<(), Error> {
        let mut state = self.lock();
        if state.is_closed {
            return Err(Error::ClientClosed);
        }
        state.producers.retain(|it| it.strong_count() > 0);
        state.producers.push(Arc::downgrade(producer));
        Ok(())
    }

    /// Keeps an error for the close.
    pub(crate) fn keep(&self, error: Error) {
        let unseen = &mut self.lock().unseen;
        if unseen.len() < UNSEEN_MAX {
            unseen.push(error);
        }
    }

    /// A caller has had an error that was kept.
    pub(crate) fn forget(&self, error: &Error) {
        let unseen = &mut self.lock().unseen;
        if let Some(index) = unseen.iter().position(|it| it == error) {
            unseen.remove(index);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
