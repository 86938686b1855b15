//! Commands behind nginx with its defaults, which lets a request or a stream carry 1 MiB.

use std::{
    fs,
    net::TcpStream,
    path::Path,
    process::{Child, Command},
};

use tempfile::TempDir;

use crate::{
    leases::{Leases, lease},
    support::{Broker, Ended, eventually, run},
};

/// It is killed when it goes out of scope.
struct Nginx {
    child: Child,
    address: String,
    folder: TempDir,
    _leases: Leases,
}

impl Nginx {
    fn before(broker: &Broker) -> Self {
        let (folder, (port, leases)) = (tempfile::tempdir().expect("a folder"), lease(&[0]));
        let (address, target) = (format!("127.0.0.1:{port}"), &broker.address);
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = paths.map(|it| format!("{it}_temp_path {it};")).concat();
        let configuration = format!(
            "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths}
            server {{ listen {address} http2; location / {{ grpc_pass grpc://{target}; }} }} }}"
        );
        fs::write(folder.path().join("nginx.conf"), configuration).expect("a file");
        // Only root has Debian's place for it in its path.
        let installed = Some("/usr/sbin/nginx").filter(|it| Path::new(it).exists());
        let child = Command::new(installed.unwrap_or("nginx"))
            .args(["-e", "log", "-p", ".", "-c", "nginx.conf"])
            .current_dir(&folder)
            .spawn()
            .expect("run `tools/install nginx`");
        let nginx = Self {
            child,
            address,
            folder,
            _leases: leases,
        };
        eventually("nginx listens", || {
            TcpStream::connect(&nginx.address).is_ok()
        });
        nginx
    }

    fn kelda(&self, line: &str, input: &str) -> Ended {
        run(
            &self.address,
            &Vec::from_iter(line.split(' ')),
            input.as_bytes(),
        )
    }

    #[track_caller]
    fn ok(&self, line: &str, input: &str) -> String {
        let ended = self.kelda(line, input);
        assert_eq!(ended.code, 0, "{line}: {}", ended.stderr);
        ended.stdout
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
#[ignore = "needs nginx: make test-all"]
fn a_backlog_is_produced_and_restored_through_the_limit_of_nginx() {
    let broker = Broker::ephemeral();
    let nginx = Nginx::before(&broker);
    let lines: String = (0..12_000).map(|it| format!("{it:0499}\n")).collect();
    let backups = nginx.folder.path().join("backups").display().to_string();
    nginx.ok("topic create events --partitions=1", "");
    nginx.ok("produce events", &lines);
    nginx.ok(&format!("backup create {backups}"), "");
    nginx.ok(
        &format!("backup restore {backups} --topic events --as restored"),
        "",
    );
    assert!(
        nginx.ok("consume restored", "") == lines,
        "the lines differ"
    );
}

#[test]
#[ignore = "needs nginx: make test-all"]
fn a_record_beyond_the_limit_of_nginx_fails_with_the_name_of_its_setting() {
    let broker = Broker::ephemeral();
    let nginx = Nginx::before(&broker);
    // The broker takes this value, but its request is a little longer.
    let value = "x".repeat(1_048_560);
    nginx.ok("topic create large --key-index", "");
    for (line, code) in [("produce large --key=k", 5), ("kv put large k", 1)] {
        let error = nginx.kelda(line, &value).expect_error(code);
        assert!(
            error.contains("proxy") && error.contains("client_max_body_size"),
            "{error}"
        );
    }
}
