//! A transcript is a shell script whose lines with `#>` are its whole output.

use std::{env, net::SocketAddr, process::Command};

use crate::{TestNode, cluster::Build, root};

/// Runs the script against a new node, and compares the output.
pub async fn check_transcript(script: &str) {
    let node = TestNode::ephemeral().await;
    check_transcript_at(node.node.address(), script).await;
}

/// The same against a node that runs.
pub async fn check_transcript_at(server: SocketAddr, script: &str) {
    let directory = tempfile::tempdir().expect("a directory is made");
    std::os::unix::fs::symlink(Build::This.path(), directory.path().join("kelda"))
        .expect("the link is made");
    let path = format!(
        "{}:{}",
        directory.path().display(),
        env::var("PATH").expect("PATH is set")
    );
    let mut shell = Command::new(root().join("tests/support/timeout"));
    shell
        .args(["120", "sh", "-ec", &format!("exec 2>&1\n{script}")])
        .current_dir(directory.path())
        .env_clear()
        .env("HOME", directory.path())
        .env("PATH", path)
        .env("KELDA_SERVER", server.to_string());
    let ended = tokio::task::spawn_blocking(move || shell.output().expect("the shell starts"));
    let ended = ended.await.expect("the shell has run");
    let output = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{}:\n{output}", ended.status);
    // A slow machine shows the progress of a pass.
    let lines = Vec::from_iter(output.lines().filter(|it| !it.contains(" %, ")));
    let expected = Vec::from_iter(script.lines().filter_map(|it| it.strip_prefix("#> ")));
    for (line, expected) in lines.iter().zip(&expected) {
        assert_eq!(line.trim_end(), *expected, "\n{output}");
    }
    assert_eq!(lines.len(), expected.len(), "\n{output}");
}
