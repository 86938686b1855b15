//! `kelda kv get`, `list` and `history`.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
};

use clap::Args;

use super::{Table, printer::PrintOptions};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
};

const EXAMPLES: &str = r"Examples:
  kelda kv get users anna
  kelda kv get users anna --format '%o %v\n'          # revision and value from one read
  kelda kv get files logo --format %v > logo.png      # without the line feed";

/// Print the value of a key; exit with 10 if the key is absent
///
/// JSON: one line with topic, topic_id, partition, revision, expire_time_ms if the key has a time to live, and timestamp_ms, key,
/// value and headers as in `kelda consume`. The value of a typed topic is ProtoJSON.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Get {
    #[command(flatten)]
    table: Table,
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    print: PrintOptions,
}

/// Print the present keys, each with a tab and its value
///
/// The broker scans the topic, so the keys are not sorted. One that changes meanwhile may come again.
///
/// JSON: one line for each key, as for kv get.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    table: Table,
    /// Only the keys that start with this
    #[arg(long, value_name = "KEY")]
    prefix: Option<OsString>,
    /// Leave out values and headers
    #[arg(long)]
    keys_only: bool,
    #[command(flatten)]
    print: PrintOptions,
}

/// Print the revisions of a key since it was last absent, oldest first, each with a tab and its value
///
/// On a compacted topic, a key has only its newest revision. Without --after, it exits with 10 if the key is absent.
///
/// JSON: one line for each revision, as for kv get.
#[derive(Debug, Args)]
pub(crate) struct History {
    #[command(flatten)]
    table: Table,
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// Only the revisions after this one
    #[arg(long, value_name = "REVISION")]
    after: Option<u64>,
    #[command(flatten)]
    print: PrintOptions,
}

impl Get {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let mut printer = self.print.printer(&client, &self.table.topic, "%v\n")?;
        let found = self.table.kv(&client).get(self.key.as_bytes()).await?;
        let entry = found.ok_or_else(|| absent(&self.table, &self.key))?;
        printer.print(&entry, None).await?;
        printer.flush().await
    }
}

impl List {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let (kv, prefix) = (self.table.kv(&client), self.prefix.unwrap_or_default());
        let (mut entries, format) = match self.keys_only {
            true => (kv.keys(prefix.as_bytes()), "%k\n"),
            false => (kv.list(prefix.as_bytes()), "%k\t%v\n"),
        };
        let mut printer = self.print.printer(&client, &self.table.topic, format)?;
        while let Some(entry) = printer.next(&mut entries).await? {
            printer.print(&entry, None).await?;
        }
        Ok(())
    }
}

impl History {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let mut printer = self.print.printer(&client, &self.table.topic, "%o\t%v\n")?;
        let kv = self.table.kv(&client);
        let mut entries = kv.revisions(self.key.as_bytes(), self.after);
        let mut is_absent = self.after.is_none();
        while let Some(entry) = printer.next(&mut entries).await? {
            is_absent = false;
            printer.print(&entry, None).await?;
        }
        if is_absent {
            return Err(absent(&self.table, &self.key));
        }
        Ok(())
    }
}

fn absent(table: &Table, key: &OsStr) -> Failure {
    let message = format!("topic {} has no key {key:?}", table.topic);
    Failure::new(Exit::KeyAbsent, message)
}
