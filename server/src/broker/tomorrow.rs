//! What only the next version does, in the build that stands for it: it leaves a note in the catalog, and one in a partition
//! that it leads, as soon as it may.

use std::time::Duration;

use kelda_proto::internal::v1::{CatalogCommand, catalog_command, partition_command};
use tokio::time::sleep;

use super::{Broker, Error};
use crate::telemetry::clock;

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
pub(super) async fn leave_notes(broker: Broker) {
    tokio::join!(
        leave_note(&broker, Place::Catalog),
        leave_note(&broker, Place::Partition),
    );
}

/// Tries until the note is taken, and logs what comes of it.
async fn leave_note(broker: &Broker, place: Place) {
    let mut said = String::new();
    loop {
        let outcome = match place {
            Place::Catalog => in_catalog(broker).await,
            Place::Partition => in_partition(broker).await,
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

async fn in_catalog(broker: &Broker) -> Result<(), Error> {
    let command = CatalogCommand {
        time_ms: clock::now_ms(),
        command: Some(catalog_command::Command::Note(NOTE.to_owned())),
    };
    broker.shared.catalog.change(&command).await?;
    Ok(())
}

async fn in_partition(broker: &Broker) -> Result<(), Error> {
    let directory = broker.directory();
    let led = directory.partitions().find(|it| it.raft_group.may_lead());
    let led = led.ok_or(Error::NotLeader {
        leader: None,
        address: None,
    })?;
    let note = partition_command::Command::Note(NOTE.to_owned());
    led.log()?.carry_out(note).await
}
