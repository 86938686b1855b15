//! The connection that a command's options ask for, and what the client's errors mean to a command.

use std::time::{Duration, Instant};

use clap::Args;
use kelda_client::{Client, Error, Options};
use kelda_proto::v1::ErrorReason;
use tokio::time::sleep;
use tonic::Status;

use crate::{
    failure::{Exit, Failure},
    output::write_stderr,
    parse::duration::duration,
};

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
    #[arg(
        long,
        global = true,
        env = "KELDA_SERVER",
        value_name = "ADDRESSES",
        default_value = "127.0.0.1:8080",
        value_delimiter = ','
    )]
    server: Vec<String>,
    /// Whether the flag or its variable names the brokers, and not the default.
    #[arg(skip)]
    pub(crate) is_server_given: bool,
    /// How long to wait for a connection, and then for each request including its retries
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
}

impl ClientOptions {
    /// Connects to the first broker that can serve.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        Ok(Client::try_connect(self.options()).await?)
    }

    /// Waits until a broker serves, however long that takes.
    pub(crate) async fn wait_for_broker(&self) -> Result<Client, Failure> {
        let mut noted_at: Option<Instant> = None;
        loop {
            let attempt = async {
                let client = Client::try_connect(self.options()).await?;
                // A node takes connections before its cluster serves. The prefix keeps the answer short.
                client.topics().list("__").await?;
                Ok::<Client, Error>(client)
            };
            let error = match Box::pin(attempt).await {
                Err(error) if error.retryable() => error,
                result => return Ok(result?),
            };
            if noted_at.is_none_or(|at| at.elapsed() >= NOTE_PAUSE) {
                noted_at = Some(Instant::now());
                let failure = Failure::from(error);
                write_stderr(&format!("note: waiting for a broker: {failure}"));
            }
            sleep(CONNECT_PAUSE).await;
        }
    }

    /// The same for the client.
    pub(crate) fn options(&self) -> Options {
        Options {
            servers: self.server.clone(),
            // A command that tells about one node asks it several times.
            spread: false,
            connect_timeout: self.timeout,
            request_timeout: self.timeout,
            keepalive_timeout: Duration::from_secs(1),
            call_timeout: self.timeout,
            ..Options::default()
        }
    }
}

/// The failure that a refused call of a bare stub stands for.
pub(crate) fn refused(status: Status) -> Failure {
    Error::from(status).into()
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = match &error {
            Error::Connect { .. } => {
                format!(
                    "{error}: start a broker with 'kelda dev', or name a running one with --server"
                )
            }
            _ => error.to_string(),
        };
        Self::new(exit(&error), message)
    }
}

fn exit(error: &Error) -> Exit {
    match error {
        Error::GaveUp { cause, .. } => exit(cause),
        Error::Connect { .. } | Error::Disconnected { .. } | Error::Timeout { .. } => {
            Exit::Unreachable
        }
        Error::Address { .. } => Exit::Usage,
        Error::UnknownPartition { .. } => Exit::NotFound,
        Error::Rpc {
            reason:
                Some(
                    ErrorReason::UnknownTopic
                    | ErrorReason::UnknownPartition
                    | ErrorReason::UnknownGroup
                    | ErrorReason::UnknownNode,
                ),
            ..
        } => Exit::NotFound,
        _ => Exit::Failed,
    }
}
