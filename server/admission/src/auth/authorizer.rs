//! What a handler asks about its caller.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures::FutureExt as _;
use http::Extensions;
use kelda_types::{
    access::{Identity, Operation, Principal, Resource},
    lock::Locked as _,
};

use super::{
    Denied, Mode,
    call::{Call, protects_audit},
    caller::Credentials,
};

/// Checks the permissions of one call. A clone costs one reference.
#[derive(Clone)]
pub struct Authorizer(Policy);

#[derive(Clone)]
enum Policy {
    AllowAll,
    DenyAll,
    Check(Arc<Call>),
}

impl Authorizer {
    /// That of the request with these extensions. It denies everything if the layer has not authenticated the request.
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or(Self(Policy::DenyAll))
    }

    /// One that allows everything: for the node's own work, and for `--auth off`.
    pub fn unrestricted() -> Self {
        Self(Policy::AllowAll)
    }

    pub(super) fn checking(call: Arc<Call>) -> Self {
        Self(Policy::Check(call))
    }

    pub(super) fn call(&self) -> Option<&Arc<Call>> {
        match &self.0 {
            Policy::Check(call) => Some(call),
            Policy::AllowAll | Policy::DenyAll => None,
        }
    }

    /// Demands a permission. A stream or a read ends when it loses the permission later.
    ///
    /// # Errors
    /// The refusal, which is audited already. With `--auth report` it is returned only for `AuthService` and the audit log.
    pub async fn require(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        let call = match &self.0 {
            Policy::AllowAll => return Ok(()),
            Policy::DenyAll => return Err(Denied::Missing),
            Policy::Check(call) => call,
        };
        if let Err(denied) = call.acquire(operation, resource) {
            // Boxed, so that it does not make every call larger.
            reconsider(call, denied, operation, resource)
                .boxed()
                .await?;
        }
        call.was_allowed.store(true, Relaxed);
        Ok(())
    }

    /// Demands credentials, for a call that needs no grant. A grant to `anonymous` opens only what it names, so a caller without
    /// credentials needs describe on the cluster, or on all that it has `asked` about.
    ///
    /// # Errors
    /// As [`Authorizer::require`].
    pub async fn require_identity(&self, asked: &[Resource<'_>]) -> Result<(), Denied> {
        let is_granted = |it: &Resource<'_>| self.allows(Operation::Describe, *it);
        if self.identity().is_some() || (!asked.is_empty() && asked.iter().all(is_granted)) {
            return Ok(());
        }
        self.require(Operation::Describe, Resource::Cluster).await
    }

    /// Whether [`Authorizer::require`] would pass, for filters. It audits and remembers nothing. Credentials that lapse
    /// during the call do not change it: the call must end with their error, and not with half a list.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        match &self.0 {
            Policy::AllowAll => true,
            Policy::DenyAll => false,
            Policy::Check(call) if call.is_enforced || protects_audit(operation, resource) => {
                call.caller.is_granted(operation, resource) && call.was_authenticated
            }
            Policy::Check(_) => true,
        }
    }

    /// Whether it checks anything.
    pub fn is_restricted(&self) -> bool {
        !matches!(self.0, Policy::AllowAll)
    }

    /// The mode of the node.
    pub fn mode(&self) -> Mode {
        match &self.0 {
            Policy::AllowAll => Mode::Off,
            Policy::DenyAll => Mode::Enforce,
            Policy::Check(call) => call.caller.authenticator.mode(),
        }
    }

    /// The caller with its groups; `None` if it is anonymous, or authentication is off.
    pub fn identity(&self) -> Option<&Identity> {
        self.call()?.caller.identified()
    }

    /// As [`Authorizer::identity`], without the groups.
    pub fn principal(&self) -> Option<&Principal> {
        self.identity().map(|it| &it.principal)
    }

    /// When the caller's credentials expire, if they do.
    pub fn expire_time_ms(&self) -> Option<i64> {
        self.call()?.caller.expire_time_ms
    }

    /// Whether the issuer has left the groups out of the caller's JWT.
    pub fn has_omitted_groups(&self) -> bool {
        self.call().is_some_and(|it| it.caller.has_omitted_groups)
    }

    /// Id of the caller's token, if it has one.
    pub fn token_id(&self) -> Option<String> {
        self.call()?.caller.token_id()
    }

    /// Ids of the caller's certificate and its intermediate CAs, if its principal comes from them.
    pub fn certificate_ids(&self) -> Vec<String> {
        match self.call().map(|it| &it.caller.credentials) {
            Some(Credentials::Certificate(it)) => it.ids(),
            _ => Vec::new(),
        }
    }

    /// Time since this node last knew that its tokens and grants were current.
    pub fn grants_age(&self) -> Duration {
        self.call().map_or(Duration::ZERO, |it| {
            it.caller.authenticator.source.freshness().age
        })
    }

    /// Whether the layer has ended the call because it lost its right.
    pub fn has_ended(&self) -> bool {
        self.call().is_some_and(|it| it.has_ended())
    }

    /// Says what an administrative call does, for the audit log. The text must hold no secret and no record.
    pub fn audit_detail(&self, detail: impl FnOnce() -> String) {
        if let Some(call) = self.call() {
            *call.detail.locked() = detail();
        }
    }
}

/// Catches up before it refuses: another node may have acknowledged the grant a moment ago.
async fn reconsider(
    call: &Call,
    denied: Denied,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<(), Denied> {
    let protects_audit = protects_audit(operation, resource);
    let lacks_grant = matches!(denied, Denied::Permission { .. } | Denied::Missing);
    if !lacks_grant || !(call.is_enforced || protects_audit) {
        return call.refuse(denied, protects_audit);
    }
    // A request of Kafka goes on after a refusal, and may name thousands of topics. So the second refusal ends the catch-ups.
    let is_current = match call.was_current.get() {
        Some(was_current) => *was_current,
        None => call.caller.authenticator.catch_up().await,
    };
    let acquired = call.acquire(operation, resource);
    if acquired.is_err() && call.was_refused() {
        call.was_current.get_or_init(|| is_current);
    }
    match acquired {
        Ok(()) => Ok(()),
        // Clients take a missing grant as final, and another node may know better.
        Err(Denied::Permission { .. }) if !is_current => {
            call.refuse(Denied::BEHIND, protects_audit)
        }
        Err(denied) => call.refuse(denied, protects_audit),
    }
}

impl fmt::Debug for Authorizer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Authorizer")
            .field(&self.principal())
            .finish()
    }
}
