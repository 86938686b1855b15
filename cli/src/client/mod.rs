//! The connection that a command's options ask for. `target` sums up flags and the context, and `explain` words the errors.

pub(crate) mod contexts;
mod explain;
pub(crate) mod kafka;
pub(crate) mod nearest;
mod target;
pub(crate) mod tls;
pub(crate) mod token;
mod warnings;

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;
use futures::{StreamExt as _, stream::FuturesUnordered};
use kelda_client::{Client, Error, Options, soft_timeout};
use tokio::time::{sleep, timeout};

use self::target::Target;
pub(crate) use self::{
    explain::{is_refusal, refused, with_flags},
    target::Security,
    warnings::Warnings,
};
use crate::{
    failure::{Exit, Failure},
    output::write_stderr,
    parse::duration::duration,
};

/// Where a node listens, and commands look, by default.
pub(crate) const DEFAULT_SERVER: &str = "127.0.0.1:8080";
/// How long a silent server may delay the explanation of a failure.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two attempts of a command that waits for a broker.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);
/// Pause between its notes.
const NOTE_PAUSE: Duration = Duration::from_secs(60);

/// How to reach a broker.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection to a broker")]
pub(crate) struct ClientOptions {
    /// Brokers to connect to, as host:port, separated by commas
    ///
    /// top, health and doctor ask all of them, and profile asks the first. Other commands use the first that can serve.
    /// https://host:port turns TLS on. The current context takes the place of the default.
    #[arg(
        long,
        global = true,
        env = "KELDA_SERVER",
        value_name = "ADDRESSES",
        default_value = DEFAULT_SERVER,
        value_delimiter = ','
    )]
    server: Vec<String>,
    /// Whether the flag or its variable names the brokers, and not the default.
    #[arg(skip)]
    pub(crate) is_server_given: bool,
    /// How long to wait for a connection, and then for each request including its retries
    ///
    /// Without this option, a request may take longer while a slow link is busy, and a command that follows or watches waits through
    /// any outage once it has connected.
    #[arg(
        long,
        global = true,
        env = "KELDA_TIMEOUT",
        value_name = "DURATION",
        default_value = "10s",
        value_parser = duration
    )]
    pub(crate) timeout: Duration,
    /// Whether the flag or its variable sets it, and not the default.
    #[arg(skip)]
    pub(crate) is_timeout_given: bool,
    /// Context to use instead of the current one, or none; see `kelda context`
    ///
    /// A context applies to a --server that is not one of its own only if this flag names it.
    #[arg(long, global = true, env = "KELDA_CONTEXT", value_name = "NAME")]
    context: Option<String>,
    /// Use TLS, and trust the CAs in this PEM file instead of those of the system
    #[arg(long, global = true, env = "KELDA_CA_FILE", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// File with a token or a JWT, or - for standard input; the variable KELDA_TOKEN takes the token itself
    #[arg(
        long,
        global = true,
        env = "KELDA_TOKEN_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    token_file: Option<PathBuf>,
    /// Use TLS with the client certificate in this PEM file
    #[arg(long, global = true, env = "KELDA_CERT_FILE", value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// PEM file with the private key of --cert-file
    #[arg(
        long,
        global = true,
        env = "KELDA_KEY_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    key_file: Option<PathBuf>,
    /// Use TLS, and expect this name in the certificate instead of the host of the address
    #[arg(
        long,
        global = true,
        env = "KELDA_TLS_SERVER_NAME",
        value_name = "NAME"
    )]
    tls_server_name: Option<String>,
    /// Ids of the options that are on the command line, and not from variables.
    #[arg(skip)]
    pub(crate) typed: Vec<String>,
    /// Empty before [`Self::resolve`].
    #[arg(skip)]
    pub(crate) target: Target,
}

impl ClientOptions {
    /// Connects to the first broker that can serve.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        self.connect_with(self.options()).await
    }

    /// The same for a command that runs until it is stopped. Unless `--timeout` is given, its calls and streams wait through
    /// every outage.
    pub(crate) async fn connect_to_follow(&self) -> Result<Client, Failure> {
        let mut options = self.options();
        if !self.is_timeout_given {
            options.call_timeout = Duration::MAX;
            options.retry.attempts = u32::MAX;
        }
        self.connect_with(options).await
    }

    /// The same with other timeouts than those of [`Self::options`].
    pub(crate) async fn connect_with(&self, options: Options) -> Result<Client, Failure> {
        self.target.security.check(&options.servers)?;
        // The library takes the refusal of a client certificate for a lost connection, and tries again.
        let has_certificate = options.tls.as_ref().is_some_and(|it| it.identity.is_some());
        let connected = Box::pin(Client::try_connect(options)).await;
        if has_certificate || matches!(connected, Err(Error::Connect { .. })) {
            self.check_handshakes().await?;
        }
        connected.map_err(|error| match error {
            Error::Connect { .. } if self.target.context.is_some() => Failure::new(
                Exit::Unreachable,
                format!("{error}: start a node there, or see kelda context show"),
            ),
            error => error.into(),
        })
    }

    /// Fails with the cause if TLS works with no server, and goes wrong with one. The library reports only the last
    /// server's failure, as text.
    pub(crate) async fn check_handshakes(&self) -> Result<(), Failure> {
        let Some(tls) = &self.target.security.tls else {
            return Ok(());
        };
        let (servers, time) = (self.options().servers, self.timeout.min(PROBE_TIMEOUT));
        let probes = servers
            .iter()
            .map(|it| async move { (it, timeout(time, Box::pin(tls::probe(it, tls))).await) });
        let mut probes = FuturesUnordered::from_iter(probes);
        let mut outcome = Ok(());
        while let Some((server, probed)) = probes.next().await {
            match probed {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(failure)) if failure.exit() == Exit::Unreachable => {}
                Ok(Err(failure)) if self.target.servers.contains(server) => outcome = Err(failure),
                // Any program may have the local address while the cluster is down, so a worker goes on waiting.
                Ok(Err(failure)) => {
                    let message = format!(
                        "cannot connect to {}, and {failure}",
                        self.target.servers.join(", ")
                    );
                    outcome = outcome.and(Err(Failure::new(Exit::Unreachable, message)));
                }
                Err(_) => {}
            }
        }
        outcome
    }

    /// Waits until a broker serves, however long that takes.
    pub(crate) async fn wait_for_broker(&self) -> Result<Client, Failure> {
        let mut noted_at: Option<Instant> = None;
        loop {
            let failure = match self.connect().await {
                // A node takes connections before its cluster serves. The prefix keeps the answer short.
                Ok(client) => match Box::pin(client.topics().list("__")).await {
                    Err(error) if error.retryable() && !is_refusal(&error) => error.into(),
                    Err(error) => return Err(error.into()),
                    Ok(_) => return Ok(client),
                },
                Err(failure) if failure.exit() == Exit::Unreachable => failure,
                Err(failure) => return Err(failure),
            };
            if noted_at.is_none_or(|at| at.elapsed() >= NOTE_PAUSE) {
                noted_at = Some(Instant::now());
                let failure = self.explain_kafka_port(&self.target.servers, failure).await;
                write_stderr(&format!("note: waiting for a broker: {failure}"));
            }
            sleep(CONNECT_PAUSE).await;
        }
    }

    pub(crate) fn is_typed(&self, id: &str) -> bool {
        self.typed.iter().any(|it| it == id)
    }

    /// Whether `--server` or `--context` names the brokers.
    pub(crate) fn names_a_cluster(&self) -> bool {
        self.is_server_given || self.named_context().is_some()
    }

    /// The same for the client.
    pub(crate) fn options(&self) -> Options {
        let target = self.target.clone();
        Options {
            servers: target
                .local_server
                .into_iter()
                .chain(target.servers)
                .collect(),
            tls: target.security.tls,
            token: target.security.token,
            // A command that tells about one node asks it several times.
            spread: false,
            connect_timeout: self.timeout,
            request_timeout: self.timeout,
            keepalive_timeout: Duration::from_secs(1),
            call_timeout: match self.is_timeout_given {
                true => self.timeout,
                false => soft_timeout(self.timeout.as_secs()),
            },
            ..Options::default()
        }
    }
}
