//! `kelda init`, `secrets` and `context`, and all commands against a secure broker.

mod audit;
mod connections;
mod contexts;
mod doctor;
mod init;
mod narrow;
mod secrets;
mod walk_through;

use std::{
    fs,
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use kelda_server::telemetry::clock::now_ms;
use kelda_tls::{Authority, CertificateInfo, Validity};
use tempfile::TempDir;

use crate::support::{Broker, Ended, KELDA, PATIENCE, wait};

/// A user with a working directory and contexts of their own.
pub(crate) struct Site(TempDir);

impl Site {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    /// Secrets in `s`, a broker with them and these flags, and the current context `s` for it.
    pub(crate) fn secure(flags: &str) -> (Self, Broker) {
        let site = Self::new();
        site.ok("init s");
        let flags = format!("--ephemeral --secrets s {flags}");
        let broker = Broker::start_by(
            &mut site.program(KELDA),
            &Vec::from_iter(flags.split_whitespace()),
        );
        site.ok(&format!("context set s --server {}", broker.address));
        (site, broker)
    }

    fn program(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command
            .current_dir(&self.0)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env("KELDA_TIMEOUT", "50s")
            .env("XDG_CONFIG_HOME", self.path("config"));
        command
    }

    /// Runs `kelda` with the words of `line`. Leading words such as `KELDA_TOKEN=x` are variables.
    pub(crate) fn run_with(&self, line: &str, input: &str) -> Ended {
        let words = Vec::from_iter(line.split_whitespace());
        let (variables, arguments) =
            words.split_at(words.iter().take_while(|it| it.contains('=')).count());
        let mut child = self
            .program("timeout")
            .args([&PATIENCE.as_secs().to_string(), KELDA])
            .args(arguments)
            .envs(variables.iter().filter_map(|it| it.split_once('=')))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        // A command that fails early does not read its input.
        let _ = child
            .stdin
            .take()
            .expect("it is piped")
            .write_all(input.as_bytes());
        wait(child)
    }

    pub(crate) fn run(&self, line: &str) -> Ended {
        self.run_with(line, "")
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, 0, "{line}: {ended:?}");
        ended.stdout
    }

    /// Asserts the exit code and a part of the error, and returns the error.
    #[track_caller]
    pub(crate) fn fails(&self, line: &str, code: i32, part: &str) -> String {
        let ended = self.run(line);
        assert!(
            ended.code == code && ended.stderr.contains(part),
            "{line}: {ended:?}"
        );
        ended.stderr
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect(name);
    }

    fn mode(&self, name: &str) -> u32 {
        self.path(name).metadata().expect(name).mode() & 0o777
    }

    fn certificate(&self, name: &str) -> CertificateInfo {
        CertificateInfo::of_pem(&self.read(name))
            .expect(name)
            .remove(0)
    }

    /// Gives `s` a certificate of 100 days that was issued so many days ago.
    fn age_certificate(&self, days: i64) {
        let authority = Authority::load(&self.read("s/ca.crt"), &self.read("s/operator/ca.key"));
        let validity = Validity::new(
            now_ms() - days * 86_400_000,
            Duration::from_secs(100 * 86_400),
        );
        let issued = authority
            .and_then(|it| it.server(&["127.0.0.1".to_owned()], validity))
            .expect("a certificate");
        self.write("s/tls.key", &issued.key);
        self.write("s/tls.crt", &issued.certificate);
    }
}
