//! The credentials of a connection: from SASL, from its certificate, or none. `admission` judges them.
//!
//! Clients give up at SASL_AUTHENTICATION_FAILED, and retry after a closed connection. So only wrong credentials get that code, and
//! a node that cannot tell closes without a response.

mod closing;
mod mechanisms;

use std::{future::pending, mem, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Extensions, Uri};
use kelda_admission::{
    Client,
    auth::{
        Authenticator, Denied, Login, Mode, Offer,
        scram::{self, Hash, Proof},
    },
};
use kelda_kafka::{
    Api, ErrorCode, Response, Secret,
    messages::{
        SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse,
    },
};
use kelda_telemetry::clock::now_ms;
use kelda_tls::ClientCertificate;
use tokio::{sync::watch, time::sleep};

pub(crate) use closing::Closing;
use mechanisms::Challenge;

/// Some clients reconnect at once after a refusal, and the protocol cannot ask them to wait.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);
/// A longer lifetime would overflow a client's timer of 32 bits.
const LIFETIME_MS_MAX: i64 = i32::MAX as i64;
/// A multiple of three, so that its Base64 has no padding.
const NONCE_BYTES: usize = 24;

#[derive(Clone, Copy)]
enum Mechanism {
    Plain,
    OAuthBearer,
    Scram(Hash),
}

const MECHANISMS: [(&str, Mechanism); 4] = [
    ("PLAIN", Mechanism::Plain),
    ("OAUTHBEARER", Mechanism::OAuthBearer),
    ("SCRAM-SHA-256", Mechanism::Scram(Hash::Sha256)),
    ("SCRAM-SHA-512", Mechanism::Scram(Hash::Sha512)),
];

/// See the module.
pub(crate) struct Session {
    authenticator: Option<Arc<Authenticator>>,
    client: Arc<Client>,
    certificate: Option<Arc<ClientCertificate>>,
    step: Step,
    /// After version 0 of the handshake, the messages of SASL come as frames without a header.
    is_bare: bool,
    /// It stays in force during a re-authentication.
    login: watch::Sender<Option<Login>>,
}

#[derive(Default)]
enum Step {
    #[default]
    Idle,
    Chosen(Mechanism),
    Challenged(Hash, Challenge),
}

impl Session {
    pub(crate) fn new(
        authenticator: Option<Arc<Authenticator>>,
        client: Arc<Client>,
        certificate: Option<Arc<ClientCertificate>>,
    ) -> Self {
        Self {
            authenticator,
            client,
            certificate,
            step: Step::Idle,
            is_bare: false,
            login: watch::Sender::new(None),
        }
    }

    /// Whether it has logged in, or need not.
    pub(crate) fn is_authenticated(&self) -> bool {
        let serves = |it: &Arc<Authenticator>| it.serves(self.certificate.as_ref());
        self.has_login() || self.authenticator.as_ref().is_none_or(serves)
    }

    /// Whether the next frame is no request, but a message for [`Session::exchange`].
    pub(crate) fn expects_bare_token(&self) -> bool {
        self.is_bare && self.is_exchanging()
    }

    /// Chooses the mechanism of a login, or of a re-authentication.
    pub(crate) async fn handshake(
        &mut self,
        version: i16,
        request: &SaslHandshakeRequest,
    ) -> Result<Response, Closing> {
        // KafkaJS takes a connection that closes at a later step for a wrong password.
        if let Some(authenticator) = &self.authenticator {
            authenticator.ready().await?;
        }
        // The server of SCRAM must prove that it knows the token, which it does not with `--auth off`.
        let knows_tokens = self.authenticator.is_some();
        let offered = MECHANISMS
            .iter()
            .filter(|(_, it)| knows_tokens || !matches!(it, Mechanism::Scram(_)));
        let mechanisms: Vec<_> = offered
            .clone()
            .map(|(name, _)| (*name).to_owned())
            .collect();
        let response = |error_code| SaslHandshakeResponse {
            error_code,
            mechanisms,
        };
        let closing = match offered.clone().find(|(name, _)| *name == request.mechanism) {
            _ if self.is_exchanging() => Closing::out_of_order(),
            None => Closing::unknown_mechanism(),
            Some((_, mechanism)) => {
                (self.step, self.is_bare) = (Step::Chosen(*mechanism), version == 0);
                return Ok(response(ErrorCode::NONE).into());
            }
        };
        let response = response(closing.failure.code);
        Err(closing.after(response.into()))
    }

    /// Takes the next step, and announces the lifetime of the credentials after the last one.
    pub(crate) async fn authenticate(
        &mut self,
        request: &SaslAuthenticateRequest,
    ) -> Result<Response, Closing> {
        let answer = self.exchange(&request.auth_bytes.0).await;
        let auth_bytes = Secret(answer.map_err(Closing::explained)?);
        let expire_time_ms = self.login.borrow().as_ref().and_then(Login::expire_time_ms);
        let session_lifetime_ms = expire_time_ms
            .filter(|_| !self.is_exchanging())
            .map_or(0, |it| {
                it.saturating_sub(now_ms()).clamp(1, LIFETIME_MS_MAX)
            });
        Ok(Response::from(SaslAuthenticateResponse {
            auth_bytes,
            session_lifetime_ms,
            ..Default::default()
        }))
    }

    /// Answers one message of the chosen mechanism.
    pub(crate) async fn exchange(&mut self, message: &[u8]) -> Result<Bytes, Closing> {
        let message = str::from_utf8(message).unwrap_or_default();
        let secret = match mem::take(&mut self.step) {
            Step::Idle => return Err(Closing::out_of_order()),
            Step::Chosen(Mechanism::Scram(hash)) => return self.challenge(hash, message).await,
            Step::Challenged(hash, challenge) => {
                return self.verify(hash, challenge, message).await;
            }
            Step::Chosen(Mechanism::Plain) => mechanisms::password(message),
            Step::Chosen(Mechanism::OAuthBearer) => mechanisms::bearer_token(message),
        };
        let offer = secret.map_or_else(Offer::Malformed, Offer::Secret);
        self.keep(self.log_in(Api::SaslAuthenticate, offer).await?)?;
        Ok(Bytes::new())
    }

    /// Comes before each request that needs credentials. The first one without SASL logs in by the certificate, or as `anonymous`.
    pub(crate) async fn admit(&mut self, api: Api) -> Result<(), Closing> {
        if self.has_login() {
            return Ok(());
        }
        if self.is_exchanging() {
            return Err(Closing::out_of_order());
        }
        // Otherwise nothing ends the connection, and the stack reports each request.
        if self
            .authenticator
            .as_ref()
            .is_some_and(|it| it.mode() == Mode::Enforce)
        {
            let offer = Offer::Certificate(self.certificate.clone());
            self.keep(self.log_in(api, offer).await?)?;
        }
        Ok(())
    }

    /// Gives a request the credentials of its connection.
    pub(crate) fn sign(&self, request: &mut Extensions) {
        if let Some(login) = &*self.login.borrow() {
            login.sign(request);
        } else if let Some(certificate) = &self.certificate {
            request.insert(Arc::clone(certificate));
        }
    }

    /// Waits until the credentials of the latest login no longer hold.
    pub(crate) fn ended(&self) -> impl Future<Output = Closing> + Send + use<> {
        let mut logins = self.login.subscribe();
        async move {
            loop {
                let login = logins.borrow_and_update().clone();
                let ended = async {
                    match &login {
                        Some(login) => login.ended().await,
                        None => pending().await,
                    }
                };
                // Both only watch.
                tokio::select! {
                    biased;
                    Ok(()) = logins.changed() => {}
                    denied = ended => return denied.into(),
                }
            }
        }
    }

    fn has_login(&self) -> bool {
        self.login.borrow().is_some()
    }

    fn is_exchanging(&self) -> bool {
        !matches!(self.step, Step::Idle)
    }

    async fn challenge(&mut self, hash: Hash, message: &str) -> Result<Bytes, Closing> {
        let mut random = [0; NONCE_BYTES];
        getrandom::fill(&mut random)
            .map_err(|_| Denied::Unavailable("it has no random numbers"))?;
        let challenge = match Challenge::new(message, &random, scram::salt, scram::ITERATIONS.get())
        {
            Ok(challenge) => challenge,
            Err(rule) => return self.refuse(rule).await,
        };
        let answer = challenge.server_first.clone().into();
        self.step = Step::Challenged(hash, challenge);
        Ok(answer)
    }

    async fn verify(
        &mut self,
        hash: Hash,
        challenge: Challenge,
        message: &str,
    ) -> Result<Bytes, Closing> {
        let proof = match challenge.client_final(message) {
            Ok(it) => Arc::new(Proof {
                hash,
                user: it.user,
                auth_message: it.auth_message,
                client_proof: it.client_proof,
            }),
            Err(rule) => return self.refuse(rule).await,
        };
        let offer = Offer::Scram(Arc::clone(&proof));
        let login = self.log_in(Api::SaslAuthenticate, offer).await;
        let login = login.and_then(|it| it.ok_or(Denied::Missing));
        let signed = login.and_then(|it| Ok((it.scram_signature(&proof)?, it)));
        let (signature, login) = signed.map_err(Closing::of_scram)?;
        self.keep(Some(login))?;
        Ok(mechanisms::server_final(&signature).into())
    }

    /// Counts and audits a malformed message of SCRAM. The exchange cannot go on, even with `--auth report`.
    async fn refuse(&self, rule: &'static str) -> Result<Bytes, Closing> {
        self.log_in(Api::SaslAuthenticate, Offer::Malformed(rule))
            .await?;
        Err(Denied::Invalid(rule).into())
    }

    /// There is no login with `--auth off`.
    async fn log_in(&self, api: Api, offer: Offer) -> Result<Option<Login>, Denied> {
        let Some(authenticator) = &self.authenticator else {
            return Ok(None);
        };
        let path = Uri::try_from(format!("/kafka/{api}")).expect("the name has only letters");
        // Boxed, so that it does not make every connection larger.
        let login = Box::pin(authenticator.log_in(&self.client, path, offer)).await;
        if let Err(denied) = &login {
            sleep(denied.retry_delay().unwrap_or(REFUSAL_DELAY)).await;
        }
        login.map(Some)
    }

    /// A connection keeps its principal, as in Kafka: its state is that of one caller.
    fn keep(&mut self, login: Option<Login>) -> Result<(), Closing> {
        let old = self
            .login
            .borrow()
            .as_ref()
            .and_then(Login::principal)
            .cloned();
        let new = login.as_ref().and_then(Login::principal);
        if old.zip(new).is_some_and(|(old, new)| old != *new) {
            return Err(Denied::Invalid("another principal needs a connection of its own").into());
        }
        self.login.send_replace(login);
        Ok(())
    }
}
