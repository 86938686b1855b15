//! Decides whether a request goes on to its handler. Known callers pass at once. Others may wait for the catalog or an issuer.

use std::{sync::Arc, time::Duration};

use http::{Request, header::AUTHORIZATION, request::Parts};
use kelda_telemetry::clock;
use tokio::time::{Instant, sleep};

use super::{
    Authenticator, Authorizer, Denied,
    call::{Call, is_enforced},
    caller::{Caller, Credentials},
    freshness::Standing,
    login::Presented,
    rules::Rule,
};
use crate::{Client, Kind, Pool, observe::SpanPrincipal};

/// Places for requests that wait, and for those of addresses with too many failures.
const WAITING_MAX: usize = 4096;
const SUSPECTS_MAX: usize = 256;
/// A request takes a place for each so many bytes of its head, so the places also bound the memory.
const PLACE_BYTES: usize = 16 << 10;
/// What HTTP/2 counts for a header beside its name and value.
const HEADER_OVERHEAD_BYTES: usize = 32;
/// How long a new JWT from such an address waits. With their number, this bounds the signatures that they get verified.
const SUSPECT_DELAY: Duration = Duration::from_millis(200);

/// Bounds the requests that wait here: they have no permit of `shed` yet.
pub(super) struct Waiting {
    ordinary: Arc<Pool>,
    suspects: Arc<Pool>,
}

/// A request whose credentials were looked up.
pub(super) struct Admission {
    caller: Arc<Caller>,
    client: Arc<Client>,
    rule: Rule,
    verdict: Result<(), Denied>,
    needs_catch_up: bool,
}

impl Waiting {
    pub(super) fn new() -> Self {
        Self {
            ordinary: Pool::new(Kind::Authentications, WAITING_MAX),
            suspects: Pool::new(Kind::Authentications, SUSPECTS_MAX),
        }
    }
}

impl Admission {
    pub(super) fn begin(authenticator: &Arc<Authenticator>, rule: Rule, head: &Parts) -> Self {
        let (client, now_ms) = (Client::of(&head.extensions), clock::now_ms());
        let (caller, verdict) = match head.extensions.get::<Presented>() {
            Some(presented) => {
                let caller = presented.caller(authenticator, now_ms);
                let verdict = caller.check(now_ms);
                (caller, verdict)
            }
            None => look_up(authenticator, &client, head, now_ms),
        };
        let needs_catch_up = match caller.credentials {
            Credentials::UnknownToken => true,
            Credentials::Refused(_) => false,
            // A report must not slow the calls down that it is about.
            _ if !is_enforced(&caller, &head.uri) => false,
            Credentials::None if verdict.is_err() => true,
            _ => {
                matches!(rule, Rule::Filtered | Rule::AuditedRead)
                    || caller.standing(now_ms) != Standing::Fresh
            }
        };
        Self {
            caller,
            client,
            rule,
            verdict,
            needs_catch_up,
        }
    }

    /// Whether [`Admission::wait`] could change the outcome.
    pub(super) fn must_wait(&self) -> bool {
        self.needs_catch_up || matches!(self.caller.credentials, Credentials::UnverifiedJwt(_))
    }

    /// Asks the catalog's leader or the verifier, if need be. An address over its limit is asked for too: it may have valid callers.
    pub(super) async fn wait(self, head: &Parts) -> Self {
        if !self.must_wait() {
            return self;
        }
        let authenticator = &Arc::clone(&self.caller.authenticator);
        let is_exhausted = |site| authenticator.failures.is_exhausted(site, Instant::now());
        let is_suspect = self.verdict.is_err() && self.client.site().is_some_and(is_exhausted);
        let (pool, full) = match is_suspect {
            true => (&authenticator.waiting.suspects, Denied::TooManyFailures),
            false => (
                &authenticator.waiting.ordinary,
                Denied::Unavailable("too many calls wait for that"),
            ),
        };
        let Ok(_places) = pool.take(&self.client, places(head)) else {
            return match self.verdict {
                Ok(()) | Err(Denied::Missing) => self,
                Err(_) => self.with(Caller::anonymous(authenticator).refused(full)),
            };
        };
        let is_behind = self.needs_catch_up && !authenticator.catch_up().await;
        let next = Self::begin(authenticator, self.rule, head);
        let caller = match (&next.caller.credentials, &authenticator.verifier) {
            (Credentials::UnverifiedJwt(jwt), Some(verifier)) => {
                if is_suspect && is_enforced(&next.caller, &head.uri) {
                    sleep(SUSPECT_DELAY).await;
                }
                let verified = verifier.verify(jwt, clock::now_ms()).await;
                Caller::anonymous(authenticator).with_jwt(verified)
            }
            (Credentials::UnknownToken, _) if is_behind => {
                Caller::anonymous(authenticator).refused(Denied::BEHIND)
            }
            _ => return next,
        };
        next.with(caller)
    }

    fn with(self, caller: Caller) -> Self {
        Self {
            verdict: caller.check(clock::now_ms()),
            caller: Arc::new(caller),
            ..self
        }
    }

    /// For a public page, which refuses nobody, but may show more to some.
    pub(super) fn into_filter(self, head: &Parts) -> Authorizer {
        Authorizer::checking(Arc::new(Call::new(
            self.caller,
            self.client,
            self.rule,
            head.uri.clone(),
            self.verdict.is_ok(),
        )))
    }

    /// Refuses the request, or replaces its credentials with an [`Authorizer`].
    pub(super) fn finish<B>(self, request: &mut Request<B>) -> Result<Arc<Call>, Denied> {
        request.headers_mut().remove(AUTHORIZATION);
        if let Some(identity) = self.caller.identified() {
            SpanPrincipal::set(request.extensions(), &identity.principal);
        }
        let call = Arc::new(Call::new(
            self.caller,
            self.client,
            self.rule,
            request.uri().clone(),
            self.verdict.is_ok(),
        ));
        if let Err(denied) = self.verdict {
            call.refuse(limited(&call, denied), false)?;
        }
        if self.rule.is_revocable() {
            call.client.auth.watch(&call);
        }
        if let Some(client) = call.caller.client(&call.client) {
            client.take_over(request.extensions_mut());
        }
        request
            .extensions_mut()
            .insert(Authorizer::checking(Arc::clone(&call)));
        Ok(call)
    }
}

/// The caller of a request that brings its own credentials, and whether they hold.
fn look_up(
    authenticator: &Arc<Authenticator>,
    client: &Client,
    head: &Parts,
    now_ms: i64,
) -> (Arc<Caller>, Result<(), Denied>) {
    let mut headers = head.headers.get_all(AUTHORIZATION).iter();
    let header = match (headers.next(), headers.next()) {
        (first, None) => first.map(|it| it.as_bytes()),
        // Malformed: a proxy in front may have gone by the other one.
        _ => Some(&[][..]),
    };
    let cached = client
        .auth
        .caller(header)
        .filter(|it| it.check(now_ms).is_ok());
    cached.map(|it| (it, Ok(()))).unwrap_or_else(|| {
        let certificate = head.extensions.get();
        let caller = Arc::new(Caller::identify(authenticator, header, certificate, now_ms));
        let verdict = caller.check(now_ms);
        if verdict.is_ok() {
            client.auth.remember(header, &caller);
        }
        (caller, verdict)
    })
}

fn places(head: &Parts) -> usize {
    let headers = head.headers.iter();
    let headers =
        headers.map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES);
    let host = head.uri.authority().map_or(0, |it| it.as_str().len());
    let path = head.uri.path_and_query().map_or(0, |it| it.as_str().len());
    let bytes = head.method.as_str().len() + host + path + headers.sum::<usize>();
    bytes.div_ceil(PLACE_BYTES)
}

/// Only guesses count as failures. A client with expired or revoked credentials must hear that, or it would not renew them.
fn limited(call: &Call, denied: Denied) -> Denied {
    let is_guess = matches!(denied, Denied::Invalid(_)) && call.caller.identified().is_none();
    let failures = &call.caller.authenticator.failures;
    match call.client.site() {
        Some(site) if is_guess && call.is_enforced && !failures.count(site, Instant::now()) => {
            Denied::TooManyFailures
        }
        _ => denied,
    }
}

#[cfg(test)]
mod tests {
    use kelda_jwt::Verifier;
    use kelda_telemetry::Metrics;

    use super::*;
    use crate::auth::{AuthConfig, Mode};

    fn authenticator() -> Arc<Authenticator> {
        let config = AuthConfig {
            mode: Mode::Enforce,
            stale_timeout: Duration::from_secs(60),
            failures_per_minute: 0,
        };
        let verifier = Verifier::new(&kelda_jwt::Config::default()).unwrap();
        Authenticator::new(config, Some(verifier), &Metrics::new("1"))
    }

    fn head(token_bytes: usize, header_bytes: usize, query_bytes: usize) -> Parts {
        let request = Request::get(format!("/?{}", "a".repeat(query_bytes)))
            .header(AUTHORIZATION, format!("Bearer {}", "a".repeat(token_bytes)))
            .header("cookie", "a".repeat(header_bytes));
        request.body(()).unwrap().into_parts().0
    }

    #[tokio::test]
    async fn a_waiting_request_takes_places_by_the_size_of_its_head() {
        let authenticator = authenticator();
        let pool = &authenticator.waiting.ordinary;
        let _others = pool.take(&Arc::default(), WAITING_MAX - 2).unwrap();
        for (head, has_room) in [
            (head(100, 0, 0), true),
            (head(30 << 10, 0, 0), true),
            (head(30 << 10, 4 << 10, 0), false),
            (head(100, 0, 40 << 10), false),
        ] {
            let admission = Admission::begin(&authenticator, Rule::Write, &head);
            let verdict = admission.wait(&head).await.verdict;
            let is_full = matches!(verdict, Err(Denied::Unavailable(_)));
            assert_eq!(is_full, !has_room, "{verdict:?}");
        }
    }

    #[tokio::test]
    async fn an_oversized_jwt_is_refused_before_it_waits() {
        let authenticator = authenticator();
        let begin = |bytes| Admission::begin(&authenticator, Rule::Filtered, &head(bytes, 0, 0));
        assert!(begin(32 << 10).must_wait());
        let oversized = begin((32 << 10) + 1);
        assert!(!oversized.must_wait());
        assert!(matches!(oversized.verdict, Err(Denied::Invalid(it)) if it.contains("too large")));
    }
}
