//! The command line: global options and the list of commands.

use clap::{
    ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand,
    error::ErrorKind, parser::ValueSource,
};
use kelda_server::config::unknown_variables;

use crate::{
    client::ClientOptions,
    commands::{
        audit::Audit,
        auth::Auth,
        backup::Backup,
        bench::Bench,
        broker::{Dev, Serve},
        cluster::Cluster,
        completions::Completions,
        consume::Consume,
        dlq::DeadLetters,
        doctor::Doctor,
        group::Group,
        health::Health,
        man_pages::ManPages,
        produce::Produce,
        profile::Profile,
        quota::Quotas,
        storage::Storage,
        top::Top,
        topic::Topic,
    },
    failure::{EXIT_CODES_HELP, Failure},
    output::write_stderr,
    parse::line::Line,
};

/// Kelda: a durable, partitioned log that speaks gRPC. Broker and command line in one binary.
#[derive(Debug, Parser)]
#[command(name = "kelda", after_help = EXIT_CODES_HELP)]
#[command(version = env!("VERSION_WITH_COMMIT"), propagate_version = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    client: ClientOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Dev(Dev),
    Serve(Serve),
    /// Create, show, change and delete topics
    #[command(subcommand)]
    Topic(Topic),
    Produce(Produce),
    Consume(Box<Consume>),
    /// Show, reset, change and delete consumer groups
    ///
    /// `kelda consume TOPIC --group NAME` creates one.
    #[command(subcommand)]
    Group(Group),
    /// Show, retry and delete the dead letters of a consumer group
    #[command(subcommand)]
    Dlq(DeadLetters),
    /// Show and manage the cluster: nodes, health, balance
    #[command(subcommand)]
    Cluster(Cluster),
    /// Manage tokens and grants, and explain permissions
    #[command(subcommand)]
    Auth(Auth),
    /// Set, list and delete limits on the rates of clients
    #[command(subcommand)]
    Quota(Quotas),
    Audit(Audit),
    /// Back up a running cluster to a directory or an S3 bucket, and restore it
    #[command(subcommand)]
    Backup(Backup),
    Top(Top),
    Health(Health),
    Doctor(Doctor),
    /// Check, salvage and dump the data directory of a stopped node
    #[command(subcommand)]
    Storage(Storage),
    /// Benchmark a broker
    #[command(subcommand)]
    Bench(Bench),
    /// Profile a node on this machine that runs with --profiling
    #[command(subcommand)]
    Profile(Profile),
    Completions(Completions),
    ManPages(ManPages),
}

impl Arguments {
    /// Reads the command line and the environment; ends the process where they are wrong, or ask for help.
    pub(crate) fn read() -> Self {
        let mut command = Self::command();
        let line = Line::read(&command, std::env::args_os().collect());
        let Line {
            matches,
            typed,
            notes,
        } = line.unwrap_or_else(|error| error.exit());
        if let Some(mistake) = option_without_use(&typed).or_else(|| blank_server(&typed)) {
            command.error(ErrorKind::ArgumentConflict, mistake).exit();
        }
        // Other programs may have variables that begin so: no reason to refuse.
        let broker = command.find_subcommand("serve");
        for (variable, nearest) in
            unknown_variables(std::env::vars_os(), broker.expect("it is a command"))
        {
            let hint = nearest.map_or_else(String::new, |it| format!(": did you mean {it}?"));
            write_stderr(&format!(
                "warning: the environment variable {variable} is not a setting{hint}"
            ));
        }
        for note in notes {
            write_stderr(&format!("note: {note}"));
        }
        let mut arguments = Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        arguments.client.is_timeout_given =
            matches.value_source("timeout") != Some(ValueSource::DefaultValue);
        arguments.client.is_server_given =
            matches.value_source("server") != Some(ValueSource::DefaultValue);
        arguments
    }

    /// Runs the command to its end.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let options = self.client;
        match self.command {
            Command::Dev(command) => command.run(),
            Command::Serve(command) => command.run(),
            Command::Topic(command) => block_on(command.run(&options)),
            Command::Produce(command) => block_on(command.run(&options)),
            Command::Consume(command) => block_on(command.run(&options)),
            Command::Group(command) => block_on(command.run(&options)),
            Command::Dlq(command) => block_on(command.run(&options)),
            Command::Cluster(command) => block_on(command.run(&options)),
            Command::Top(command) => block_on(command.run(&options)),
            Command::Health(command) => block_on(command.run(&options)),
            Command::Doctor(command) => block_on(command.run(&options)),
            Command::Storage(command) => command.run(),
            Command::Audit(command) => block_on(command.run(&options)),
            Command::Auth(command) => block_on(command.run(&options)),
            Command::Quota(command) => block_on(command.run(&options)),
            Command::Backup(command) => block_on(command.run(&options)),
            Command::Bench(command) => command.run(&options),
            Command::Profile(command) => block_on(command.run(&options)),
            Command::Completions(command) => command.run(),
            Command::ManPages(command) => command.run(),
        }
    }
}

/// What is wrong if a command that connects to no broker is given an option for that.
fn option_without_use(matches: &ArgMatches) -> Option<String> {
    let (command, inner) = matches.subcommand()?;
    let (command, instead) = match (command, inner.subcommand_name()) {
        ("serve" | "dev", _) => (command, "runs one: see --address, --port and --seeds"),
        ("storage", _) => (command, "reads local files: see --data-dir"),
        ("cluster", Some("recover")) => ("cluster recover", "reads local files"),
        _ => return None,
    };
    let options = ClientOptions::augment_args(clap::Command::new("kelda"));
    let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    let mut given = options
        .get_arguments()
        .filter(|it| is_given(it.get_id().as_str()));
    let option = given.next()?.get_long()?;
    Some(format!(
        "--{option} is for commands that connect to a broker, but {command} {instead}"
    ))
}

/// What is wrong if `KELDA_SERVER` is blank, as from an unset variable: the command would go to the default broker instead.
fn blank_server(typed: &ArgMatches) -> Option<String> {
    let (command, inner) = typed.subcommand()?;
    let needs_no_broker = matches!(
        (command, inner.subcommand_name()),
        (
            "serve" | "dev" | "doctor" | "storage" | "completions" | "man-pages",
            _
        ) | ("cluster", Some("recover"))
    );
    let is_ignored = std::env::var_os("KELDA_SERVER").is_some()
        && typed.value_source("server") == Some(ValueSource::DefaultValue);
    (is_ignored && !needs_no_broker)
        .then(|| "KELDA_SERVER is blank: set it to host:port, or unset it".to_owned())
}

/// Runs a client's command. One thread is enough for it, and wakes no other.
pub(crate) fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(command);
    // A thread that is still reading standard input must not keep the process.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_has_no_contradiction() {
        Arguments::command().debug_assert();
    }
}
