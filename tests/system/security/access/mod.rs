//! Tokens and grants: their service, their commands, and how they outlast a node.

mod backups;
mod commands;
mod durability;
mod service;

use std::{net::SocketAddr, path::PathBuf, process::Command};

use serde_json::Value;
use support::{cluster::Build, secure::Secrets};
use tempfile::TempDir;

/// Runs `kelda` in a directory of its own.
struct Shell {
    directory: TempDir,
    server: SocketAddr,
    /// The CA's file and the administrator's token, for a node with TLS.
    secure: Option<(PathBuf, String)>,
}

impl Shell {
    fn new(server: SocketAddr, secrets: &Secrets) -> Self {
        let mut shell = Self {
            directory: tempfile::tempdir().unwrap(),
            server,
            secure: None,
        };
        shell.turn_to(server, Some(secrets));
        shell
    }

    fn turn_to(&mut self, server: SocketAddr, secrets: Option<&Secrets>) {
        self.server = server;
        self.secure = secrets.map(|it| (it.file("ca.crt"), it.admin_token.clone()));
    }

    /// Runs a line that must end with this code, and returns its standard output and error.
    async fn run(&self, code: i32, line: &str) -> (String, String) {
        let mut command = Command::new(Build::This.path());
        command
            .args(line.split(' '))
            .current_dir(&self.directory)
            .env_clear();
        command
            .env("XDG_CONFIG_HOME", self.directory.path())
            .env("KELDA_TIMEOUT", "60s")
            .env("KELDA_SERVER", self.server.to_string());
        if let Some((ca, token)) = &self.secure {
            command.env("KELDA_CA_FILE", ca).env("KELDA_TOKEN", token);
        }
        let output = tokio::task::spawn_blocking(move || command.output())
            .await
            .unwrap()
            .unwrap();
        let [out, error] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(code), "{line}: {out}{error}");
        (out, error)
    }

    async fn ok(&self, line: &str) -> String {
        self.run(0, line).await.0
    }

    async fn says(&self, code: i32, line: &str, expected: &str) {
        let (out, error) = self.run(code, line).await;
        assert!(
            out.contains(expected) || error.contains(expected),
            "{line}: {out}{error}"
        );
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -o json")).await).unwrap()
    }

    /// All tokens and grants.
    async fn access(&self) -> [Value; 2] {
        [
            self.json("auth token list").await,
            self.json("auth grants").await,
        ]
    }

    /// Leaves a valid token in the file `app`, a revoked one in `old`, two grants, and a removed one.
    async fn fill(&self) {
        for line in [
            "topic create orders --partitions 1",
            "auth token create app --produce orders --admin --member-of team --token-out app",
            "auth token create old --token-out old",
            "auth grant token-group:team --consume orders.*",
            "auth revoke app --admin",
            "auth token revoke old",
        ] {
            self.ok(line).await;
        }
    }

    async fn assert_filled(&self) {
        self.ok("auth check --produce orders --consume orders.eu --token-file app")
            .await;
        self.says(1, "auth check --admin --token-file app", "denied: admin")
            .await;
        self.says(1, "auth whoami --token-file old", "revoked")
            .await;
    }
}
