//! Nodes with TLS and authentication, their secrets, and callers with any credentials.

use std::{
    fs,
    io::{self, Write as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kelda_proto::v1::{
    self, auth_service_client::AuthServiceClient, cluster_service_client::ClusterServiceClient,
    topic_service_client::TopicServiceClient,
};
use kelda_server::{
    config::{Config, secrets},
    node::Node,
    telemetry::clock::now_ms,
};
use kelda_tls::{AUTHORITY_LIFETIME, Authority, Issued, SERVER_LIFETIME, Validity, pem};
use ring::{digest, rand};
use tempfile::{NamedTempFile, TempDir};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{
    Code, Request, Status,
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

use crate::{
    cluster::{Cluster, Options, Ports},
    pages::{self, Page},
    wait::{eventually, soon},
};

/// A channel with TLS that adds its caller's credentials to each call.
pub type SecureChannel = InterceptedService<Channel, Authorization>;

/// A directory as `kelda init` writes it.
pub struct Secrets {
    pub admin_token: String,
    pub authority: Authority,
    directory: TempDir,
}

/// Whom a client trusts, and what it shows.
#[derive(Clone, Debug)]
pub struct Caller {
    /// As PEM.
    pub ca: String,
    /// The whole value of the header.
    pub authorization: Option<String>,
    pub certificate: Option<Issued>,
}

/// Adds the header of that name.
#[derive(Clone, Debug)]
pub struct Authorization(Option<String>);

/// A node in this process, with `--secrets`.
pub struct SecureNode {
    pub node: Node,
    pub secrets: Secrets,
}

/// Nodes in processes of their own, which share one directory of secrets.
pub struct SecureCluster {
    pub cluster: Cluster,
    pub secrets: Secrets,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn random_hex() -> String {
    let random = rand::generate::<[u8; 32]>(&rand::SystemRandom::new());
    hex(&random.expect("random bytes").expose())
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

/// Replaces a file in one step. Only its owner can read it.
fn replace(path: &Path, bytes: &[u8]) {
    let directory = path.parent().expect("it is in a directory");
    fs::create_dir_all(directory).expect("a directory");
    let mut file = NamedTempFile::new_in(directory).expect("a file");
    file.write_all(bytes).expect("written");
    file.persist(path).expect("renamed");
}

impl Secrets {
    pub fn generate() -> Self {
        let authority = Authority::generate(Validity::new(now_ms(), AUTHORITY_LIFETIME));
        let this = Self {
            admin_token: format!("kelda_{}", random_hex()),
            authority: authority.expect("a CA"),
            directory: tempfile::tempdir().expect("a directory"),
        };
        this.install(&this.server(&[], Validity::new(now_ms(), SERVER_LIFETIME)));
        this.write(secrets::CLUSTER_KEY, random_hex() + "\n");
        this.write(secrets::CA, this.ca());
        this.write(secrets::CLIENT_CA, this.ca());
        this.write(secrets::CA_KEY, &this.authority.pem().key);
        this.write(secrets::ADMIN_HASHES, sha256(&this.admin_token) + "\n");
        this.write(secrets::ADMIN_TOKEN, &this.admin_token);
        this
    }

    /// Issues a certificate for loopback and these hosts.
    pub fn server(&self, hosts: &[&str], validity: Validity) -> Issued {
        let hosts = ["localhost", "127.0.0.1", "::1"].iter().chain(hosts);
        let hosts: Vec<_> = hosts.map(ToString::to_string).collect();
        self.authority.server(&hosts, validity).expect("issued")
    }

    /// Makes it the certificate of the nodes.
    pub fn install(&self, issued: &Issued) {
        self.write(secrets::CERTIFICATE, &issued.certificate);
        self.write(secrets::KEY, &issued.key);
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    pub fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        replace(&self.file(name), text.as_ref());
    }

    pub fn ca(&self) -> String {
        self.authority.pem().certificate.clone()
    }

    /// Of a node in memory.
    pub fn config(&self) -> Config {
        Config {
            secrets: Some(self.path().to_owned()),
            // All callers of a test have one address.
            auth_failures_per_minute: 0,
            ..crate::config(None)
        }
    }

    pub fn arguments(&self) -> Vec<String> {
        vec!["--secrets".to_owned(), self.path().display().to_string()]
    }

    pub fn anonymous(&self) -> Caller {
        Caller {
            ca: self.ca(),
            authorization: None,
            certificate: None,
        }
    }

    pub fn admin(&self) -> Caller {
        self.bearer(&self.admin_token)
    }

    pub fn bearer(&self, token: &str) -> Caller {
        Caller {
            authorization: Some(format!("Bearer {token}")),
            ..self.anonymous()
        }
    }

    /// A caller with a client certificate.
    pub fn certified(&self, name: &str, groups: &[&str]) -> Caller {
        let groups: Vec<_> = groups.iter().map(ToString::to_string).collect();
        let issued = self
            .authority
            .client(name, &groups, Validity::new(now_ms(), SERVER_LIFETIME));
        Caller {
            certificate: Some(issued.expect("issued")),
            ..self.anonymous()
        }
    }
}

impl Caller {
    /// It connects at its first call, and again when it must.
    pub fn channel(&self, address: SocketAddr) -> SecureChannel {
        let authorization = Authorization(self.authorization.clone());
        InterceptedService::new(self.bare_channel(address), authorization)
    }

    /// The same without the header.
    pub fn bare_channel(&self, address: SocketAddr) -> Channel {
        let mut tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&self.ca))
            .domain_name("localhost");
        if let Some(own) = &self.certificate {
            tls = tls.identity(Identity::from_pem(&own.certificate, &own.key));
        }
        let endpoint = Endpoint::from_shared(format!("https://{address}")).expect("an address");
        endpoint.tls_config(tls).expect("valid PEM").connect_lazy()
    }

    /// For the library. It reads its files at any time, so they stay, in the directory of the build.
    pub fn options(&self, addresses: &[SocketAddr]) -> kelda_client::Options {
        let binary = std::env::current_exe().expect("the test has a binary");
        let file = |text: &str| {
            let path = binary
                .with_file_name("test-certificates")
                .join(sha256(text));
            replace(&path, text.as_bytes());
            path
        };
        let token = self
            .authorization
            .as_deref()
            .map(|it| it.trim_start_matches("Bearer "));
        kelda_client::Options {
            servers: addresses.iter().map(ToString::to_string).collect(),
            token: token.map(|it| kelda_client::Token::Text(it.to_owned())),
            tls: Some(kelda_client::Tls {
                ca_file: Some(file(&self.ca)),
                identity: self.certificate.as_ref().map(|it| kelda_client::Identity {
                    certificate_file: file(&it.certificate),
                    key_file: file(&it.key),
                }),
                server_name: Some("localhost".to_owned()),
            }),
            ..Default::default()
        }
    }

    pub async fn client(&self, address: SocketAddr) -> kelda_client::Client {
        let connecting = kelda_client::Client::connect(self.options(&[address]));
        soon("a client", connecting).await.expect("connected")
    }

    pub fn tls_config(&self) -> rustls::ClientConfig {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(pem::certificates(&self.ca).expect("a CA"));
        let config = rustls::ClientConfig::builder_with_provider(kelda_tls::provider())
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_root_certificates(roots);
        let Some(own) = &self.certificate else {
            return config.with_no_client_auth();
        };
        let chain = pem::certificates(&own.certificate).expect("a chain");
        let key = pem::private_key(&own.key).expect("a key");
        config.with_client_auth_cert(chain, key).expect("a pair")
    }

    /// Shakes hands. In TLS 1.3 a client learns only at its first read that its certificate was refused.
    pub async fn connect(&self, address: SocketAddr) -> io::Result<TlsStream<TcpStream>> {
        shake_hands(self.tls_config(), address).await
    }

    pub async fn get(&self, address: SocketAddr, path: &str) -> Page {
        let header = self
            .authorization
            .as_ref()
            .map(|it| format!("authorization: {it}\r\n"));
        let header = header.unwrap_or_default();
        let head =
            format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{header}\r\n");
        self.exchange(address, head.as_bytes()).await
    }

    /// Sends these bytes as they are.
    pub async fn exchange(&self, address: SocketAddr, request: &[u8]) -> Page {
        let stream = self.connect(address).await.expect("connected");
        pages::exchange_on(Box::new(stream), request).await
    }

    pub async fn metric(&self, address: SocketAddr, series: &str) -> Option<f64> {
        self.get(address, "/metrics").await.metric(series)
    }
}

/// Connects with any settings of TLS.
pub async fn shake_hands(
    config: rustls::ClientConfig,
    address: SocketAddr,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let name = "localhost".try_into().expect("a name");
    let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
    soon("a handshake", Box::pin(handshake)).await
}

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            let value = value.parse().expect("it fits a header");
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

impl SecureNode {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        Self::start_on(Secrets::generate(), change).await
    }

    pub async fn start_on(secrets: Secrets, change: impl FnOnce(&mut Config)) -> Self {
        crate::panics::watch();
        let mut config = secrets.config();
        change(&mut config);
        let node = Node::start(config).await.expect("the node starts");
        Self { node, secrets }
    }

    pub fn address(&self) -> SocketAddr {
        self.node.address()
    }

    pub fn admin(&self) -> SecureChannel {
        self.secrets.admin().channel(self.address())
    }

    pub fn anonymous(&self) -> SecureChannel {
        self.secrets.anonymous().channel(self.address())
    }

    pub fn bearer(&self, token: &str) -> SecureChannel {
        self.secrets.bearer(token).channel(self.address())
    }

    pub async fn create_topic(&self, name: &str, partitions: i32) {
        create_topic(self.admin(), name, partitions, 1).await;
    }

    /// Makes a token, and returns its secret.
    pub async fn token(&self, name: &str, permissions: Vec<v1::Permission>) -> String {
        create_token(self.admin(), name, permissions).await
    }

    /// A page as the administrator sees it.
    pub async fn get(&self, path: &str) -> Page {
        self.secrets.admin().get(self.address(), path).await
    }

    pub async fn metric(&self, series: &str) -> Option<f64> {
        self.get("/metrics").await.metric(series)
    }
}

impl SecureCluster {
    pub async fn start(count: usize) -> Self {
        Self::start_with(count, &[]).await
    }

    /// With further arguments for all nodes.
    pub async fn start_with(count: usize, arguments: &[&str]) -> Self {
        let (mut cluster, secrets) = (Cluster::empty(), Secrets::generate());
        for at in 0..count {
            let mut options = Options::new(&format!("node{}", at + 1), &Ports::cluster());
            let seed = cluster.nodes().first().and_then(|it| it.cluster_address());
            options.seeds = seed.iter().map(ToString::to_string).collect();
            options.arguments = secrets.arguments();
            options
                .arguments
                .extend(arguments.iter().map(ToString::to_string));
            cluster.add(options);
            cluster[at].start();
        }
        let mut this = Self { cluster, secrets };
        this.ready().await;
        this
    }

    pub fn admin(&self, at: usize) -> SecureChannel {
        self.secrets.admin().channel(self.cluster[at].address())
    }

    /// Waits until all nodes that run can serve, and know of each other.
    pub async fn ready(&mut self) {
        let running = self
            .cluster
            .nodes()
            .iter_mut()
            .filter_map(|it| it.runs().then(|| it.address()));
        let running: Vec<_> = running.collect();
        for address in &running {
            let service = ClusterServiceClient::new(self.secrets.admin().channel(*address));
            eventually("a secure node is ready", || async {
                let mut service = service.clone();
                let status = service.get_status(v1::GetStatusRequest {});
                let status = tokio::time::timeout(Duration::from_secs(5), status).await;
                let status = status.ok()?.ok()?.into_inner();
                let known = usize::try_from(status.node_count).ok()?;
                (status.ready && known >= running.len()).then_some(())
            })
            .await;
        }
    }

    pub async fn create_topic(&self, name: &str, partitions: i32, replicas: i32) {
        create_topic(self.admin(0), name, partitions, replicas).await;
    }

    /// Makes a token, waits until all nodes know it, and returns its secret.
    pub async fn token(&self, name: &str, permissions: Vec<v1::Permission>) -> String {
        let token = create_token(self.admin(0), name, permissions).await;
        for address in self.cluster.addresses() {
            let service = AuthServiceClient::new(self.secrets.bearer(&token).channel(address));
            eventually("a node knows the token", || async {
                service.clone().who_am_i(v1::WhoAmIRequest {}).await.ok()
            })
            .await;
        }
        token
    }
}

async fn create_topic(admin: SecureChannel, name: &str, partitions: i32, replicas: i32) {
    let request = v1::CreateTopicRequest {
        name: name.to_owned(),
        partition_count: partitions,
        replication_factor: replicas,
        ..Default::default()
    };
    eventually("the topic is created", || async {
        match TopicServiceClient::new(admin.clone())
            .create_topic(request.clone())
            .await
        {
            Err(status) if status.code() == Code::Unavailable => None,
            Err(status) if status.code() != Code::AlreadyExists => panic!("{status:?}"),
            _ => Some(()),
        }
    })
    .await;
}

async fn create_token(
    admin: SecureChannel,
    name: &str,
    permissions: Vec<v1::Permission>,
) -> String {
    let request = v1::CreateTokenRequest {
        principal: name.to_owned(),
        permissions,
        ..Default::default()
    };
    eventually("the token is created", || async {
        match AuthServiceClient::new(admin.clone())
            .create_token(request.clone())
            .await
        {
            // A new cluster may not have raised its protocol version yet.
            Err(status)
                if matches!(status.code(), Code::Unavailable | Code::FailedPrecondition) =>
            {
                None
            }
            created => Some(created.expect("created").into_inner().secret),
        }
    })
    .await
}
