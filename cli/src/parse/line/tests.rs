//! The real tree of commands, with values as people type them.

use clap::{CommandFactory as _, FromArgMatches as _};

use super::*;
use crate::arguments::Arguments;

/// What a line means, or its error; `|` separates its words.
fn meaning(line: &str) -> Result<String, String> {
    let words = format!("kelda|{line}");
    let words = words.split('|').map(OsString::from).collect();
    let line = Line::read(&Arguments::command(), words).map_err(|error| error.to_string())?;
    let arguments = Arguments::from_arg_matches(&line.matches).expect("they fit");
    Ok(format!("{arguments:?}"))
}

/// The same without any cleaning.
fn literal_meaning(line: &str) -> String {
    let words = format!("kelda|{line}");
    let matches = Arguments::command().try_get_matches_from(words.split('|'));
    let arguments = Arguments::from_arg_matches(&matches.expect(line)).expect("they fit");
    format!("{arguments:?}")
}

#[test]
#[rustfmt::skip]
fn an_ordinary_line_means_the_same_as_a_clean_one() {
    for (typed, clean) in [
        ("topic|list|-o|JSON\r", "topic|list|-o|json"),
        ("topic|list\r", "topic|list"),
        ("auth|token|ls", "auth|token|list"),
        ("topic|create|t|-p|3", "topic|create|t|--partitions|3"),
        ("topic|list|--server|a:1, b:2,", "topic|list|--server|a:1,b:2"),
        ("topic|list|--server|HTTPS://a:1", "topic|list|--server|https://a:1"),
        ("--timeout|1 min|topic|describe| Orders\r", "--timeout|1m|topic|describe|Orders"),
        ("topic|alter|t|--reset|Retention, RETENTION_BYTES", "topic|alter|t|--reset|retention|--reset|retention-bytes"),
        ("topic|create|t|--retention|-1|--partitions|1,000", "topic|create|t|--retention|forever|--partitions|1000"),
        ("consume|t|-fn2k|-p|0, 1|--from|LATEST", "consume|t|-f|-n|2000|-p|0|-p|1|--from|latest"),
        ("consume|t|--follow\r", "consume|t|--follow"),
        ("consume|t|-g|g|--mode|GROUP_MODE_QUEUE_BY_KEY", "consume|t|-g|g|--mode|queue-by-key"),
        ("produce|t|--compression|ZSTD|--batch-bytes|0.5M", "produce|t|--compression|zstd|--batch-bytes|500000"),
        ("dlq|redrive|g|1_000|--reason|lease-expired|--rate|50/s", "dlq|redrive|g|1000|--reason|lease_expired|--rate|50"),
        ("quota|set|Node|BYTES_IN|-1", "quota|set|node|bytes-in|-1"),
        ("bench|produce|--topic|t|--seconds|1.5 min", "bench|produce|--topic|t|--seconds|90"),
        ("profile|cpu|--seconds|1m|-o|a.svg\r", "profile|cpu|--seconds|60|-o|a.svg"),
        ("serve|--seeds|[a:1, b:2]|--ephemeral=TRUE\r", "serve|--seeds|a:1,b:2|--ephemeral"),
    ] {
        assert_eq!(meaning(typed), Ok(literal_meaning(clean)), "{typed:?}");
    }
}

#[test]
fn the_text_of_users_stays_as_it_is() {
    for line in [
        "produce|t|-K| |-H|a= 'b', c |--key= \"k\"\r",
        "produce|t| 'a', 1,000\r",
        "produce|t|-5",
        "produce|--key=|-H|a==|--|-t",
        "consume|t|--format| %v, |-g|g|--exec|'a' ",
        "dlq|list|g|--key|1,000",
        "topic|list|--prefix| ",
    ] {
        assert_eq!(meaning(line), Ok(literal_meaning(line)), "{line:?}");
    }
}

#[test]
fn a_refusal_names_the_flag_and_the_cause() {
    for (line, cause) in [
        ("consume|t|-n|1.000", "'--max': 1.000 is ambiguous"),
        ("consume|t|--from|-2", "use --last 2"),
        ("consume|t|--last|2|--from|0", "cannot be used with"),
        ("consume|t|--last|2|-g|g", "cannot be used with"),
        ("produce|t|v|--file|f", "cannot be used with"),
        ("dlq|peek|g|first", "'<OFFSET>': it must be a number"),
        ("consume|t|-p|1,100", "one number or a list"),
        ("topic|trim|t|--before|latest|-p|", "the list is empty"),
        ("topic|trim|t|--before|latest|-p|[]", "the list is empty"),
        ("topic|list|--server|,", "the list is empty"),
        ("topic|list|-o|YAML", "possible values: text, json"),
        ("topic|describe|-o|JSON", "<NAME>"),
        ("storage|salvage|--to|$NEW/data", "only a shell"),
        ("cluster|recover|old|--to|$NEW/data", "only a shell"),
        ("consume|t|-g|g|--ack|AFTER_COMMAND", "--exec"),
    ] {
        let error = meaning(line).expect_err(line);
        assert!(error.contains(cause), "{error}");
    }
}

/// A new name for a value would otherwise make a flag that takes spaces and carriage returns literally.
#[test]
fn every_flag_but_those_for_users_text_ignores_the_surroundings_of_its_value() {
    const TEXTS: [&str; 8] = [
        "COMMAND",
        "DIRECTORY",
        "EXPRESSION",
        "FORMAT",
        "KEY",
        "NAME=VALUE",
        "SEPARATOR",
        "VALUE",
    ];
    let mut commands = vec![Arguments::command()];
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().cloned());
        let flags = command.get_arguments();
        for flag in flags.filter(|flag| flag.get_action().takes_values()) {
            let words = flag.get_value_parser().possible_values();
            let word = words.and_then(|mut words| words.next());
            let (typed, plain) = match &word {
                Some(word) => (word.get_name().to_uppercase(), word.get_name()),
                None if TEXTS.contains(&value_name(flag)) => continue,
                None => ("7".to_owned(), "7"),
            };
            let values = plain_values(flag, OsStr::new(&format!(" {typed}\r")));
            let place = format!("{} {}", command.get_name(), name(flag));
            assert_eq!(values, Ok(vec![plain.into()]), "{place}");
        }
    }
}

#[test]
fn the_help_is_that_of_the_real_flags() {
    for line in ["--help", "serve|--help", "consume|-h", "help|topic|alter"] {
        let words = format!("kelda|{line}");
        let real = Arguments::command().try_get_matches_from(words.split('|'));
        assert_eq!(meaning(line), Err(real.unwrap_err().to_string()));
    }
}

#[test]
fn a_command_without_the_others_has_the_same_help_version_and_errors() {
    let root = Arguments::command();
    for command in root.get_subcommands() {
        for flag in ["--help", "--version", "--servr"] {
            let words = ["kelda", command.get_name(), flag];
            let alone = with_only(&root, command).try_get_matches_from(words);
            let whole = root.clone().try_get_matches_from(words);
            let [alone, whole] = [alone, whole].map(|it| it.err().map(|it| it.to_string()));
            assert_eq!(alone, whole, "{words:?}");
        }
    }
}
