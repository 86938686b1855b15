//! Tries single lines on a binary. The help does not show what is hidden, so each probe uses what its line names.
//!
//! | line | holds if |
//! |---|---|
//! | `command topic create` | the command exists |
//! | `flag consume --follow`, `flag consume --max VALUE` | it has the flag, without or with a value |
//! | `short consume -f --follow` | both are the same flag |
//! | `call produce t --acks=none` | it takes these arguments |
//! | `variable KELDA_PORT` | the variable is read |
//! | `key port = 8080` | a node takes a file with this line |

use std::{collections::BTreeMap, thread};

use rustix::process::Signal;

use crate::{
    Lines,
    binary::{Binary, Ended, Ports, Setup},
};

/// Probes that run at a time: each waits for a process.
const THREADS: usize = 4;

/// With these settings a node starts. They are in the file, since a flag would override the variable that is tried.
const STARTS: &str = "port = 0\ncluster_port = 0\nfree_floor_bytes = 1048576\nworkers = 1\n";

pub(crate) struct Probes<'a> {
    binary: &'a Binary,
    ports: Ports,
}

impl<'a> Probes<'a> {
    pub(crate) fn new(binary: &'a Binary) -> Self {
        let probes = Self {
            binary,
            ports: Ports::lease(),
        };
        // Otherwise every line about a variable or a key would hold.
        assert!(!probes.reads("KELDA_NO_SUCH_SETTING"), "no node starts");
        assert!(!probes.holds("key no_such_setting = 1"), "any key passes");
        probes
    }

    /// The lines that hold. Lines of other kinds are left to the scenario.
    pub(crate) fn holding(&self, lines: &Lines) -> Lines {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for line in lines {
            let command = line.strip_prefix("flag ").map(|it| flag_of(it).0);
            groups.entry(command.ok_or(line)).or_default().push(line);
        }
        let share = |first: usize| -> Lines {
            let groups = groups.values().skip(first).step_by(THREADS);
            groups.flat_map(|it| self.holding_of(it)).collect()
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..THREADS).map(|it| scope.spawn(move || share(it))));
            let shares = threads.into_iter().map(|it| it.join().expect("no panic"));
            shares.flatten().collect()
        })
    }

    /// Several lines are flags of one command. It refuses them together if it lacks one, and then each half is tried.
    fn holding_of(&self, lines: &[&String]) -> Vec<String> {
        let (first, second) = lines.split_at(lines.len() / 2);
        let holds = match lines {
            [line] => self.holds(line),
            _ => self.has_flags(lines),
        };
        match (holds, first) {
            (true, _) => lines.iter().copied().cloned().collect(),
            (false, []) => Vec::new(),
            (false, _) => [self.holding_of(first), self.holding_of(second)].concat(),
        }
    }

    /// A switch that has come to take a value could swallow the word after it. So the flags are tried in both orders.
    fn has_flags(&self, lines: &[&String]) -> bool {
        let flags = lines.iter().map(|it| flag_of(&it["flag ".len()..]));
        let (commands, mut words): (Vec<_>, Vec<_>) = flags.unzip();
        (0..2).all(|_| {
            words.reverse();
            let call = format!("{} {} --help", commands[0], words.join(" "));
            self.binary.run(&call).code == Some(0)
        })
    }

    fn holds(&self, line: &str) -> bool {
        match line.split_once(' ') {
            Some(("command", name)) => self.binary.run(&format!("{name} --help")).code == Some(0),
            Some(("call", arguments)) => self.takes(arguments, ""),
            Some(("flag", flag)) => self.has_flag(flag),
            Some(("short", flags)) => self.is_short_form(flags),
            Some(("variable", name)) => self.reads(name),
            Some(("key", setting)) => self.takes("serve --config kelda.toml", setting),
            _ => false,
        }
    }

    /// Runs a command where it can do nothing: a node finds its port taken, and a client finds no node. Only a command that
    /// refuses its arguments or its file exits with 2.
    fn takes(&self, arguments: &str, file: &str) -> bool {
        let (taken, [cluster, closed, _]) = (self.ports.taken, self.ports.cluster);
        let place = match arguments.split(' ').next() {
            Some("serve" | "dev") => format!("--port {taken} --cluster-port {cluster}"),
            _ => format!("--server 127.0.0.1:{closed} --timeout 1ms"),
        };
        let setup = Setup {
            variables: &[("KELDA_EPHEMERAL", "true")],
            files: &[("kelda.toml", file)],
            ..Setup::default()
        };
        let process = self.binary.spawn(&format!("{arguments} {place}"), &setup);
        matches!(process.wait().code, Some(0 | 1 | 3))
    }

    fn has_flag(&self, line: &str) -> bool {
        let switch = line.strip_suffix(" VALUE");
        let (command, flag) = last_word(switch.unwrap_or(line));
        let ended = self.twice(command, flag);
        match switch {
            Some(_) if ended.stderr.contains("a value is required") => true,
            // A flag whose value may begin with a hyphen takes its repeat as that value. A switch refuses an attached one.
            Some(_) => self.binary.run(&format!("{command} {flag}=x --help")).code == Some(0),
            None => ended.code == Some(0) || ended.stderr.contains("multiple times"),
        }
    }

    fn is_short_form(&self, line: &str) -> bool {
        let (rest, long) = last_word(line);
        let (command, short) = last_word(rest);
        let (short, long) = (self.twice(command, short), self.twice(command, long));
        !short.is_unknown() && (&short.stdout, &short.stderr) == (&long.stdout, &long.stderr)
    }

    /// Gives a flag twice and without a value. The complaint tells whether it needs one, and has its long name.
    fn twice(&self, command: &str, flag: &str) -> Ended {
        self.binary.run(&format!("{command} {flag} {flag} --help"))
    }

    /// A variable is read if nonsense in it stops a node, gets a warning of its own, or shows in the help.
    fn reads(&self, name: &str) -> bool {
        let nonsense = "?".repeat(300);
        // Without a collector, a node reads none of the variables of OpenTelemetry.
        let collector = format!("http://127.0.0.1:{}", self.ports.taken);
        let variables = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.as_str()),
            ("OTEL_LOGS_EXPORTER", "otlp"),
            ("OTEL_TRACES_SAMPLER", "traceidratio"),
            (name, &nonsense),
        ];
        let setup = Setup {
            variables: &variables,
            files: &[("kelda.toml", STARTS)],
            ..Setup::default()
        };
        let mut node = self.binary.spawn("serve --config kelda.toml", &setup);
        let is_shown = |command: &&str| {
            let help = self.binary.spawn(command, &setup).wait().stdout;
            help.contains(&format!("{name}={nonsense}"))
        };
        if node.line_with("ready ").is_none() {
            return node.has_ended();
        }
        let is_warning = |line: &str| line.contains(name) && !line.contains("is not a setting");
        node.signal(Signal::KILL).stderr.lines().any(is_warning)
            || ["--help", "serve --help"].iter().any(is_shown)
    }
}

/// The command of a line about a flag, and a word that uses the flag.
fn flag_of(line: &str) -> (&str, String) {
    let with_value = line.strip_suffix(" VALUE");
    let (command, flag) = last_word(with_value.unwrap_or(line));
    let value = with_value.map_or("", |_| "=x");
    (command, format!("{flag}{value}"))
}

fn last_word(text: &str) -> (&str, &str) {
    text.rsplit_once(' ').unwrap_or(("", text))
}
