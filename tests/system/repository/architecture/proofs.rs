//! Closes the ways around the proofs of permission that the compiler leaves open (ADR 0043).

use super::source::{Source, Violation};

/// They were made from a proof, so their methods need none.
const HOLDERS: [&str; 9] = [
    "ClusterChanges",
    "ConsumerGroupCaller",
    "KeyReader",
    "KeyWatch",
    "OffsetFinder",
    "PartitionReader",
    "PendingProduce",
    "Proof",
    "Visibility",
];
/// They read and change no data for a client.
const WITHOUT_VERBS: [&str; 4] = ["Broker", "Overviews", "Registrar", "Throttle"];
const HELPERS: [&str; 3] = ["catch_up", "count_losses", "decompress"];
/// Verbs for other nodes end like this.
const PEER_SUFFIX: &str = "_here";

/// Finds a public verb of the broker that takes no proof.
fn verbs(source: &Source) -> Vec<Violation> {
    if !source.is_rust_in(&["server/broker/src/"]) || source.path.ends_with("/testing.rs") {
        return Vec::new();
    }
    let words: Vec<_> = source.tokens().iter().map(|it| it.text.as_str()).collect();
    let head = |at: usize| words[at..].iter().take_while(|it| **it != "{");
    let lines: Vec<_> = source.text.lines().collect();
    let (mut found, mut is_exempt) = (Vec::new(), false);
    for (at, token) in source.tokens().iter().enumerate() {
        match words[at..] {
            ["impl", ..] if lines[token.line - 1].starts_with("impl") => {
                is_exempt = head(at).any(|it| HOLDERS.contains(it) || WITHOUT_VERBS.contains(it));
            }
            ["pub", "async", "fn", name, ..] => {
                // With an authorizer, the verb makes its proof itself.
                let mut parameters = head(at).take_while(|it| !it.starts_with('-'));
                let has_proof = parameters.any(|it| HOLDERS.contains(it) || *it == "Authorizer");
                if !(is_exempt
                    || has_proof
                    || name.ends_with(PEER_SUFFIX)
                    || HELPERS.contains(&name))
                {
                    found.push(source.violation(
                        token.line,
                        format!("{name} must take a Proof or a Visibility"),
                    ));
                }
            }
            _ => {}
        }
    }
    found
}

/// Finds a handler for clients that acts as a node.
fn handlers(source: &Source) -> Vec<Violation> {
    let is_exempt = source.path.ends_with("/tests.rs") || source.path == "server/grpc/src/peer.rs";
    if is_exempt || !source.is_rust_in(&["server/grpc/src/", "server/kafka-port/src/"]) {
        return Vec::new();
    }
    let shipped = source.tokens().iter().filter(|it| it.modules.is_empty());
    shipped
        .filter(|it| {
            it.text.ends_with(PEER_SUFFIX)
                || matches!(&*it.text, "unrestricted" | "registrar" | "overviews")
        })
        .map(|it| source.violation(it.line, format!("{} checks no permission", it.text)))
        .collect()
}

#[test]
fn no_handler_gets_around_a_proof() {
    super::check(verbs);
    super::check(handlers);
}

#[test]
fn ways_around_a_proof_are_found() {
    let verb = |text| verbs(&Source::new("server/broker/src/a.rs", text)).len();
    assert_eq!(verb("impl Reader { pub async fn all(&self) {} }"), 1);
    assert_eq!(verb("impl Reader { pub async fn all(_: &Proof<A>) {} }"), 0);
    for text in ["Authorizer::unrestricted()", "reader.read_here(request)"] {
        assert_eq!(
            handlers(&Source::new("server/grpc/src/a.rs", text)).len(),
            1
        );
        assert_eq!(
            handlers(&Source::new("server/grpc/src/peer.rs", text)).len(),
            0
        );
    }
}
