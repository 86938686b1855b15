//! The command line: global options and the list of commands.

use clap::{
    ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand,
    error::ErrorKind, parser::ValueSource,
};
use kelda_server::config::unknown_variables;

use crate::{
    client::{ClientOptions, Warnings, token},
    commands::{
        apply::{Apply, Export},
        audit::Audit,
        auth::Auth,
        backup::Backup,
        bench::Bench,
        broker::{Dev, Serve},
        cluster::Cluster,
        completions::Completions,
        consume::Consume,
        context::Context,
        dlq::DeadLetters,
        doctor::Doctor,
        group::Group,
        health::Health,
        kv::Keys,
        man_pages::ManPages,
        produce::Produce,
        profile::Profile,
        push::{self, Push},
        quota::Quotas,
        schedule::Schedules,
        schema::Schemas,
        secrets::{Init, Secrets},
        storage::Storage,
        top::Top,
        topic::Topic,
        transaction::Transactions,
    },
    failure::{EXIT_CODES_HELP, Exit, Failure},
    output::{write_line, write_stderr},
    parse::line::Line,
};

/// Kelda: a durable, partitioned log that speaks gRPC. Broker and command line in one binary.
#[derive(Debug, Parser)]
#[command(name = "kelda", after_help = EXIT_CODES_HELP, mut_subcommands = with_ls)]
#[command(version = env!("VERSION_WITH_COMMIT"), propagate_version = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    client: ClientOptions,
    #[command(subcommand)]
    command: Command,
    #[arg(skip)]
    needs_broker: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    Dev(Dev),
    Serve(Serve),
    Init(Init),
    /// Issue and revoke certificates, rotate the cluster key and reset the administrator's token in a secrets directory; make a secret
    /// for webhooks
    #[command(subcommand)]
    Secrets(Secrets),
    /// Save and choose contexts: the addresses, the CA and the credentials for a cluster
    ///
    /// They are in kelda/contexts.json below XDG_CONFIG_HOME, or below ~/.config.
    #[command(subcommand)]
    Context(Context),
    /// Create, show, change and delete topics
    #[command(subcommand)]
    Topic(Topic),
    /// Show, check and change the protobuf schemas of topics
    ///
    /// `kelda topic create NAME --proto FILE --message NAME` creates a topic with one.
    #[command(subcommand)]
    Schema(Schemas),
    Produce(Produce),
    Consume(Box<Consume>),
    Push(Box<Push>),
    /// Get, put, delete, list and watch the keys of a topic
    ///
    /// `kelda topic create NAME --compact --key-index` creates a topic for that.
    #[command(subcommand)]
    Kv(Keys),
    /// Create, show, reset, change and delete consumer groups
    ///
    /// `kelda consume TOPIC --group NAME` creates one too.
    #[command(subcommand)]
    Group(Group),
    /// Show, retry and delete the dead letters of a consumer group
    #[command(subcommand)]
    Dlq(DeadLetters),
    /// Set, list, pause and delete repeating jobs
    #[command(subcommand)]
    Schedule(Schedules),
    Apply(Apply),
    Export(Export),
    /// List the transactions that have not ended, or abort one
    #[command(subcommand)]
    Transaction(Transactions),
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
    /// Back up a running cluster to a directory or a bucket, and restore it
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
    /// Print the version of this binary; `kelda cluster nodes` shows those of the nodes
    Version,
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
        let variables = std::env::vars_os().filter(|(name, _)| {
            name != token::VARIABLE && push::VARIABLES.iter().all(|it| name != it)
        });
        for (variable, nearest) in unknown_variables(variables, broker.expect("it is a command")) {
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
        arguments.client.typed = typed_options(&typed);
        arguments.needs_broker = needs_broker(&typed);
        arguments
    }

    /// Runs the command to its end.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut options = self.client;
        if self.needs_broker {
            options.resolve()?;
        }
        let context = options.target.context.clone();
        let outcome = match Self::dispatch(self.command, options.clone()) {
            Err(failure) if self.needs_broker && failure.suspect().is_some() => {
                block_on(async { Err(options.suggest(failure).await) })
            }
            Err(failure) if self.needs_broker && failure.exit() == Exit::Unreachable => {
                let explaining = options.explain_kafka_port(&options.target.servers, failure);
                block_on(async { Err(explaining.await) })
            }
            outcome => outcome,
        };
        outcome.map_err(|failure| match context {
            Some(name) => failure.in_context(&name),
            None => failure,
        })
    }

    fn dispatch(command: Command, options: ClientOptions) -> Result<(), Failure> {
        match command {
            Command::Dev(command) => command.run(&options),
            Command::Init(command) => command.run(&options),
            Command::Secrets(command) => command.run(options),
            Command::Context(command) => command.run(&options),
            Command::Serve(command) => command.run(),
            Command::Topic(command) => block_on(command.run(&options)),
            Command::Schema(command) => block_on(command.run(&options)),
            Command::Produce(command) => block_on(command.run(&options)),
            Command::Consume(command) => block_on(command.run(&options)),
            Command::Push(command) => block_on(command.run(&options)),
            Command::Kv(command) => block_on(command.run(&options)),
            Command::Group(command) => block_on(command.run(&options)),
            Command::Dlq(command) => block_on(command.run(&options)),
            Command::Apply(command) => block_on(command.run(&options)),
            Command::Export(command) => block_on(command.run(&options)),
            Command::Cluster(command) => block_on(command.run(&options)),
            Command::Top(command) => block_on(command.run(&options)),
            Command::Health(command) => block_on(command.run(&options)),
            Command::Doctor(command) => block_on(command.run(options)),
            Command::Storage(command) => command.run(),
            Command::Audit(command) => block_on(command.run(&options)),
            Command::Auth(command) => block_on(command.run(&options)),
            Command::Transaction(command) => block_on(command.run(&options)),
            Command::Schedule(command) => block_on(command.run(&options)),
            Command::Quota(command) => block_on(command.run(&options)),
            Command::Backup(command) => block_on(command.run(&options)),
            Command::Bench(command) => command.run(&options),
            Command::Profile(command) => block_on(command.run(&options)),
            Command::Completions(command) => command.run(),
            Command::ManPages(command) => command.run(),
            Command::Version => write_line(concat!("kelda ", env!("VERSION_WITH_COMMIT"))),
        }
    }
}

/// Makes `ls` an alias of every `list`.
fn with_ls(command: clap::Command) -> clap::Command {
    match command.get_name() {
        "list" => command.visible_alias("ls"),
        _ => command.mut_subcommands(with_ls),
    }
}

/// What is wrong if a command that connects to no broker is given an option for that.
fn option_without_use(matches: &ArgMatches) -> Option<String> {
    let (command, inner) = matches.subcommand()?;
    let (command, instead) = match (command, inner.subcommand_name()) {
        ("serve" | "dev", _) => (command, "runs one: see --address, --port and --seeds"),
        ("init", _) => (command, "writes local files: see --host"),
        ("secrets", Some("rotate-key")) => return None,
        ("secrets", _) => (command, "changes local files"),
        ("storage", _) => (command, "reads local files: see --data-dir"),
        ("cluster", Some("recover")) => ("cluster recover", "reads local files"),
        _ => return None,
    };
    let mut given = typed_options(matches).into_iter();
    let option = given
        .find(|id| (command, id.as_str()) != ("init", "context"))?
        .replace('_', "-");
    Some(format!(
        "--{option} is for commands that connect to a broker, but {command} {instead}"
    ))
}

/// Ids of the options for a connection that are on the command line.
fn typed_options(typed: &ArgMatches) -> Vec<String> {
    let options = ClientOptions::augment_args(clap::Command::new("kelda"));
    let ids = options.get_arguments().map(|it| it.get_id().to_string());
    ids.filter(|id| typed.value_source(id) == Some(ValueSource::CommandLine))
        .collect()
}

fn needs_broker(typed: &ArgMatches) -> bool {
    typed.subcommand().is_some_and(|(command, inner)| {
        if let ("schema", Some(("check", check))) = (command, inner.subcommand()) {
            return check.contains_id("topic");
        }
        if command == "apply" {
            return inner.value_source("json_schema") != Some(ValueSource::CommandLine);
        }
        !matches!(
            (command, inner.subcommand_name()),
            (
                "serve"
                    | "dev"
                    | "doctor"
                    | "storage"
                    | "init"
                    | "secrets"
                    | "context"
                    | "completions"
                    | "man-pages"
                    | "version",
                _
            ) | ("cluster", Some("recover"))
                | ("backup", Some("list" | "verify" | "prune"))
        )
    })
}

/// What is wrong if `KELDA_SERVER` is blank, as from an unset variable: the command would go to the default broker instead.
fn blank_server(typed: &ArgMatches) -> Option<String> {
    let is_ignored = std::env::var_os("KELDA_SERVER").is_some()
        && typed.value_source("server") == Some(ValueSource::DefaultValue);
    (is_ignored && needs_broker(typed))
        .then(|| "KELDA_SERVER is blank: set it to host:port, or unset it".to_owned())
}

/// Runs a client's command. One thread is enough for it, and wakes no other.
pub(crate) fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = tracing::subscriber::with_default(Warnings, || runtime.block_on(command));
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
