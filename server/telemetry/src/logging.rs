//! The log: lines or JSON on stderr, quiet unless asked.
//!
//! A filter is a list by commas: a level (`off`, `error`, `warn`, `info`, `debug`) for Kelda as a whole, and
//! `target=level` for a part. A target is a room of the broker (`storage=debug`) or the path of any module
//! (`h2=debug`). Libraries are heard from `warn` up unless they are named: `--log debug` means Kelda's own doings,
//! not every HTTP/2 frame.
//!
//! Lines are written by a thread of their own, `logging`: whoever reads stderr slowly, or not at all, does not make the
//! broker slow. What does not fit its queue is dropped and counted.

use std::{
    io,
    io::IsTerminal as _,
    str::FromStr as _,
    sync::{Mutex, OnceLock, mpsc},
    thread,
    time::Duration,
};

use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};

use kelda_types::lock::Locked as _;
use tracing_subscriber::{
    Layer as _,
    filter::{LevelFilter, Targets},
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use super::{line_limit::LineLimit, otlp::ToCollector};

/// How log lines look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// For people; coloured if stderr is a terminal.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// Name of the thread that writes.
const THREAD: &str = "logging";
/// Lines that may wait for it.
const LINES_MAX: usize = 8192;

/// How long they may take to be written at the end.
const END_MAX: Duration = Duration::from_millis(1500);

/// Lines that were dropped in this process.
static DROPPED: OnceLock<ErrorCounter> = OnceLock::new();
/// The thread, until the log ends.
static WRITER: Mutex<Option<WorkerGuard>> = Mutex::new(None);

/// Dropped, it ends the log.
#[must_use = "lines are written only while it lives"]
#[derive(Debug)]
pub struct Guard(());

impl Drop for Guard {
    fn drop(&mut self) {
        end();
    }
}

/// Why logging could not be set up.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A piece of the filter is neither a level nor `target=level`.
    #[error(
        "log filter has {0:?}: use off, error, warn, info or debug, or TARGET=LEVEL such as storage=debug"
    )]
    BadFilter(String),
    /// Logging was set up before in this process.
    #[error("logging is already set up")]
    AlreadySet,
}

/// Crates whose level a bare level sets.
const OWN_CRATES: [&str; 3] = [SERVER_CRATE, "kelda_client", "kelda"];
const SERVER_CRATE: &str = "kelda_server";
const CONSENSUS_CRATE: &str = "kelda_consensus";
const PEERS_MODULE: &str = "kelda_consensus::peers";

/// The modules of the server, and the paths under which they write their lines. A filter may name a module alone, or as
/// a part of `kelda_server`, although most are crates of their own.
const MODULES: [(&str, &str); 12] = [
    ("node", "kelda_server::node"),
    ("config", "kelda_server::config"),
    ("rpc", "kelda_grpc"),
    ("broker", "kelda_broker"),
    ("consensus", CONSENSUS_CRATE),
    ("storage", "kelda_storage"),
    ("membership", "kelda_gossip"),
    ("peers", PEERS_MODULE),
    ("middleware", "kelda_admission"),
    ("telemetry", "kelda_telemetry"),
    ("machine", "kelda_machine"),
    ("kafka", "kelda_kafka_port"),
];

/// Targets that are silent unless they are named; the room that uses them says what matters. memberlist writes a line for
/// each packet of a stranger. openraft logs an error for each call to a group that was stopped, and also returns it.
const SILENT: [&str; 2] = ["memberlist", "openraft::raft::raft_inner"];

/// Libraries that log errors only, unless they are named: they warn of every message to a node that is not there, and of the
/// answer to every ping of our own keepalive.
const BRIEF: [&str; 2] = ["openraft", "h2::proto::ping_pong"];

/// Sends the log of the whole process to stderr, once, until the guard is dropped.
pub fn init(filter: &str, format: Format) -> Result<Guard, Error> {
    let targets = parse(filter)?;
    let (writer, guard) = NonBlockingBuilder::default()
        .thread_name(THREAD)
        .buffered_lines_limit(LINES_MAX)
        .finish(io::stderr());
    let dropped = writer.error_counter();
    let registry = tracing_subscriber::registry();
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(LineLimit::new(writer, format))
        .with_ansi(io::stderr().is_terminal());
    match format {
        Format::Text => registry
            .with(lines.and_then(ToCollector::default()).with_filter(targets))
            .try_init(),
        Format::Json => registry
            .with(
                lines
                    .json()
                    .flatten_event(true)
                    .and_then(ToCollector::default())
                    .with_filter(targets),
            )
            .try_init(),
    }
    .map_err(|_| Error::AlreadySet)?;
    // The first is the only one that gets here.
    let _ = DROPPED.set(dropped);
    *WRITER.locked() = Some(guard);
    Ok(Guard(()))
}

/// Writes what still waits, before the process ends; the log is silent from then on. Where nobody reads, it is given up
/// after a while: the process has to end all the same.
pub fn end() {
    let Some(writer) = WRITER.locked().take() else {
        return;
    };
    let (ended, end) = mpsc::sync_channel(1);
    let last = thread::Builder::new().name(THREAD.to_owned());
    // With a full queue the guard complains on stdout, and waits for whoever reads that. Without a thread it is dropped
    // here, with the closure.
    let last = last.spawn(move || {
        drop(writer);
        // Whoever waits may have given up.
        let _ = ended.send(());
    });
    if last.is_ok() {
        let _ = end.recv_timeout(END_MAX);
    }
}

/// Lines that were dropped, since nobody read them.
pub(super) fn dropped() -> u64 {
    let dropped = DROPPED.get().map(ErrorCounter::dropped_lines);
    dropped.map_or(0, |lines| lines as u64)
}

/// Checks a filter without setting anything up.
pub fn check(filter: &str) -> Result<(), Error> {
    parse(filter).map(drop)
}

/// tracing's own parser takes any bare word for a target, so that a misspelt level would silence the log; this one
/// refuses it.
fn parse(filter: &str) -> Result<Targets, Error> {
    let mut targets = Targets::new().with_default(LevelFilter::WARN);
    for name in OWN_CRATES {
        targets = targets.with_target(name, LevelFilter::INFO);
    }
    for name in SILENT {
        targets = targets.with_target(name, LevelFilter::OFF);
    }
    for name in BRIEF {
        targets = targets.with_target(name, LevelFilter::ERROR);
    }
    for piece in filter.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let bad = || Error::BadFilter(piece.to_owned());
        let level = |text: &str| match LevelFilter::from_str(text) {
            // Numbers are levels to tracing, but to nobody else.
            Ok(level) if !text.is_empty() && !text.starts_with(|c: char| c.is_ascii_digit()) => {
                Ok(level)
            }
            _ => Err(bad()),
        };
        match piece.split_once('=') {
            None => {
                let level = level(piece)?;
                targets = targets.with_default(level.min(LevelFilter::WARN));
                for name in OWN_CRATES {
                    targets = targets.with_target(name, level);
                }
            }
            Some((target, text)) => {
                let is_path = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
                if target.is_empty() || !target.chars().all(is_path) {
                    return Err(bad());
                }
                targets = targets.with_target(module_path(target), level(text)?);
                // The crate includes `peers`, which the module of that name does not.
                if target == CONSENSUS_CRATE && level_of(&targets, PEERS_MODULE).is_none() {
                    targets = targets.with_target(PEERS_MODULE, level(text)?);
                }
            }
        }
    }
    // A module that the filter does not name has the level of the server. So `consensus=debug` leaves `peers` alone.
    let server = level_of(&targets, SERVER_CRATE).expect("the server has a default");
    for (_, path) in MODULES {
        if level_of(&targets, path).is_none() {
            targets = targets.with_target(path, server);
        }
    }
    Ok(targets)
}

fn level_of(targets: &Targets, path: &str) -> Option<LevelFilter> {
    let found = targets.iter().find(|(target, _)| *target == path);
    found.map(|(_, level)| level)
}

/// The path under which the module that a filter names writes its lines.
fn module_path(target: &str) -> String {
    let (module, inner) = match target.strip_prefix("kelda_server::") {
        Some(below) => below.split_at(below.find("::").unwrap_or(below.len())),
        None => (target, ""),
    };
    match MODULES.iter().find(|(name, _)| *name == module) {
        Some((_, path)) => format!("{path}{inner}"),
        None => target.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn an_empty_filter_is_quiet() {
        let targets = parse("").unwrap();
        assert!(targets.would_enable("kelda_storage", &Level::INFO));
        assert!(!targets.would_enable("kelda_storage", &Level::DEBUG));
        assert!(!targets.would_enable("openraft::core", &Level::INFO));
        assert!(!targets.would_enable("openraft::core", &Level::WARN));
        assert!(targets.would_enable("openraft::core", &Level::ERROR));
        assert!(!targets.would_enable("openraft::raft::raft_inner", &Level::ERROR));
        assert!(targets.would_enable("redb", &Level::WARN));
        let named = parse("openraft=warn").unwrap();
        assert!(named.would_enable("openraft::core", &Level::WARN));
    }

    #[test]
    fn a_silent_library_is_heard_when_it_is_named() {
        for filter in ["", "info", "debug"] {
            let targets = parse(filter).unwrap();
            assert!(!targets.would_enable("memberlist_core::state", &Level::ERROR));
        }
        let targets = parse("info,memberlist=warn").unwrap();
        assert!(targets.would_enable("memberlist_core::state", &Level::WARN));
    }

    #[test]
    fn a_level_means_kelda_and_a_room_means_that_room() {
        let targets = parse("info, storage=debug,h2=info").unwrap();
        assert!(targets.would_enable("kelda_storage::writer", &Level::DEBUG));
        assert!(!targets.would_enable("kelda_grpc", &Level::DEBUG));
        assert!(targets.would_enable("h2::codec", &Level::INFO));
        let targets = parse("debug").unwrap();
        assert!(targets.would_enable("kelda_grpc", &Level::DEBUG));
        assert!(!targets.would_enable("h2::codec", &Level::DEBUG));
        let targets = parse("off").unwrap();
        assert!(!targets.would_enable("kelda_grpc", &Level::ERROR));
        assert!(!targets.would_enable("h2::codec", &Level::ERROR));
    }

    #[test]
    fn a_filter_treats_the_storage_as_a_module_of_the_server() {
        let debugs = |filter| {
            parse(filter)
                .unwrap()
                .would_enable("kelda_storage::writer", &Level::DEBUG)
        };
        for filter in [
            "debug",
            "kelda_server=debug",
            "storage=debug,warn",
            "storage=debug,kelda_server=warn",
            "kelda_server::storage::writer=debug",
            "kelda_storage=debug",
        ] {
            assert!(debugs(filter), "{filter}");
        }
        for filter in [
            "kelda=debug",
            "storage=warn,debug",
            "kelda_server::storage::open=debug",
        ] {
            assert!(!debugs(filter), "{filter}");
        }
    }

    #[test]
    fn the_filters_of_releases_select_the_same_lines_in_the_crates() {
        let lines = [
            ("rpc", "kelda_grpc::status"),
            ("broker", "kelda_broker::status"),
            ("consensus", "kelda_consensus::status"),
            ("peers", "kelda_consensus::peers::status"),
            ("membership", "kelda_gossip::status"),
            ("middleware", "kelda_admission::status"),
            ("telemetry", "kelda_telemetry::status"),
            ("node", "kelda_server::node::status"),
        ];
        for (module, _) in lines {
            for filter in [
                format!("{module}=debug"),
                format!("kelda_server::{module}=debug"),
                format!("kelda_server::{module}::status=debug,kelda_server=warn"),
            ] {
                let targets = parse(&filter).unwrap();
                for (other, target) in lines {
                    let debugs = targets.would_enable(target, &Level::DEBUG);
                    assert_eq!(debugs, other == module, "{filter}: {target}");
                }
            }
        }
        let whole_crate = parse("kelda_consensus=debug").unwrap();
        assert!(whole_crate.would_enable("kelda_consensus::peers::lane", &Level::DEBUG));
        for (_, target) in lines {
            let enables = |filter, level| parse(filter).unwrap().would_enable(target, level);
            assert!(enables("kelda_server=debug", &Level::DEBUG), "{target}");
            assert!(!enables("kelda=debug", &Level::DEBUG), "{target}");
            assert!(enables("kelda=off", &Level::INFO), "{target}");
        }
    }

    #[test]
    fn a_misspelt_filter_is_refused() {
        for filter in ["debg", "storage=", "storage=loud", "=info", "5", "a b=info"] {
            assert!(check(filter).is_err(), "{filter}");
        }
    }

    #[test]
    fn logging_is_set_up_once() {
        let error = init("nonsense", Format::Text).unwrap_err();
        assert_eq!(error, Error::BadFilter("nonsense".to_owned()));
        let _guard = init("off", Format::Json).unwrap();
        assert_eq!(init("off", Format::Text).unwrap_err(), Error::AlreadySet);
        assert_eq!(dropped(), 0);
    }
}
