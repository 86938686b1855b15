//! `kelda quota delete`.

use clap::Args;
use kelda_server::types::quota::Key;
use serde::Serialize;

use super::{
    KeyArguments,
    view::{View, rate},
};
use crate::{client::ClientOptions, failure::Failure, output::OutputOption};

/// Delete a quota; a default from --quotas stays
///
/// JSON: deleted (false if none was set), default_per_second (null if there is no default).
#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    key: KeyArguments,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Serialize)]
struct Outcome {
    deleted: bool,
    default_per_second: Option<i64>,
}

impl Delete {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let key = Key::from(self.key);
        let client = options.connect().await?;
        let before = View::find(&client, &key).await?;
        client.cluster().delete_quota((&key).into()).await?;
        let after = View::find(&client, &key).await?;
        let stored = |view: Option<&View>| {
            let view = view.filter(|it| !it.from_configuration);
            view.map(|it| it.key.clone())
        };
        let deleted = stored(before.as_ref()).is_some_and(|it| Some(it) != stored(after.as_ref()));
        let default = after.filter(|view| view.from_configuration);
        let outcome = Outcome {
            deleted,
            default_per_second: default.map(|view| view.per_second),
        };
        self.output.output.print(&outcome, |it| it.text(&key))
    }
}

impl Outcome {
    fn text(&self, key: &Key) -> String {
        let done = if self.deleted {
            format!("deleted quota {key}")
        } else {
            format!("quota {key} was not set")
        };
        let Some(per_second) = self.default_per_second else {
            return done;
        };
        let rate = rate(key.kind, per_second as f64);
        format!("{done}; the default of {rate} from --quotas is in force")
    }
}
