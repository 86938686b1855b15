//! Keeps the keys of one issuer current. One task downloads them, so callers share a download and cannot cancel it.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use ring::digest::{SHA256, digest};
use tokio::{
    fs,
    io::AsyncWriteExt as _,
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

use crate::{
    KeySet, Refusal, Rules, Subjects, Verified,
    fetch::{Error, Source},
    rules::{UNKNOWN_KEY, WRONG_SIGNATURE, claimed_issue_time_ms},
};

/// How long a withdrawn key may still work.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Strangers can ask for downloads: after a burst, there is one in this time.
const DOWNLOAD_INTERVAL_MIN: Duration = Duration::from_secs(2);
const DOWNLOAD_BURST: u32 = 4;
/// How long, and how many, calls wait for a download.
const WAIT_MAX: Duration = Duration::from_secs(3);
const WAITING_MAX: usize = 1_024;
/// Claims count whole seconds, and clocks differ.
const ISSUE_TIME_ERROR: Duration = Duration::from_secs(2);
/// In the data directory; storage knows the name.
const SAVED_KEYS_DIR: &str = "jwks";
/// A saved key set begins with this member, whose value is the hash of all that follows it. So it is still a key set, which
/// is all that release 0.3 reads and writes.
const CHECKSUM_START: &str = r#"{"kelda_sha256":""#;

pub(crate) struct Issuer {
    pub(crate) rules: Rules,
    source: Arc<Source>,
    file: Option<PathBuf>,
    state: watch::Sender<State>,
    wanted: Notify,
}

#[derive(Clone, Default)]
struct State {
    keys: Arc<KeySet>,
    downloads_begun: u64,
    downloads_ended: u64,
    /// When the last download that has ended began.
    checked_at: Option<Instant>,
    /// Whether the last download failed.
    has_failed: bool,
    /// Whether the rate limit holds the next download back.
    is_throttled: bool,
}

impl Issuer {
    pub(crate) fn new(rules: Rules, source: Source, cache_dir: Option<&Path>) -> Self {
        // Service accounts have two sources, and each has its own file.
        let owner = match (&rules.subjects, &source) {
            (Subjects::ServiceAccounts, Source::Discovery { .. }) => format!("{}#", rules.issuer),
            _ => rules.issuer.clone(),
        };
        let name = URL_SAFE_NO_PAD.encode(digest(&SHA256, owner.as_bytes()));
        let file = cache_dir.map(|dir| dir.join(SAVED_KEYS_DIR).join(format!("{name}.json")));
        // The first download replaces a missing or damaged file.
        let saved = file.as_ref().and_then(|it| std::fs::read(it).ok());
        let parsed = saved.map(|it| KeySet::parse(&it).filter(|_| is_sound(&it)));
        if let (Some(file), Some(None)) = (&file, &parsed) {
            warn!(file = %file.display(), "the saved keys of an issuer are damaged: its tokens pass again after the next download");
        }
        let keys = parsed.flatten().unwrap_or_default();
        Self {
            rules,
            source: Arc::new(source),
            file,
            state: watch::Sender::new(State {
                keys: Arc::new(keys),
                ..State::default()
            }),
            wanted: Notify::new(),
        }
    }

    /// Judges a token by the keys that are known already.
    pub(crate) fn check(&self, token: &str, now_ms: i64) -> Result<Verified, Refusal> {
        let keys = self.state.borrow().keys.clone();
        self.rules.check(token, &keys, now_ms)
    }

    pub(crate) async fn verify(&self, token: &str, now_ms: i64) -> Result<Verified, Refusal> {
        let before = self.state.borrow().clone();
        let mut verdict = self.rules.check(token, &before.keys, now_ms);
        // A new key shows as a wrong signature if it has no id, or that of the old one.
        if !matches!(verdict, Err(UNKNOWN_KEY | WRONG_SIGNATURE)) {
            return verdict;
        }
        // Clients take a refusal as final, so strangers who use up the rate must not cause one for a new key.
        let may_be_new = matches!(verdict, Err(UNKNOWN_KEY)) && before.predates(token, now_ms);
        match self.current_keys(&before, may_be_new).await {
            Some(keys) if !Arc::ptr_eq(&keys, &before.keys) => {
                verdict = self.rules.check(token, &keys, now_ms);
            }
            None if matches!(verdict, Err(UNKNOWN_KEY)) => verdict = Err(Refusal::Unavailable),
            _ => {}
        }
        verdict
    }

    /// Fresh keys, or the last ones while the rate limit holds and the token's key cannot be new. None if the issuer does not answer.
    async fn current_keys(&self, before: &State, may_be_new: bool) -> Option<Arc<KeySet>> {
        self.wanted.notify_one();
        if self.state.receiver_count() >= WAITING_MAX {
            return None;
        }
        let mut states = self.state.subscribe();
        let settled = states.wait_for(|state| {
            // A download that was under way may have missed the key.
            state.downloads_ended > before.downloads_begun
                || (state.is_throttled && (state.has_failed || !may_be_new))
                || !Arc::ptr_eq(&state.keys, &before.keys)
        });
        let state = timeout(WAIT_MAX, settled).await.ok()?.ok()?;
        (!state.has_failed).then(|| state.keys.clone())
    }

    pub(crate) async fn keep_current(self: Arc<Self>, withdrawals: watch::Sender<()>) {
        let issuer = self.rules.issuer.as_str();
        let mut saved = Bytes::new();
        let mut last_problem = None;
        // When the downloads so far would be over at the permitted rate.
        let mut paid_until = Instant::now();
        loop {
            let began = Instant::now();
            paid_until = paid_until.max(began) + DOWNLOAD_INTERVAL_MIN;
            self.state.send_modify(|it| it.downloads_begun += 1);
            let problem = self.refresh(&mut saved, &withdrawals).await.err();
            let problem = problem.map(|it| it.to_string());
            match &problem {
                _ if problem == last_problem => {}
                Some(error) => {
                    warn!(issuer, %error, "cannot fetch the issuer's keys: known keys stay in use");
                }
                None => info!(issuer, "the issuer answers again"),
            }
            let owed = paid_until.saturating_duration_since(Instant::now());
            let pause = owed.saturating_sub(DOWNLOAD_INTERVAL_MIN * (DOWNLOAD_BURST - 1));
            self.state.send_modify(|state| {
                state.downloads_ended += 1;
                state.checked_at = Some(began);
                state.has_failed = problem.is_some();
                state.is_throttled = !pause.is_zero();
            });
            sleep(pause).await;
            self.state.send_modify(|it| it.is_throttled = false);
            let interval = match problem {
                Some(_) => RETRY_INTERVAL,
                None => REFRESH_INTERVAL,
            };
            last_problem = problem;
            let _ = timeout(interval.saturating_sub(pause), self.wanted.notified()).await;
        }
    }

    async fn refresh(
        &self,
        saved: &mut Bytes,
        withdrawals: &watch::Sender<()>,
    ) -> Result<(), Error> {
        let issuer = self.rules.issuer.as_str();
        let document = self.source.download().await?;
        let mut keys = KeySet::parse(&document).ok_or(Error::NoKeySet)?;
        // First, so that a restart brings no key back that was refused already.
        if *saved != document {
            match self.save(&document).await {
                Ok(()) => *saved = document,
                Err(error) => warn!(issuer, %error, "cannot save the issuer's keys for a restart"),
            }
            info!(issuer, usable = keys.count(), "fetched the issuer's keys");
        }
        let former = self.state.borrow().keys.clone();
        if !keys.is_same_as(&former) {
            let has_withdrawn = keys.succeed(&former);
            self.state.send_modify(|state| {
                state.keys = Arc::new(keys);
                state.has_failed = false;
            });
            if has_withdrawn {
                withdrawals.send_replace(());
            }
        }
        Ok(())
    }

    async fn save(&self, document: &[u8]) -> io::Result<()> {
        let Some(path) = &self.file else {
            return Ok(());
        };
        let written = timeout(WAIT_MAX, replace(path, &with_checksum(document))).await?;
        if written.is_err() {
            // The old file may hold a withdrawn key. It may also not exist.
            let _ = fs::remove_file(path).await;
        }
        written
    }
}

impl State {
    /// Whether the token may have been issued after the last download.
    fn predates(&self, token: &str, now_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(claimed_issue_time_ms(token).unwrap_or(0));
        let age = Duration::from_millis(age_ms.try_into().unwrap_or(0));
        self.checked_at
            .is_none_or(|it| age < it.elapsed() + ISSUE_TIME_ERROR)
    }
}

/// What stands in front of `members`, which are a JSON object without its opening brace.
fn checksum(members: &[u8]) -> String {
    let hash = URL_SAFE_NO_PAD.encode(digest(&SHA256, members));
    format!(r#"{CHECKSUM_START}{hash}","#)
}

fn with_checksum(document: &[u8]) -> Vec<u8> {
    // A key set is an object.
    let members = document.trim_ascii_start().get(1..).unwrap_or_default();
    [checksum(members).as_bytes(), members].concat()
}

fn is_sound(saved: &[u8]) -> bool {
    let parts = saved.split_at_checked(checksum(&[]).len());
    !saved.starts_with(CHECKSUM_START.as_bytes())
        || parts.is_some_and(|(front, members)| front == checksum(members).as_bytes())
}

async fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let (dir, draft) = (path.with_file_name(""), path.with_extension("new"));
    let mut dirs = fs::DirBuilder::new();
    dirs.recursive(true).mode(0o700).create(&dir).await?;
    let mut options = fs::File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&draft).await?;
    file.write_all(content).await?;
    // Only this reports the error of tokio's last write.
    file.flush().await?;
    file.sync_all().await?;
    fs::rename(draft, path).await?;
    fs::File::open(dir).await?.sync_all().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_keys_stay_a_key_set_and_a_flipped_bit_in_them_is_noticed() {
        let document = br#" {"keys":[{"kty":"RSA","n":"modulus","e":"AQAB"}]}"#;
        let saved = with_checksum(document);
        assert!(KeySet::parse(&saved).is_some());
        assert!(is_sound(&saved) && is_sound(document));
        for at in CHECKSUM_START.len()..saved.len() {
            let mut damaged = saved.clone();
            damaged[at] ^= 1;
            assert!(!is_sound(&damaged), "{at}");
        }
    }
}
