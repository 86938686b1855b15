//! `kelda quota set`.

use std::slice;

use clap::Args;
use kelda_server::config::quota::with_rate;

use super::{
    KeyArguments,
    view::{View, table},
};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::OutputOption,
};

/// Set a quota, or change its rate
///
/// The rate of an address or a topic is for the cluster: each node allows its clients an equal share. Unary calls over a
/// quota are refused; streams are slowed. JSON: one object as in `kelda quota list`.
#[derive(Debug, Args)]
pub(crate) struct Set {
    #[command(flatten)]
    key: KeyArguments,
    /// Limit per second: a number, or for bytes a size such as 10MiB
    #[arg(allow_negative_numbers = true)]
    rate: String,
    #[command(flatten)]
    output: OutputOption,
}

impl Set {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let quota = with_rate(self.key.into(), &self.rate);
        let quota = quota.map_err(|rule| Failure::new(Exit::Usage, rule))?;
        let client = options.connect().await?;
        client.cluster().set_quota((&quota).into()).await?;
        let view = View::find(&client, &quota.key).await?;
        let view = view.ok_or_else(|| {
            Failure::failed(
                "the quota was set, but the broker does not list it: see kelda quota list",
            )
        })?;
        self.output
            .output
            .print(&view, |view| table(slice::from_ref(view)))
    }
}
