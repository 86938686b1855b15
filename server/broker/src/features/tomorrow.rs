//! What only the next version does, in the build that stands for it: it leaves a note in the catalog, and one in a partition
//! that it leads, as soon as it may.

use std::{sync::Arc, time::Duration};

use kelda_consensus::CatalogGroup;
use kelda_proto::internal::v1::{CatalogCommand, catalog_command, partition_command};
use kelda_telemetry::clock;
use tokio::time::sleep;

use super::{Error, directory::lookup::TopicLookup};

/// Pause before another try.
const AGAIN: Duration = Duration::from_millis(200);
/// What a note says.
const NOTE: &str = "from tomorrow";

/// What takes a note.
#[derive(Debug)]
enum Place {
    Catalog,
    Partition,
}

/// Leaves a note in each place.
pub(super) async fn leave_notes(catalog: CatalogGroup, lookup: Arc<TopicLookup>) {
    tokio::join!(
        leave_note(&catalog, &lookup, Place::Catalog),
        leave_note(&catalog, &lookup, Place::Partition),
    );
}

/// Tries until the note is taken, and logs what comes of it.
async fn leave_note(catalog: &CatalogGroup, lookup: &TopicLookup, place: Place) {
    let mut said = String::new();
    loop {
        let outcome = match place {
            Place::Catalog => in_catalog(catalog).await,
            Place::Partition => in_partition(lookup).await,
        };
        let outcome = match outcome {
            Ok(()) => return tracing::info!("{place:?} takes the note"),
            Err(error) => error.to_string(),
        };
        if outcome != said {
            tracing::info!("{place:?} refuses the note: {outcome}");
            said = outcome;
        }
        sleep(AGAIN).await;
    }
}

async fn in_catalog(catalog: &CatalogGroup) -> Result<(), Error> {
    let command = CatalogCommand {
        time_ms: clock::now_ms(),
        command: Some(catalog_command::Command::Note(NOTE.to_owned())),
    };
    catalog.change(&command).await?;
    Ok(())
}

async fn in_partition(lookup: &TopicLookup) -> Result<(), Error> {
    let directory = lookup.directory();
    let led = directory.partitions().find(|it| it.raft_group.may_lead());
    let led = led.ok_or(Error::NotLeader {
        leader: None,
        address: None,
    })?;
    let note = partition_command::Command::Note(NOTE.to_owned());
    led.log()?.carry_out(note).await
}
