//! Finds lines that may hold for a release, mostly in its help. Only those that pass their probe are recorded.

use crate::{Lines, binary::Binary};

/// Lines that no help shows in a form that can be read here.
const HIDDEN: &str = include_str!("hidden.txt");

/// A flag or a positional argument.
#[derive(Default)]
struct Argument {
    short: Option<String>,
    long: Option<String>,
    /// Its values, as far as the help lists them, and its default.
    values: Vec<String>,
    default: Option<String>,
    variable: Option<String>,
    /// Empty for a switch.
    value_name: String,
}

pub(crate) fn candidates(binary: &Binary) -> Lines {
    let hidden = HIDDEN.lines().filter(|it| !it.starts_with('#'));
    let mut lines: Lines = hidden.map(str::to_owned).collect();
    let mut commands = vec![String::new()];
    while let Some(command) = commands.pop() {
        let help = binary.run(&format!("{command} --help")).stdout;
        for name in subcommands(&help) {
            lines.insert(format!("command{command} {name}"));
            commands.push(format!("{command} {name}"));
        }
        let calls = calls(&help);
        lines.extend(calls.iter().map(|call| format!("call {call}")));
        for argument in arguments(&help) {
            lines.extend(argument.lines(&command));
            for call in &calls {
                lines.extend(argument.calls(call));
            }
            if command == " serve" {
                // `doctor` takes the flags of `serve`, and hides them.
                lines.extend(argument.lines(" doctor"));
                lines.extend(argument.settings());
            }
        }
    }
    lines
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let section = help.lines().skip_while(|it| *it != "Commands:").skip(1);
    let names = section.map_while(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help")
}

/// The least that the command can be called with, made from its line of usage.
fn calls(help: &str) -> Vec<String> {
    let usage = help.lines().find_map(|it| it.strip_prefix("Usage: "));
    let words = usage.unwrap_or_default().split(' ').skip(1);
    let words = words.filter_map(|word| match word {
        "[OPTIONS]" | "[OFFSET]" | "[VALUE]" => None,
        "<PARTITION>" | "<OFFSET>" | "<POSITION>" | "<RATE>" => Some("1"),
        "<SUBJECT>" => Some("node"),
        "<KIND>" => Some("requests"),
        "<SHELL>" => Some("bash"),
        _ if word.starts_with(['<', '[']) => Some("t"),
        _ => Some(word),
    });
    let call = Vec::from_iter(words).join(" ");
    match call.as_str() {
        // It would examine the disk each time.
        "doctor" => Vec::new(),
        _ if help.contains("\nCommands:") => Vec::new(),
        "consume t" => vec![format!("{call} --group g"), call],
        "topic alter t" => vec![format!("{call} --partitions 2")],
        "group alter t" => vec![format!("{call} --topic t")],
        "group reset t" => vec![format!("{call} --to earliest")],
        _ => vec![call],
    }
}

fn arguments(help: &str) -> Vec<Argument> {
    let mut arguments: Vec<Argument> = Vec::new();
    for line in help.lines().skip_while(|it| !it.starts_with("Usage:")) {
        let text = line.trim_start();
        let is_heading = matches!(line.len() - text.len(), 2 | 6);
        if is_heading && text.starts_with(['-', '<', '[']) {
            arguments.push(Argument::named(text));
        }
        if let Some(argument) = arguments.last_mut() {
            argument.describe(text);
        }
    }
    arguments
}

impl Argument {
    /// Reads a heading such as `-o, --output <FORMAT>`.
    fn named(heading: &str) -> Self {
        let mut argument = Self {
            value_name: heading
                .split(['<', '>'])
                .nth(1)
                .unwrap_or_default()
                .to_owned(),
            ..Self::default()
        };
        let words = heading.split([' ', ',', '[']).filter(|it| !it.is_empty());
        for word in words.take_while(|it| it.starts_with('-')) {
            if word.starts_with("--") {
                argument.long = Some(word.to_owned());
            } else {
                argument.short = Some(word.to_owned());
            }
        }
        argument
    }

    /// Reads a line of its description.
    fn describe(&mut self, text: &str) {
        let between = |start: &str, end: char| Some(text.split_once(start)?.1.split_once(end)?.0);
        let listed = between("[possible values: ", ']').or(between("[=<", '>'));
        let listed = listed.into_iter().flat_map(|it| it.split([',', '|']));
        let explained = text.strip_prefix("- ").and_then(|it| it.split(':').next());
        let default = between("[default: ", ']').filter(|it| !it.contains(' '));
        let values = listed.chain(explained).chain(default);
        self.values.extend(values.map(|it| it.trim().to_owned()));
        self.default = default.map(str::to_owned).or(self.default.take());
        let variable = between("[env: ", '=').map(str::to_owned);
        self.variable = variable.or(self.variable.take());
    }

    /// `command` is empty, or begins with a space.
    fn lines(&self, command: &str) -> Vec<String> {
        // Every probe of a flag uses `--help`.
        let Some(long) = self.long.as_deref().filter(|it| *it != "--help") else {
            return Vec::new();
        };
        let flags = ["", " VALUE"].map(|value| format!("flag{command} {long}{value}"));
        let short = self.short.iter();
        let short = short.map(|it| format!("short{command} {it} {long}"));
        let variable = self.variable.iter().map(|it| format!("variable {it}"));
        flags.into_iter().chain(short).chain(variable).collect()
    }

    /// A call with each of its values.
    fn calls(&self, call: &str) -> Vec<String> {
        let values = self.values.iter();
        match self.long.as_deref() {
            // The probe sets these, to keep the call away from any node.
            Some("--server" | "--timeout" | "--port" | "--cluster-port") => Vec::new(),
            Some(long) => values
                .map(|it| format!("call {call} {long}={it}"))
                .collect(),
            None => {
                let (before, _) = call.rsplit_once(' ').unwrap_or_default();
                values.map(|it| format!("call {before} {it}")).collect()
            }
        }
    }

    /// The variables and keys that a flag of a node may have. In the first release, durations end with `_ms`.
    fn settings(&self) -> Vec<String> {
        let long = self.long.as_deref().unwrap_or_default();
        let name = long.trim_start_matches('-').replace('-', "_");
        let default = self.default.as_deref();
        let values = match default {
            Some(number) if number.parse::<u64>().is_ok() => vec![number.to_owned()],
            Some(size) if name.ends_with("_bytes") => vec![format!("{size:?}"), "134217728".into()],
            Some(text) => vec![format!("{text:?}")],
            None => match self.value_name.as_str() {
                "" | "true|false" => vec!["true".into()],
                "N" | "PORT" => vec!["1".into()],
                _ => vec![r#""sample""#.into()],
            },
        };
        let variable = format!("variable KELDA_{}", name.to_uppercase());
        let mut lines = Vec::from_iter(values.iter().map(|it| format!("key {name} = {it}")));
        if self.value_name == "DURATION" {
            lines.extend([format!("{variable}_MS"), format!("key {name}_ms = 2000")]);
        }
        lines.push(variable);
        lines
    }
}

#[test]
fn the_help_of_this_build_shows_each_kind_of_line() {
    let lines = candidates(&Binary::this_build());
    for line in [
        "command cluster drain",
        "flag --server VALUE",
        "flag topic delete --yes",
        "flag doctor --rack VALUE",
        "short produce -K --key-separator",
        "call produce t --compression=zstd",
        "call consume t --on-out-of-range=latest",
        "call completions fish",
        "variable KELDA_SERVER",
        "variable KELDA_STOP_TIMEOUT",
        "key stop_timeout = \"10s\"",
    ] {
        assert!(lines.contains(line), "{line}");
    }
}
