//! `kelda dlq list`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::ListDeadLettersRequest;

use super::{
    filter::{Filter, TopicId},
    view,
};
use crate::{
    failure::Failure,
    output::{OutputOption, write_stderr},
};

/// List the dead letters that are not yet retried, redriven or purged, oldest first
///
/// JSON: an array of objects as in `kelda dlq peek`, whose records have no value and no headers.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Name of the consumer group
    group: String,
    #[command(flatten)]
    filter: Filter,
    /// Start at this offset of the dead-letter topic
    #[arg(long, value_name = "OFFSET", default_value_t = 0)]
    from: i64,
    /// List at most this many
    #[arg(long, short = 'n', value_name = "N", default_value_t = 1000)]
    max: usize,
    #[command(flatten)]
    expected: TopicId,
    #[command(flatten)]
    output: OutputOption,
}

impl List {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let mut request = ListDeadLettersRequest {
            group: self.group,
            filter: Some(self.filter.into()),
            start_offset: self.from,
            page_size: 0,
            topic_id: self.expected.topic_id,
        };
        let mut letters = Vec::new();
        while letters.len() <= self.max {
            let page = groups.list_dead_letters(request.clone()).await?;
            letters.extend(page.dead_letters);
            let Some(next_offset) = page.next_offset else {
                break;
            };
            request.start_offset = next_offset;
            // An older broker tells no id.
            request.topic_id = (page.topic_id != 0).then_some(page.topic_id);
        }
        let more = letters.get(self.max).map(|letter| letter.offset);
        letters.truncate(self.max);
        let json: Vec<_> = letters.iter().map(view::json).collect();
        self.output.output.print(&json, |_| view::table(&letters))?;
        if let Some(offset) = more {
            write_stderr(&format!("note: more follow: continue with --from {offset}"));
        }
        Ok(())
    }
}
