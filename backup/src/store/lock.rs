//! Keeps a prune apart from all other commands, without conditional writes.
//!
//! A command writes its lock, and then lists all locks. Of two that start together, at least one sees the other. A prune
//! gives way and the others wait, so there is no deadlock. All times are those of the store.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path, time::Duration};

use bytes::Bytes;
use chrono::{DateTime, TimeDelta, Utc};
use tokio::{sync::Mutex, time::sleep};

use super::{Object, Store, random};
use crate::{Error, Meter, format::names};

const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// Others ignore a lock of this age.
const EXPIRY: TimeDelta = TimeDelta::minutes(5);
/// Its holder gives it up earlier, which leaves time for the requests that are on their way.
const TRUSTED: TimeDelta = TimeDelta::minutes(4);
const WAIT_INTERVAL: Duration = Duration::from_millis(500);

/// What a command does to a location.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Goes on without a lock where it cannot write one.
    Read,
    Write,
    Prune,
}

pub(crate) struct Lock<'a> {
    store: &'a Store,
    access: Access,
    /// `locks/KIND.MACHINE.PID.RANDOM.lock`
    name: String,
    renewed: Mutex<Option<DateTime<Utc>>>,
}

impl<'a> Lock<'a> {
    pub(crate) fn new(store: &'a Store, access: Access) -> Self {
        let kind = if access == Access::Prune {
            "exclusive"
        } else {
            "shared"
        };
        let machine = machine().unwrap_or_else(|| "unknown".to_owned());
        let (pid, random) = (std::process::id(), random());
        Self {
            store,
            access,
            name: format!("{}/{kind}.{machine}.{pid}.{random:08x}.lock", names::LOCKS),
            renewed: Mutex::default(),
        }
    }

    /// Holds the lock while `work` runs.
    pub(crate) async fn hold<T>(
        &self,
        meter: &Meter,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let acquired = self.acquire(meter).await;
        let is_acquired = acquired.is_ok();
        let result = match acquired {
            Err(Error::Store { .. }) if self.access == Access::Read => work.await,
            Err(error) => Err(error),
            // Both may be dropped anywhere, as by a kill.
            Ok(()) => tokio::select! {
                result = work => result,
                error = self.keep() => Err(error),
            },
        };
        let deleting = self.store.delete(vec![self.name.clone()]);
        if !is_acquired || result.is_err() {
            // A lock that stays behind expires, so a store that is down need not delay the error for long.
            let _ = tokio::time::timeout(RENEW_INTERVAL, deleting).await;
        } else if let Err(error) = deleting.await {
            let name = &self.name;
            (self.store.warn)(&format!(
                "{name} stays, and expires after 5 minutes: {error}"
            ));
        }
        result
    }

    /// Proves that the lock has been held all the time, and returns the time of the store.
    pub(crate) async fn confirm(&self) -> Result<DateTime<Utc>, Error> {
        Ok(self.renew().await?.0)
    }

    async fn acquire(&self, meter: &Meter) -> Result<(), Error> {
        loop {
            let (now, others) = self.renew().await?;
            let (held, stale): (Vec<_>, Vec<_>) =
                others.into_iter().partition(|it| is_held(it, now));
            if self.access == Access::Prune {
                if let Some(other) = held.into_iter().next() {
                    return Err(Error::Locked { lock: other.name });
                }
                // A retention rule may still protect them, and they are in nobody's way.
                let stale = stale.into_iter().map(|it| it.name).collect();
                if let Err(error) = self.store.delete(stale).await {
                    (self.store.warn)(&format!("expired locks stay: {error}"));
                }
                return Ok(());
            }
            let is_pruning = held
                .iter()
                .any(|it| matches!(parse(&it.name), Some(["exclusive", ..])));
            meter.set_waiting(is_pruning);
            if !is_pruning {
                return Ok(());
            }
            sleep(WAIT_INTERVAL).await;
        }
    }

    async fn keep(&self) -> Error {
        loop {
            sleep(RENEW_INTERVAL).await;
            match self.renew().await {
                // A reader verifies all that it reads, so a lost lock can at worst make it fail.
                Err(error) if self.access != Access::Read => return error,
                _ => {}
            }
        }
    }

    /// Returns the time of the store, and the locks of others.
    async fn renew(&self) -> Result<(DateTime<Utc>, Vec<Object>), Error> {
        let mut renewed = self.renewed.lock().await;
        // Empty, so that a prune can run on a full disk.
        self.store.put(&self.name, Bytes::new()).await?;
        let mut locks = self.store.list(names::LOCKS).await?;
        let own = locks.iter().find(|it| it.name == self.name);
        let now = own.ok_or(Error::LockExpired)?.modified;
        if renewed.is_some_and(|before| now - before > TRUSTED) {
            return Err(Error::LockExpired);
        }
        *renewed = Some(now);
        locks.retain(|it| it.name != self.name && parse(&it.name).is_some());
        Ok((now, locks))
    }
}

/// Kind, machine, process and random number.
fn parse(name: &str) -> Option<[&str; 4]> {
    let fields = names::inside(names::LOCKS, name)?.strip_suffix(".lock")?;
    let fields: [&str; 4] = Vec::from_iter(fields.split('.')).try_into().ok()?;
    matches!(fields[0], "shared" | "exclusive").then_some(fields)
}

fn is_held(lock: &Object, now: DateTime<Utc>) -> bool {
    let has_ended = parse(&lock.name).is_some_and(|[_, its_machine, pid, _]| {
        machine().as_deref() == Some(its_machine) && !Path::new("/proc").join(pid).exists()
    });
    !has_ended && now - lock.modified < EXPIRY
}

/// The same for processes that see each other in `/proc`: of one boot, one namespace and one user.
fn machine() -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = fs::metadata("/proc/self/ns/pid").ok()?.ino();
    let user = fs::metadata("/proc/self").ok()?.uid();
    let is_own_proc = fs::read_link("/proc/self").ok()?.to_str()?.parse() == Ok(std::process::id());
    is_own_proc.then(|| format!("{}-{namespace}-{user}", boot.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Location;

    #[tokio::test]
    async fn a_holder_that_stood_still_never_gets_its_lock_back() {
        let directory = tempfile::tempdir().unwrap();
        let location = Location::Directory(directory.path().into());
        let store = Store::open(
            &location,
            Duration::ZERO,
            &kelda_outbound::Proxies::default(),
        )
        .unwrap();
        let lock = Lock::new(&store, Access::Write);
        let now = lock.confirm().await.unwrap();
        *lock.renewed.lock().await = Some(now - EXPIRY);
        for _ in 0..2 {
            assert!(matches!(lock.confirm().await, Err(Error::LockExpired)));
        }
    }
}
