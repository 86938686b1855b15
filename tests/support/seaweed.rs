//! A real S3 server on loopback: SeaweedFS, with the bucket `backups`.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader, Read as _, Take, Write as _},
    net::TcpStream,
    process::{Child, Command},
};

use crate::{PATIENCE, cluster::Ports, wait::eventually_after};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const PORTS: [&str; 9] = [
    "s3.port",
    "s3.port.https",
    "s3.port.grpc",
    "filer.port",
    "filer.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
];
const ARGUMENTS: &str = "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none
    -master.volumeSizeLimitMB=64 -volume.max=100 -volume.minFreeSpace=1MiB -filer.localSocket=filer.sock -filer.dirListLimit=100000
    -s3 -s3.config=users.json -s3.port.iceberg=0 -s3.localSocket=s3.sock -s3.key.file=key.pem -s3.cert.file=cert.pem";
const CERTIFICATE: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=s3
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
const USERS: &str = r#"{"identities": [
    {"name": "writer", "credentials": [{"accessKey": "writer", "secretKey": "secret"}], "actions": ["Read", "List", "Write"]},
    {"name": "reader", "credentials": [{"accessKey": "reader", "secretKey": "secret"}], "actions": ["Read", "List"]}
]}"#;

pub struct Seaweed {
    child: Option<Child>,
    ports: [Ports; PORTS.len()],
    directory: TempDir,
}

impl Seaweed {
    pub async fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join("users.json"), USERS).expect("written");
        let made = Command::new("openssl")
            .args(CERTIFICATE.split_whitespace())
            .current_dir(&directory)
            .output();
        assert!(made.expect("run `make s3`").status.success());
        let mut server = Self {
            child: None,
            ports: PORTS.map(|_| Ports::client()),
            directory,
        };
        server.start().await;
        server
    }

    /// Starts it on its directory, and waits until it stores objects.
    pub async fn start(&mut self) {
        let log = File::create(self.directory.path().join("log")).expect("a file");
        let child = Command::new("weed")
            .args(ARGUMENTS.split_whitespace())
            .args(PORTS.map(|name| format!("-{name}={}", self.port(name))))
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env("TMPDIR", self.directory.path())
            .current_dir(&self.directory)
            .stdout(log.try_clone().expect("a handle"))
            .stderr(log)
            .spawn();
        self.child = Some(child.expect("run `make s3`, which installs SeaweedFS"));
        eventually_after(PATIENCE, "SeaweedFS serves", async || {
            TcpStream::connect(("127.0.0.1", self.port("s3.port"))).ok()?;
            self.filer("PUT", "probe", b"probe")
        })
        .await;
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("it is a child");
            child.wait().expect("it ends");
        }
        // No flag moves these into its directory.
        for service in ["master", "volume", "filer", "s3"] {
            let port = self.port(&format!("{service}.port.grpc"));
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{service}-grpc-{port}.sock"));
        }
    }

    pub fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("it runs");
        kill_process(Pid::from_child(child), signal).expect("it runs");
    }

    /// The variables of a user who speaks `http` or `https`.
    pub fn environment(&self, scheme: &str, user: &str) -> Vec<(&'static str, String)> {
        let port = self.port(if scheme == "http" {
            "s3.port"
        } else {
            "s3.port.https"
        });
        vec![
            ("AWS_ENDPOINT_URL", format!("{scheme}://127.0.0.1:{port}")),
            ("AWS_ACCESS_KEY_ID", user.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
            (
                "SSL_CERT_FILE",
                format!("{}/cert.pem", self.directory.path().display()),
            ),
        ]
    }

    /// Reads or writes an object through the server's own HTTP interface, which needs no signature.
    pub fn filer(&self, method: &str, object: &str, body: &[u8]) -> Option<Vec<u8>> {
        let (mut response, mut bytes) = (self.request(method, object, body)?, Vec::new());
        response.read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }

    /// The body of a success. A busy server may leave the connection open after it, so no reader must wait for the close.
    fn request(
        &self,
        method: &str,
        object: &str,
        body: &[u8],
    ) -> Option<Take<BufReader<TcpStream>>> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port("filer.port"))).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).ok()?;
        let head = format!(
            "{method} /buckets/backups/{object} HTTP/1.0\r\nAccept: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), body].concat()).ok()?;
        let mut response = BufReader::new(stream);
        let mut lines = response.by_ref().lines().map_while(Result::ok);
        lines.next().filter(|it| it.starts_with("HTTP/1.0 2"))?;
        let length = lines
            .take_while(|it| !it.is_empty())
            .filter_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok())
            .last();
        Some(response.take(length.unwrap_or(u64::MAX)))
    }

    /// The names of all objects below a folder.
    pub fn list(&self, folder: &str) -> Option<Vec<String>> {
        /// The bit of a directory in Go's file modes.
        const DIRECTORY: u64 = 1 << 31;
        let response = self.request("GET", &format!("{folder}/?limit=100000"), b"")?;
        // A long listing has no length, so it ends with its value.
        let mut values = serde_json::Deserializer::from_reader(response).into_iter();
        let listed: serde_json::Value = values.next()?.ok()?;
        let mut objects = Vec::new();
        for entry in listed["Entries"].as_array().into_iter().flatten() {
            let name = entry["FullPath"]
                .as_str()?
                .strip_prefix("/buckets/backups/")?;
            if entry["Mode"].as_u64()? & DIRECTORY == 0 {
                objects.push(name.to_owned());
            } else {
                objects.extend(self.list(name)?);
            }
        }
        Some(objects)
    }

    pub(crate) fn port(&self, name: &str) -> u16 {
        self.ports[PORTS
            .iter()
            .position(|it| *it == name)
            .expect("it is listed")]
        .client
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
            eprintln!("{:#?}", Vec::from_iter(log.lines().rev().take(10)));
        }
    }
}
