//! `kelda kv watch`.

use std::{ffi::OsString, os::unix::ffi::OsStringExt as _};

use clap::Args;
use kelda_client::{KeyEvent, KeyEvents};
use kelda_proto::v1::{WatchKeysRequest, watch_keys_request::Keys};

use super::{
    Table,
    printer::{PrintOptions, Printer},
};
use crate::{client::ClientOptions, failure::Failure, output::closed_stdout};

/// Print the present values of keys, and then their changes
///
/// Each line has put, delete or expire, the key and the value, with tabs between them.
///
/// JSON: one line for each, as for kv get and with that word as event. The line {"event":"current"} follows the present values.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    #[command(flatten)]
    table: Table,
    /// The key [default: all keys]
    #[arg(allow_negative_numbers = true)]
    key: Option<OsString>,
    /// Watch the keys that start with this
    #[arg(long, value_name = "KEY", conflicts_with = "key")]
    prefix: Option<OsString>,
    /// Leave out the present values
    #[arg(long)]
    changes_only: bool,
    /// Stop after this many values and changes
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
    #[command(flatten)]
    print: PrintOptions,
}

impl Watch {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect_to_follow().await?;
        let printer = self.print.printer(&client, &self.table.topic, "%k\t%v\n")?;
        let key = self.key.map(|it| Keys::Key(it.into_vec().into()));
        let request = WatchKeysRequest {
            keys: key.or(self.prefix.map(|it| Keys::Prefix(it.into_vec().into()))),
            changes_only: self.changes_only,
            ..Default::default()
        };
        let events = self.table.kv(&client).watch_with(request).await?;
        tokio::select! {
            // The name was right when the stream opened.
            copied = copy(events, printer, self.max) => copied.map_err(|it| it.with_suspect(None)),
            () = closed_stdout() => Ok(()),
        }
    }
}

async fn copy(
    mut events: KeyEvents,
    mut printer: Printer,
    max: Option<u64>,
) -> Result<(), Failure> {
    let mut left = max.unwrap_or(u64::MAX);
    while left > 0
        && let Some(event) = printer.next(&mut events).await?
    {
        match event {
            KeyEvent::Entry(entry) => {
                let change = match entry.record.value {
                    Some(_) => "put",
                    None if entry.expired => "expire",
                    None => "delete",
                };
                printer.print(&entry, Some(change)).await?;
                left -= 1;
            }
            KeyEvent::Current => printer.print_current().await?,
            _ => {}
        }
    }
    printer.flush().await
}
