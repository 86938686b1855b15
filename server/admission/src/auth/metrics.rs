//! The metrics of authentication. They name no principal: whoever may read metrics need not know the others.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Instruments, clock};

use super::freshness::{Source, Standing};

const REASONS: [ErrorReason; 7] = [
    ErrorReason::CredentialsMissing,
    ErrorReason::CredentialsInvalid,
    ErrorReason::CredentialsExpired,
    ErrorReason::CredentialsRevoked,
    ErrorReason::PermissionDenied,
    ErrorReason::AuthUnavailable,
    ErrorReason::TooManyAuthFailures,
];

/// Number of refusals by reason: those that were only reported, and those that were enforced.
#[derive(Default)]
pub(super) struct Refusals([[AtomicU64; 2]; REASONS.len()]);

impl Refusals {
    pub(super) fn count(&self, reason: ErrorReason, is_enforced: bool) {
        if let Some(at) = REASONS.iter().position(|it| *it == reason) {
            self.0[at][usize::from(is_enforced)].fetch_add(1, Relaxed);
        }
    }
}

pub(super) fn register(instruments: &Instruments, source: &Arc<Source>) -> Arc<Refusals> {
    let (aged, stale) = (Arc::clone(source), Arc::clone(source));
    instruments.observe_gauges(
        "kelda.auth.grants_age_seconds",
        "Time since this node last knew that its tokens and grants were current.",
        move |series| series.show(aged.freshness().age.as_secs_f64(), &[]),
    );
    instruments.observe_gauge(
        "kelda.auth.grants_stale",
        "1 while the tokens and grants of this node are too old to be used, otherwise 0.",
        move || Some((stale.standing(clock::now_ms()) == Standing::Stale).into()),
    );
    let refusals = Arc::<Refusals>::default();
    let read = Arc::clone(&refusals);
    instruments.observe_counters(
        "kelda.auth.refusals",
        "Number of refusals for credentials or permissions, with those that were only reported.",
        move |series| {
            for (reason, counts) in REASONS.iter().zip(&read.0) {
                for (enforced, count) in ["false", "true"].into_iter().zip(counts) {
                    let labels = [("enforced", enforced), ("reason", reason.name())];
                    series.show(count.load(Relaxed) as f64, &labels);
                }
            }
        },
    );
    refusals
}
