//! Idempotency keys. One attempt at a time holds a key, until it is aborted or its outcome is stored.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use kelda_machine::transaction::{Keys, outcome_key};
use kelda_proto::{
    internal::v1::{StoredOutcome, TransactionKey},
    limits::IDEMPOTENCY_WINDOW_MS,
    v1::{TransactAppendResult, TransactResponse},
};
use kelda_types::lock::Locked as _;
use prost::Message;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout_at},
};

use super::{STAGE_TIMEOUT, Tenure, commit::UNKNOWN, tenure::decode};
use crate::{Error, TransactionError, tenure::ASK_AGAIN};

/// The row of an outcome has about so many bytes beside its results.
const ROW_BYTES: usize = 128;
/// A result grows by at most this for each of its partitions when it gets its offset and its append time.
const GROWTH_BYTES: usize = 16;
/// Largest outcome. One beyond the budget of a principal would be told to try again for ever.
const OUTCOME_BYTES_MAX: usize = 2 << 20;
/// Keys stay so much longer than their window, since the clock of the next leader may be ahead.
const GRACE_MS: i64 = IDEMPOTENCY_WINDOW_MS / 4;
/// Expired keys are deleted together, at most this often.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// The keys of one tenure.
pub(super) struct KeyStore {
    /// By the hash of the key. A sender's receivers wake when it is dropped.
    claimed: Mutex<HashMap<Bytes, watch::Sender<()>>>,
    space: Mutex<Keys>,
    /// The times of `space` count from here, so a jump of the wall clock expires no key.
    began: Instant,
    expires_sooner: Notify,
}

/// Holds a key until it is dropped.
pub(super) struct Claim {
    tenure: Arc<Tenure>,
    pub(super) key: TransactionKey,
    reserved: usize,
}

fn row_bytes(appends: &[TransactAppendResult]) -> usize {
    ROW_BYTES + appends.iter().map(Message::encoded_len).sum::<usize>()
}

impl KeyStore {
    pub(super) fn new() -> Self {
        Self {
            claimed: Mutex::default(),
            space: Mutex::default(),
            began: Instant::now(),
            expires_sooner: Notify::new(),
        }
    }

    fn elapsed_ms(&self) -> i64 {
        self.began.elapsed().as_millis() as i64
    }

    /// Counts a stored outcome until its window has passed.
    pub(super) fn keep(&self, outcome: &StoredOutcome, now_ms: i64) {
        let (Some(key), Some(response)) = (&outcome.key, &outcome.response) else {
            return;
        };
        let age_ms = now_ms.saturating_sub(outcome.end_time_ms).max(0);
        let left_ms = key.window_ms.saturating_sub(age_ms).max(0);
        let until_ms = left_ms.saturating_add(self.elapsed_ms() + GRACE_MS);
        let mut space = self.space.locked();
        if space.next_expiry_ms().is_none_or(|it| until_ms < it) {
            self.expires_sooner.notify_one();
        }
        space.keep(
            outcome_key(&key.hash),
            key.owner,
            row_bytes(&response.appends),
            until_ms,
        );
    }
}

impl Claim {
    /// Takes the space for the outcome before anything is staged.
    pub(super) fn reserve(&mut self, appends: &[TransactAppendResult]) -> Result<(), Error> {
        let acks: usize = appends.iter().map(|it| it.partitions.len()).sum();
        let bytes = row_bytes(appends) + acks * GROWTH_BYTES;
        if bytes > OUTCOME_BYTES_MAX {
            let (what, limit) = ("bytes of results for an idempotency key", OUTCOME_BYTES_MAX);
            return Err(TransactionError::TooLarge { what, limit }.into());
        }
        let mut space = self.tenure.keys.space.locked();
        if !space.has_room(self.key.owner, bytes) {
            return Err(TransactionError::TooManyKeys.into());
        }
        space.reserve(self.key.owner, bytes);
        self.reserved += bytes;
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let keys = &self.tenure.keys;
        keys.space.locked().release(self.key.owner, self.reserved);
        keys.claimed.locked().remove(&self.key.hash);
    }
}

impl Tenure {
    /// Takes a key, or returns a receiver that wakes when its holder is done.
    pub(super) fn try_claim(
        self: &Arc<Self>,
        key: &TransactionKey,
    ) -> Result<Claim, watch::Receiver<()>> {
        let mut claimed = self.keys.claimed.locked();
        if let Some(holder) = claimed.get(&key.hash) {
            return Err(holder.subscribe());
        }
        // A slice would keep the whole request in memory.
        let hash = Bytes::copy_from_slice(&key.hash);
        claimed.insert(hash.clone(), watch::Sender::default());
        Ok(Claim {
            tenure: Arc::clone(self),
            key: TransactionKey { hash, ..*key },
            reserved: 0,
        })
    }

    /// Waits for the attempt that holds a key, and takes it.
    pub(super) async fn claim(self: &Arc<Self>, key: TransactionKey) -> Result<Claim, Error> {
        let deadline = Instant::now() + STAGE_TIMEOUT;
        loop {
            match self.try_claim(&key) {
                // At the end of a tenure, holders let go whatever their outcome is.
                Ok(claim) => return self.is_held().then_some(claim).ok_or(ASK_AGAIN),
                Err(mut done) => {
                    _ = timeout_at(deadline, done.changed())
                        .await
                        .map_err(|_| UNKNOWN)?;
                }
            }
        }
    }

    /// The response of the transaction that has committed with a key, if one has.
    pub(super) fn recall(&self, claim: &Claim) -> Result<Option<TransactResponse>, Error> {
        let Some(row) = self.row(&outcome_key(&claim.key.hash)) else {
            return Ok(None);
        };
        let stored: StoredOutcome = decode(&row)?;
        if stored
            .key
            .is_none_or(|it| it.fingerprint != claim.key.fingerprint)
        {
            return Err(Error::IdempotencyKeyReused);
        }
        let mut response = stored.response.unwrap_or_default();
        response.duplicate = true;
        for ack in response
            .appends
            .iter_mut()
            .flat_map(|it| &mut it.partitions)
        {
            ack.duplicate = true;
        }
        Ok(Some(response))
    }

    /// The task that deletes the rows of expired keys.
    pub(super) async fn expire_keys(self: Arc<Self>) {
        let keys = &self.keys;
        loop {
            let next_ms = keys.space.locked().next_expiry_ms();
            let Some(next_ms) = next_ms else {
                keys.expires_sooner.notified().await;
                continue;
            };
            let due = keys.began + Duration::from_millis(next_ms.unsigned_abs()) + EXPIRY_INTERVAL;
            let _ = timeout_at(due, keys.expires_sooner.notified()).await;
            while let Some(row) = keys.space.locked().pop_expired(keys.elapsed_ms()) {
                self.delete_later(row);
            }
        }
    }
}
