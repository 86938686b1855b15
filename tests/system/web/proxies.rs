//! The blocks for reverse proxies in the manual, as they stand there.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::{Child, Command},
};

use futures::StreamExt as _;
use kelda_client::{Condition, KeyEvent, Kv, ProducerOptions};
use kelda_proto::v1::CreateTopicRequest;
use kelda_server::{
    node::Node,
    rpc::ConsoleFiles,
    telemetry::{Heap, clock::now_ms},
};
use kelda_tls::{SERVER_LIFETIME, Validity};
use serde_json::json;
use support::{
    cluster::Ports,
    secure::{Secrets, SecureNode},
    wait::{eventually, soon},
};
use tempfile::TempDir;

use super::client::Http;
use crate::tables::fixtures::{TOPIC, indexed, keyed};

const PROXIES: &str = include_str!("../../../docs/run/proxies.md");
const CONSOLE: &str = include_str!("../../../docs/use/console.md");
const FILES: ConsoleFiles = &[("index.html", b"the console")];
const HOST: &str = "kelda.example.com";
/// A node takes this value, but its request exceeds nginx's default of 1 MiB.
const LARGE_BYTES: usize = 1_048_560;

/// A secure node with a table, and what a proxy before it needs.
struct Site {
    node: SecureNode,
    /// Stands for `/etc/ssl/kelda`.
    directory: TempDir,
    ports: Ports,
}

/// It is killed when this goes out of scope.
struct Proxy(Child);

impl Site {
    async fn start() -> Self {
        let (secrets, directory) = (Secrets::generate(), tempfile::tempdir().unwrap());
        let issued = secrets.server(&[HOST], Validity::new(now_ms(), SERVER_LIFETIME));
        secrets.install(&issued);
        let write = |name, text: &str| fs::write(directory.path().join(name), text).unwrap();
        write("ca.crt", &secrets.ca());
        write("proxy.crt", &issued.certificate);
        write("proxy.key", &issued.key);
        write("proxy.pem", &[issued.certificate, issued.key].concat());
        let node = Node::start_with_console(secrets.config(), Heap::default(), FILES);
        let node = SecureNode {
            node: node.await.unwrap(),
            secrets,
        };
        let table = CreateTopicRequest {
            name: TOPIC.into(),
            partition_count: 1,
            config: Some(indexed()),
            ..Default::default()
        };
        let client = node.secrets.admin().client(node.address()).await;
        client.topics().create(table).await.unwrap();
        Self {
            node,
            directory,
            ports: Ports::client(),
        }
    }

    /// Of the proxy.
    fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.client).into()
    }

    /// The first block of a page in this language, with the addresses and paths of the test.
    fn block(&self, page: &str, language: &str) -> String {
        let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
        let (block, _) = rest.split_once("```").unwrap();
        let node = self.node.address().to_string();
        block
            .replace("127.0.0.1:8080", &node)
            .replace("kelda1.example.com:8080", &node)
            .replace("kelda2.example.com:8080", &node)
            .replace("kelda3.example.com:8080", &node)
            .replace("listen 443 ", &format!("listen {} ", self.address()))
            .replace("bind :443 ", &format!("bind {} ", self.address()))
            .replace("/etc/ssl/kelda", self.directory.path().to_str().unwrap())
    }

    /// `http` is the content of that block.
    async fn nginx(&self, http: &str) -> Proxy {
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let folders = folders.map(|it| format!("{it}_temp_path {it};")).concat();
        let configuration = format!(
            "daemon off; master_process off; pid pid; error_log stderr; events {{}}
            http {{ access_log off; gzip on; gzip_types application/json; {folders} {http} }}"
        );
        let arguments = ["-e", "stderr", "-p", ".", "-c"];
        self.run("nginx", &arguments, &configuration).await
    }

    async fn haproxy(&self, sections: &str) -> Proxy {
        let configuration = format!(
            "global\n maxconn 100\ndefaults\n mode http\n compression algo gzip\n compression type application/json\n{sections}"
        );
        self.run("haproxy", &["-db", "-f"], &configuration).await
    }

    async fn run(&self, program: &str, arguments: &[&str], configuration: &str) -> Proxy {
        let file = self.directory.path().join("configuration");
        fs::write(&file, configuration).unwrap();
        // Only root has Debian's place for them in its path.
        let installed = Some(Path::new("/usr/sbin").join(program)).filter(|it| it.exists());
        let mut command = Command::new(installed.unwrap_or_else(|| program.into()));
        command.args(arguments).arg(file);
        let child = command.current_dir(&self.directory).spawn();
        let proxy = Proxy(child.expect("run `tools/install nginx haproxy`"));
        eventually("the proxy listens", || async {
            tokio::net::TcpStream::connect(self.address()).await.ok()
        })
        .await;
        proxy
    }

    /// A request of the administrator, from a page that the proxy has served.
    fn request(&self, method: &str, path: &str) -> Http {
        Http::new(self.address(), method, path)
            .caller(&self.node.secrets.admin())
            .header("host", HOST)
            .header("origin", &format!("https://{HOST}"))
    }

    /// The table, past the proxy.
    async fn table(&self) -> Kv {
        let admin = self.node.secrets.admin();
        admin.client(self.node.address()).await.kv(TOPIC)
    }

    async fn passes_grpc(&self) {
        let client = self.node.secrets.admin().client(self.address()).await;
        let kv = client.kv(TOPIC);
        let mut watch = kv.watch("k").await.unwrap();
        let first = soon("the watch is current", watch.next()).await;
        assert!(matches!(first, Some(Ok(KeyEvent::Current))), "{first:?}");

        let producer = client.producer(TOPIC, ProducerOptions::default());
        let producer = producer.await.unwrap();
        let delivery = producer.send(keyed("k", Some("v"))).await.unwrap();
        soon("an ack", delivery).await.unwrap();
        let change = soon("a change", watch.next()).await;
        assert!(matches!(change, Some(Ok(KeyEvent::Entry(_)))), "{change:?}");

        let put = kv.put("k", vec![b'x'; LARGE_BYTES], Condition::Always);
        soon("a large put", put).await.unwrap();
    }

    /// `base` is the path under which the proxy serves the node.
    async fn keeps_keys(&self, base: &str) {
        let table = self.table().await;
        for (written, key) in [
            ("https%3A%2F%2Fshop.example%2Fa", "https://shop.example/a"),
            ("a//b/", "a//b/"),
            ("a%20b+%25%3F?ttl=1h", "a b+%?"),
        ] {
            let path = format!("{base}/topics/{TOPIC}/keys/{written}");
            let page = self.request("PUT", &path).body("v").send().await;
            assert_eq!(page.status, 200, "{written}: {}", page.text());
            let entry = table.get(key).await.unwrap().expect(key);
            assert_eq!(entry.expire_time_ms.is_some(), written.contains("?ttl"));
        }
    }

    async fn takes_the_tags_of_compressed_values(&self, base: &str) {
        let path = format!("{base}/topics/{TOPIC}/keys/document");
        let put = || {
            let request = self.request("PUT", &path);
            let request = request.header("content-type", "application/json");
            request.body(json!(vec![0; 1000]).to_string())
        };
        assert_eq!(put().send().await.status, 200);
        let get = || self.request("GET", &path).header("accept-encoding", "gzip");
        let page = get().send().await;
        assert_eq!(page.header("content-encoding"), Some("gzip"));
        let tag = page.header("etag").unwrap();
        assert!(tag.starts_with("W/"), "{tag}");
        assert_eq!(get().header("if-none-match", tag).send().await.status, 304);
        for status in [200, 412] {
            assert_eq!(put().header("if-match", tag).send().await.status, status);
        }
    }

    async fn serves_the_console(&self, base: &str) {
        let page = self.request("GET", &format!("{base}/"));
        let page = page.header("accept", "text/html").send().await;
        assert_eq!(page.text(), "the console");
        let call = self.request("POST", &format!("{base}/kelda.v1.TopicService/ListTopics"));
        let call = call.header("content-type", "application/json").body("{}");
        assert_eq!(call.send().await.status, 200);

        // The response has no end, so a proxy that buffers would show nothing.
        let path = format!("{base}/topics/{TOPIC}/watch?key=document");
        let mut watch = self.request("GET", &path).open().await;
        let (_position, entry) = (watch.line().await, watch.line().await);
        assert!(entry.unwrap().contains("document"));

        let profile = self.request("GET", &format!("{base}/debug/pprof/heap"));
        assert_eq!(profile.send().await.status, 403);
    }

    async fn passes_http(&self, base: &str) {
        self.keeps_keys(base).await;
        self.takes_the_tags_of_compressed_values(base).await;
        self.serves_the_console(base).await;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
#[ignore = "needs nginx: make test-all"]
async fn the_block_for_nginx_passes_grpc_the_routes_and_the_console() {
    let site = Site::start().await;
    let _proxy = site.nginx(&site.block(PROXIES, "nginx")).await;
    site.passes_grpc().await;
    site.passes_http("").await;
}

#[tokio::test]
#[ignore = "needs HAProxy: make test-all"]
async fn the_block_for_haproxy_passes_grpc_the_routes_and_the_console() {
    let site = Site::start().await;
    let _proxy = site.haproxy(&site.block(PROXIES, "haproxy")).await;
    site.passes_grpc().await;
    site.passes_http("").await;
}

#[tokio::test]
#[ignore = "needs nginx: make test-all"]
async fn the_block_for_a_path_passes_the_routes_and_the_console() {
    let site = Site::start().await;
    let server = format!(
        "server {{ listen {} ssl; ssl_certificate proxy.crt; ssl_certificate_key proxy.key; {} }}",
        site.address(),
        site.block(CONSOLE, "nginx")
    );
    let _proxy = site.nginx(&server).await;
    site.passes_http("/kelda").await;
}
