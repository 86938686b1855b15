//! `kelda topic verify`.

use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_client::{Client, Error};
use kelda_proto::v1::{Topic, VerifyTierRequest};
use serde::Serialize;

use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::{OutputOption, counted, write_stderr},
};

/// Partitions that are verified at a time.
const AT_ONCE: usize = 16;

/// Check that the store has every object of tiered topics; exits with 6 if it lacks any
///
/// It compares names and sizes, and reads no records. A missing segment is uploaded again if its leader still has the records.
///
/// JSON: segment_count, repaired_count, missing [{topic, partition, start_offset, end_offset}], and is_moving.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Name of the topic; without it, all topics
    name: Option<String>,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    segment_count: i64,
    repaired_count: i64,
    missing: Vec<Missing>,
    is_moving: bool,
}

#[derive(Debug, Serialize)]
struct Missing {
    topic: String,
    partition: i32,
    start_offset: i64,
    end_offset: i64,
}

impl Verify {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let mut topics = match &self.name {
            Some(name) => vec![client.topics().get(name).await?],
            None => client.topics().list("").await?,
        };
        topics.retain(|it| !it.name.starts_with("__"));
        let partitions = topics
            .iter()
            .flat_map(|topic| (0..topic.partition_count).map(move |it| (topic, it)));
        let calls = partitions.map(|(topic, partition)| verify(&client, topic, partition));
        let mut reports = stream::iter(Vec::from_iter(calls)).buffered(AT_ONCE);
        let mut all = Report::default();
        while let Some(report) = reports.try_next().await? {
            all.segment_count += report.segment_count;
            all.repaired_count += report.repaired_count;
            all.missing.extend(report.missing);
            all.is_moving |= report.is_moving;
        }
        self.output.output.print(&all, Report::text)?;
        if all.missing.is_empty() {
            return Ok(());
        }
        if all.is_moving {
            let advice = "the store has moved, and lacks objects: copy them from the former one, and run this again";
            return Err(Failure::new(Exit::Damaged, advice));
        }
        let partitions = all
            .missing
            .chunk_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition));
        for last in partitions.filter_map(<[_]>::last) {
            write_stderr(&format!(
                "note: this gives the missing records up, and deletes all before them: kelda topic trim {} --partition {} --before {}",
                last.topic, last.partition, last.end_offset
            ));
        }
        let advice = "the store lacks objects: put them back, or let readers skip their records; trim only if `kelda doctor` says that records cannot leave the disk, and copy those that you need first";
        Err(Failure::new(Exit::Damaged, advice))
    }
}

async fn verify(client: &Client, topic: &Topic, partition: i32) -> Result<Report, Error> {
    let (mut report, mut next) = (Report::default(), Some(0));
    while let Some(start_offset) = next {
        let request = VerifyTierRequest {
            topic: topic.name.clone(),
            partition,
            start_offset,
            topic_id: Some(topic.id),
        };
        let found = Box::pin(client.topics().verify_tier(request)).await?;
        report.segment_count += found.segment_count;
        report.repaired_count += found.repaired_count;
        report.is_moving |= found.is_moving;
        for range in found.missing {
            match report.missing.last_mut() {
                Some(last) if last.end_offset == range.start_offset => {
                    last.end_offset = range.end_offset;
                }
                _ => report.missing.push(Missing {
                    topic: topic.name.clone(),
                    partition,
                    start_offset: range.start_offset,
                    end_offset: range.end_offset,
                }),
            }
        }
        next = found.next_offset;
    }
    Ok(report)
}

impl Report {
    fn text(&self) -> String {
        let missing = self.missing.iter().map(|it| {
            let (first, last) = (it.start_offset, it.end_offset - 1);
            format!(
                "topic {}, partition {}: offsets {first} to {last} are missing",
                it.topic, it.partition
            )
        });
        let mut summary = format!("the store has {}", counted(self.segment_count, "segment"));
        if self.repaired_count > 0 {
            summary = format!("{summary}, {} of them uploaded again", self.repaired_count);
        }
        Vec::from_iter(missing.chain([summary])).join("\n")
    }
}
