//! `kelda group create`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{CreateGroupRequest, GroupMode, GroupTopics, StartPosition};

use super::{Mode, QueueOptions, pacing::PacingOptions, topic_exists, view};
use crate::{
    client::nearest,
    commands::options::filter,
    failure::{Exit, Failure},
    output::{OutputOption, write_stderr},
    parse::start::start,
};

/// The generated line lacks `--topic`, since `--topic-prefix` can take its place.
const USAGE: &str = "kelda group create [OPTIONS] --topic <NAME> <GROUP>";

const EXAMPLES: &str = "\
Examples:
  kelda group create audit --topic orders
  kelda group create billing --topic orders --mode queue --attempts-max 10 --filter 'value.total > 100'";

/// Create a consumer group without taking a record
///
/// The settings and the filter that you give are declared: no member changes them. JSON: the consumer group, as in
/// `kelda group list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, override_usage = USAGE)]
pub(crate) struct Create {
    /// Name of the consumer group: at most 200 letters, digits, '.', '_' and '-'
    group: String,
    /// Read this topic; may be repeated
    #[arg(
        long = "topic",
        value_name = "NAME",
        required_unless_present = "topic_prefix"
    )]
    topics: Vec<String>,
    /// Read all topics whose name starts with this
    #[arg(long, value_name = "PREFIX")]
    topic_prefix: Option<String>,
    /// How members share the records; it cannot change later [default: log]
    #[arg(long, value_enum, ignore_case = true)]
    mode: Option<Mode>,
    /// Position to start from, as for `kelda consume` [default: earliest]
    #[arg(long, value_name = "POSITION", value_parser = start, allow_hyphen_values = true)]
    from: Option<StartPosition>,
    /// Deliver only the records for which this CEL expression is true; see `kelda consume --help`
    #[arg(long, value_name = "EXPRESSION", value_parser = filter)]
    filter: Option<String>,
    /// Declare that it has no filter, so that members with --follow-declared-filter get all records
    #[arg(long, conflicts_with = "filter")]
    no_filter: bool,
    /// Drop and count damaged records that no replica has, instead of waiting for them
    #[arg(long)]
    skip_damaged: bool,
    /// Succeed if the consumer group already exists, and leave it as it is; it must have the --mode
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten)]
    queue: QueueOptions,
    #[command(flatten)]
    pacing: PacingOptions,
}

impl Create {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mode, config) = (Mode::wire(self.mode), self.queue.config());
        let needs_queue = config.is_some() || self.pacing.priorities().is_some();
        if needs_queue && !matches!(mode, GroupMode::Queue | GroupMode::QueueByKey) {
            let message = "settings of a queue need --mode queue or --mode queue-by-key";
            return Err(Failure::new(Exit::Usage, message));
        }
        let request = CreateGroupRequest {
            group: self.group,
            topics: Some(GroupTopics {
                names: self.topics.clone(),
                prefix: self.topic_prefix.unwrap_or_default(),
            }),
            mode: mode.into(),
            start: self.from,
            config,
            filter: self.filter.or(self.no_filter.then(String::new)),
            skip_damaged: self.skip_damaged,
            if_not_exists: self.if_not_exists,
            validate_only: false,
            priorities: self.pacing.priorities(),
            key_interval_ms: self.pacing.key_interval,
        };
        let response = client.groups().create(request).await?;
        // A consumer group would wait in silence for a misspelled topic.
        for name in self.topics.iter().filter(|_| response.created) {
            if topic_exists(client, name).await == Ok(false) {
                let missing = nearest::no_topic(client, name).await;
                write_stderr(&format!(
                    "warning: {missing}, so the consumer group waits for it"
                ));
            }
        }
        let verb = if response.created {
            "created"
        } else {
            "already exists:"
        };
        let group = response.group.unwrap_or_default();
        self.pacing.warn_of_unread(&group);
        self.output.output.print(&group, |it| {
            format!(
                "{verb} consumer group {} in mode {}",
                it.name,
                view::mode(it)
            )
        })
    }
}
