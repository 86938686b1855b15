//! Contexts as they are printed: never with a token.

use std::path::Path;

use serde::Serialize;

use crate::{
    client::contexts::{Context, Contexts},
    output::{Table, pairs},
};

#[derive(Serialize)]
pub(super) struct List<'a> {
    contexts: Vec<View<'a>>,
}

#[derive(Serialize)]
pub(super) struct View<'a> {
    name: &'a str,
    current: bool,
    servers: &'a [String],
    local_server: Option<&'a str>,
    tls: bool,
    ca_file: Option<&'a Path>,
    tls_server_name: Option<&'a str>,
    token_file: Option<&'a Path>,
    has_stored_token: bool,
    cert_file: Option<&'a Path>,
    key_file: Option<&'a Path>,
}

impl<'a> List<'a> {
    pub(super) fn of(all: &'a Contexts, current: Option<&str>) -> Self {
        let views = all
            .contexts
            .iter()
            .map(|(name, it)| View::of(name, it, current));
        Self {
            contexts: views.collect(),
        }
    }

    pub(super) fn text(&self) -> String {
        if self.contexts.is_empty() {
            return "no contexts: create one with kelda context set, or with kelda init".to_owned();
        }
        let mut table = Table::new(["NAME", "CURRENT", "SERVERS", "TLS", "CREDENTIALS"]);
        for it in &self.contexts {
            let servers = it.servers.join(",");
            table.row(
                [
                    it.name,
                    yes_or_no(it.current),
                    &servers,
                    yes_or_no(it.tls),
                    it.credentials(),
                ]
                .map(str::to_owned),
            );
        }
        table.render()
    }
}

impl<'a> View<'a> {
    pub(super) fn of(name: &'a str, context: &'a Context, current: Option<&str>) -> Self {
        Self {
            name,
            current: current == Some(name),
            servers: &context.servers,
            local_server: context.local_server.as_deref(),
            tls: context.uses_tls(),
            ca_file: context.ca_file.as_deref(),
            tls_server_name: context.tls_server_name.as_deref(),
            token_file: context.token_file.as_deref(),
            has_stored_token: context.token.is_some(),
            cert_file: context.cert_file.as_deref(),
            key_file: context.key_file.as_deref(),
        }
    }

    pub(super) fn text(&self) -> String {
        let servers = self.servers.join(",");
        let lines = [
            ("name", Some(self.name)),
            ("current", Some(yes_or_no(self.current))),
            ("servers", Some(servers.as_str())),
            ("local server", self.local_server),
            ("TLS", Some(yes_or_no(self.tls))),
            ("CA file", self.ca_file.and_then(Path::to_str)),
            ("server name", self.tls_server_name),
            ("credentials", Some(self.credentials())),
            ("token file", self.token_file.and_then(Path::to_str)),
            ("certificate file", self.cert_file.and_then(Path::to_str)),
            ("key file", self.key_file.and_then(Path::to_str)),
        ];
        let lines = lines
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?.to_owned())));
        pairs(&Vec::from_iter(lines))
    }

    fn credentials(&self) -> &'static str {
        match (self.token_file, self.has_stored_token, self.cert_file) {
            (Some(_), ..) => "token file",
            (_, true, _) => "stored token",
            (.., Some(_)) => "client certificate",
            _ => "none",
        }
    }
}

fn yes_or_no(is_true: bool) -> &'static str {
    if is_true { "yes" } else { "no" }
}
