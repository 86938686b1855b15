//! One call: the permissions that it has used, its refusals, and its early end.

use std::{
    collections::HashSet,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use futures::task::AtomicWaker;
use http::Uri;
use kelda_proto::limits::TOPIC_NAME_BYTES_MAX;
use kelda_telemetry::clock;
use kelda_types::{
    access::{AUDIT_TOPIC, Operation, Permission, Resource},
    lock::Locked as _,
};
use tonic::body::Body;

use super::{
    Denied, Mode,
    caller::{Caller, Credentials},
    rules::{AUTH_SERVICE, Rule},
    token,
};
use crate::{
    Client,
    audit::{AuditEvent, Outcome},
    reply::Reply,
};

/// Different refusals of one call that are audited.
const REFUSALS_MAX: usize = 32;

/// See the module.
pub(super) struct Call {
    pub(super) caller: Arc<Caller>,
    pub(super) client: Arc<Client>,
    rule: Rule,
    uri: Uri,
    /// Whether all its refusals count. Otherwise only those for the audit log do.
    pub(super) is_enforced: bool,
    /// Whether its credentials held when it began.
    pub(super) was_authenticated: bool,
    /// Whether it has passed a check of a permission.
    pub(super) was_allowed: AtomicBool,
    /// Whether the grants were current at its second refusal.
    pub(super) was_current: OnceLock<bool>,
    /// Whether it was allowed to delete, trim or alter the audit log.
    manages_audit: AtomicBool,
    /// What an administrative call does.
    pub(super) detail: Mutex<String>,
    /// Only those of a revocable call.
    permissions: Mutex<HashSet<Permission>>,
    /// Those that were audited, and whether they were enforced.
    refusals: Mutex<Vec<(Denied, bool)>>,
    ended: OnceLock<Denied>,
    waker: AtomicWaker,
    /// The responses of a stream. They are kept here because nobody polls them while the client does not read.
    pub(super) responses: Mutex<Option<Body>>,
}

/// Whether all refusals count for calls of this path.
pub(super) fn is_enforced(caller: &Caller, uri: &Uri) -> bool {
    // So a client without credentials can learn that the node only reports.
    let asks_for_mode =
        matches!(caller.credentials, Credentials::None) && uri.path().ends_with("/WhoAmI");
    caller.authenticator.mode() == Mode::Enforce
        || (uri.path().starts_with(AUTH_SERVICE) && !asks_for_mode)
}

/// Whether a permission protects the audit log, which `--auth report` does not open.
pub(super) fn protects_audit(operation: Operation, resource: Resource<'_>) -> bool {
    operation == Operation::Audit || matches!(resource, Resource::Topic(AUDIT_TOPIC))
}

/// The caller chooses the name, so it is cut. Grants say the same about the rest as about the whole.
fn permission(operation: Operation, resource: Resource<'_>) -> Permission {
    let (scope, name) = resource.split();
    let end = name.char_indices().nth(TOPIC_NAME_BYTES_MAX + 1);
    let name = end.map_or(name, |(end, _)| &name[..end]).into();
    Permission {
        scope,
        name,
        operation,
    }
}

impl Call {
    pub(super) fn new(
        caller: Arc<Caller>,
        client: Arc<Client>,
        rule: Rule,
        uri: Uri,
        was_authenticated: bool,
    ) -> Self {
        Self {
            is_enforced: is_enforced(&caller, &uri),
            was_authenticated,
            caller,
            client,
            rule,
            uri,
            was_allowed: AtomicBool::new(false),
            was_current: OnceLock::new(),
            manages_audit: AtomicBool::new(false),
            detail: Mutex::default(),
            permissions: Mutex::default(),
            refusals: Mutex::default(),
            ended: OnceLock::new(),
            waker: AtomicWaker::new(),
            responses: Mutex::default(),
        }
    }

    /// An administrative write that this call makes on its way, and has the permission for.
    pub(super) fn change(&self, detail: String) -> Self {
        let (caller, client) = (Arc::clone(&self.caller), Arc::clone(&self.client));
        Self {
            was_allowed: AtomicBool::new(true),
            detail: Mutex::new(detail),
            ..Self::new(
                caller,
                client,
                Rule::AuditedWrite,
                self.uri.clone(),
                self.was_authenticated,
            )
        }
    }

    pub(super) fn rule(&self) -> Rule {
        self.rule
    }

    /// Whether its success is a change, which the audit log must keep whatever its caller does next.
    fn changes(&self) -> bool {
        self.rule == Rule::AuditedWrite
    }

    /// Its refusal, if the audit log cannot take another change of its caller yet.
    pub(super) fn held_back(&self) -> Option<Reply> {
        if !self.changes() {
            return None;
        }
        let principal = self.caller.identified().map(|it| it.principal.to_string());
        self.caller
            .authenticator
            .audit()
            .refusal(principal.as_deref())
    }

    /// Checks and remembers a permission. The credentials are checked again: a request may come long after its headers.
    pub(super) fn acquire(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        // Held during the check, or a review could pass between it and the insertion.
        let permissions = self.rule.is_revocable().then(|| self.permissions.locked());
        self.ended.get().cloned().map_or(Ok(()), Err)?;
        self.caller.check(clock::now_ms())?;
        if !self.caller.is_granted(operation, resource) {
            return Err(self.caller.lacks(permission(operation, resource)));
        }
        if operation == Operation::Manage && resource == Resource::Topic(AUDIT_TOPIC) {
            self.manages_audit.store(true, Relaxed);
        }
        if let Some(mut permissions) = permissions {
            permissions.insert(permission(operation, resource));
        }
        Ok(())
    }

    /// Audits a refusal, once, and returns it if it is enforced.
    pub(super) fn refuse(&self, denied: Denied, protects_audit: bool) -> Result<(), Denied> {
        let is_enforced = self.is_enforced || protects_audit;
        let refusal = (denied.clone(), is_enforced);
        let mut refusals = self.refusals.locked();
        if !refusals.contains(&refusal) && (is_enforced || refusals.len() < REFUSALS_MAX) {
            refusals.truncate(REFUSALS_MAX);
            refusals.push(refusal);
            self.caller
                .authenticator
                .refusals
                .count(denied.reason(), is_enforced);
            let outcome = if is_enforced {
                Outcome::Refused
            } else {
                Outcome::WouldRefuse
            };
            let cause = if denied == Denied::Missing {
                // The advice to the caller depends on its protocol.
                "the call has no credentials: give the client a token or a client certificate"
                    .to_owned()
            } else {
                denied.to_string()
            };
            self.audit(outcome, denied.reason().name(), cause);
        }
        if is_enforced { Err(denied) } else { Ok(()) }
    }

    pub(super) fn was_refused(&self) -> bool {
        self.refusals
            .locked()
            .iter()
            .any(|(_, is_enforced)| *is_enforced)
    }

    pub(super) fn audit(&self, outcome: Outcome, reason: &str, detail: String) {
        let path = self.uri.path();
        let method = match self.rule {
            // The caller chose the text, and may have put a secret there.
            Rule::Unknown => "_OTHER",
            _ if Rule::of_page(path) == self.rule => path,
            _ => path.trim_start_matches('/'),
        };
        let identity = self.caller.identified();
        let event = AuditEvent {
            principal: identity.map(|it| it.principal.to_string()),
            is_admin: identity.is_some()
                && self.was_authenticated
                && self.caller.is_granted(Operation::Admin, Resource::Cluster),
            is_change: matches!(outcome, Outcome::Succeeded | Outcome::Cancelled) && self.changes(),
            token_id: self.caller.token_id(),
            address: self.client.ip(),
            method: method.to_owned(),
            outcome,
            reason: reason.to_owned(),
            detail: token::masked(detail),
        };
        // The next such call could remove this event from the topic.
        if event.is_change && self.manages_audit.load(Relaxed) {
            tracing::warn!(
                principal = event.principal.as_deref(),
                token_id = event.token_id.as_deref(),
                address = event.address.map(tracing::field::display),
                method,
                detail = event.detail.as_str(),
                "an administrator has changed the audit log"
            );
        }
        self.caller.authenticator.audit().record(event);
    }

    /// Ends the call if it has lost its credentials or one of its permissions.
    pub(super) fn review(&self, now_ms: i64) {
        if self.has_ended() {
            return;
        }
        if let Err(denied) = self.check_again(now_ms) {
            self.ended.get_or_init(|| denied);
            // With the responses go the handler and its requests, so the stream stops in both directions.
            self.drop_responses();
            self.waker.wake();
        }
    }

    fn check_again(&self, now_ms: i64) -> Result<(), Denied> {
        let permissions = self.permissions.locked();
        let is_strict = |it: &Permission| protects_audit(it.operation, it.resource());
        if let Err(denied) = self.caller.check(now_ms) {
            return self.refuse(denied, permissions.iter().any(is_strict));
        }
        permissions
            .iter()
            .filter(|it| !self.caller.is_granted(it.operation, it.resource()))
            .try_for_each(|it| self.refuse(self.caller.lacks(it.clone()), is_strict(it)))
    }

    pub(super) fn drop_responses(&self) {
        // Outside of the lock: it runs code of the handler.
        let responses = self.responses.locked().take();
        drop(responses);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.get().is_some()
    }

    /// Ready once the call must end. It checks the credentials itself, since timers miss a jump of the clock or a freeze.
    pub(super) fn poll_ended(&self, cx: &Context<'_>) -> Poll<Denied> {
        let now_ms = clock::now_ms();
        if self.caller.check(now_ms).is_err() {
            self.review(now_ms);
        }
        self.waker.register(cx.waker());
        self.ended.get().cloned().map_or(Poll::Pending, Poll::Ready)
    }
}
