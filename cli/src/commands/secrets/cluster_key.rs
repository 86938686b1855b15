//! `kelda secrets rotate-key`, and the file of cluster keys.

use std::path::Path;

use clap::{Args, ValueEnum};
use kelda_server::config::{
    read_cluster_keys,
    secrets::{CA, CLUSTER_KEY},
};
use kelda_tls::peer::Key;

use super::{Directory, advise_to_copy, hex, loaded_keys};
use crate::{
    arguments::block_on,
    client::ClientOptions,
    failure::Failure,
    files::{self, Content},
    output::{shell_word, write_line},
};

/// Begins the comment that tells the state of a rotation: two keys alone do not show which is the new one.
const NEXT_STEP: &str = "# Next step of kelda secrets rotate-key:";

/// Replace the cluster key of running nodes, in three steps
///
/// Each run makes one step in cluster.key. Every node must have loaded that file before the next step, or it loses its
/// cluster. So use and retire first ask the cluster, and are refused while a node has other keys or does not answer.
///
/// They ask with the context that trusts this directory's CA, or otherwise the current one. If the cluster cannot be asked,
/// they warn and go on, unless an option such as --context or --server names it.
#[derive(Debug, Args)]
pub(crate) struct RotateKey {
    #[command(flatten)]
    directory: Directory,
    /// The step, which is refused unless it is the next one [default: the next one]
    step: Option<Step>,
    /// Do not ask the cluster; a node that lacks the step before is cut off until it gets the new file
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Add a new key, which nodes accept but do not use
    Add,
    /// Use the last key of the file, and still accept the others
    Use,
    /// Remove all keys but the one in use
    Retire,
}

impl RotateKey {
    pub(super) fn run(self, options: ClientOptions) -> Result<(), Failure> {
        let _lock = self.directory.open()?;
        let file = self.directory.file(CLUSTER_KEY);
        let mut keys = read(&file)?;
        let step = self.step(keys.len(), &files::read(&file)?)?;
        // A further key cuts no node off.
        if step != Step::Add && !self.force {
            block_on(loaded_keys::check(options, &self.directory.file(CA), &keys))?;
        }
        let (done, next) = match step {
            Step::Add => {
                keys.push(generate()?);
                ("step 1 of 3: added a new key", Some(Step::Use))
            }
            Step::Use => {
                keys.rotate_right(1);
                (
                    "step 2 of 3: made the new key the primary one",
                    Some(Step::Retire),
                )
            }
            Step::Retire => {
                keys.truncate(1);
                ("step 3 of 3: removed the old key", None)
            }
        };
        let comment = next.map(Step::comment).unwrap_or_default();
        files::replace(&[Content::secret(file, text(&keys) + &comment)])?;
        write_line(done)?;
        for (index, key) in keys.iter().enumerate() {
            let role = if index == 0 { "primary" } else { "secondary" };
            write_line(&format!("  {role:11}{}", key.fingerprint()))?;
        }
        advise_to_copy(CLUSTER_KEY)?;
        let Some(next) = next else { return Ok(()) };
        write_line("The next step checks that every node has loaded these keys:")?;
        write_line(&format!(
            "  kelda secrets rotate-key {} {}",
            shell_word(&self.directory.path),
            next.name()
        ))
    }

    fn step(&self, key_count: usize, text: &str) -> Result<Step, Failure> {
        let next = match key_count {
            1 => Some(Step::Add),
            _ => [Step::Use, Step::Retire]
                .into_iter()
                .find(|it| text.contains(it.comment().trim_end())),
        };
        match (next, self.step) {
            (Some(next), Some(asked)) if asked != next => Err(Failure::failed(format!(
                "the next step is {}, not {}",
                next.name(),
                asked.name()
            ))),
            (Some(step), _) | (None, Some(step @ (Step::Use | Step::Retire))) => Ok(step),
            (None, _) => Err(Failure::failed(format!(
                "{CLUSTER_KEY} has {key_count} keys: name the step use if the last one is new, or retire if the first one is"
            ))),
        }
    }
}

impl Step {
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn comment(self) -> String {
        format!("{NEXT_STEP} {}\n", self.name())
    }
}

pub(super) fn generate() -> Result<Key, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(Key(bytes))
}

pub(super) fn read(file: &Path) -> Result<Vec<Key>, Failure> {
    read_cluster_keys(file).map_err(|mistake| Failure::failed(mistake).context(file.display()))
}

pub(super) fn text(keys: &[Key]) -> String {
    keys.iter().map(|key| hex(&key.0) + "\n").collect()
}
