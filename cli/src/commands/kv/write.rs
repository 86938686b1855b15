//! `kelda kv put` and `delete`.

use std::{
    ffi::OsString,
    io::{self, IsTerminal as _, Read as _},
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    time::Duration,
};

use clap::Args;
use kelda_client::{Condition, PutOptions};
use kelda_proto::{limits::BATCH_BYTES_MAX, v1::Header};
use serde_json::json;

use super::Table;
use crate::{
    client::ClientOptions,
    failure::Failure,
    output::{OutputOption, write_stderr},
    parse::{duration::duration, header::header, size},
};

/// More than a record may have, since ProtoJSON is larger than its message.
const INPUT_BYTES_MAX: usize = BATCH_BYTES_MAX;

/// Write the value of a key, and print its revision; exit with 9 if a condition does not hold
///
/// JSON: topic, revision.
#[derive(Debug, Args)]
pub(crate) struct Put {
    #[command(flatten)]
    write: Write,
    /// The value; on a topic with a schema, a message in ProtoJSON. Without it, or with -, all bytes of standard input
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Only if the key is absent
    #[arg(long, conflicts_with_all = ["if_revision", "if_present"])]
    if_absent: bool,
    /// Delete the key after this time, unless it has changed
    #[arg(long, value_name = "DURATION", value_parser = time_to_live)]
    ttl: Option<Duration>,
    /// Header of the record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// The value is a binary message, not ProtoJSON
    #[arg(long)]
    raw: bool,
}

/// Delete a key, and print the revision of its tombstone; exit with 9 if a condition does not hold
///
/// Without a condition, it also succeeds for an absent key.
///
/// JSON: topic, revision.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    write: Write,
}

#[derive(Debug, Args)]
struct Write {
    #[command(flatten)]
    table: Table,
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// Only if the key has this revision; 0 is a revision, and does not mean absent
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,
    /// Only if the key is present
    #[arg(long, conflicts_with = "if_revision")]
    if_present: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Put {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let value = match self.value {
            Some(value) if value != "-" => value.into_vec(),
            _ => read_input()?,
        };
        let condition = match self.if_absent {
            true => Condition::IfAbsent,
            false => self.write.condition(),
        };
        let mut how = PutOptions::from(condition)
            .headers(self.headers)
            .json_value(!self.raw);
        if let Some(ttl) = self.ttl {
            how = how.ttl(ttl);
        }
        let kv = self.write.table.kv(&options.connect().await?);
        let revision = kv.put(self.write.key.as_bytes(), value, how).await?;
        self.write.print(revision)
    }
}

impl Delete {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let write = self.write;
        let kv = write.table.kv(&options.connect().await?);
        write.print(kv.delete(write.key.as_bytes(), write.condition()).await?)
    }
}

impl Write {
    fn condition(&self) -> Condition {
        match self.if_revision {
            Some(revision) => Condition::IfRevision(revision),
            None if self.if_present => Condition::IfPresent,
            None => Condition::Always,
        }
    }

    fn print(&self, revision: u64) -> Result<(), Failure> {
        let view = json!({ "topic": self.table.topic, "revision": revision });
        self.output
            .output
            .print_line(&view, |_| revision.to_string())
    }
}

fn read_input() -> Result<Vec<u8>, Failure> {
    if io::stdin().is_terminal() {
        write_stderr("note: type the value, and end it with Ctrl-D");
    }
    let (mut input, mut value) = (io::stdin().take(INPUT_BYTES_MAX as u64 + 1), Vec::new());
    let read = input.read_to_end(&mut value).map_err(Failure::from);
    match read.map_err(|it| it.context("cannot read standard input"))? {
        // A failed command before the pipe would otherwise wipe the value.
        0 => Err(Failure::usage(
            "standard input is empty: for an empty value, give '' as the value",
        )),
        1..=INPUT_BYTES_MAX => Ok(value),
        _ => Err(Failure::failed(format!(
            "standard input has more than {}, which no record can hold",
            size::human(INPUT_BYTES_MAX as i64)
        ))),
    }
}

fn time_to_live(text: &str) -> Result<Duration, String> {
    let ttl = Some(duration(text)?).filter(|it| !it.is_zero());
    ttl.ok_or_else(|| "must be more than 0; for a key that stays, leave it out".to_owned())
}
