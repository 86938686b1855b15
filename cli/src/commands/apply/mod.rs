//! `kelda apply` and `kelda export`: a cluster as a file.
//!
//! `file` reads the file and `remote` the cluster. `plan` compares them, `check` asks the broker about each step, and `execute` takes
//! the steps.

mod backlog;
mod check;
mod execute;
mod export;
mod file;
mod losses;
mod model;
mod plan;
mod remote;
mod report;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use clap::Args;
use kelda_client::Client;

pub(crate) use self::export::Export;
use self::{
    check::Checker,
    file::Document,
    losses::Consents,
    model::{Cluster, Wanted},
    plan::{Action, Plan, Step},
    remote::{Remote, each},
};
use crate::{
    client::ClientOptions,
    commands::topic::silent,
    failure::{Exit, Failure},
    output::{Output, OutputOption, counted, write_line, write_stderr},
};

/// Make topics, schemas, consumer groups, schedules, grants and quotas match a file
///
/// It checks the whole plan before the first change. If a run is killed, the next one makes the remaining changes. `kelda export`
/// prints such a file for a running cluster.
///
/// JSON: dry_run, changes [{action, kind, name, done, details [{key, from, to}]}], notes, warnings [{topic, path, rule, cause}],
/// problems [{line, message}].
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLE)]
pub(crate) struct Apply {
    /// The YAML file; - is standard input
    #[arg(long, short, value_name = "FILE", default_value = "kelda.yaml")]
    file: PathBuf,
    /// The same as --file
    #[arg(hide = true, value_name = "FILE", conflicts_with = "file")]
    path: Option<PathBuf>,
    /// Check and print the plan, and change nothing; exits with 8 if there are changes
    #[arg(long)]
    dry_run: bool,
    /// Also delete the topics, consumer groups, schedules, grants and quotas that are below the file's prefix, but not in the file; an absent section deletes nothing
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    consents: Consents,
    /// Only print the JSON Schema of the file, for editors
    #[arg(long, conflicts_with_all = ["dry_run", "prune"])]
    json_schema: bool,
    #[command(flatten)]
    output: OutputOption,
}

const EXAMPLE: &str = "\
A file:
  prefix: shop.
  topics:
    shop.orders:
      partitions: 3
      retention: 30d
      schema: {proto: shop/v1/order.proto, message: shop.v1.Order}
  groups:
    shop.review:
      topics: [shop.orders]
      mode: queue
      filter: value.total > 100
  schedules:
    shop.orders:
      probe: {every: 1h, value: '{}'}
  grants:
    shop-api: {produce: [shop.orders]}
  quotas:
    topic/shop.orders: {bytes-in: 10MiB}";

/// A file that is ready to be applied.
pub(crate) struct Declared {
    document: Document,
    wanted: Wanted,
    prunes: bool,
    consents: Consents,
}

impl Apply {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        if self.json_schema {
            return Output::Json.print(&file::spec::json_schema(), |_| String::new());
        }
        let (document, wanted) = file::load(self.path.as_ref().unwrap_or(&self.file))?;
        if self.prune && wanted.prefixes.is_empty() {
            return Err(Failure::usage(format!(
                "--prune deletes only below a prefix, and {} names none: add a line such as prefix: shop.",
                document.name
            )));
        }
        let (output, is_dry_run) = (self.output.output, self.dry_run);
        let declared = Declared {
            document,
            wanted,
            prunes: self.prune,
            consents: self.consents,
        };
        let say = |line: &str| {
            if output == Output::Text {
                // The changes go on without a reader.
                let _ = write_line(line);
            }
        };
        let client = options.connect().await?;
        let (plan, done) = Box::pin(declared.apply(client, is_dry_run, say)).await?;
        if output == Output::Json {
            let json = report::json(&declared.document, &plan, &done, is_dry_run);
            output.print(&json, |_| String::new())?;
        }
        declared.document.refuse(&plan.problems)?;
        if is_dry_run && !plan.steps.is_empty() {
            let message = format!("the cluster differs from {}", declared.document.name);
            return Err(Failure::new(Exit::Differs, message));
        }
        Ok(())
    }
}

impl Declared {
    /// Reads the file for so many nodes that have not started yet, and checks it as for an empty cluster.
    pub(crate) fn for_development(path: &Path, nodes: u16) -> Result<Self, Failure> {
        let (document, mut wanted) = file::load(path)?;
        document.refuse(&plan::plan(&wanted, &Cluster::default(), false).problems)?;
        let mut is_lowered = false;
        for topic in wanted.topics.values_mut() {
            is_lowered |= topic
                .replicas
                .take_if(|it| *it > i32::from(nodes))
                .is_some();
        }
        if is_lowered {
            let nodes = counted(nodes, "node");
            write_stderr(&format!(
                "note: with {nodes}, some topics get fewer replicas than {} asks for",
                document.name
            ));
        }
        Ok(Self {
            document,
            wanted,
            prunes: false,
            consents: Consents::at_start(),
        })
    }

    /// Applies it, and reports on standard error.
    pub(crate) async fn start_with(&self, client: Client) -> Result<(), Failure> {
        let (plan, _) = Box::pin(self.apply(client, false, write_stderr)).await?;
        self.document.refuse(&plan.problems)
    }

    /// Returns the plan with all problems, and for each step whether it was taken.
    async fn apply(
        &self,
        client: Client,
        is_dry_run: bool,
        say: impl Fn(&str),
    ) -> Result<(Plan, Vec<bool>), Failure> {
        let remote = Remote::new(client).await?;
        let mut plan = Box::pin(self.checked_plan(&remote, is_dry_run)).await?;
        for note in &plan.notes {
            write_stderr(&format!("note: {note}"));
        }
        for (topic, warning) in &plan.warnings {
            say(&format!("warning: topic {topic}: {warning}"));
        }
        Box::pin(warn_of_silent_nodes(&remote.client, &plan.steps)).await?;
        let show = |step: &Step| report::lines(step).iter().for_each(|it| say(it));
        let done = if is_dry_run {
            plan.steps.iter().for_each(show);
            vec![false; plan.steps.len()]
        } else {
            Box::pin(self.carry_out(&remote, &mut plan, show)).await
        };
        let (all, made) = (
            counted(done.len(), "change"),
            done.iter().filter(|it| **it).count(),
        );
        say(&match (plan.problems.is_empty(), made) {
            (true, _) if done.is_empty() => {
                format!("no changes: the cluster matches {}", self.document.name)
            }
            (true, 0) => format!("{all} planned, none made"),
            (true, _) => format!("{all} made"),
            (false, 0) => "no change was made".to_owned(),
            (false, _) => format!("{made} of {all} made: the next run makes the others"),
        });
        Ok((plan, done))
    }

    /// Returns for each step whether it was taken. Steps that turn out to be those of another run leave the plan.
    async fn carry_out(&self, remote: &Remote, plan: &mut Plan, show: impl Fn(&Step)) -> Vec<bool> {
        let mut made = Vec::new();
        loop {
            let mut done = vec![false; plan.steps.len()];
            if plan.problems.is_empty() {
                let taken = |number: usize| {
                    done[number] = true;
                    show(&plan.steps[number]);
                };
                let steps = execute::execute(&remote.client, &plan.steps, &self.consents, taken);
                plan.problems = Box::pin(steps).await;
            }
            let left = done.iter().filter(|it| !**it).count();
            let Some(next) = Box::pin(self.shorter_plan(remote, plan, left)).await else {
                let done = [vec![true; made.len()], done].concat();
                made.append(&mut plan.steps);
                plan.steps = made;
                return done;
            };
            let steps = std::mem::replace(&mut plan.steps, next.steps);
            let both = steps.into_iter().zip(done);
            made.extend(both.filter_map(|(step, is_done)| is_done.then_some(step)));
            plan.problems = next.problems;
        }
    }

    /// A step may have failed only because another run was faster. Then fewer than the `left` steps remain.
    async fn shorter_plan(&self, remote: &Remote, plan: &Plan, left: usize) -> Option<Plan> {
        let mut exits = plan.problems.iter().map(|it| it.failure.exit());
        if left == 0 || exits.any(|it| it == Exit::Unreachable) {
            return None;
        }
        let next = Box::pin(self.checked_plan(remote, false)).await.ok()?;
        // A topic that has taken a name since the first plan has no consent.
        let agreed = BTreeSet::from_iter(deleted_topics(&plan.steps));
        let is_agreed = deleted_topics(&next.steps).all(|it| agreed.contains(&it));
        let is_planned = next.problems.is_empty() || !next.steps.is_empty();
        (is_agreed && is_planned && next.steps.len() < left).then_some(next)
    }

    async fn checked_plan(&self, remote: &Remote, is_dry_run: bool) -> Result<Plan, Failure> {
        let (cluster, problems) = Box::pin(remote.read(&self.wanted)).await?;
        if !problems.is_empty() {
            return Ok(Plan {
                problems,
                ..Plan::default()
            });
        }
        let mut plan = plan::plan(&self.wanted, &cluster, self.prunes);
        if !plan.problems.is_empty() {
            return Ok(plan);
        }
        let checker = Checker {
            remote,
            cluster: &cluster,
            steps: &plan.steps,
            consents: &self.consents,
        };
        let [refused, denied] = Box::pin(checker.run()).await?;
        plan.problems = refused;
        if !is_dry_run {
            plan.problems.extend(denied);
        } else if let Some(first) = denied.first() {
            // The check of a pull request often has a token that can change nothing.
            let (count, first) = (counted(denied.len(), "change"), self.document.locate(first));
            plan.notes.push(format!(
                "you may not make {count} of this plan, such as {first}"
            ));
        }
        Ok(plan)
    }
}

/// Their names and ids.
fn deleted_topics(steps: &[Step]) -> impl Iterator<Item = (&str, u64)> {
    steps.iter().filter_map(|step| match &step.action {
        Action::DeleteTopic(name, id) => Some((name.as_str(), *id)),
        _ => None,
    })
}

async fn warn_of_silent_nodes(client: &Client, steps: &[Step]) -> Result<(), Failure> {
    let names = Vec::from_iter(deleted_topics(steps).map(|it| it.0));
    let found = each(&names, |it| silent::nodes_with_replicas(client, it)).await?;
    for (name, nodes) in names.into_iter().zip(found) {
        silent::warn_before_delete(name, &nodes);
    }
    Ok(())
}
