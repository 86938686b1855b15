//! `kelda schedule`: repeating jobs.

mod set;
mod view;

use clap::{Args, Subcommand};
use kelda_proto::v1::{MissedTicks, PauseScheduleRequest};
use serde_json::json;

use self::view::View;
use crate::{client::ClientOptions, failure::Failure, output::OutputOption};

/// Commands about schedules.
#[derive(Debug, Subcommand)]
pub(crate) enum Schedules {
    #[command(alias = "create")]
    Set(Box<set::Set>),
    /// List schedules, with their next ticks and failures
    ///
    /// JSON: an array of objects with topic, name, interval_ms, cron, time_zone, missed_ticks, grace_ms, key, value, paused, creator,
    /// next_tick_time_ms, last_tick_time_ms, last_skip_time_ms, job_count, failure. A key or value that is hidden or no text is null.
    List {
        /// Only those of this topic
        topic: Option<String>,
        #[command(flatten)]
        output: OutputOption,
    },
    /// Pause a schedule; the ticks of a pause never get jobs
    ///
    /// JSON: the schedule, as in `kelda schedule list`.
    Pause(Named),
    /// Resume a paused schedule with its next tick
    ///
    /// JSON: the schedule, as in `kelda schedule list`.
    Resume(Named),
    /// Delete a schedule; its jobs stay
    ///
    /// JSON: topic, name, deleted.
    Delete(Named),
}

/// Names a schedule.
#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The topic that gets the jobs
    topic: String,
    /// Name of the schedule within the topic
    name: String,
    #[command(flatten)]
    output: OutputOption,
}

impl Schedules {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let schedules = options.connect().await?.schedules();
        match self {
            Self::Set(command) => command.run(&schedules).await,
            Self::List { topic, output } => {
                let mut listed = schedules.list(&topic.unwrap_or_default()).await?;
                listed.sort_by(|a, b| a.topic.cmp(&b.topic));
                let views = Vec::from_iter(listed.into_iter().map(View::from));
                output.output.print(&views, |it| view::table(it))
            }
            Self::Pause(named) => named.pause(&schedules, false).await,
            Self::Resume(named) => named.pause(&schedules, true).await,
            Self::Delete(Named {
                topic,
                name,
                output,
            }) => {
                schedules.delete(&topic, &name).await?;
                let deleted = json!({"topic": topic, "name": name, "deleted": true});
                output.output.print(&deleted, |_| {
                    format!("deleted schedule {name} of topic {topic}")
                })
            }
        }
    }
}

impl Named {
    async fn pause(
        &self,
        schedules: &kelda_client::Schedules,
        resume: bool,
    ) -> Result<(), Failure> {
        let (topic, name) = (self.topic.clone(), self.name.clone());
        let request = PauseScheduleRequest {
            topic,
            name,
            resume,
        };
        let done = if resume { "resumed" } else { "paused" };
        self.report(done, &schedules.pause(request).await?.into())
    }

    fn report(&self, done: &str, view: &View) -> Result<(), Failure> {
        let Self {
            topic,
            name,
            output,
        } = self;
        output.output.print(view, |it| {
            format!("{done} schedule {name} of topic {topic}; {}", it.outlook())
        })
    }
}

/// The word for a value in flags, files and JSON.
pub(crate) fn missed_name(missed: MissedTicks) -> &'static str {
    match missed {
        MissedTicks::Unspecified | MissedTicks::Latest => "latest",
        MissedTicks::All => "all",
        MissedTicks::Skip => "skip",
    }
}

/// Reads such a word.
pub(crate) fn missed_ticks(typed: &str) -> Result<MissedTicks, String> {
    let mut all = [MissedTicks::Latest, MissedTicks::All, MissedTicks::Skip].into_iter();
    all.find(|it| typed.eq_ignore_ascii_case(missed_name(*it)))
        .ok_or_else(|| "must be latest, all or skip".to_owned())
}

/// Reads an interval or a grace in milliseconds. The broker would take 0 for an absent one.
pub(crate) fn period(typed: &str) -> Result<i64, String> {
    match super::options::milliseconds(typed)? {
        ms @ 1000_i64.. => Ok(ms),
        _ => Err("must be at least 1s".to_owned()),
    }
}
