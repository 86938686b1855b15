//! Looks settings up as AWS's libraries do: in the variables first, and then in a profile of the shared files.

use std::{collections::BTreeMap, fs, io, path::PathBuf};

use http::{HeaderValue, Uri};
use url::Url;

use super::ini::{self, Section};
use crate::{Error, store::location::from_home};

/// Release 0.3 took its identity from one of these, and read no file.
const IDENTITY_VARIABLES: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_METADATA_ENDPOINT",
];

pub(in crate::store) struct Environment {
    /// Without the empty ones, which count as not set.
    variables: BTreeMap<String, String>,
    /// By `profile NAME` or `services NAME`.
    sections: BTreeMap<String, Section>,
}

/// A setting, and where the user has made it.
pub(in crate::store) struct Value {
    pub(in crate::store) name: String,
    pub(in crate::store) text: String,
}

impl Environment {
    /// Without the files.
    pub(in crate::store) fn of(variables: impl Iterator<Item = (String, String)>) -> Self {
        // A secret that was made from a file often ends with a line break.
        let variables = variables.map(|(name, value)| (name, value.trim().to_owned()));
        Self {
            variables: variables.filter(|(_, value)| !value.is_empty()).collect(),
            sections: BTreeMap::new(),
        }
    }

    pub(super) fn read(variables: impl Iterator<Item = (String, String)>) -> Result<Self, Error> {
        let mut environment = Self::of(variables);
        // A profile that nobody has asked for must not send such a command to another store, or as somebody else.
        let named_file = environment.variable(&["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"]);
        let wants_files = named_file.is_some() || environment.named_profile().is_some();
        if !wants_files && environment.variable(&IDENTITY_VARIABLES).is_some() {
            return Ok(environment);
        }
        let config = environment.file("AWS_CONFIG_FILE", "~/.aws/config")?;
        let keys = environment.file("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")?;
        let config = config.into_iter().map(|(title, it)| match title.as_str() {
            "default" => ("profile default".to_owned(), it),
            _ => (title, it),
        });
        let keys = keys.into_iter();
        for (title, section) in config.chain(keys.map(|(name, it)| (format!("profile {name}"), it)))
        {
            let merged = environment.sections.entry(title).or_default();
            // A token belongs to the keys beside it.
            if section.contains_key("aws_access_key_id") {
                merged.remove("aws_session_token");
            }
            merged.extend(section);
        }
        Ok(environment)
    }

    fn file(&self, variable: &str, default: &str) -> Result<BTreeMap<String, Section>, Error> {
        let named = self.variable(&[variable]);
        let path = self.path(named.as_ref().map_or(default, |it| &it.text));
        match (fs::read(path), named) {
            (Ok(bytes), _) => Ok(ini::parse(&String::from_utf8_lossy(&bytes))),
            (Err(error), Some(named)) if error.kind() != io::ErrorKind::NotFound => {
                Err(named.wrong("names a file that cannot be read"))
            }
            // A service often has a home that it may not enter.
            (Err(_), _) => Ok(BTreeMap::new()),
        }
    }

    pub(in crate::store) fn path(&self, text: &str) -> PathBuf {
        let home = self.variables.get("HOME").map(PathBuf::from);
        from_home(text, home).unwrap_or_else(|| text.into())
    }

    /// The first of these that is set.
    pub(in crate::store) fn variable(&self, names: &[&str]) -> Option<Value> {
        names.iter().find_map(|name| {
            Some(Value {
                text: self.variables.get(*name)?.clone(),
                name: (*name).to_owned(),
            })
        })
    }

    pub(super) fn named_profile(&self) -> Option<Value> {
        self.variable(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"])
    }

    pub(super) fn profile(&self) -> String {
        self.named_profile()
            .map_or("default".to_owned(), |it| it.text)
    }

    pub(super) fn has_profile(&self, name: &str) -> bool {
        self.sections.contains_key(&format!("profile {name}"))
    }

    pub(super) fn of_profile(&self, profile: &str, key: &str) -> Option<Value> {
        self.of_section(&format!("profile {profile}"), key)
    }

    fn of_section(&self, title: &str, key: &str) -> Option<Value> {
        Some(Value {
            text: self.sections.get(title)?.get(key)?.clone(),
            name: format!("{key} of AWS {title}"),
        })
    }

    /// The first of the variables, or otherwise the key of the profile.
    pub(super) fn get(&self, variables: &[&str], key: &str) -> Option<Value> {
        let of_profile = || self.of_profile(&self.profile(), key);
        self.variable(variables).or_else(of_profile)
    }

    /// The endpoint that the user has set for `s3` or `sts`.
    pub(super) fn endpoint(&self, service: &str) -> Result<Option<Url>, Error> {
        let ignoring = ["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"];
        if is_on(self.get(&ignoring, "ignore_configured_endpoint_urls"))? {
            return Ok(None);
        }
        let own = format!("AWS_ENDPOINT_URL_{}", service.to_uppercase());
        let of_services = || {
            let title = format!("services {}", self.get(&[], "services")?.text);
            self.of_section(&title, &format!("{service}.endpoint_url"))
        };
        let found = self.variable(&[&own, "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]);
        let found = found
            .or_else(of_services)
            .or_else(|| self.get(&[], "endpoint_url"));
        found.map(|it| it.endpoint()).transpose()
    }
}

impl Value {
    pub(in crate::store) fn wrong(&self, problem: &'static str) -> Error {
        Error::Setting {
            variable: self.name.clone(),
            problem,
        }
    }

    pub(super) fn url(&self) -> Result<Url, Error> {
        parse_url(&self.text)
            .ok_or_else(|| self.wrong("must be a URL such as https://example.com:9000"))
    }

    /// A URL that paths can be appended to.
    pub(in crate::store) fn endpoint(&self) -> Result<Url, Error> {
        let url = self.url()?;
        match url.query() {
            Some(_) => Err(self.wrong("must be a URL without a query")),
            None => Ok(url),
        }
    }

    pub(super) fn header(&self) -> Result<HeaderValue, Error> {
        let header = HeaderValue::from_str(&self.text);
        header.map_err(|_| self.wrong("must not contain a control character"))
    }

    /// The text, if a header can carry it.
    pub(in crate::store) fn printable(self) -> Result<String, Error> {
        self.header().map(|_| self.text)
    }
}

/// Only a URL that both the signer and the HTTP client accept.
pub(super) fn parse_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_plain =
        url.username().is_empty() && url.password().is_none() && url.fragment().is_none();
    let is_http = matches!(url.scheme(), "http" | "https") && url.as_str().parse::<Uri>().is_ok();
    (is_plain && is_http).then_some(url)
}

pub(in crate::store) fn is_on(value: Option<Value>) -> Result<bool, Error> {
    value.map_or(Ok(false), |it| match it.text.to_lowercase().as_str() {
        "true" | "1" | "on" | "yes" | "y" => Ok(true),
        "false" | "0" | "off" | "no" | "n" => Ok(false),
        _ => Err(it.wrong("must be true or false")),
    })
}
