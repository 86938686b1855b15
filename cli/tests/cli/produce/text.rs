//! Text as editors and spreadsheets save it.

use std::io::{BufRead as _, BufReader, Write as _};

use base64::{Engine as _, prelude::BASE64_STANDARD};

use crate::support::{Broker, Ended, eventually, json, wait};

const CLEAN: &str = "anna\tfirst\n\nzoë\t上 😀\n";

fn little(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The ways to save [`CLEAN`], each with a word of its note.
fn saved() -> Vec<(&'static str, Vec<u8>)> {
    let crlf = CLEAN.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    vec![
        ("(BOM)", format!("\u{feff}{CLEAN}").into()),
        ("line 3 begins", CLEAN.replace('z', "\u{feff}z").into()),
        ("line 1 ends with CRLF", crlf.clone().into()),
        ("line 3 ends with CRLF", CLEAN.replace("😀", "😀\r").into()),
        ("(BOM) and ends with CRLF", marked.clone().into()),
        ("CR alone", CLEAN.replace('\n', "\r").into()),
        ("UTF-16", little(&marked)),
        ("UTF-16", big(&marked)),
        ("UTF-16", little(CLEAN)),
        ("UTF-16", big(&crlf)),
    ]
}

/// Produces to a new topic.
pub(super) fn produce(broker: &Broker, topic: &str, flags: &[&str], input: &[u8]) -> Ended {
    broker.ok(&["topic", "create", topic]);
    broker.kelda_with(&[&["produce", topic], flags].concat(), input)
}

/// The notes of a command that has succeeded.
pub(super) fn notes(ended: &Ended) -> Vec<&str> {
    assert_eq!(ended.code, 0, "{ended:?}");
    let lines = ended.stderr.lines();
    lines.filter(|line| line.starts_with("note: ")).collect()
}

#[test]
fn bytes_are_stored_as_they_are_with_one_note_that_names_the_flag() {
    let broker = Broker::ephemeral();
    for (number, (sign, input)) in saved().into_iter().enumerate() {
        let topic = format!("t{number}");
        let ended = produce(&broker, &topic, &[], &input);
        let [note] = notes(&ended)[..] else {
            panic!("{sign}: {ended:?}");
        };
        assert!(note.contains(sign), "{sign}: {note}");
        assert!(note.contains("--input-format text"), "{note}");
        let stored = broker.ok(&["consume", &topic, "-o", "json"]);
        let values = stored
            .lines()
            .map(json)
            .map(|it| match &it["value"].as_str() {
                Some(text) => text.as_bytes().to_vec(),
                None => BASE64_STANDARD
                    .decode(it["value_base64"].as_str().expect("text"))
                    .expect("base64"),
            });
        let expected = input.strip_suffix(b"\n").unwrap_or(&input);
        assert_eq!(Vec::from_iter(values).join(&b'\n'), expected, "{sign}");
    }
}

#[test]
fn clean_text_and_binary_values_get_no_note() {
    let broker = Broker::ephemeral();
    for (topic, input) in [
        ("clean", CLEAN.as_bytes()),
        ("binary", b"k\t\0\x01\xff\rx\n"),
        ("empty", b""),
    ] {
        let ended = produce(&broker, topic, &["-K", "\\t"], input);
        assert!(notes(&ended).is_empty(), "{ended:?}");
    }
}

#[test]
fn text_makes_the_same_records_however_it_was_saved() {
    let broker = Broker::ephemeral();
    let flags = ["-K", "\\t", "--input-format", "text"];
    for (number, (sign, input)) in saved().into_iter().enumerate() {
        let topic = format!("t{number}");
        let ended = produce(&broker, &topic, &flags, &input);
        assert!(notes(&ended).is_empty(), "{ended:?}");
        let stored = broker.ok(&["consume", &topic, "--format", "%k=%v;"]);
        assert_eq!(stored, "anna=first;=;zoë=上 😀;", "{number}: {sign}");
    }
    let mark = "\u{feff}";
    for (topic, input) in [("a", mark.into()), ("b", little(mark)), ("c", big(mark))] {
        assert!(notes(&produce(&broker, topic, &flags, &input)).is_empty());
        assert_eq!(broker.ok(&["consume", topic]), "", "an empty file");
    }
}

#[test]
fn invalid_text_ends_the_command_at_its_line() {
    let broker = Broker::ephemeral();
    let lone_surrogate = [little("\u{feff}a\r\nb\r\n"), vec![0, 0xd8], little("\nd\n")];
    let endless = format!("a\nb\n{}", "x".repeat(2 << 20));
    for (topic, input, cause) in [
        ("latin", b"a\nb\nc\xe9\nd\n".to_vec(), "is not valid UTF-8"),
        ("nul", b"a\nb\nc\0\nd\n".to_vec(), "has a NUL"),
        ("lone", lone_surrogate.concat(), "is not valid UTF-16"),
        ("cut", little("a\nb\nc")[..9].into(), "is not valid UTF-16"),
        ("endless", little(&endless), "is longer than 1048576 bytes"),
    ] {
        let error = produce(&broker, topic, &["-i", "text"], &input).expect_error(5);
        assert!(error.contains(&format!("line 3 {cause}")), "{error}");
        assert_eq!(broker.ok(&["consume", topic]), "a\nb\n", "{topic}");
    }
}

#[test]
fn a_line_of_text_is_sent_before_the_next_one_comes() {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "live"]);
    let mut producer = broker.spawn(&["produce", "live", "-i", "text"]);
    let mut stdin = producer.stdin.take().expect("it is piped");
    for (line, stored) in [("a\r\n", "a\n"), ("b\r\n", "a\nb\n")] {
        stdin.write_all(&little(line)).expect("written");
        eventually("the line is stored", || {
            broker.ok(&["consume", "live"]) == stored
        });
    }
    drop(stdin);
    assert_eq!(wait(producer).code, 0);
}

#[test]
fn a_key_separator_that_no_line_has_gets_one_note() {
    let broker = Broker::ephemeral();
    let flags = ["--key-separator", "\\t", "--key", "k"];
    let ended = produce(&broker, "none", &flags, b"a,1\nb,2\n");
    let [note] = notes(&ended)[..] else {
        panic!("{ended:?}");
    };
    assert!(
        note.contains("no line has the key separator '\\t'"),
        "{note}"
    );
    assert!(note.contains("--key-separator"), "{note}");
    assert_eq!(broker.ok(&["consume", "none"]), "a,1\nb,2\n");
    let ended = produce(&broker, "one", &flags, b"a,1\nb\t2\nc,3\n");
    assert!(notes(&ended).is_empty(), "{ended:?}");
}

#[test]
fn the_note_about_the_key_separator_does_not_wait_for_the_end_of_a_stream() {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "live"]);
    let mut producer = broker.spawn(&["produce", "live", "-K", ";"]);
    let mut stdin = producer.stdin.take().expect("it is piped");
    let input = "a,1\n".repeat(2500);
    stdin.write_all(input.as_bytes()).expect("written");
    eventually("all is stored", || broker.ok(&["consume", "live"]) == input);
    producer.kill().expect("it runs");
    producer.wait().expect("it ends");
    let stderr = BufReader::new(producer.stderr.take().expect("it is piped"));
    let lines: Vec<String> = stderr.lines().map_while(Result::ok).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].starts_with("note: none of the first 1000 lines has"));
}
