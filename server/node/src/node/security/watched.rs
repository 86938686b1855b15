//! Notices that files have changed, and reports once why they cannot be used.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use crate::config::Error;

/// A change must last this long, so that a file that is being copied is not taken for broken, removed or shorter.
const SETTLE: Duration = Duration::from_millis(100);

/// Files whose content is `T`.
pub(super) struct Watched<T> {
    /// For the log and the metrics.
    name: &'static str,
    read: Box<dyn Fn() -> Result<T, Error> + Send>,
    content: T,
    mistake: Option<Error>,
    is_failing: Arc<AtomicBool>,
}

impl<T: PartialEq> Watched<T> {
    pub(super) fn new(
        name: &'static str,
        read: impl Fn() -> Result<T, Error> + Send + 'static,
    ) -> Result<Self, Error> {
        Ok(Self {
            name,
            content: read()?,
            read: Box::new(read),
            mistake: None,
            is_failing: Arc::default(),
        })
    }

    /// The content that was applied last.
    pub(super) fn content(&self) -> &T {
        &self.content
    }

    /// Its name, and whether the last poll failed.
    pub(super) fn health(&self) -> (&'static str, Arc<AtomicBool>) {
        (self.name, Arc::clone(&self.is_failing))
    }

    /// Applies a change. After a failure it tries again each time, since a certificate may become valid. Blocks.
    pub(super) fn poll(&mut self, apply: impl FnOnce(&T) -> Result<(), Error>) {
        let read = (self.read)();
        if self.mistake.is_none() && read.as_ref() == Ok(&self.content) {
            return;
        }
        thread::sleep(SETTLE);
        if read != (self.read)() {
            return;
        }
        let file = self.name;
        match read.and_then(|content| apply(&content).map(|()| content)) {
            Ok(content) => {
                tracing::info!(file, "reloaded a secret");
                (self.content, self.mistake) = (content, None);
            }
            Err(error) if self.mistake.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::error!(file, %error, "cannot reload a secret, and goes on with what is loaded");
                self.mistake = Some(error);
            }
        }
        self.is_failing.store(self.mistake.is_some(), Relaxed);
    }
}
