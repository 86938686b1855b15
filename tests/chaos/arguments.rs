//! What to inject, and how often.

use std::path::PathBuf;

use anyhow::{Context as _, bail};

use support::{faults::Kind, group_faults::Kind as GroupKind};

/// The command line.
pub(crate) struct Arguments {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) group_kinds: Vec<GroupKind>,
    /// Where the report goes.
    pub(crate) results: PathBuf,
    /// As they were given.
    given: String,
    pub(crate) scale: f64,
}

impl Arguments {
    pub(crate) fn parse(given: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let given: Vec<String> = given.collect();
        let mut arguments = Self {
            kinds: Vec::new(),
            group_kinds: Vec::new(),
            results: PathBuf::from("bench/results"),
            given: given.join(" "),
            scale: 1.0,
        };
        let mut given = given.into_iter();
        while let Some(word) = given.next() {
            match word.as_str() {
                "--scale" => {
                    let scale = given.next().context("--scale needs a factor")?;
                    arguments.scale = scale.parse().context("--scale needs a number")?;
                }
                "--results" => {
                    let results = given.next().context("--results needs a directory")?;
                    arguments.results = results.into();
                }
                "groups" => arguments.group_kinds.extend(GroupKind::ALL),
                name => match GroupKind::ALL.into_iter().find(|kind| kind.name() == name) {
                    Some(kind) => arguments.group_kinds.push(kind),
                    None => arguments.kinds.push(kind(name)?),
                },
            }
        }
        if arguments.kinds.is_empty() && arguments.group_kinds.is_empty() {
            arguments.group_kinds = GroupKind::ALL.to_vec();
            arguments.kinds = Kind::ALL.to_vec();
        }
        Ok(arguments)
    }

    /// What repeats this run.
    pub(crate) fn command(&self) -> String {
        match self.given.as_str() {
            "" => "make chaos".to_owned(),
            given => format!("make chaos CHAOS=\"{given}\""),
        }
    }

    /// How often to inject a fault: once at least.
    pub(crate) fn count(&self, kind: Kind) -> u32 {
        let count = f64::from(kind.count()) * self.scale;
        // A number that is too large is the largest there is.
        (count.round() as u32).max(1)
    }
}

fn kind(name: &str) -> anyhow::Result<Kind> {
    let Some(kind) = Kind::ALL.into_iter().find(|kind| kind.name() == name) else {
        let names = Kind::ALL.map(Kind::name).join(", ");
        let of_groups = GroupKind::ALL.map(GroupKind::name).join(", ");
        bail!("{name} is no kind of fault: there are {names}, and groups for {of_groups}");
    };
    Ok(kind)
}
