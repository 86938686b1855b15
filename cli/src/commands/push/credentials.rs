//! The keys that sign a request, and the headers that the operator gives to each.

use std::{
    env,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{HeaderMap, HeaderName, HeaderValue};
use kelda_server::config::text::clean;
use sha2::Sha256;

use super::{
    HEADERS_VARIABLE, SECRET_VARIABLE,
    headers::{self, is_credential},
    parse::{self, SECRET_PREFIX},
};
use crate::{failure::Failure, files, output::write_stderr};

/// The files are read again after this time.
const RELOAD_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Signature and authentication")]
pub(super) struct CredentialOptions {
    /// Sign with each secret (whsec_...) in this file; the variable KELDA_WEBHOOK_SECRET takes the secrets themselves
    ///
    /// `kelda secrets webhook FILE` makes one. A changed file takes effect within seconds.
    #[arg(long, value_name = "FILE")]
    pub(super) secret_file: Option<PathBuf>,
    /// Send the headers in this file, one 'Name: value' on each line; the variable KELDA_WEBHOOK_HEADERS takes the lines themselves
    ///
    /// It is the place for Authorization and API keys. A changed file takes effect within seconds.
    #[arg(long, value_name = "FILE")]
    pub(super) header_file: Option<PathBuf>,
    /// Send this header, such as X-Source=shop or 'X-Source: shop'; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE")]
    pub(super) headers: Vec<String>,
}

#[derive(Default)]
pub(super) struct Credentials {
    pub(super) keys: Vec<Vec<u8>>,
    pub(super) headers: HeaderMap,
}

/// The credentials, as their files change.
pub(super) struct Reloaded {
    options: CredentialOptions,
    last: Mutex<Loaded>,
}

struct Loaded {
    credentials: Arc<Credentials>,
    at: Instant,
    is_stale: bool,
}

impl CredentialOptions {
    pub(super) fn load(&self) -> Result<Credentials, Failure> {
        let mut credentials = Credentials::default();
        if let Some((source, text)) = read(self.secret_file.as_ref(), SECRET_VARIABLE)? {
            let keys = parse::keys(clean(&text));
            credentials.keys = keys.map_err(|it| Failure::usage(it).context(source))?;
        }
        let mut add = |line: &str, source: &str, is_secret: bool| {
            let (name, mut value) =
                header(line).map_err(|it| Failure::usage(it).context(source))?;
            value.set_sensitive(is_secret || is_credential(&name));
            credentials.headers.insert(name, value);
            Ok::<(), Failure>(())
        };
        for line in &self.headers {
            add(line, "--header", false)?;
        }
        if let Some((source, text)) = read(self.header_file.as_ref(), HEADERS_VARIABLE)? {
            let lines = Vec::from_iter(clean(&text).lines().filter(|it| !it.trim().is_empty()));
            if !(1..=headers::COUNT_MAX).contains(&lines.len()) {
                let message = format!(
                    "expected 1 to {} headers, one on each line",
                    headers::COUNT_MAX
                );
                return Err(Failure::usage(message).context(source));
            }
            for line in lines {
                add(line, &source, true)?;
            }
        }
        Ok(credentials)
    }

    pub(super) fn has_credential_in_flag(&self) -> bool {
        let mut headers = self.headers.iter().filter_map(|it| header(it).ok());
        headers.any(|(name, _)| is_credential(&name))
    }
}

impl Credentials {
    /// The value of `webhook-signature`. None without a secret.
    pub(super) fn signature(&self, id: &str, timestamp: i64, body: &[u8]) -> Option<String> {
        let sign = |key: &Vec<u8>| {
            let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes any key");
            mac.update(format!("{id}.{timestamp}.").as_bytes());
            mac.update(body);
            format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
        };
        (!self.keys.is_empty()).then(|| Vec::from_iter(self.keys.iter().map(sign)).join(" "))
    }

    /// The values of the secret headers, each also without a scheme such as `Bearer`.
    pub(super) fn secret_values(&self) -> impl Iterator<Item = &str> {
        let values = self.headers.values().filter(|it| it.is_sensitive());
        let texts = values.filter_map(|it| it.to_str().ok());
        texts.flat_map(|it| [it, it.rsplit(' ').next().unwrap_or(it)])
    }
}

impl Reloaded {
    pub(super) fn new(options: CredentialOptions) -> Result<Self, Failure> {
        let last = Mutex::new(Loaded {
            credentials: Arc::new(options.load()?),
            at: Instant::now(),
            is_stale: false,
        });
        Ok(Self { options, last })
    }

    /// A file that is missing or half written changes nothing.
    pub(super) fn get(&self) -> Arc<Credentials> {
        let mut last = self.last.lock().expect("no holder panics");
        if last.at.elapsed() >= RELOAD_PAUSE {
            last.at = Instant::now();
            match self.options.load() {
                Ok(loaded) => (last.credentials, last.is_stale) = (Arc::new(loaded), false),
                Err(_) if last.is_stale => {}
                Err(failure) => {
                    last.is_stale = true;
                    write_stderr(&format!(
                        "warning: the earlier secrets and headers stay in use: {failure}"
                    ));
                }
            }
        }
        Arc::clone(&last.credentials)
    }
}

/// The text of the file, otherwise of the variable, behind the name of its source.
fn read(file: Option<&PathBuf>, variable: &str) -> Result<Option<(String, String)>, Failure> {
    let Some(file) = file else {
        // A blank variable is passed on and refused. It must not turn the signature off.
        let text = env::var_os(variable).map(|it| it.to_string_lossy().into_owned());
        return Ok(text.map(|it| (variable.to_owned(), it)));
    };
    let name = file.display().to_string();
    if !file.exists() && (name.starts_with(SECRET_PREFIX) || name.contains(": ")) {
        // Any other error would repeat it.
        return Err(Failure::usage(format!(
            "a flag for a file has a secret: save that in a file and give its name, or set {variable}"
        )));
    }
    Ok(Some((name, files::read(file)?)))
}

/// Reads `Name: value`, or `name=value` as `produce` takes it. No error quotes the value.
fn header(line: &str) -> Result<(HeaderName, HeaderValue), String> {
    let (name, value) = line.split_once([':', '=']).ok_or("expected Name: value")?;
    let name = headers::name(name.trim())?;
    let value = headers::value(value.trim().as_bytes());
    let value = value.ok_or_else(|| format!("the value of {name} must be printable ASCII"))?;
    Ok((name, value))
}
