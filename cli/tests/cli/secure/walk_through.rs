//! The walk-through of docs/run/security.md, in one shell.

use std::{
    env,
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::Path,
    process::{self, Stdio},
};

use rustix::process::{Pid, Signal, kill_process_group};

use super::Site;
use crate::support::{KELDA, TIMEOUT};

/// Runs a command, and keeps its output and its exit code for `expect`.
const FUNCTIONS: &str = r#"
run() { echo "$ $1"; code=0; eval "$1" >output 2>&1 || code=$?; cat output; }
expect() { grep -qF -- "$1" output; case $1 in error:*) [ $code != 0 ];; *) [ $code = 0 ];; esac; }
"#;

/// A line with `#>` is a part of the output of the command before it. All commands must succeed, unless that is an error.
fn script(document: &str) -> String {
    let (_, section) = document
        .split_once("\n## Walk-through\n")
        .expect("the heading");
    let (section, _) = section.split_once("\n## ").expect("another heading");
    let blocks = section
        .split("```")
        .filter_map(|it| it.strip_prefix("sh\n"));
    let mut lines = blocks.flat_map(str::lines).peekable();
    let quoted = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
    let mut script = FUNCTIONS.to_owned();
    while let Some(line) = lines.next() {
        script += &match line.strip_prefix("#> ") {
            Some(output) => format!("expect {}\n", quoted(output)),
            None if lines.peek().is_some_and(|it| it.starts_with("#> ")) => {
                format!("run {}\n", quoted(line))
            }
            None => format!("{line}\n"),
        };
    }
    script
}

#[test]
fn the_walk_through_works_word_for_word() {
    let script = script(&fs::read_to_string("../docs/run/security.md").unwrap());
    assert!(script.matches("\nexpect 'error: ").count() >= 5, "{script}");
    let site = Site::new();
    let log = File::create(site.path("log")).unwrap();
    let built = Path::new(KELDA).parent().unwrap().display();
    // The ports are fixed, so each run has a loopback address of its own, where the system has more than one.
    let [_, a, b, c] = process::id().to_be_bytes();
    let ip = if cfg!(target_os = "linux") {
        format!("127.{}.{b}.{c}", a | 128)
    } else {
        "127.0.0.1".to_owned()
    };
    let mut shell = site
        .program(TIMEOUT)
        .args(["240", "sh", "-ec", &script])
        .env("PATH", format!("{built}:{}", env::var("PATH").unwrap()))
        .env("IP", ip)
        .env("KELDA_FREE_FLOOR_BYTES", "1MiB")
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .process_group(0)
        .spawn()
        .unwrap();
    let status = shell.wait().unwrap();
    // Only a failed script leaves nodes behind.
    let _ = kill_process_group(Pid::from_child(&shell), Signal::KILL);
    assert!(status.success(), "{}", site.read("log"));
    let logs = ["node1.log", "node2.log", "node3.log", "log"]
        .map(|it| site.read(it))
        .concat();
    assert!(
        logs.contains("security: TLS for clients required, TLS between nodes required"),
        "{logs}"
    );
    for secret in [
        "shop.token",
        "billing.token",
        "demo/operator/admin.token",
        "demo/cluster.key",
    ] {
        assert!(!logs.contains(site.read(secret).trim()), "{secret}");
    }
}
