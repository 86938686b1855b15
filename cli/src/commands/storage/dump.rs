//! `kelda storage dump`.

use std::io::{self, IsTerminal as _, Write as _};

use clap::Args;
use kelda_salvage::{Batch, Piece, Records, Source};

use super::{NodeOptions, progress::Progress, view};
use crate::{
    commands::{consume, options::partition},
    failure::{Exit, Failure},
    output::{Output, write_stderr},
    parse::format::{Format, Located},
    printable::{make_printable, printable_json},
};

/// Print the records of a stopped node, as `kelda consume -o json` does
///
/// It reports each lost range on standard error, and goes on after it. The exit code is then 6. It changes nothing.
#[derive(Debug, Args)]
pub(crate) struct Dump {
    #[command(flatten)]
    node: NodeOptions,
    /// Name of the topic [default: all topics]
    topic: Option<String>,
    /// Print only this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N", value_parser = partition(), requires = "topic")]
    partitions: Vec<i32>,
    /// Start at this offset in each partition
    #[arg(long, value_name = "OFFSET", default_value_t = 0)]
    from: u64,
    /// Stop before this offset in each partition
    #[arg(long, value_name = "OFFSET")]
    before: Option<u64>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
    /// Output format; text is one value per line
    #[arg(short, long, value_enum, default_value_t = Output::Json, value_name = "FORMAT")]
    output: Output,
}

/// A topic's name, and the number of a partition.
type Place<'a> = (&'a str, u32);

impl Dump {
    pub(super) fn run(mut self) -> Result<(), Failure> {
        // On a terminal, the records show the progress.
        let progress = (!io::stdout().is_terminal()).then(Progress::start);
        let source = self.node.open()?;
        let mut has_losses = !source.is_catalog_whole();
        if has_losses {
            write_stderr(&format!("warning: {}", view::CATALOG_DAMAGED));
        }
        self.check_selection(&source)?;
        for topic in source.topics() {
            for (number, partition) in (0..).zip(&topic.partitions) {
                let place = (topic.name.as_str(), number);
                if !self.selects(place) {
                    continue;
                }
                let Some(mut records) = source.records(topic, number)? else {
                    warn(place, view::NO_REPLICA);
                    continue;
                };
                records.skip_tier_before(self.from);
                has_losses |= self.print_partition(place, &mut records, progress.as_ref())?;
                // No range of offsets can be said to contain them.
                let wants_all = self.from == 0 && self.before.is_none() && self.max != Some(0);
                if wants_all && records.unplaced_records() > 0 {
                    let topic = source.unplaced_topic(partition);
                    warn(place, &view::unplaced(records.unplaced_records(), &topic));
                    let unplaced = &mut records.into_unplaced();
                    self.print_partition((&topic, 0), unplaced, progress.as_ref())?;
                }
            }
        }
        if has_losses {
            let message =
                "printed the readable records, but others may be lost: see docs/run/recovery.md";
            return Err(Failure::new(Exit::Damaged, message));
        }
        Ok(())
    }

    fn check_selection(&self, source: &Source) -> Result<(), Failure> {
        let Some(name) = &self.topic else {
            return Ok(());
        };
        let topic = source.topics().find(|it| it.name == *name);
        let message = match (topic, self.partitions.iter().max()) {
            (None, _) => format!("the data directory has no topic of records named {name}"),
            (Some(topic), Some(last)) if *last as usize >= topic.partitions.len() => {
                format!("topic {name} has no partition {last}")
            }
            _ => return Ok(()),
        };
        Err(Failure::new(Exit::NotFound, message))
    }

    fn selects(&self, (topic, partition): Place<'_>) -> bool {
        self.max != Some(0)
            && self.topic.as_ref().is_none_or(|it| it == topic)
            && (self.partitions.is_empty() || self.partitions.contains(&partition.cast_signed()))
    }

    /// Returns whether damage has cost any of the wanted records.
    fn print_partition(
        &mut self,
        place: Place<'_>,
        records: &mut Records<'_>,
        progress: Option<&Progress>,
    ) -> Result<bool, Failure> {
        let (mut next, mut has_losses) = (self.from.max(records.log_start()), false);
        while self.wants(next)
            && let Some(piece) = records.read()?
        {
            match piece {
                Piece::Hole(range) if range.end_offset > next => {
                    warn(place, &view::range(&range));
                    has_losses |= range.cause.is_loss();
                    next = range.end_offset;
                }
                Piece::Hole(_) => {}
                Piece::Batch(batch) => {
                    progress.inspect(|it| it.add(batch.bytes()));
                    if batch.end_offset() > next {
                        self.print_batch(place, &batch, next)?;
                        next = batch.end_offset();
                    }
                }
            }
        }
        Ok(has_losses)
    }

    fn wants(&self, offset: u64) -> bool {
        self.max != Some(0) && self.before.is_none_or(|before| offset < before)
    }

    fn print_batch(
        &mut self,
        (topic, partition): Place<'_>,
        batch: &Batch,
        from: u64,
    ) -> Result<(), Failure> {
        let records = batch.unpack().map_err(|error| {
            let problem = format!("{error}: continue with --from {}", batch.end_offset());
            Failure::failed(view::located(topic, partition, &problem))
        })?;
        let (mut stdout, mut out) = (io::stdout(), Vec::new());
        let for_terminal = stdout.is_terminal();
        let format = Format::default().for_terminal(for_terminal);
        for (offset, record) in records {
            if offset < from || !self.wants(offset) {
                continue;
            }
            let located = Located {
                topic,
                partition,
                offset,
                record: &record,
            };
            match self.output {
                Output::Json => consume::view::write(&located, None, None, &mut out),
                Output::Text => format.write(&located, &mut out),
            }
            self.max = self.max.map(|left| left - 1);
        }
        if for_terminal && self.output == Output::Json {
            make_printable(&mut out, 0, printable_json);
        }
        match stdout.write_all(&out) {
            // Like `head`, the reader has what it wanted.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.max = Some(0),
            written => written
                .map_err(|it| Failure::from(it).context("cannot write to standard output"))?,
        }
        Ok(())
    }
}

fn warn((topic, partition): Place<'_>, problem: &str) {
    write_stderr(&format!(
        "warning: {}",
        view::located(topic, partition, problem)
    ));
}
