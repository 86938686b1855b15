//! Emulators of Azure Blob Storage and Google Cloud Storage on loopback, each with the bucket `backups`.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    thread,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::hmac;
use tempfile::TempDir;

use crate::{PATIENCE, cluster::Ports, wait::eventually_after};

pub const AZURE_ACCOUNT: &str = "kelda";
pub const AZURE_KEY: &str = "c2VjcmV0";
const AZURITE: &str =
    "--blobHost 127.0.0.1 --inMemoryPersistence --disableTelemetry --silent --blobPort";
const FAKE_GCS: &str = "-scheme http -host 127.0.0.1 -public-host 127.0.0.1 -backend memory -data data -log-level error -port";
const TOKEN: &str = r#"{"access_token": "of-the-machine", "expires_in": 3600}"#;

pub struct Emulator {
    child: Child,
    ports: Ports,
    /// The URL that Kelda gets.
    pub endpoint: String,
    pub directory: TempDir,
}

impl Emulator {
    pub async fn azure() -> Self {
        let mut emulator = Self::start("azurite-blob", AZURITE).await;
        emulator.endpoint = format!("http://127.0.0.1:{}/{AZURE_ACCOUNT}", emulator.ports.client);
        assert!(
            emulator
                .azure_request("PUT", "?restype=container", "")
                .starts_with("HTTP/1.1 201")
        );
        emulator
    }

    /// Its endpoint also gives out tokens, as a metadata server does.
    pub async fn google() -> Self {
        let mut emulator = Self::start("fake-gcs-server", FAKE_GCS).await;
        let (listener, port) = (
            TcpListener::bind("127.0.0.1:0").expect("a port"),
            emulator.ports.client,
        );
        emulator.endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                thread::spawn(move || relay(&client, port));
            }
        });
        emulator
    }

    async fn start(program: &str, arguments: &str) -> Self {
        let (directory, ports) = (tempfile::tempdir().expect("a directory"), Ports::client());
        fs::create_dir_all(directory.path().join("data/backups")).expect("a folder");
        let child = Command::new(program)
            .args(arguments.split_whitespace())
            .arg(ports.client.to_string())
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env("AZURITE_ACCOUNTS", format!("{AZURE_ACCOUNT}:{AZURE_KEY}"))
            .current_dir(&directory)
            .stdout(Stdio::null())
            .spawn();
        let emulator = Self {
            child: child.expect("run `make clouds`, which installs the emulators"),
            ports,
            endpoint: String::new(),
            directory,
        };
        let connect = async || TcpStream::connect(("127.0.0.1", emulator.ports.client)).ok();
        eventually_after(PATIENCE, "the emulator serves", connect).await;
        emulator
    }

    /// The response to a request without a body. `rest` follows the name of the container, and has a query.
    pub fn azure_request(&self, method: &str, rest: &str, headers: &str) -> String {
        let signature = azure_signature("rwdlac");
        let head = format!(
            "{method} /{AZURE_ACCOUNT}/backups{rest}&{signature} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n{headers}"
        );
        let response = exchange(self.ports.client, &head, &[]).expect("it runs");
        String::from_utf8_lossy(&response).into_owned()
    }
}

impl Drop for Emulator {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A shared access signature for the whole account.
pub fn azure_signature(rights: &str) -> String {
    let (expiry, version) = ("2999-01-01T00:00:00Z", "2019-12-12");
    let signed = format!("{AZURE_ACCOUNT}\n{rights}\nb\nsco\n\n{expiry}\n\n\n{version}\n");
    let key = hmac::Key::new(
        hmac::HMAC_SHA256,
        &STANDARD.decode(AZURE_KEY).expect("Base64"),
    );
    let signature = STANDARD.encode(hmac::sign(&key, signed.as_bytes()));
    let signature = signature.replace('+', "%2B");
    format!("sv={version}&ss=b&srt=sco&sp={rights}&se={expiry}&sig={signature}")
}

fn exchange(port: u16, head: &str, body: &[u8]) -> io::Result<Vec<u8>> {
    let (mut server, mut response) = (TcpStream::connect(("127.0.0.1", port))?, Vec::new());
    server.set_read_timeout(Some(PATIENCE))?;
    server.write_all(&[head.as_bytes(), b"Connection: close\r\n\r\n", body].concat())?;
    server.read_to_end(&mut response)?;
    Ok(response)
}

/// fake-gcs-server takes an upload of the XML API only with a signed URL, gives it no ETag, and asks for no token. This mends
/// those three.
fn relay(mut client: &TcpStream, port: u16) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(client), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let length = head
        .lines()
        .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let mut head = head.trim_end().to_owned() + "\r\n";
    let reply = |status, body: &str| {
        format!(
            "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    if head.starts_with("GET /computeMetadata/") {
        return client.write_all(reply("200 OK", TOKEN).as_bytes());
    }
    if !head.contains("authorization: Bearer ey") && !head.contains("Bearer of-the-machine") {
        return client.write_all(reply("401 Unauthorized", "").as_bytes());
    }
    let is_upload = head.starts_with("PUT ");
    if is_upload {
        head = head.replacen(" HTTP/", "?X-Goog-Algorithm=none HTTP/", 1);
    }
    let mut response = exchange(port, &head, &body)?;
    if is_upload {
        let text = String::from_utf8_lossy(&response);
        response = text.replacen("\r\n", "\r\nETag: \"1\"\r\n", 1).into_bytes();
    }
    client.write_all(&response)
}
