//! Credentials that hold for a whole connection. A login is admitted and watched like a stream, so the same code limits, audits and
//! ends it.

use std::{future::poll_fn, sync::Arc};

use http::{Extensions, Request, Uri};
use kelda_telemetry::clock;
use kelda_tls::ClientCertificate;
use kelda_types::access::Principal;

use super::{
    Authenticator, Denied, Mode, Rule,
    admission::Admission,
    call::Call,
    caller::{Caller, Credentials},
    scram,
};
use crate::Client;

/// See the module.
#[derive(Clone)]
pub struct Login {
    call: Arc<Call>,
    /// The caller of the connection's requests.
    caller: Arc<Caller>,
}

/// The credentials with which a client logs in. Not `Debug`: it may hold a secret.
#[derive(Clone)]
pub enum Offer {
    /// Only the certificate of its connection, if there is one.
    Certificate(Option<Arc<ClientCertificate>>),
    /// A token or a JWT.
    Secret(String),
    /// The proof that it has a token.
    Scram(Arc<scram::Proof>),
    /// A message that breaks this rule. It counts as a failed attempt.
    Malformed(&'static str),
}

/// Among the extensions of a request, this takes the place of its header and its certificate.
#[derive(Clone)]
pub(super) enum Presented {
    Offer(Offer),
    Known(Arc<Caller>),
}

impl Presented {
    pub(super) fn caller(&self, authenticator: &Arc<Authenticator>, now_ms: i64) -> Arc<Caller> {
        let offer = match self {
            Self::Offer(offer) => offer,
            Self::Known(caller) => return Arc::clone(caller),
        };
        let stranger = Caller::anonymous(authenticator);
        Arc::new(match offer {
            Offer::Certificate(it) => Caller::identify(authenticator, None, it.as_ref(), now_ms),
            Offer::Secret(secret) => stranger.with_secret(secret.clone(), now_ms),
            Offer::Scram(proof) => stranger.with_scram(proof),
            Offer::Malformed(rule) => stranger.refused(Denied::Invalid(rule)),
        })
    }
}

impl Authenticator {
    /// Whether a connection with this certificate, or without one, would be served now without further credentials.
    pub fn serves(self: &Arc<Self>, certificate: Option<&Arc<ClientCertificate>>) -> bool {
        let now_ms = clock::now_ms();
        self.mode() != Mode::Enforce
            || Caller::identify(self, None, certificate, now_ms)
                .check(now_ms)
                .is_ok()
    }

    /// Waits a moment if the tokens and grants are too old to be used.
    ///
    /// # Errors
    /// If they stay so, and refusals are enforced.
    pub async fn ready(&self) -> Result<(), Denied> {
        let is_ready = self.mode() != Mode::Enforce || !self.is_stale() || self.catch_up().await;
        is_ready.then_some(()).ok_or(Denied::BEHIND)
    }

    /// Checks the credentials of a connection. `path` names the method for the audit log.
    ///
    /// # Errors
    /// The refusal, which is counted and audited already. There is none with `--auth report`.
    pub async fn log_in(
        self: &Arc<Self>,
        client: &Arc<Client>,
        path: Uri,
        offer: Offer,
    ) -> Result<Login, Denied> {
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = path;
        head.extensions.insert(Arc::clone(client));
        head.extensions.insert(Presented::Offer(offer));
        let admission = Admission::begin(self, Rule::Revocable, &head)
            .wait(&head)
            .await;
        let call = admission.finish(&mut Request::from_parts(head, ()))?;
        let caller = match (&call.caller.credentials, call.caller.check(clock::now_ms())) {
            // With `--auth report`, each request would ask the catalog's leader for that token again.
            (Credentials::UnknownToken, Err(denied)) => {
                Arc::new(Caller::anonymous(self).refused(denied))
            }
            _ => Arc::clone(&call.caller),
        };
        Ok(Login { call, caller })
    }
}

impl Login {
    /// Gives a request these credentials. The stack checks that they still hold.
    pub fn sign(&self, request: &mut Extensions) {
        request.insert(Presented::Known(Arc::clone(&self.caller)));
    }

    /// The caller, who may be `anonymous`; `None` if only `--auth report` has let it in.
    pub fn principal(&self) -> Option<&Principal> {
        self.call
            .was_authenticated
            .then_some(&self.caller.identity.principal)
    }

    /// When the credentials expire, if they do and have held at the login.
    pub fn expire_time_ms(&self) -> Option<i64> {
        self.caller
            .expire_time_ms
            .filter(|_| self.call.was_authenticated)
    }

    /// The ServerSignature for the proof that was offered.
    ///
    /// # Errors
    /// If that fitted no token, and only `--auth report` has let the caller in.
    pub fn scram_signature(&self, proof: &scram::Proof) -> Result<Vec<u8>, Denied> {
        let Some(keys) = self.caller.scram_keys() else {
            self.caller.check(clock::now_ms())?;
            return Err(Denied::Missing);
        };
        Ok(proof.server_signature(keys))
    }

    /// Waits until the credentials no longer hold. Only one task may wait.
    pub async fn ended(&self) -> Denied {
        poll_fn(|cx| self.call.poll_ended(cx)).await
    }
}
