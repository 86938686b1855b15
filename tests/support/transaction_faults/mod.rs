//! Transactions on three real nodes that fail, for `make chaos` and the tests.
//!
//! Faults at random moments under load find what nobody has thought of. Those of `steps.rs` hit the short moments between the
//! steps of a transaction, which random ones would miss. The [`checker`] judges both.

pub mod checker;
mod clients;
mod load;
mod steps;
mod trial;

use std::{panic::AssertUnwindSafe, time::Duration};

use futures::FutureExt as _;

use checker::{History, Outcome};
use clients::Clients;
use load::Load;
use trial::{NODES, Trial};

use crate::cluster::channel;

/// A node caches its page of metrics for so long, and an old page may lack a stage.
const METRICS_AGE_MAX: Duration = Duration::from_secs(1);
/// Most violations of one rule that a verdict shows.
const SHOWN_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Of all nodes at once.
    CutPower,
    KillNode,
    PauseNode,
    /// Needs root.
    IsolateNode,
    /// Between any two steps of a transaction.
    KillHome,
    /// One partition takes seconds to stage its share.
    DelayStage,
    /// A stage and its publish arrive once more, after their transaction has ended.
    RepeatMessages,
    /// A home is cut off, and then asked about a transaction of its successor. Needs root.
    ReplaceHome,
}

impl Kind {
    pub const ALL: [Self; 8] = [
        Self::CutPower,
        Self::KillNode,
        Self::PauseNode,
        Self::IsolateNode,
        Self::KillHome,
        Self::DelayStage,
        Self::RepeatMessages,
        Self::ReplaceHome,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::CutPower => "cut-power",
            Self::KillNode => "kill-node",
            Self::PauseNode => "pause-node",
            Self::IsolateNode => "isolate-node",
            Self::KillHome => "kill-home",
            Self::DelayStage => "delay-stage",
            Self::RepeatMessages => "repeat-messages",
            Self::ReplaceHome => "replace-home",
        }
    }

    pub fn is_under_load(self) -> bool {
        matches!(
            self,
            Self::CutPower | Self::KillNode | Self::PauseNode | Self::IsolateNode
        )
    }
}

/// The transactions of a run by their outcome, and all that did not hold.
#[derive(Debug, Default)]
pub struct Verdict {
    pub committed: usize,
    pub refused: usize,
    pub unknown: usize,
    pub violations: Vec<String>,
}

impl Verdict {
    fn of(history: &History) -> Self {
        let mut verdict = Self::default();
        for transaction in &history.transactions {
            match transaction.outcome {
                Outcome::Committed { .. } => verdict.committed += 1,
                Outcome::Refused => verdict.refused += 1,
                Outcome::Unknown => verdict.unknown += 1,
            }
        }
        for alike in checker::check(history).chunk_by(|one, other| one.0 == other.0) {
            for (rule, evidence) in alike.iter().take(SHOWN_MAX) {
                verdict
                    .violations
                    .push(format!("broken rule {rule:?}: {evidence}"));
            }
        }
        verdict
    }
}

/// Injects these faults into one cluster, those under load first. `None`: this user may not cut networks.
pub async fn run(kinds: &[Kind]) -> Option<Verdict> {
    let mut trial = Trial::start(kinds).await?;
    let clients = Clients::new(trial.cluster.addresses().into_iter().map(channel).collect());
    let (loaded, aimed): (Vec<Kind>, Vec<Kind>) = kinds.iter().partition(|it| it.is_under_load());
    let faults = async {
        if !loaded.is_empty() {
            Box::pin(under_load(&mut trial, &clients, &loaded)).await;
        }
        if !aimed.is_empty() {
            Box::pin(steps::run(&mut trial, &clients, &aimed)).await;
        }
    };
    // If the clients stall, the checker may know why.
    let has_stalled = AssertUnwindSafe(faults).catch_unwind().await.is_err();
    trial.heal().await;
    tokio::time::sleep(METRICS_AGE_MAX).await;
    trial.settle(&clients).await;
    for log in &trial.logs {
        let records = clients.read_all(*log).await;
        clients.history().logs.insert(*log, records);
    }
    if has_stalled {
        // Inputs without outputs are then only a consequence.
        clients.history().pipes.clear();
    }
    let mut verdict = Verdict::of(&clients.history());
    verdict
        .violations
        .extend(has_stalled.then(|| "the run has panicked: standard error says why".to_owned()));
    if !verdict.violations.is_empty() {
        trial.cluster.keep();
    }
    Some(verdict)
}

async fn under_load(trial: &mut Trial, clients: &Clients, kinds: &[Kind]) {
    let load = Load::prepare(trial, clients).await;
    let faults = async {
        load.progress().await;
        for (kind, victim) in kinds.iter().zip((0..NODES).cycle()) {
            // Otherwise a node that has failed before would lead nothing.
            trial.spread_leaders(clients).await;
            match kind {
                Kind::CutPower => trial.cut_power(),
                Kind::KillNode => trial.cluster[victim].kill(),
                Kind::PauseNode => trial.cluster[victim].pause(),
                _ => trial.isolate(victim),
            }
            if *kind != Kind::CutPower {
                load.progress().await;
            }
            trial.heal().await;
            load.progress().await;
        }
    };
    tokio::select! {
        () = Box::pin(load.run()) => unreachable!("the clients never stop"),
        () = Box::pin(faults) => {}
    }
    trial.settle(clients).await;
    load.drain().await;
}
