//! What to inject, and how often.

use std::path::PathBuf;

use anyhow::{Context as _, bail};

use support::{
    faults::Kind, group_faults::Kind as GroupKind, transaction_faults::Kind as TransactionKind,
};

/// The clients of a run, and their topic. Each choice has a report of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clients {
    Grpc,
    GrpcAndKafka,
    OfTieredTopic,
}

/// The run with Kafka's clients injects this share of the faults of each kind.
const KAFKA_SHARE: f64 = 0.5;
/// The same for the run with a tiered topic.
const TIER_SHARE: f64 = 0.2;

/// The command line.
pub(crate) struct Arguments {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) kafka_kinds: Vec<Kind>,
    pub(crate) tier_kinds: Vec<Kind>,
    pub(crate) group_kinds: Vec<GroupKind>,
    pub(crate) transaction_kinds: Vec<TransactionKind>,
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
            kafka_kinds: Vec::new(),
            tier_kinds: Vec::new(),
            group_kinds: Vec::new(),
            transaction_kinds: Vec::new(),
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
                "kafka" => arguments.kafka_kinds.extend(Kind::WITH_KAFKA),
                name if name.starts_with("kafka-") => {
                    arguments
                        .kafka_kinds
                        .push(kind_after("kafka-", &Kind::WITH_KAFKA, name)?);
                }
                "tiering" => arguments.tier_kinds.extend(Kind::WITH_TIER),
                name if name.starts_with("tiering-") => {
                    arguments
                        .tier_kinds
                        .push(kind_after("tiering-", &Kind::WITH_TIER, name)?);
                }
                "transactions" => arguments.transaction_kinds.extend(TransactionKind::ALL),
                name if name.starts_with("transactions-") => {
                    arguments.transaction_kinds.push(transaction_kind(name)?);
                }
                name => match GroupKind::ALL.into_iter().find(|kind| kind.name() == name) {
                    Some(kind) => arguments.group_kinds.push(kind),
                    None => arguments.kinds.push(kind(name)?),
                },
            }
        }
        if arguments.kinds.is_empty()
            && arguments.group_kinds.is_empty()
            && arguments.kafka_kinds.is_empty()
            && arguments.tier_kinds.is_empty()
            && arguments.transaction_kinds.is_empty()
        {
            arguments.transaction_kinds = TransactionKind::ALL.to_vec();
            arguments.kafka_kinds = Kind::WITH_KAFKA.to_vec();
            arguments.tier_kinds = Kind::WITH_TIER.to_vec();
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
    pub(crate) fn count(&self, kind: Kind, clients: Clients) -> u32 {
        let share = match clients {
            Clients::Grpc => 1.0,
            Clients::GrpcAndKafka => KAFKA_SHARE,
            Clients::OfTieredTopic => TIER_SHARE,
        };
        let count = f64::from(kind.count()) * share * self.scale;
        // A number that is too large is the largest there is.
        (count.round() as u32).max(1)
    }
}

fn kind_after(prefix: &str, kinds: &[Kind], name: &str) -> anyhow::Result<Kind> {
    let is_named = |kind: &Kind| name.strip_prefix(prefix) == Some(kind.name());
    let names = Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(", ");
    let kind = kinds.iter().copied().find(is_named);
    kind.with_context(|| format!("{name} is no kind of fault: {prefix} goes before {names}"))
}

fn transaction_kind(name: &str) -> anyhow::Result<TransactionKind> {
    let is_named = |kind: &TransactionKind| name.strip_prefix("transactions-") == Some(kind.name());
    let names = TransactionKind::ALL.map(TransactionKind::name).join(", ");
    let kind = TransactionKind::ALL.into_iter().find(is_named);
    kind.with_context(|| format!("{name} is no kind of fault: transactions- goes before {names}"))
}

fn kind(name: &str) -> anyhow::Result<Kind> {
    let Some(kind) = Kind::ALL.into_iter().find(|kind| kind.name() == name) else {
        let names = Kind::ALL.map(Kind::name).join(", ");
        let of_groups = GroupKind::ALL.map(GroupKind::name).join(", ");
        bail!("{name} is no kind of fault: there are {names}, and groups for {of_groups}");
    };
    Ok(kind)
}
