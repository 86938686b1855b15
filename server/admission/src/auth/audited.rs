//! Puts an administrative call into the audit log when it ends, in whatever way.

use std::{
    mem,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use http::{HeaderMap, StatusCode};
use kelda_proto::v1::ErrorReason;
use kelda_types::lock::Locked as _;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::{Authorizer, call::Call};
use crate::{audit::Outcome, guarded::Guard, reply::Reply};

/// See the module. The call counts as cancelled if this is dropped before its status is known.
pub struct Audited {
    call: Arc<Call>,
    outcome: Outcome,
    reason: String,
}

/// A change by a call that usually only reads, and so is not audited. It counts as cancelled if this is dropped before its end.
pub struct AuditedChange(Option<Audited>);

impl Authorizer {
    /// Begins an [`AuditedChange`], after its permission was checked. `detail` is as for [`Authorizer::audit_detail`].
    ///
    /// # Errors
    /// If the audit log cannot take another change of this caller yet.
    pub fn audit_change(&self, detail: String) -> Result<AuditedChange, Box<Reply>> {
        let change = self.call().map(|it| Arc::new(it.change(detail)));
        match change.as_ref().and_then(|it| it.held_back()) {
            Some(refusal) => Err(Box::new(refusal)),
            None => Ok(AuditedChange(change.as_ref().and_then(Audited::of))),
        }
    }
}

impl AuditedChange {
    /// Puts it into the audit log.
    pub fn end(self, error: Option<ErrorReason>) {
        if let Some(mut audited) = self.0 {
            (audited.outcome, audited.reason) = match error {
                None => (Outcome::Succeeded, String::new()),
                Some(reason) => (Outcome::Failed, reason.name().to_owned()),
            };
        }
    }
}

impl Audited {
    /// `None` if the call is not administrative.
    pub(super) fn of(call: &Arc<Call>) -> Option<Self> {
        call.rule().is_audited().then(|| Self {
            call: Arc::clone(call),
            outcome: Outcome::Cancelled,
            reason: String::new(),
        })
    }

    /// Takes note of the gRPC status, or of a success if these headers have none.
    pub(super) fn read_status(&mut self, headers: &HeaderMap) {
        let error = Status::from_header_map(headers).filter(|it| it.code() != Code::Ok);
        self.outcome = match error.as_ref().map(Status::code) {
            None => Outcome::Succeeded,
            Some(Code::Cancelled | Code::DeadlineExceeded) => Outcome::Cancelled,
            Some(_) => Outcome::Failed,
        };
        let info = error.and_then(|it| it.get_details_error_info());
        self.reason = info.map(|it| it.reason).unwrap_or_default();
    }

    pub(super) fn read_page_status(&mut self, status: StatusCode) {
        (self.outcome, self.reason) = match status.is_success() {
            true => (Outcome::Succeeded, String::new()),
            false => (Outcome::Failed, status.as_str().to_owned()),
        };
    }
}

impl Guard for Audited {
    fn trailers(&mut self, trailers: &mut HeaderMap) {
        self.read_status(trailers);
    }
}

impl Drop for Audited {
    fn drop(&mut self) {
        let has_succeeded = self.outcome == Outcome::Succeeded;
        // A refusal has its own event.
        if !has_succeeded && self.call.was_refused() {
            return;
        }
        if has_succeeded || self.call.was_allowed.load(Relaxed) {
            let detail = mem::take(&mut *self.call.detail.locked());
            self.call.audit(self.outcome, &self.reason, detail);
        } else {
            // Callers without grants can cause these, so they must not push real changes out of the log.
            let detail = "the call ended before its permissions were checked";
            self.call
                .audit(Outcome::Refused, &self.reason, detail.to_owned());
        }
    }
}
