//! Options from the variables that the command line reads.

use std::env::{self, VarError};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use http::Uri;

use crate::client::Options;
use crate::error::Error;
use crate::text;
use crate::tls::{Identity, Tls};
use crate::token::Token;

type Variables<'a> = &'a dyn Fn(&str) -> Result<String, VarError>;

impl Options {
    /// The default options, with those of `KELDA_SERVER`, `KELDA_CA_FILE`, `KELDA_CERT_FILE`, `KELDA_KEY_FILE`, and `KELDA_TOKEN`
    /// or `KELDA_TOKEN_FILE`. Nothing else in this crate reads them.
    ///
    /// # Errors
    /// [`Error::Address`] if `KELDA_SERVER` is blank. [`Error::Credentials`] if the others contradict each other or name no file,
    /// or if a token would leave this machine without TLS.
    pub fn from_env() -> Result<Options, Error> {
        read(&|name| env::var(name))
    }
}

fn read(variables: Variables<'_>) -> Result<Options, Error> {
    let mut options = Options::default();
    let server = variables("KELDA_SERVER");
    if server != Err(VarError::NotPresent) {
        options.servers = text::entries(&[server.unwrap_or_default()]);
    }
    // As from an unset variable in a script. The default could be another cluster.
    if options.servers.is_empty() {
        return Err(Error::Address {
            server: String::new(),
            detail: "KELDA_SERVER has no address".to_owned(),
        });
    }
    let tls = Tls {
        ca_file: file(variables, "KELDA_CA_FILE")?,
        identity: identity(variables)?,
        server_name: None,
    };
    options.tls = (tls != Tls::default()).then_some(tls);
    options.imply_tls();
    let token = value(variables, "KELDA_TOKEN")?.map(Token::Text);
    let token_file = file(variables, "KELDA_TOKEN_FILE")?.map(Token::File);
    if token.is_some() && token_file.is_some() {
        let detail = "KELDA_TOKEN and KELDA_TOKEN_FILE are both set: unset one of them";
        return Err(unusable(detail));
    }
    options.token = token.or(token_file);
    let remote = options.servers.iter().find(|it| !is_loopback(it));
    if let (Some(_), None, Some(remote)) = (&options.token, &options.tls, remote) {
        return Err(unusable(format!(
            "the token of KELDA_TOKEN or KELDA_TOKEN_FILE is not sent to {remote} without TLS: set KELDA_CA_FILE, or use an https:// address"
        )));
    }
    Ok(options)
}

fn identity(variables: Variables<'_>) -> Result<Option<Identity>, Error> {
    let certificate_file = file(variables, "KELDA_CERT_FILE")?;
    match (certificate_file, file(variables, "KELDA_KEY_FILE")?) {
        (Some(certificate_file), Some(key_file)) => {
            Ok(Some(Identity::new(certificate_file, key_file)))
        }
        (None, None) => Ok(None),
        _ => Err(unusable(
            "a client certificate needs both KELDA_CERT_FILE and KELDA_KEY_FILE",
        )),
    }
}

/// A blank variable counts as unset.
fn value(variables: Variables<'_>, name: &str) -> Result<Option<String>, Error> {
    match variables(name) {
        Ok(value) => Ok(Some(text::trim(&value).to_owned()).filter(|it| !it.is_empty())),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(unusable(format!("{name} is not UTF-8"))),
    }
}

fn file(variables: Variables<'_>, name: &str) -> Result<Option<PathBuf>, Error> {
    let path = value(variables, name)?.map(|it| from_home(variables, &it));
    match path.as_ref().map(std::fs::metadata) {
        // The variable may hold the secret itself by mistake, so the error does not show it.
        Some(Err(error)) => Err(unusable(format!("{name} must name a file: {error}"))),
        _ => Ok(path),
    }
}

/// No shell has expanded a variable from a file. A file that exists under the very name is the one.
fn from_home(variables: Variables<'_>, path: &str) -> PathBuf {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_meant = matches!(first, "~" | "$HOME" | "${HOME}") && !Path::new(path).exists();
    match variables("HOME") {
        Ok(home) if is_meant => Path::new(&home).join(rest.trim_start_matches('/')),
        _ => path.into(),
    }
}

fn is_loopback(server: &str) -> bool {
    let authority = server.strip_prefix("http://").unwrap_or(server);
    let uri = format!("http://{authority}").parse::<Uri>().ok();
    let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
}

fn unusable(detail: impl Into<String>) -> Error {
    Error::Credentials {
        detail: detail.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    const TOKEN: (&str, &str) = ("KELDA_TOKEN", " secret\r\n");

    fn options(all: &[(&str, &str)]) -> Result<Options, Error> {
        read(&|name| {
            let found = all.iter().find(|it| it.0 == name);
            found.map(|it| it.1.to_owned()).ok_or(VarError::NotPresent)
        })
    }

    #[test]
    fn a_path_may_begin_with_the_home_directory() {
        let home = ("HOME", FILE.strip_suffix("/Cargo.toml").unwrap());
        let plain = options(&[("KELDA_CA_FILE", FILE)]).unwrap();
        for path in ["~/Cargo.toml", "$HOME/Cargo.toml", "${HOME}//Cargo.toml"] {
            let read = options(&[home, ("KELDA_CA_FILE", path)]).unwrap();
            assert_eq!(read.tls, plain.tls);
        }
    }

    #[test]
    fn variables_give_addresses_tls_and_a_token() {
        let unset = options(&[("KELDA_CA_FILE", " ")]).unwrap();
        assert_eq!(unset.servers, Options::default().servers);
        assert_eq!((unset.tls, unset.token), (None, None));

        let set = options(&[("KELDA_SERVER", "a:1, b:2"), ("KELDA_CA_FILE", FILE), TOKEN]).unwrap();
        assert_eq!(set.servers, ["a:1", "b:2"]);
        assert_eq!(set.tls.unwrap().ca_file, Some(FILE.into()));
        assert_eq!(set.token, Some(Token::Text("secret".to_owned())));
    }

    #[test]
    fn a_token_leaves_the_machine_only_with_tls() {
        for (servers, is_taken) in [
            ("localhost:1,http://127.0.0.2:1/,[::1]:1", true),
            ("a:1,https://b:1", true),
            ("localhost:1,a:1", false),
            ("localhost:1@a:1", false),
        ] {
            let made = options(&[("KELDA_SERVER", servers), TOKEN]);
            assert_eq!(made.is_ok(), is_taken, "{servers}");
        }
    }

    #[test]
    fn an_error_names_its_variable_and_shows_no_secret() {
        for wrong in [
            ("KELDA_SERVER", " "),
            ("KELDA_TOKEN_FILE", FILE),
            ("KELDA_TOKEN_FILE", "secret"),
            ("KELDA_KEY_FILE", FILE),
        ] {
            let error = options(&[wrong, TOKEN]).unwrap_err().to_string();
            assert!(error.contains(wrong.0), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
