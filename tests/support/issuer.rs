//! An OIDC issuer on loopback that signs any claims, and fails on demand. `tests/outside/oidc` runs a real one.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    task::JoinHandle,
};
use tokio_rustls::TlsAcceptor;

pub const AUDIENCE: &str = "kelda";
/// Where the API server of Kubernetes has them too.
const KEYS_PATH: &str = "/openid/v1/jwks";

pub struct Issuer {
    state: Shared,
    server: JoinHandle<()>,
}

#[derive(Clone)]
struct Shared(Arc<Mutex<State>>);

struct State {
    url: String,
    key: EcdsaKeyPair,
    key_set: String,
    is_down: bool,
    requests: Vec<String>,
}

/// The time as claims have it.
pub fn now_s() -> i64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed();
    elapsed.expect("it is after 1970").as_secs() as i64
}

impl Issuer {
    pub async fn start() -> Self {
        Self::start_with(None).await
    }

    pub async fn start_with(tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let key = new_key();
        let state = Shared(Arc::new(Mutex::new(State {
            url: format!("{scheme}://{address}"),
            key_set: json!({"keys": [jwk(&key)]}).to_string(),
            key,
            is_down: false,
            requests: Vec::new(),
        })));
        let shared = state.clone();
        let server = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (shared, tls) = (shared.clone(), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => shared.answer(tls.accept(socket).await?).await,
                        None => shared.answer(socket).await,
                    }
                });
            }
        });
        Self { state, server }
    }

    pub fn url(&self) -> String {
        self.state.lock().url.clone()
    }

    /// Claims that are valid for an hour.
    pub fn claims(&self, subject: &str) -> Value {
        let now = now_s();
        json!({"iss": self.url(), "aud": AUDIENCE, "sub": subject, "nbf": now, "exp": now + 3600})
    }

    pub fn token(&self, subject: &str) -> String {
        self.sign(&self.claims(subject))
    }

    pub fn sign(&self, claims: &Value) -> String {
        self.sign_as("ES256", claims)
    }

    /// With `none` there is no signature, and with `HS256` the public key is the secret. Other names only change the header.
    pub fn sign_as(&self, algorithm: &str, claims: &Value) -> String {
        self.sign_with_header(&json!({"alg": algorithm, "kid": self.jwk()["kid"]}), claims)
    }

    pub fn sign_with_header(&self, header: &Value, claims: &Value) -> String {
        signed(&self.state.lock().key, header, claims)
    }

    /// A forgery that names the issuer's key, and brings its own along.
    pub fn sign_with_other_key(&self, claims: &Value) -> String {
        let key = new_key();
        let header = json!({"alg": "ES256", "kid": self.jwk()["kid"], "jwk": jwk(&key)});
        signed(&key, &header, claims)
    }

    /// The public half of the key that signs.
    pub fn jwk(&self) -> Value {
        jwk(&self.state.lock().key)
    }

    /// Signs with a new key, and withdraws all others.
    pub fn rotate(&self) {
        self.rotate_keeping(&[]);
    }

    pub fn rotate_keeping(&self, others: &[Value]) {
        self.state.lock().key = new_key();
        let keys = [others, &[self.jwk()]].concat();
        self.publish(json!({"keys": keys}).to_string());
    }

    /// Serves any text as the key set.
    pub fn publish(&self, key_set: String) {
        self.state.lock().key_set = key_set;
    }

    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// The heads of all requests so far.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().requests.clone()
    }

    /// How many times the key set was asked for.
    pub fn fetches(&self) -> usize {
        let requests = self.requests();
        requests.iter().filter(|it| it.contains(KEYS_PATH)).count()
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder panics")
    }

    async fn answer(&self, socket: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let (mut socket, mut head) = (BufReader::new(socket), String::new());
        while socket.read_line(&mut head).await? > "\r\n".len() {}
        let response = self.lock().response(head);
        socket.write_all(response.as_bytes()).await?;
        socket.shutdown().await
    }
}

impl State {
    fn response(&mut self, head: String) -> String {
        let discovery = json!({"issuer": self.url, "jwks_uri": format!("{}{KEYS_PATH}", self.url)});
        let (status, body) = match head.split(' ').nth(1) {
            _ if self.is_down => ("503 Service Unavailable", r#"{"keys": []}"#.to_owned()),
            Some("/.well-known/openid-configuration") => ("200 OK", discovery.to_string()),
            Some(KEYS_PATH) => ("200 OK", self.key_set.clone()),
            _ => ("404 Not Found", String::new()),
        };
        self.requests.push(head);
        let length = body.len();
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
    }
}

fn new_key() -> EcdsaKeyPair {
    let (scheme, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let document = EcdsaKeyPair::generate_pkcs8(scheme, &random).expect("a key is made");
    EcdsaKeyPair::from_pkcs8(scheme, document.as_ref(), &random).expect("it is read")
}

fn jwk(key: &EcdsaKeyPair) -> Value {
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let [id, x, y] = [&x[..9], x, y].map(|it| URL_SAFE_NO_PAD.encode(it));
    json!({"kty": "EC", "crv": "P-256", "kid": id, "x": x, "y": y})
}

fn signed(key: &EcdsaKeyPair, header: &Value, claims: &Value) -> String {
    let parts = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string()));
    let message = parts.join(".");
    let signature = match header["alg"].as_str() {
        Some("none") => String::new(),
        Some("HS256") => {
            let secret = hmac::Key::new(hmac::HMAC_SHA256, key.public_key().as_ref());
            URL_SAFE_NO_PAD.encode(hmac::sign(&secret, message.as_bytes()))
        }
        _ => {
            let signature = key.sign(&SystemRandom::new(), message.as_bytes());
            URL_SAFE_NO_PAD.encode(signature.expect("it is signed"))
        }
    };
    format!("{message}.{signature}")
}
