//! Sums up flags, variables and the context: where a command connects, and as whom.

use std::{env, path::Path};

use kelda_client::{Identity, Tls, Token};
use kelda_server::config::text::clean;

use super::{
    ClientOptions,
    contexts::{Context, Contexts, NONE},
    tls, token,
};
use crate::{failure::Failure, files};

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    /// The name of the context in use.
    pub(crate) context: Option<String>,
    pub(crate) servers: Vec<String>,
    /// See [`Context::local_server`].
    pub(super) local_server: Option<String>,
    pub(crate) security: Security,
}

/// How connections are secured. The default is plain and without credentials.
#[derive(Clone, Debug, Default)]
pub(crate) struct Security {
    pub(crate) tls: Option<Tls>,
    pub(crate) token: Option<Token>,
}

impl ClientOptions {
    /// Fills in `target`.
    pub(crate) fn resolve(&mut self) -> Result<(), Failure> {
        let mut given = self.given()?;
        let (name, context) = self.context_for(&given.servers)?.unzip();
        if let Some(context) = &context {
            // As from an unset variable in a script, which would then run at the wrong cluster or as the administrator.
            if self.context.is_none() {
                refuse_blank("KELDA_CONTEXT")?;
            }
            if context.has_credentials() && !given.has_credentials() {
                [token::VARIABLE, "KELDA_TOKEN_FILE", "KELDA_CERT_FILE"]
                    .into_iter()
                    .try_for_each(refuse_blank)?;
            }
        } else {
            given.servers.clone_from(&self.server);
        }
        let sum = given.over(context.unwrap_or_default());
        if sum.servers.is_empty() {
            return Err(Failure::usage(
                "the context has no address: run kelda context set NAME --server ADDRESSES",
            ));
        }
        self.target = Target {
            context: name,
            security: Security::of(&sum)?,
            servers: sum.servers,
            local_server: sum.local_server,
        };
        Ok(())
    }

    /// The same, but the current context does not stand in for `--server`.
    pub(crate) fn resolve_if_named(&mut self) -> Result<(), Failure> {
        if !self.names_a_cluster() {
            self.context = Some(NONE.to_owned());
        }
        self.resolve()
    }

    /// As [`Self::resolve`], but a context that trusts the CAs of this file comes before the current one. Returns whether a flag,
    /// a variable or a context names a cluster.
    pub(crate) fn resolve_for_ca(&mut self, ca_file: &Path) -> Result<bool, Failure> {
        if self.context.is_none()
            && let (Ok(all), Ok(ca)) = (Contexts::load(), files::read(ca_file))
        {
            let trusts = |name: &&String| {
                let file = all.contexts.get(*name).and_then(|it| it.ca_file.as_deref());
                file.is_some_and(|it| files::read(it).is_ok_and(|it| it == ca))
            };
            let mut names = all.current.iter().chain(all.contexts.keys());
            self.context = names.find(trusts).cloned();
        }
        self.resolve()?;
        Ok(self.is_server_given || self.target.context.is_some())
    }

    /// The settings of the command line, without those of variables.
    pub(crate) fn typed_settings(&self) -> Result<Context, Failure> {
        self.settings(|id| self.is_typed(id))
    }

    /// The settings of flags and variables. Credentials on the command line hide those of the environment.
    fn given(&self) -> Result<Context, Failure> {
        let has_certificate = self.is_typed("cert_file");
        let mut given = self.settings(|id| match id {
            _ if self.is_typed(id) => true,
            "server" => self.is_server_given && self.named_context().is_none(),
            "token_file" => !has_certificate,
            _ => true,
        })?;
        if !has_certificate
            && !self.is_typed("token_file")
            && let Some(token) = token::of_variable()?
        {
            if self.token_file.is_some() {
                return Err(Failure::usage(
                    "KELDA_TOKEN and KELDA_TOKEN_FILE are both set: unset one of them",
                ));
            }
            given.token = Some(token);
        }
        Ok(given)
    }

    fn settings(&self, counts: impl Fn(&str) -> bool) -> Result<Context, Failure> {
        let token_file = self.token_file.clone().filter(|_| counts("token_file"));
        let token = token_file.as_deref().map_or(Ok(None), token::of_stream)?;
        let settings = Context {
            servers: if counts("server") {
                self.server.clone()
            } else {
                Vec::new()
            },
            local_server: None,
            ca_file: self.ca_file.clone().filter(|_| counts("ca_file")),
            tls_server_name: self
                .tls_server_name
                .clone()
                .filter(|_| counts("tls_server_name")),
            cert_file: self.cert_file.clone().filter(|_| counts("cert_file")),
            key_file: self.key_file.clone().filter(|_| counts("key_file")),
            token_file: token_file.filter(|_| token.is_none()),
            token,
        };
        identity(&settings)?;
        Ok(settings)
    }

    /// The context of `--context` on the command line. The variable only chooses the current one for a shell.
    pub(crate) fn named_context(&self) -> Option<&str> {
        self.context
            .as_deref()
            .filter(|it| self.is_typed("context") && *it != NONE)
    }

    /// The name of the context for a command without an address.
    pub(crate) fn chosen<'a>(&'a self, contexts: &'a Contexts) -> Option<&'a str> {
        self.context
            .as_deref()
            .or(contexts.current.as_deref())
            .filter(|it| *it != NONE)
    }

    /// The context that a command with these addresses uses, and its name.
    pub(crate) fn context_for(
        &self,
        servers: &[String],
    ) -> Result<Option<(String, Context)>, Failure> {
        if self.context.as_deref() == Some(NONE) {
            return Ok(None);
        }
        let found = Contexts::load().and_then(|all| {
            let name = self.chosen(&all);
            name.map(|it| Ok((it.to_owned(), all.get(it)?.clone())))
                .transpose()
        });
        if servers.is_empty() || self.named_context().is_some() {
            return found;
        }
        // A command with its own address does not depend on the file.
        let found = found.ok().flatten();
        Ok(found.filter(|(_, context)| servers.iter().all(|it| context.has(it))))
    }
}

impl Security {
    pub(crate) fn of(context: &Context) -> Result<Self, Failure> {
        let tls = Tls {
            ca_file: context.ca_file.clone(),
            identity: identity(context)?,
            server_name: context.tls_server_name.clone(),
        };
        let file = context.token_file.clone().map(Token::File);
        Ok(Self {
            tls: context.uses_tls().then_some(tls),
            token: file.or(context.token.clone().map(Token::Text)),
        })
    }

    /// For pages that need no credentials.
    pub(crate) fn without_token(&self) -> Self {
        Self {
            tls: self.tls.clone(),
            token: None,
        }
    }

    /// Finds all mistakes that need no connection.
    pub(crate) fn check(&self, servers: &[String]) -> Result<(), Failure> {
        servers.iter().try_for_each(|it| self.check_address(it))?;
        self.token.as_ref().map(token::text).transpose()?;
        self.tls.as_ref().map(tls::config).transpose()?;
        Ok(())
    }

    pub(crate) fn check_address(&self, server: &str) -> Result<(), Failure> {
        match (&self.tls, &self.token) {
            (Some(_), _) if server.starts_with("http://") => Err(Failure::usage(format!(
                "{server} is a plain address, but TLS is on: leave out http://"
            ))),
            (None, Some(_)) => token::check_plain(server),
            _ => Ok(()),
        }
    }
}

fn identity(context: &Context) -> Result<Option<Identity>, Failure> {
    match (context.cert_file.clone(), context.key_file.clone()) {
        (Some(certificate_file), Some(key_file)) => Ok(Some(Identity {
            certificate_file,
            key_file,
        })),
        (None, None) => Ok(None),
        _ => Err(Failure::usage(
            "a client certificate needs both --cert-file and --key-file",
        )),
    }
}

fn refuse_blank(variable: &str) -> Result<(), Failure> {
    if env::var(variable).is_ok_and(|it| clean(&it).is_empty()) {
        return Err(Failure::usage(format!(
            "{variable} is blank: set it, or unset it to use the current context"
        )));
    }
    Ok(())
}
