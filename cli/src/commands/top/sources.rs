//! Which addresses to ask, and the last answer from each.
//!
//! An answer says which node it comes from. So the addresses of `--server` work through published ports and tunnels, and
//! an advertised address that leads to another cluster from here is not believed.

use std::time::{Duration, Instant};

use kelda_proto::v1::{GetStatusResponse, Node};

use crate::{
    commands::reading::Reading,
    failure::{Exit, Failure},
    parse::metrics::Metrics,
};

/// See the module.
pub(super) struct Sources {
    /// Those of `--server` first, in their order.
    all: Vec<Source>,
    /// The cluster as one node saw it. Both stay when no node answers.
    pub(super) status: GetStatusResponse,
    pub(super) nodes: Vec<Node>,
}

/// The last answer from an address.
pub(super) struct Answer {
    pub(super) reading: Reading,
    /// Growth of the counters since the answer before it.
    pub(super) rates: Option<Metrics>,
    is_first: bool,
    time: Instant,
}

struct Source {
    address: String,
    is_given: bool,
    last: Option<Result<Answer, Failure>>,
}

impl Sources {
    pub(super) fn new(servers: &[String]) -> Self {
        let mut sources = Self {
            all: Vec::new(),
            status: GetStatusResponse::default(),
            nodes: Vec::new(),
        };
        for server in servers {
            sources.add(server, true);
        }
        sources
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|it| it.address.as_str())
    }

    /// Takes the outcome of a request.
    pub(super) fn note(&mut self, address: &str, outcome: Result<Reading, Failure>, now: Instant) {
        let Some(source) = self.all.iter_mut().find(|it| it.address == address) else {
            return;
        };
        let before = source.last.take().and_then(Result::ok);
        source.last = Some(outcome.map(|reading| Answer {
            is_first: before.is_none(),
            rates: before.and_then(|it| reading.metrics.rates_since(&it.reading.metrics)),
            reading,
            time: now,
        }));
        self.choose_view();
        self.choose_addresses();
    }

    /// Drops old answers, so that a frozen node does not look busy until its request times out.
    pub(super) fn expire(&mut self, now: Instant, age_max: Duration) {
        for source in &mut self.all {
            if source.answer().is_some_and(|it| now - it.time > age_max) {
                let message = format!("{} has stopped answering", source.address);
                source.last = Some(Err(Failure::new(Exit::Unreachable, message)));
            }
        }
    }

    pub(super) fn is_any_answering(&self) -> bool {
        self.all.iter().any(|it| it.answer().is_some())
    }

    /// Whether an address has answered, but not yet the second time that rates need.
    pub(super) fn has_answered_once(&self, address: &str) -> bool {
        let source = self.all.iter().find(|it| it.address == address);
        source
            .and_then(Source::answer)
            .is_some_and(|it| it.is_first)
    }

    /// Whether each address has answered twice, or has failed.
    pub(super) fn are_measured(&self) -> bool {
        let mut all = self.all.iter();
        all.all(|it| it.last.is_some() && it.answer().is_none_or(|answer| !answer.is_first))
    }

    /// Fails if every address has failed, in the way of the first. A refusal says more than silence does.
    pub(super) fn check_reachable(&self) -> Result<(), Failure> {
        let failures: Option<Vec<&Failure>> = self.all.iter().map(Source::failure).collect();
        let failures = failures.into_iter().flatten();
        match failures.min_by_key(|it| it.exit() == Exit::Unreachable) {
            Some(first) => Err(first.clone().context("no node of --server answers")),
            None => Ok(()),
        }
    }

    /// One answer of a node, however many addresses lead to it.
    pub(super) fn answer(&self, node: &Node) -> Option<&Answer> {
        self.all.iter().find(|it| self.leads_to(it, node))?.answer()
    }

    /// Why a node has no answer.
    pub(super) fn problem(&self, node: &Node) -> String {
        let source = self.all.iter().find(|it| it.address == node.address);
        match source.and_then(|it| it.last.as_ref()) {
            Some(Err(failure)) => failure.to_string(),
            Some(Ok(_)) => format!("another node answers at {}", node.address),
            None => format!("waiting for {}", node.address),
        }
    }

    fn leads_to(&self, source: &Source, node: &Node) -> bool {
        // Many clusters hide their id.
        let is_same = |it: &Node| {
            (it.id, &it.name, &it.peer_address) == (node.id, &node.name, &node.peer_address)
        };
        source.answer().is_some_and(|answer| {
            let status = &answer.reading.status;
            status.cluster_id == self.status.cluster_id && status.node.as_ref().is_some_and(is_same)
        })
    }

    /// Takes the view of the first node that is ready, otherwise that of the first that answers.
    fn choose_view(&mut self) {
        let is_ours = |source: &&Source| {
            source.is_given || self.nodes.iter().any(|it| self.leads_to(source, it))
        };
        let answers = self.all.iter().filter(is_ours).filter_map(Source::answer);
        if let Some(answer) = answers.min_by_key(|it| !it.reading.status.ready) {
            self.status = answer.reading.status.clone();
            self.nodes = answer.reading.nodes.clone();
        }
    }

    /// Keeps the advertised addresses of the nodes that no address of `--server` leads to.
    fn choose_addresses(&mut self) {
        let is_missing = |node: &&Node| {
            let mut given = self.all.iter().filter(|it| it.is_given);
            !given.any(|it| self.leads_to(it, node))
        };
        let missing = self.nodes.iter().filter(is_missing);
        let wanted: Vec<String> = missing.map(|it| it.address.clone()).collect();
        self.all
            .retain(|it| it.is_given || wanted.contains(&it.address));
        for address in &wanted {
            self.add(address, false);
        }
    }

    fn add(&mut self, address: &str, is_given: bool) {
        if self.addresses().all(|it| it != address) {
            self.all.push(Source {
                address: address.to_owned(),
                is_given,
                last: None,
            });
        }
    }
}

impl Source {
    fn answer(&self) -> Option<&Answer> {
        self.last.as_ref()?.as_ref().ok()
    }

    fn failure(&self) -> Option<&Failure> {
        self.last.as_ref()?.as_ref().err()
    }
}
