//! `kelda secrets rotate-key` asks the nodes before a step that could cut one off.

use std::{fs, process::Command};

use kelda_server::config::secrets::{ADMIN_TOKEN, CA, CLUSTER_KEY};
use support::{cluster::Build, secure::SecureCluster};
use tempfile::TempDir;

/// The machine of an operator, with its own contexts, and its own copy of the secrets in `s`.
struct Operator(TempDir);

impl Operator {
    /// Asserts the exit code, and returns the standard error.
    fn run(&self, code: i32, line: &str) -> String {
        let mut command = Command::new(Build::This.path());
        command.args(line.split(' ')).current_dir(&self.0);
        command.env_clear().env("XDG_CONFIG_HOME", self.0.path());
        let output = command.env("KELDA_TIMEOUT", "60s").output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {error}");
        error
    }

    fn keys(&self) -> String {
        fs::read_to_string(self.0.path().join("s").join(CLUSTER_KEY)).unwrap()
    }

    /// Asserts that a step fails with this text, and changes nothing.
    fn is_refused(&self, step: &str, text: &str) {
        let before = self.keys();
        let error = self.run(1, &format!("secrets rotate-key s {step} --timeout 2s"));
        assert!(error.contains(text), "{error}");
        assert_eq!(self.keys(), before);
    }
}

#[tokio::test]
async fn a_step_is_refused_while_a_node_has_other_keys_or_is_silent() {
    let mut nodes = SecureCluster::start(2).await;
    let operator = Operator(tempfile::tempdir().unwrap());
    let own = operator.0.path().join("s");
    fs::create_dir_all(own.join("operator")).unwrap();
    for name in [CLUSTER_KEY, CA, ADMIN_TOKEN] {
        fs::copy(nodes.secrets.file(name), own.join(name)).unwrap();
    }
    let address = nodes.cluster[0].address();
    let settings = format!("--server {address} --ca-file s/{CA} --token-file s/{ADMIN_TOKEN}");
    operator.run(0, &format!("context set prod {settings}"));
    operator.run(0, "context none");

    operator.run(0, "secrets rotate-key s add");
    operator.is_refused("use", "node2 has");
    nodes.secrets.write(CLUSTER_KEY, operator.keys());
    assert_eq!(
        operator.run(0, "secrets rotate-key s use --timeout 60s"),
        ""
    );
    operator.is_refused("retire", "node1 has");

    nodes.secrets.write(CLUSTER_KEY, operator.keys());
    nodes.cluster[1].kill();
    operator.is_refused("retire", "node2 does not answer");
    operator.run(0, "secrets rotate-key s retire --force");

    nodes.cluster[0].kill();
    operator.run(0, "secrets rotate-key s add");
    let unreachable = operator.run(3, "secrets rotate-key s use --context prod");
    assert!(unreachable.contains("cannot check"), "{unreachable}");
    let warned = operator.run(0, "secrets rotate-key s use");
    assert!(warned.starts_with("warning: cannot check"), "{warned}");
    assert!(warned.contains("copy the new file only after"), "{warned}");
}
