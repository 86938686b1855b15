//! What all calls of a node share: its tokens, grants and admin hashes, and the signal that one of them has changed.

use std::{
    fmt,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kelda_jwt::Verifier;
use kelda_machine::access::Access;
use kelda_proto::v1;
use kelda_telemetry::{Metrics, clock};
use kelda_tls::Acceptor;
use tokio::sync::watch;

use super::{
    AccessSource,
    admission::Waiting,
    failures::Failures,
    freshness::{Source, Standing},
    metrics::{self, Refusals},
    parse,
    parties::Parties,
};
use crate::audit::AuditLog;

/// See the module. A node with `--auth off` has none.
pub struct Authenticator {
    mode: Mode,
    pub(super) view: watch::Sender<Arc<View>>,
    /// That of the view: a call compares it without a lock.
    generation: AtomicU64,
    pub(super) source: Arc<Source>,
    pub(super) verifier: Option<Verifier>,
    acceptor: OnceLock<Acceptor>,
    pub(super) failures: Failures,
    pub(super) waiting: Waiting,
    pub(super) parties: Parties,
    pub(super) refusals: Arc<Refusals>,
    audit: Arc<AuditLog>,
}

/// How a node authenticates.
#[derive(Clone, Copy, Debug)]
pub struct AuthConfig {
    /// Whether refusals are enforced.
    pub mode: Mode,
    /// How long tokens and grants are used after they were last known to be current; zero: for ever.
    pub stale_timeout: Duration,
    /// Invalid credentials that an address may send in a minute; 0: any number.
    pub failures_per_minute: u32,
}

/// How a node treats a call that lacks credentials or a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It does not look.
    Off,
    /// It allows the call, and audits it.
    Report,
    /// It refuses the call.
    Enforce,
}

/// A line among the admin hashes is no hash. The error does not quote it, since it may be the token itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {0} is not a SHA-256 of 64 hexadecimal digits: write the hash of the token there, not the token"
)]
pub struct BadHashLine(usize);

/// Tokens, grants and admin hashes at one moment.
#[derive(Clone, Default)]
pub(super) struct View {
    generation: u64,
    pub(super) access: Access,
    pub(super) admin_hashes: Vec<[u8; 32]>,
}

impl Authenticator {
    /// Makes one that knows no token yet.
    pub fn new(config: AuthConfig, verifier: Option<Verifier>, metrics: &Metrics) -> Arc<Self> {
        let source = Arc::new(Source::new(config.stale_timeout));
        Arc::new(Self {
            mode: config.mode,
            view: watch::Sender::default(),
            generation: AtomicU64::new(0),
            refusals: metrics::register(metrics.instruments(), &source),
            source,
            verifier,
            acceptor: OnceLock::new(),
            failures: Failures::new(config.failures_per_minute),
            waiting: Waiting::new(),
            parties: Parties::default(),
            audit: Arc::new(AuditLog::new(metrics)),
        })
    }

    /// Whether refusals are enforced.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The events for the audit topic.
    pub fn audit(&self) -> &Arc<AuditLog> {
        &self.audit
    }

    /// Replaces the hashes of the bootstrap administrator's tokens with those in the text of a file.
    ///
    /// # Errors
    /// Names the first bad line. The other lines take effect all the same, or a typing error would keep a removed hash valid.
    pub fn set_admin_hashes(&self, text: &str) -> Result<(), BadHashLine> {
        let lines = parse::hashes(text);
        self.change(|view| {
            view.admin_hashes = lines.iter().flatten().copied().collect();
            true
        });
        lines
            .into_iter()
            .try_for_each(|line| line.map(drop).map_err(BadHashLine))
    }

    /// Takes tokens and grants from `source`, now and at each [`Authenticator::refresh`].
    pub fn follow(&self, source: Weak<dyn AccessSource>) {
        self.source.follower.get_or_init(|| source);
        self.refresh();
    }

    /// Puts the tokens and grants in force that this node has applied.
    pub fn refresh(&self) {
        let Some(source) = self.source.get() else {
            return;
        };
        self.change(|view| {
            let before = std::mem::replace(&mut view.access, source.access());
            before.version() != view.access.version()
        });
    }

    /// Checks all open calls again.
    pub fn recheck(&self) {
        self.view.send_modify(|_| {});
    }

    /// Checks them whenever an issuer of JWTs withdraws a key.
    pub async fn follow_issuers(&self) {
        let Some(mut withdrawals) = self.verifier.as_ref().map(Verifier::withdrawals) else {
            return;
        };
        while withdrawals.changed().await.is_ok() {
            self.recheck();
        }
    }

    /// Takes the revocation lists for [`Authenticator::is_revoked`] from `acceptor`.
    pub fn follow_revocations(&self, acceptor: Acceptor) {
        self.acceptor.get_or_init(|| acceptor);
    }

    /// Whether the [certificates of an earlier caller](super::Authorizer::certificate_ids) are revoked by now.
    pub fn is_revoked(&self, certificate_ids: &[String]) -> bool {
        let lists = self.acceptor.get().map(Acceptor::revocations);
        lists.is_some_and(|it| certificate_ids.iter().any(|id| it.covers_id(id)))
    }

    /// Whether the principal with this full name comes from an issuer of JWTs that the node does not trust.
    pub fn lacks_issuer_of(&self, principal: &str) -> bool {
        let verifier = self.verifier.as_ref();
        matches!(principal.split_once(':'), Some(("oidc" | "k8s", _)))
            && verifier.is_none_or(|it| !it.has_issuer_of(principal))
    }

    /// Whether the tokens and grants are too old to be used.
    pub fn is_stale(&self) -> bool {
        self.source.standing(clock::now_ms()) == Standing::Stale
    }

    /// Returns whether all changes that were acknowledged before are in force now.
    pub(super) async fn catch_up(&self) -> bool {
        let Some(source) = self.source.get() else {
            return false;
        };
        let is_current = source.catch_up().await;
        self.refresh();
        is_current
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    pub(super) fn is_newest(&self, view: &View) -> bool {
        view.generation == self.generation.load(Ordering::Acquire)
    }

    /// `change` returns whether it has changed anything.
    fn change(&self, change: impl FnOnce(&mut View) -> bool) {
        self.view.send_if_modified(|view| {
            let mut next = View::clone(view);
            let has_changed = change(&mut next);
            if has_changed {
                next.generation += 1;
                self.generation.store(next.generation, Ordering::Release);
                *view = Arc::new(next);
            }
            has_changed
        });
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

impl From<Mode> for v1::AuthMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Off => Self::Off,
            Mode::Report => Self::Report,
            Mode::Enforce => Self::Enforce,
        }
    }
}
