//! Runs nodes until they are told to stop.

use std::{
    io,
    time::{Duration, Instant},
};

use kelda_server::{
    config::{Config, LogFormat},
    node::{Disowned, Node, StartError},
    telemetry::{Heap, logging},
};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    task::JoinSet,
};

use super::{memory, systemd};
use crate::{
    allocator,
    failure::{Exit, Failure},
};

/// For `--log`, the lines about the process belong to the part `node`.
pub(super) const LOG_TARGET: &str = "kelda_server::node";
/// Signals so close together are one.
const MOMENT: Duration = Duration::from_millis(500);

/// Runs nodes, most often one, until SIGINT or SIGTERM, then lets them end their work; a second signal
/// ends them at once. They also stop if `ready` fails. Logs and threads are as the first one says.
pub(super) fn run(
    configs: Vec<Config>,
    ready: impl AsyncFnOnce(&[Node]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Some(config) = configs.first() else {
        return Ok(());
    };
    let format = match config.log_format {
        LogFormat::Text => logging::Format::Text,
        LogFormat::Json => logging::Format::Json,
    };
    let _lines =
        logging::init(&config.log, format).map_err(|error| Failure::failed(error.to_string()))?;
    allow_all_files();
    if let Some(bytes) = config.memory.bytes {
        allocator::fit_into(bytes);
    }
    // The catalog, coordinators and calls to other nodes run here; partitions and connections have threads of their own.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(config.worker_count().div_ceil(2))
        .thread_name("kelda-raft-main")
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut stop_signals = StopSignals::listen()?;
        systemd::notify(systemd::STARTING);
        let nodes = tokio::select! {
            // A node that waits for its cluster has acknowledged nothing: it may be dropped wherever it is.
            nodes = start(configs) => nodes?,
            () = stop_signals.next() => return Ok(()),
        };
        let outcome = tokio::select! {
            // Nothing is lost by cancelling the wait for a signal, or for a leader.
            failed = serve(&nodes, ready) => failed,
            // At once: it must not even hand over what it leads.
            disowned = disowned(&nodes) => return Err(StartError::from(disowned).into()),
            () = stop_signals.next() => Ok(()),
        };
        tracing::info!(target: LOG_TARGET, "stopping");
        systemd::notify(systemd::STOPPING);
        tokio::select! {
            // Nothing depends on an orderly end: what was acknowledged is durable.
            () = Node::shutdown_all(nodes) => outcome,
            () = stop_signals.next() => Err(cut_short()),
        }
    })
}

/// Raises the soft limit of open files to the hard one. The usual 1,024 is far below `--connections-max`.
fn allow_all_files() {
    let mut limit = getrlimit(Resource::Nofile);
    // The hard limit of macOS is infinite, and it accepts no more than its OPEN_MAX.
    limit.current = limit.maximum.or(limit.current.max(Some(10_240)));
    // The node then serves fewer connections, and logs when it has too many.
    let _ = setrlimit(Resource::Nofile, limit);
}

/// SIGINT and SIGTERM. SIGHUP is only logged: log rotation and lost terminals send it, and mean no stop.
struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    last: Option<Instant>,
}

impl StopSignals {
    fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
            last: None,
        })
    }

    /// Waits for the next one. What comes within a moment is one: `timeout` signals its child, and then the child's group.
    async fn next(&mut self) {
        loop {
            tokio::select! {
                // Nothing is lost by cancelling the wait for the others.
                _ = self.interrupt.recv() => {}
                _ = self.terminate.recv() => {}
                Some(()) = self.hangup.recv() => {
                    tracing::info!(target: LOG_TARGET, "ignored SIGHUP: restart the node to change its settings, or stop it with SIGTERM");
                    continue;
                }
            }
            if self.last.is_none_or(|last| last.elapsed() > MOMENT) {
                self.last = Some(Instant::now());
                return;
            }
        }
    }
}

/// Starts all at once, since those of a cluster wait for each other. If one cannot start, the others stop.
async fn start(configs: Vec<Config>) -> Result<Vec<Node>, StartError> {
    let heap = Heap(allocator::bytes);
    let mut starting = JoinSet::new();
    for (place, config) in (0..).zip(configs) {
        starting.spawn(async move {
            (
                place,
                Node::start_with_console(config, heap, kelda_console::FILES).await,
            )
        });
    }
    let mut started: Vec<(usize, Node)> = Vec::new();
    let mut failed = None;
    while let Some(outcome) = starting.join_next().await {
        match outcome {
            Ok((place, Ok(node))) => started.push((place, node)),
            Ok((_, Err(error))) => failed = failed.or(Some(error)),
            Err(error) => failed = failed.or_else(|| Some(StartError::Catalog(error.to_string()))),
        }
        if failed.is_some() {
            // The rest may wait for the one that is missing.
            starting.abort_all();
        }
    }
    started.sort_by_key(|(place, _)| *place);
    let nodes = started.into_iter().map(|(_, node)| node).collect();
    match failed {
        None => Ok(nodes),
        Some(error) => {
            Node::shutdown_all(nodes).await;
            Err(error)
        }
    }
}

/// Says that the nodes are ready once they are, and goes on for ever unless that fails.
async fn serve(
    nodes: &[Node],
    ready: impl AsyncFnOnce(&[Node]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for node in nodes {
        // It ends with an error only with its node, which then says nothing more.
        let _ = node.broker().readiness().wait_for(|ready| *ready).await;
    }
    systemd::notify(systemd::CATCHING_UP);
    ready(nodes).await?;
    // When `systemctl restart` returns, the operator stops the next node.
    for node in nodes {
        let _ = node
            .broker()
            .catching_up()
            .wait_for(|replicas| *replicas == Some(0))
            .await;
    }
    systemd::notify(systemd::READY);
    match memory::release_when_idle(nodes).await {}
}

/// Waits until one of them must not go on.
async fn disowned(nodes: &[Node]) -> Disowned {
    let mut all: JoinSet<Disowned> = JoinSet::new();
    for node in nodes {
        all.spawn(node.disowned());
    }
    match all.join_next().await {
        Some(Ok(disowned)) => disowned,
        // There is none, or the runtime ends.
        _ => std::future::pending().await,
    }
}

fn cut_short() -> Failure {
    Failure::new(
        Exit::Interrupted,
        "stopped by a second signal before all calls had finished",
    )
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        let exit = match &error {
            StartError::Config(_) => Exit::Usage,
            _ => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}
