//! `kelda backup verify`.

use clap::Args;
use kelda_backup::{Damage, Meter, Verified};

use super::{RateOption, StoreOptions, progress, view};
use crate::{
    failure::{Exit, Failure},
    output::{OutputOption, counted},
};

/// Read every object of the backups, and verify its checksums and offsets; needs no broker
///
/// The exit code is 6 if an object is damaged, missing or archived.
///
/// JSON: backups, read_bytes, damaged [{object, damage, content, backups}]. The damage is missing, size, checksum, malformed
/// or archived.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    store: StoreOptions,
    /// Only this backup
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    #[command(flatten)]
    limit: RateOption,
    #[command(flatten)]
    output: OutputOption,
}

impl Verify {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (store, meter) = (self.store.open()?, Meter::new(self.limit.rate));
        let work = kelda_backup::verify(&store, self.backup.as_deref(), &meter);
        let verified = progress::shown(&meter, work).await?;
        self.output.output.print(&verified, text)?;
        if verified.damaged.is_empty() {
            return Ok(());
        }
        let message = match verified
            .damaged
            .iter()
            .all(|it| it.damage == Damage::Archived)
        {
            true => "found archived objects: see docs/run/backup.md#archived-objects",
            false => "found damage: see docs/run/backup.md#damaged-objects",
        };
        Err(Failure::new(Exit::Damaged, message))
    }
}

fn text(verified: &Verified) -> String {
    let damaged = verified.damaged.iter().map(|it| {
        let (object, damage, content) = (&it.object, it.damage, &it.content);
        let backups = it.backups.join(", ");
        format!("{object} is {damage}\n  it has {content}\n  needed by {backups}\n")
    });
    format!(
        "{}verified {}, read {}: {}",
        String::from_iter(damaged),
        counted(verified.backups.len(), "backup"),
        view::bytes(verified.read_bytes),
        counted(verified.damaged.len(), "damaged object"),
    )
}
