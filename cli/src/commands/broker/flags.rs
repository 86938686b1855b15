//! The flags of a broker.

use std::path::{Path, PathBuf};

use clap::{Arg, Args, Command};
use kelda_backup::{Location, open_tier};
use kelda_server::config::{self, Config, TierStore};

use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::write_stderr,
};

/// Flags of a broker, and where else its configuration is.
#[derive(Debug, Args)]
#[command(args(refused()))]
pub(super) struct Flags {
    /// TOML file with these settings
    ///
    /// Every flag is also a key of the file and an environment variable: --data-dir, data_dir, KELDA_DATA_DIR. They take
    /// the same values. Flags override the environment, which overrides the file.
    #[arg(long, env = "KELDA_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: config::Flags,
}

/// The options of commands that talk to a broker, hidden: the command line refuses them before a broker starts.
fn refused() -> Vec<Arg> {
    let options = ClientOptions::augment_args(Command::new("kelda"));
    let hide = |option: &Arg| option.clone().global(false).hide(true);
    options.get_arguments().map(hide).collect()
}

impl Flags {
    /// Changes the default of a setting, which flags, the environment and the file still override.
    pub(super) fn set_default(&mut self, name: &str, text: &str) {
        self.settings.set_default(name, text);
    }

    /// The configuration of one of several nodes of a cluster.
    pub(super) fn load_of_cluster(mut self) -> Result<Config, Failure> {
        self.set_default("cluster-port", config::CLUSTER_PORT);
        self.load()
    }

    /// The configuration that these flags, the environment and the file make.
    pub(super) fn load(&self) -> Result<Config, Failure> {
        load(self.config.as_deref(), &self.settings)
    }
}

/// The configuration that a file, the environment and flags make. Prints its warnings.
pub(crate) fn load(file: Option<&Path>, flags: &config::Flags) -> Result<Config, Failure> {
    let loaded = Config::load(file, std::env::vars_os(), flags)?;
    for warning in loaded.warnings {
        write_stderr(&format!("warning: {warning}"));
    }
    let mut config = loaded.config;
    let proxies = config.proxies()?;
    if let Some(text) = config.tier.named_location() {
        // The message leaves the text out, since a wrong one may have a key in it.
        let location = Location::of_tier(text).map_err(|cause| {
            Failure::new(Exit::Usage, format!("configuration: --tier: {cause}"))
        })?;
        config.tier.store = Some(TierStore {
            store: open_tier(&location, &proxies),
            location: location.to_string(),
            directory: location.directory().map(Path::to_owned),
        });
        config.validate()?;
    }
    Ok(config)
}

impl From<config::Error> for Failure {
    fn from(error: config::Error) -> Self {
        Self::new(Exit::Usage, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use crate::arguments::Arguments;

    #[test]
    fn the_table_of_the_docs_has_every_flag_with_its_default_and_its_help() {
        let command = Arguments::command();
        let serve = command.find_subcommand("serve").expect("it is a command");
        let mut table = String::from("| flag | default | what it does |\n|---|---|---|\n");
        for flag in serve.get_arguments().filter(|flag| !flag.is_hide_set()) {
            let name = flag.get_long().expect("it is a long one");
            let default = match flag.get_default_values() {
                [] => String::new(),
                [text] if text.is_empty() => String::new(),
                texts => format!("`{}`", texts[0].display()),
            };
            let help = flag.get_help().expect("every flag has a help");
            table.push_str(&format!("| `--{name}` | {default} | {help} |\n"));
        }
        let docs = include_str!("../../../../docs/reference/configuration.md");
        assert!(docs.contains(&table), "it is to be:\n{table}");
    }
}
