//! `kelda backup`: backups of a running cluster. The crate `kelda_backup` does the work.

mod access;
mod create;
mod list;
mod progress;
mod prune;
mod restore;
mod verify;
mod view;

use std::{num::NonZeroU64, time::Duration};

use clap::{Args, Subcommand};
use kelda_backup::{Error, Location, Store};
use kelda_client::{Client, Options};

use crate::{
    client::ClientOptions,
    commands::options::ProxyOption,
    failure::{Exit, Failure},
    output::write_stderr,
    parse::{duration::duration, size::size},
};

/// Stands in for the default of `--timeout`: a call carries megabytes, and should outlast a change of the leader.
const CALL_TIMEOUT: Duration = kelda_client::soft_timeout(30);

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    Create(create::Create),
    List(list::List),
    Verify(verify::Verify),
    Restore(restore::Restore),
    Prune(prune::Prune),
}

#[derive(Debug, Args)]
struct StoreOptions {
    /// A directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix
    ///
    /// A bucket takes its settings from the usual variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION,
    /// AWS_ENDPOINT_URL and AWS_PROFILE.
    location: Location,
    /// How long to wait for a bucket that is silent or failing
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration)]
    store_timeout: Duration,
    #[command(flatten)]
    proxy: ProxyOption,
}

#[derive(Debug, Args)]
struct RateOption {
    /// Most bytes per second, such as 50MiB [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = rate)]
    rate: Option<NonZeroU64>,
}

impl Backup {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Create(command) => command.run(options).await,
            Self::List(command) => command.run().await,
            Self::Verify(command) => command.run().await,
            Self::Restore(command) => command.run(options).await,
            Self::Prune(command) => command.run().await,
        }
    }
}

impl StoreOptions {
    fn open(&self) -> Result<Store, Failure> {
        let proxies = self.proxy.proxies()?;
        Ok(Store::open(&self.location, self.store_timeout, &proxies)?.with_warnings(warn))
    }

    fn open_or_create(&self) -> Result<Store, Failure> {
        let proxies = self.proxy.proxies()?;
        Ok(
            Store::open_or_create(&self.location, self.store_timeout, &proxies)?
                .with_warnings(warn),
        )
    }
}

fn warn(text: &str) {
    write_stderr(&format!("warning: {text}"));
}

fn rate(typed: &str) -> Result<NonZeroU64, String> {
    // A bare 50 most likely means megabytes, and would take for ever.
    let rate = NonZeroU64::new(size(typed)?).filter(|it| it.get() >= 1000);
    rate.ok_or_else(|| "expected at least 1kB, such as 50MiB".to_owned())
}

async fn connect(options: &ClientOptions) -> Result<Client, Failure> {
    let timeout = if options.is_timeout_given {
        options.timeout
    } else {
        CALL_TIMEOUT
    };
    let patient = Options {
        request_timeout: timeout,
        call_timeout: timeout,
        // A node that is busy with megabytes of batches may be slow to answer a ping.
        keepalive_timeout: Options::default().keepalive_timeout,
        ..options.options()
    };
    options.connect_with(patient).await
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit = match error {
            Error::Cluster { action, cause } => {
                return Self::from(*cause).context(format!("cannot {action}"));
            }
            Error::Damaged { .. } => {
                let advice = "see docs/run/backup.md#damaged-objects";
                return Self::new(Exit::Damaged, format!("{error}: {advice}"));
            }
            Error::Setting { .. } => Exit::Usage,
            Error::NoBackup { .. } => Exit::NotFound,
            _ => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}
