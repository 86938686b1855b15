//! Breaks every rule on purpose, and keeps each where it is easily broken by mistake.

use super::source::{Source, Violation};
use super::tokens::tokenize;
use super::{broker, rules};

/// Lines at which a rule finds something in a source.
fn lines(rule: fn(&Source) -> Vec<Violation>, path: &str, text: &str) -> Vec<usize> {
    rule(&Source::new(path, text))
        .iter()
        .map(|violation| violation.line)
        .collect()
}

#[test]
fn a_circle_among_the_parts_of_the_broker_is_found() {
    let found = |file: &str, text: &str| {
        let path = format!("server/broker/src/{file}.rs");
        lines(broker::order, &path, text)
    };
    // Each text is wrong in the first file, and right in the second.
    let (log, tier, tables) = ("core/log/mod", "features/tier/mod", "features/tables/get");
    for (wrong, right, text) in [
        (log, "core/produce/mod", "use crate::route::Router;"),
        ("core/directory/lookup", tier, "use crate::route::not_led;"),
        (log, tables, "use crate::{Error as E, tier::{cold::{A}}};"),
        (log, tables, "use crate::Tables as T;"),
        (log, "core/log/keys", "use super::tables::A;"),
        (log, tables, "fn a() { self::super::tier::b() }"),
        (log, tables, "mod a { use super::super::Tables; }"),
        (log, tables, "use super::*;"),
        (log, tables, "use super::{self as root};"),
        (log, "wiring", "use crate as root;"),
        (log, tier, "use crate::Config;"),
        (tier, tables, "use crate::ConsumerGroups;"),
        (tier, tables, "use crate::access::A;"),
        (tier, "core/produce/tests", "use crate::Broker;"),
        (tier, tables, "use crate::log::L; impl L { pub(super) fn }"),
        (tables, log, "use crate::log::L; impl L { pub(crate) fn }"),
        ("core/tier/mod", tier, ""),
        ("features/unknown", "lib", ""),
    ] {
        assert_eq!(found(wrong, text), [1], "{wrong}: {text}");
        assert_eq!(found(right, text), [0; 0], "{right}: {text}");
    }
    for text in ["Failure::Broker(error)", "mod tests { use crate::Broker; }"] {
        assert_eq!(found(log, text), [0; 0], "{text}");
    }
}

#[test]
fn a_library_outside_its_room_is_found() {
    for (library, home) in [
        ("openraft", "server/consensus/src/groups/mod.rs"),
        ("openraft_rt_tokio", "server/consensus/src/groups/mod.rs"),
        ("redb", "server/storage/src/backend/redb/mod.rs"),
        ("memberlist", "server/gossip/src/lib.rs"),
        ("opentelemetry_sdk", "server/telemetry/src/metrics.rs"),
        ("pprof", "server/telemetry/src/metrics.rs"),
        ("prometheus", "server/telemetry/src/metrics.rs"),
        ("tonic", "server/grpc/src/produce.rs"),
        ("kelda_legacy", "server/grpc/src/legacy.rs"),
        ("kelda_connect", "server/rest/src/lib.rs"),
        ("kelda_rest", "server/grpc/src/dispatch.rs"),
        ("kelda_console", "cli/src/main.rs"),
        ("prost_reflect", "server/connect/src/lib.rs"),
    ] {
        for text in [
            format!("\nuse {library}::X;"),
            format!("\nuse {library} as other;"),
            format!("\nuse {{std::fmt, {library}::X}};"),
            format!("\nfn f() {{ {library}::x() }}"),
            format!("\nextern crate {library};"),
        ] {
            assert_eq!(
                lines(rules::libraries, "server/broker/src/lib.rs", &text),
                [2],
                "{text}"
            );
            assert_eq!(lines(rules::libraries, home, &text), [0; 0], "{text}");
        }
    }
    let own_module = "use crate::storage::backend::redb; mod redb; let redb = redb; // redb::X";
    assert_eq!(
        lines(rules::libraries, "server/broker/src/lib.rs", own_module),
        [0; 0]
    );
}

#[test]
fn a_status_made_in_another_place_is_found() {
    for text in [
        "use tonic::Status;\nfn f() { Status::internal(\"no\") }",
        "use tonic::{Code, Status};\nfn f() { Status::new(Code::Ok, \"\") }",
        "use tonic::Status as Answer;\nfn f() { Answer::not_found(\"\") }",
        "\nfn f() { tonic::Status::internal(\"no\") }",
        "use tonic::Status;\nfn f() { Err(Status::with_error_details(a, b, c)) }",
    ] {
        assert_eq!(
            lines(rules::statuses, "server/grpc/src/produce.rs", text),
            [2],
            "{text}"
        );
        for maker in [
            "server/grpc/src/status/mod.rs",
            "server/admission/src/reply.rs",
        ] {
            assert_eq!(lines(rules::statuses, maker, text), [0; 0], "{text}");
        }
    }
    for text in [
        "use tonic::Status; fn f() -> Result<(), Status> { g().map_err(status::of) }",
        "use tonic::Status; fn f() { Status::from_header_map(headers) }",
        "use tonic::Status; mod tests { fn f() { Status::internal(\"no\") } }",
        "use crate::storage::Status; fn f() { Status::new() }",
    ] {
        assert_eq!(
            lines(rules::statuses, "server/grpc/src/produce.rs", text),
            [0; 0],
            "{text}"
        );
    }
}

#[test]
fn the_wall_clock_in_another_place_is_found() {
    let text = "use std::{fmt,\n time::SystemTime};";
    assert_eq!(
        lines(rules::wall_clock, "server/broker/src/lib.rs", text),
        [2]
    );
    assert_eq!(
        lines(rules::wall_clock, "server/telemetry/src/clock.rs", text),
        [0; 0]
    );
    assert_eq!(
        lines(
            rules::wall_clock,
            "server/broker/src/lib.rs",
            "// SystemTime"
        ),
        [0; 0]
    );
}

#[test]
fn a_long_file_is_found() {
    let path = "bench/src/main.rs";
    assert_eq!(lines(rules::length, path, &"\n".repeat(501)), [501]);
    assert_eq!(lines(rules::length, path, &"\n".repeat(500)), [0; 0]);
}

#[test]
fn a_lint_switched_off_without_a_reason_is_found() {
    for text in [
        "\n#[allow(dead_code)]",
        "\n#![allow(dead_code)]",
        "\n#[expect(\n    dead_code\n)]",
        "\n#[cfg_attr(test, allow(dead_code))]",
        "/// What it does.\n#[allow(dead_code)]",
        "// Of another line.\n\n#[allow(dead_code)]",
    ] {
        assert_eq!(
            lines(rules::allows, "cli/src/main.rs", text).len(),
            1,
            "{text}"
        );
    }
    for text in [
        "\n#[allow(dead_code, reason = \"it is planted\")]",
        "\n#![expect(\n    dead_code,\n    reason = \"it is planted\"\n)]",
        "// It is planted.\n#[allow(dead_code)]",
        "\n#[allow(dead_code)] // It is planted.",
        "\n#[derive(Debug)] fn allow() { x.expect(\"it is there\") }",
    ] {
        assert_eq!(
            lines(rules::allows, "cli/src/main.rs", text),
            [0; 0],
            "{text}"
        );
    }
}

#[test]
fn unfinished_work_is_found() {
    for mark in [
        ["to", "do!()"],
        ["unimple", "mented!()"],
        ["// FIX", "ME: later"],
    ] {
        let text = format!("\n\n{}", mark.concat());
        assert_eq!(
            lines(rules::unfinished, "proto/kelda/v1/record.proto", &text),
            [3]
        );
    }
    let text = "// The methods todo, fix and unimplemented are not marks.";
    assert_eq!(lines(rules::unfinished, "cli/src/main.rs", text), [0; 0]);
}

#[test]
fn a_source_is_split_into_words_and_signs() {
    let text = "a::b /* c */ 'd' '\\'' &'e \"f\\\"\" b\"g\" br##\"h\"#i\"## // j\nk<r, 'l'>";
    let tokens = tokenize(text);
    let words: Vec<&str> = tokens.iter().map(|token| token.text.as_str()).collect();
    assert_eq!(words, ["a", "::", "b", "&", "e", "k", "<", "r", ",", ">"]);
    assert_eq!(tokens.iter().map(|token| token.line).max(), Some(2));
    let tokens = tokenize("mod a { fn f() { x } mod b { y } } z");
    let modules = |word: &str| {
        let token = tokens.iter().find(|token| token.text == word);
        token.map(|token| token.modules.join("::"))
    };
    assert_eq!(modules("x").as_deref(), Some("a"));
    assert_eq!(modules("y").as_deref(), Some("a::b"));
    assert_eq!(modules("z").as_deref(), Some(""));
}
