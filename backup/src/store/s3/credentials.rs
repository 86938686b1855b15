//! Gets temporary keys from their source, and keeps them until shortly before they expire.

use std::{
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use chrono::Utc;
use http::{HeaderValue, Method, Request, header};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use tokio::time::Instant;

use super::{
    fault::{Fault, Kind},
    identity::{Role, Source, Token},
    request::{form, request, sha256, sign},
    retry::Attempt,
    transport::Transport,
    xml::{self, Issued},
};

/// Keys are renewed so long before their end, or after half of a short life.
const MARGIN: Duration = Duration::from_secs(300);
/// Stands in for a missing or a longer one.
const LIFETIME_MAX: Duration = Duration::from_secs(12 * 3600);
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

pub(super) struct Credentials {
    source: Source,
    cached: Mutex<Option<Keys>>,
}

#[derive(Clone)]
pub(super) struct Keys {
    pub(super) credential: Arc<AwsCredential>,
    /// Whether this attempt has fetched them.
    is_fresh: bool,
    renewal: Instant,
    expiry: Instant,
}

/// One attempt to get keys.
struct Fetch<'a> {
    transport: &'a Transport,
    attempt: &'a Attempt,
}

impl Credentials {
    pub(super) fn new(source: Source) -> Self {
        let cached = Mutex::default();
        Self { source, cached }
    }

    /// Parallel requests may each fetch keys: behind a lock, one silent fetch would hold up its own repeats.
    pub(super) async fn get(
        &self,
        transport: &Transport,
        attempt: &Attempt,
    ) -> Result<Keys, Fault> {
        let (cached, now) = (self.cached().clone(), Instant::now());
        if let Some(keys) = cached.clone().filter(|it| now < it.renewal) {
            return Ok(keys);
        }
        match (Fetch { transport, attempt }).keys(&self.source).await {
            Ok((credential, lifetime)) => {
                let keys = Keys {
                    credential,
                    is_fresh: false,
                    renewal: now + lifetime - MARGIN.min(lifetime / 2),
                    expiry: now + lifetime,
                };
                *self.cached() = Some(keys.clone());
                Ok(Keys {
                    is_fresh: true,
                    ..keys
                })
            }
            Err(fault) => cached.filter(|it| now < it.expiry).ok_or_else(|| Fault {
                // Its "not found" is not about an object.
                kind: if fault.kind == Kind::Passing {
                    Kind::Passing
                } else {
                    Kind::Unsent
                },
                text: format!("cannot get credentials: {fault}"),
                ..fault
            }),
        }
    }

    /// Makes a refusal of these keys a passing fault, if new ones may help.
    pub(super) fn judge(&self, keys: &Keys, mut fault: Fault) -> Fault {
        let is_stale =
            fault.kind == Kind::ExpiredKeys || (fault.kind == Kind::UnknownKeys && !keys.is_fresh);
        if is_stale && !matches!(self.source, Source::Keys(_)) {
            self.cached()
                .take_if(|it| Arc::ptr_eq(&it.credential, &keys.credential));
            fault.kind = Kind::Passing;
        }
        fault
    }

    fn cached(&self) -> MutexGuard<'_, Option<Keys>> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fetch<'_> {
    /// With their lifetime.
    async fn keys(&self, mut source: &Source) -> Result<(Arc<AwsCredential>, Duration), Fault> {
        let mut roles = Vec::new();
        let mut keys = loop {
            match source {
                Source::Role { role, source: next } => {
                    roles.push(role);
                    source = next;
                }
                Source::Keys(keys) => break (Arc::clone(keys), LIFETIME_MAX),
                Source::WebIdentity { role, token_file } => {
                    break accept(self.web_identity(role, token_file).await?)?;
                }
                Source::Container { url, token } => {
                    break accept(self.container(url, token.as_ref()).await?)?;
                }
                Source::Instance { url, allows_v1 } => {
                    break accept(self.instance(url, *allows_v1).await?)?;
                }
            }
        };
        while let Some(role) = roles.pop() {
            let mut asking = sts_request(role, &[("Action", "AssumeRole")])?;
            let digest = sha256(asking.body());
            sign(
                &mut asking,
                &AwsAuthorizer::new(&keys.0, "sts", &role.region),
                &digest,
            )?;
            keys = accept(xml::session(&self.send(asking).await?))?;
        }
        Ok(keys)
    }

    async fn web_identity(&self, role: &Role, file: &Path) -> Result<Option<Issued>, Fault> {
        let token = read_token(file).await?;
        let fields = [
            ("Action", "AssumeRoleWithWebIdentity"),
            ("WebIdentityToken", token.as_str()),
        ];
        let asking = sts_request(role, &fields)?;
        Ok(xml::session(&self.send(asking).await?))
    }

    async fn container(&self, url: &str, token: Option<&Token>) -> Result<Option<Issued>, Fault> {
        let mut asking = request(Method::GET, url, Bytes::new())?;
        if let Some(token) = token {
            let value = match token {
                Token::Fixed(value) => value.clone(),
                Token::File(path) => token_header(read_token(path).await?.as_bytes())?,
            };
            asking.headers_mut().insert(header::AUTHORIZATION, value);
        }
        Ok(serde_json::from_slice(&self.send(asking).await?).ok())
    }

    async fn instance(&self, url: &str, allows_v1: bool) -> Result<Option<Issued>, Fault> {
        let mut asking = request(
            Method::PUT,
            &format!("{url}/latest/api/token"),
            Bytes::new(),
        )?;
        let seconds = HeaderValue::from_static("600");
        asking
            .headers_mut()
            .insert("x-aws-ec2-metadata-token-ttl-seconds", seconds);
        let token = match self.send(asking).await {
            Err(fault) if allows_v1 && fault.is_refusal() => None,
            token => Some(token_header(&token?)?),
        };
        let get = |role: &str| {
            let url = format!("{url}/latest/meta-data/iam/security-credentials/{role}");
            let mut asking = request(Method::GET, &url, Bytes::new())?;
            if let Some(token) = &token {
                asking
                    .headers_mut()
                    .insert("x-aws-ec2-metadata-token", token.clone());
            }
            Ok::<_, Fault>(asking)
        };
        let role = self.send(get("")?).await?;
        let asking = get(String::from_utf8_lossy(&role).trim())?;
        Ok(serde_json::from_slice(&self.send(asking).await?).ok())
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Bytes, Fault> {
        let server = request.uri().authority().map(ToString::to_string);
        let response = self
            .transport
            .send(request, RESPONSE_BYTES_MAX, self.attempt)
            .await;
        response
            .map(http::Response::into_body)
            .map_err(|fault| Fault {
                text: format!("{}: {fault}", server.unwrap_or_default()),
                ..fault
            })
    }
}

/// The fields go into the body, since servers log URLs.
fn sts_request(role: &Role, more: &[(&str, &str)]) -> Result<Request<Bytes>, Fault> {
    let mut fields = more.to_vec();
    fields.extend(
        role.fields
            .iter()
            .map(|(name, value)| (*name, value.as_str())),
    );
    let mut asking = request(Method::POST, &role.url, form(&fields).into())?;
    let kind = HeaderValue::from_static("application/x-www-form-urlencoded");
    asking.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(asking)
}

async fn read_token(path: &Path) -> Result<String, Fault> {
    match tokio::fs::read_to_string(path).await {
        Ok(token) => Ok(token.trim().to_owned()),
        Err(error) => Err(Fault::new(
            Kind::Unsent,
            format!("cannot read {}: {error}", path.display()),
        )),
    }
}

fn token_header(token: &[u8]) -> Result<HeaderValue, Fault> {
    let header = HeaderValue::from_bytes(token.trim_ascii());
    header.map_err(|_| Fault::new(Kind::Unsent, "the token has a control character"))
}

/// The signer panics on keys that make no header.
fn accept(issued: Option<Issued>) -> Result<(Arc<AwsCredential>, Duration), Fault> {
    let is_printable = |text: &String| !text.contains(char::is_control);
    let issued = issued
        .filter(|it| is_printable(&it.access_key_id) && it.session_token.iter().all(is_printable))
        .ok_or_else(|| Fault::passing("the response has no keys"))?;
    let left = issued
        .expiration
        .map(|it| (it - Utc::now()).to_std().unwrap_or_default());
    let credential = AwsCredential {
        key_id: issued.access_key_id,
        secret_key: issued.secret_access_key,
        token: issued.session_token.filter(|it| !it.is_empty()),
    };
    Ok((
        Arc::new(credential),
        left.unwrap_or(LIFETIME_MAX).min(LIFETIME_MAX),
    ))
}
