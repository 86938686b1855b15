//! The rules, each a function from a source to its violations.

use super::source::{Source, Violation};
use super::tokens::Token;

/// Our Rust sources that ship.
const SHIPPED: [&str; 6] = [
    "server/", "backup/", "cli/", "clients/", "console/", "proto/",
];

/// The sources of the server's crates.
const SERVER: [&str; 15] = [
    "server/admission",
    "server/broker",
    "server/consensus",
    "server/gossip/src",
    "server/grpc",
    "server/jwt",
    "server/kafka",
    "server/machine",
    "server/node",
    "server/outbound",
    "server/salvage",
    "server/storage",
    "server/telemetry",
    "server/tier",
    "server/types",
];

/// Most lines of a Rust file.
const LINES_MAX: usize = 500;

/// Names of libraries, as their paths start, and where they may be used. A name stands for all that start with it.
const HOMES: [(&str, &[&str]); 21] = [
    ("jsonwebtoken", &["server/jwt"]),
    ("openraft", &["server/consensus/src"]),
    ("redb", &["server/storage"]),
    ("object_store", &["backup/src/store"]),
    ("hyper_rustls", &["server/outbound"]),
    ("memberlist", &["server/gossip"]),
    (
        "opentelemetry",
        &[
            "server/telemetry/src",
            "clients/rust/src/trace",
            "clients/rust/driver",
        ],
    ),
    ("prometheus", &["server/telemetry/src"]),
    ("pprof", &["server/telemetry/src"]),
    ("kelda_legacy", &["server/grpc/src"]),
    (
        "kelda_connect",
        &["server/connect", "server/rest", "server/grpc/src"],
    ),
    // The command line prints records in the JSON of the routes.
    ("kelda_rest", &["server/grpc/src", "cli/"]),
    // So a change of the console's files never compiles the server again.
    ("kelda_console", &["cli/", "console/"]),
    (
        "prost_reflect",
        &[
            "server/cel",
            "server/connect",
            "server/schema",
            "server/validate",
            "server/grpc/src/web",
            "cli/src/commands/schema",
        ],
    ),
    // Their verdicts may differ between releases, so no state machine may use them.
    (
        "kelda_cel",
        &[
            "server/cel",
            "server/validate",
            "server/broker/src",
            "server/grpc/src",
            "cli/src/commands/apply",
        ],
    ),
    (
        "kelda_schema",
        &[
            "server/cel",
            "server/schema",
            "server/validate",
            "server/broker/src",
            "server/grpc/src",
            "cli/",
        ],
    ),
    (
        "kelda_validate",
        &["server/validate", "server/broker/src", "cli/"],
    ),
    ("regex_", &["server/cel"]),
    ("clap", &["server/node/src/config", "cli/"]),
    ("toml", &["server/node/src/config"]),
    (
        "tonic",
        &[
            "server/broker/tests",
            "server/connect",
            "server/legacy",
            "server/rest",
            "server/grpc/src",
            "server/admission/src",
            "server/consensus/src/peers",
            "server/node/src/node",
            "server/telemetry/src/otlp",
            "cli/",
            "clients/",
            "proto/",
        ],
    ),
];

/// Where a gRPC status may be made: for calls, and for what a layer answers before a call is one.
const STATUS_MAKERS: [&str; 2] = [
    "server/grpc/src/status/mod.rs",
    "server/admission/src/reply.rs",
];

/// The crates that translate HTTP. They make statuses of their own, for requests that never reach the broker.
const TRANSLATORS: [&str; 2] = ["server/connect", "server/rest"];

const CLOCK: &str = "server/telemetry/src/clock.rs";

/// Finds libraries outside their rooms.
pub(crate) fn libraries(source: &Source) -> Vec<Violation> {
    if !source.is_rust_in(&SHIPPED) {
        return Vec::new();
    }
    path_heads(source.tokens())
        .filter_map(|token| {
            let (library, homes) = HOMES
                .iter()
                .find(|(library, _)| token.text.starts_with(library))?;
            (!source.is_rust_in(homes)).then(|| {
                source.violation(
                    token.line,
                    format!("{library} may be used only in {}", homes.join(", ")),
                )
            })
        })
        .collect()
}

/// Tokens that start a path, or are imported as a whole.
fn path_heads(tokens: &[Token]) -> impl Iterator<Item = &Token> {
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    tokens.iter().enumerate().filter_map(move |(at, token)| {
        let before = if at == 0 { "" } else { text(at - 1) };
        let is_head = before != "::" && text(at + 1) == "::";
        let is_import =
            before == "use" || (before == "crate" && text(at.wrapping_sub(2)) == "extern");
        (is_head || is_import).then_some(token)
    })
}

/// Finds calls that make a `tonic::Status` outside of the files for it; tests may make what they like.
pub(crate) fn statuses(source: &Source) -> Vec<Violation> {
    if !source.is_rust_in(&SERVER)
        || STATUS_MAKERS.contains(&source.path.as_str())
        || source.path.contains("/tests")
    {
        return Vec::new();
    }
    let tokens = source.tokens();
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let name = status_name(tokens);
    let mut violations = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let is_full = text(at) == "tonic" && text(at + 1) == "::" && text(at + 2) == "Status";
        let is_imported = Some(token.text.as_str()) == name && (at == 0 || text(at - 1) != "::");
        let call = match (is_full, is_imported) {
            (true, _) => at + 3,
            (_, true) => at + 1,
            _ => continue,
        };
        let function = text(call + 1);
        let is_call = text(call) == "::" && text(call + 2) == "(";
        let is_test = token.modules.iter().any(|module| module == "tests");
        // It reads a status that came from elsewhere.
        if is_call && !is_test && function != "from_header_map" {
            let makers = STATUS_MAKERS.join(" or ");
            violations.push(source.violation(
                token.line,
                format!("Status::{function} is called outside of {makers}"),
            ));
        }
    }
    violations
}

/// What the file calls `tonic::Status`, if it imports it.
fn status_name(tokens: &[Token]) -> Option<&str> {
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let imports = (0..tokens.len()).filter(|at| text(*at) == "use" && text(at + 1) == "tonic");
    for start in imports {
        let end = (start..).find(|at| matches!(text(*at), ";" | ""))?;
        if let Some(at) = (start..end).find(|at| text(*at) == "Status") {
            return Some(if text(at + 1) == "as" {
                text(at + 2)
            } else {
                "Status"
            });
        }
    }
    None
}

/// Finds uses of the wall clock.
pub(crate) fn wall_clock(source: &Source) -> Vec<Violation> {
    if !(source.is_rust_in(&SERVER) || source.is_rust_in(&TRANSLATORS)) || source.path == CLOCK {
        return Vec::new();
    }
    source
        .tokens()
        .iter()
        .filter(|token| token.text == "SystemTime")
        .map(|token| source.violation(token.line, format!("SystemTime belongs in {CLOCK}")))
        .collect()
}

/// Finds files that are too long.
pub(crate) fn length(source: &Source) -> Vec<Violation> {
    let lines = source.text.lines().count();
    if !source.path.ends_with(".rs") || lines <= LINES_MAX {
        return Vec::new();
    }
    vec![source.violation(
        lines,
        format!("{lines} lines are more than {LINES_MAX}: split the file by what it does"),
    )]
}

/// Finds lints that are switched off without `reason = ".."`, or a comment beside or above that says why.
pub(crate) fn allows(source: &Source) -> Vec<Violation> {
    if !source.is_rust_in(&SHIPPED) {
        return Vec::new();
    }
    let tokens = source.tokens();
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let lines: Vec<&str> = source.text.lines().collect();
    let mut violations = Vec::new();
    for at in (0..tokens.len()).filter(|at| text(*at) == "#") {
        let open = if text(at + 1) == "!" { at + 2 } else { at + 1 };
        if text(open) != "[" {
            continue;
        }
        let end = (open..)
            .find(|at| matches!(text(*at), "]" | ""))
            .unwrap_or(open);
        let words: Vec<&str> = (open..end).map(text).collect();
        let switches_off = words
            .windows(2)
            .any(|pair| matches!(pair, ["allow" | "expect", "("]));
        let line = tokens[at].line;
        let above = line.checked_sub(2).and_then(|index| lines.get(index));
        let above = above.map_or("", |line| line.trim_start());
        let explained = words.contains(&"reason")
            || lines[line - 1].contains("//")
            || (above.starts_with("//") && !above.starts_with("///"));
        if switches_off && !explained {
            violations.push(source.violation(line, "a lint is switched off: add reason = \"..\""));
        }
    }
    violations
}

/// Finds marks of unfinished work, also in comments.
pub(crate) fn unfinished(source: &Source) -> Vec<Violation> {
    // In halves, so that this file does not hold them.
    let marks = [["to", "do!"], ["unimple", "mented!"], ["FIX", "ME"]].map(|it| it.concat());
    let mut violations = Vec::new();
    for (number, line) in (1..).zip(source.text.lines()) {
        for mark in marks.iter().filter(|mark| line.contains(mark.as_str())) {
            violations.push(source.violation(number, format!("{mark} is left")));
        }
    }
    violations
}
