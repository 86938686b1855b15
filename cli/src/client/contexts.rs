//! The file of contexts: for each cluster, its addresses, its CA and the user's credentials.

use std::{collections::BTreeMap, env, io::ErrorKind, path::PathBuf};

use kelda_server::config::{self, secrets};
use serde::{Deserialize, Serialize};

use crate::{
    failure::{Exit, Failure},
    files::{self, Content},
    page::host_and_port,
};

/// The name that stands for no context.
pub(crate) const NONE: &str = "none";
const NAME_BYTES_MAX: usize = 128;

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Contexts {
    pub(crate) current: Option<String>,
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// It has no `Debug`, since it may hold a token. A misspelt field is refused, since it could turn TLS off.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Context {
    pub(crate) servers: Vec<String>,
    /// Where a node with these secrets listens if it runs on this machine. It is tried first, and need not exist.
    pub(crate) local_server: Option<String>,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) tls_server_name: Option<String>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) token: Option<String>,
}

impl Contexts {
    /// No file means no contexts.
    pub(crate) fn load() -> Result<Self, Failure> {
        // After `sudo -u`, the home directory may be that of another user.
        let Some(path) = path().filter(|it| it.symlink_metadata().is_ok()) else {
            return Ok(Self::default());
        };
        let broken = |cause: String| {
            let path = path.display();
            Failure::usage(format!(
                "cannot read the contexts in {path}: {cause}: correct or delete the file, or give --server"
            ))
        };
        let text = match secrets::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            text => text.map_err(|error| broken(error.to_string()))?,
        };
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        // The parser's own message may quote a token.
        serde_json::from_str(&text).map_err(|it| {
            broken(format!(
                "line {} is not valid at column {}",
                it.line(),
                it.column()
            ))
        })
    }

    /// Changes the file, unless `change` fails. Commands that run at once take turns.
    pub(crate) fn update<T>(
        change: impl FnOnce(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let path = path().ok_or_else(|| {
            Failure::failed("contexts need a directory: set XDG_CONFIG_HOME or HOME")
        })?;
        let directory = path.with_file_name("");
        files::create_directory(&directory).map_err(|it| files::unwritable(&directory, &it))?;
        let _lock = files::lock(&directory)?;
        let mut contexts = Self::load()?;
        let result = change(&mut contexts)?;
        let text = serde_json::to_string_pretty(&contexts)
            .map_err(|it| files::unwritable(&path, &it.into()))?;
        files::replace(&[Content::secret(path, text + "\n")])?;
        Ok(result)
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            let message = format!("there is no context {name}: see kelda context list");
            let failure = Failure::new(Exit::Usage, message);
            match super::nearest::among(name, self.contexts.keys()) {
                Some(nearest) => failure.did_you_mean(nearest),
                None => failure,
            }
        })
    }
}

impl Context {
    /// Whether the address is one of this context's.
    pub(crate) fn has(&self, server: &str) -> bool {
        let plain = |server: &str| {
            let address = host_and_port(server).ok()?.to_string().to_lowercase();
            let port = address.strip_prefix("localhost:");
            Some(port.map_or_else(|| address.clone(), |port| format!("127.0.0.1:{port}")))
        };
        let mut own = self.servers.iter().chain(&self.local_server);
        let refuses_tls = server.starts_with("http://") && self.uses_tls();
        !refuses_tls && plain(server).is_some() && own.any(|it| plain(it) == plain(server))
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.ca_file.is_some()
            || self.cert_file.is_some()
            || self.tls_server_name.is_some()
            || self.servers.iter().any(|it| it.starts_with("https://"))
    }

    pub(crate) fn has_credentials(&self) -> bool {
        self.token.is_some() || self.token_file.is_some() || self.cert_file.is_some()
    }

    /// These settings, and those of `base` where they say nothing. Credentials are never mixed: a node would prefer the
    /// administrator's token of a context to the certificate of a flag.
    pub(crate) fn over(mut self, base: Self) -> Self {
        let had_tls = base.uses_tls();
        if !self.has_credentials() {
            (self.token, self.token_file) = (base.token, base.token_file);
            (self.cert_file, self.key_file) = (base.cert_file, base.key_file);
        }
        if self.servers.is_empty() {
            (self.servers, self.local_server) = (base.servers, base.local_server);
        }
        self.ca_file = self.ca_file.or(base.ca_file);
        self.tls_server_name = self.tls_server_name.or(base.tls_server_name);
        if had_tls && !self.uses_tls() {
            for server in self.servers.iter_mut().filter(|it| !it.contains("://")) {
                server.insert_str(0, "https://");
            }
        }
        self
    }
}

/// Reads the name of a new context.
pub(crate) fn name(text: &str) -> Result<String, String> {
    let is_plain = |it: char| it.is_alphanumeric() || "._-@:/".contains(it);
    if text.starts_with(char::is_alphanumeric)
        && text.chars().all(is_plain)
        && text.len() <= NAME_BYTES_MAX
        && text != NONE
    {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a context's name has up to {NAME_BYTES_MAX} letters, digits and ._-@:/, and is not {NONE}"
    ))
}

fn path() -> Option<PathBuf> {
    let given = env::var_os("XDG_CONFIG_HOME").filter(|it| !it.is_empty());
    // Not the home directory of the user database: a process with an empty environment has asked for no context.
    let home = env::var_os("HOME").filter(|it| !it.is_empty());
    let base = given
        .map(|it| config::path::file(&it))
        .or(home.map(|it| PathBuf::from(it).join(".config")))?;
    Some(base.join("kelda/contexts.json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(server: &str) -> Context {
        Context {
            servers: vec![server.to_owned()],
            ..Context::default()
        }
    }

    #[test]
    fn an_address_belongs_to_a_context_only_with_its_host_and_port() {
        let context = at("https://LocalHost:8080/");
        for own in ["localhost:8080", "127.0.0.1:8080", "https://127.0.0.1:8080"] {
            assert!(context.has(own), "{own}");
        }
        for other in [
            "localhost:8081",
            "localhost.example:8080",
            "http://localhost:8080",
            "",
        ] {
            assert!(!context.has(other), "{other}");
        }
    }

    #[test]
    fn another_address_does_not_turn_tls_off() {
        assert!(at("b:1").over(at("https://a:1")).uses_tls());
        assert!(!at("b:1").over(at("a:1")).uses_tls());
    }
}
