//! Which of several servers a client uses: one that can serve, and another one once it cannot any more.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kelda_client::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use kelda_client::v1::*;
use kelda_client::{Client, Options};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::Notify;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status};

/// Far longer than any of these tests needs.
const PATIENCE: Duration = Duration::from_secs(60);

/// A server that says whether it can serve, and tells its name if it ever could.
#[derive(Clone, Default)]
struct Server {
    is_ready: Arc<AtomicBool>,
    /// None: it never answers, as one that looks for the others in vain.
    name: Option<&'static str>,
    asked: Arc<Notify>,
    /// It answers all calls with AUTH_UNAVAILABLE.
    is_stale: Arc<AtomicBool>,
    /// How long it takes to say whether it can serve.
    delay: Duration,
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl ClusterService for Server {
    async fn get_status(&self, _: Request<GetStatusRequest>) -> Answer<GetStatusResponse> {
        tokio::time::sleep(self.delay).await;
        self.authenticate()?;
        Ok(Response::new(GetStatusResponse {
            ready: self.is_ready.load(Ordering::Relaxed),
            ..GetStatusResponse::default()
        }))
    }

    async fn list_nodes(&self, _: Request<ListNodesRequest>) -> Answer<ListNodesResponse> {
        self.authenticate()?;
        self.asked.notify_one();
        let Some(name) = self.name else {
            return std::future::pending().await;
        };
        let node = Node {
            name: name.to_owned(),
            ..Node::default()
        };
        Ok(Response::new(ListNodesResponse { nodes: vec![node] }))
    }

    async fn get_assignment_plan(
        &self,
        _: Request<GetAssignmentPlanRequest>,
    ) -> Answer<GetAssignmentPlanResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn list_lost_partitions(
        &self,
        _: Request<ListLostPartitionsRequest>,
    ) -> Answer<ListLostPartitionsResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn recover_partition(
        &self,
        _: Request<RecoverPartitionRequest>,
    ) -> Answer<RecoverPartitionResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn adopt_tier(&self, _: Request<AdoptTierRequest>) -> Answer<AdoptTierResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn set_quota(&self, _: Request<SetQuotaRequest>) -> Answer<SetQuotaResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn delete_quota(&self, _: Request<DeleteQuotaRequest>) -> Answer<DeleteQuotaResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn list_quotas(&self, _: Request<ListQuotasRequest>) -> Answer<ListQuotasResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn rebalance(&self, _: Request<RebalanceRequest>) -> Answer<RebalanceResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn drain_node(&self, _: Request<DrainNodeRequest>) -> Answer<DrainNodeResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn remove_node(&self, _: Request<RemoveNodeRequest>) -> Answer<RemoveNodeResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn transfer_leadership(
        &self,
        _: Request<TransferLeadershipRequest>,
    ) -> Answer<TransferLeadershipResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    type WatchClusterStream = ReceiverStream<Result<WatchClusterResponse, Status>>;

    async fn watch_cluster(
        &self,
        _: Request<WatchClusterRequest>,
    ) -> Answer<Self::WatchClusterStream> {
        Err(Status::unimplemented("no test needs it"))
    }
}

impl Server {
    fn authenticate(&self) -> Result<(), Status> {
        if self.is_stale.load(Ordering::Relaxed) {
            return Err(crate::support::status(ErrorReason::AuthUnavailable));
        }
        Ok(())
    }

    fn new(name: Option<&'static str>, is_ready: bool) -> Server {
        Server {
            is_ready: Arc::new(AtomicBool::new(is_ready)),
            name,
            ..Server::default()
        }
    }

    async fn start(&self) -> SocketAddr {
        self.serve(TcpListener::bind("127.0.0.1:0").await.expect("a port"))
    }

    fn serve(&self, listener: TcpListener) -> SocketAddr {
        let address = listener.local_addr().expect("an address");
        let service = ClusterServiceServer::new(self.clone());
        tokio::spawn(async move {
            tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming(TcpListenerStream::new(listener))
                .await
        });
        address
    }
}

async fn connect(servers: &[SocketAddr]) -> Client {
    connect_with(servers, false).await
}

async fn connect_with(servers: &[SocketAddr], spread: bool) -> Client {
    let options = Options {
        spread,
        servers: servers.iter().map(ToString::to_string).collect(),
        connect_timeout: PATIENCE,
        request_timeout: PATIENCE,
        call_timeout: PATIENCE,
        ..Options::default()
    };
    Client::connect(options).await.expect("one answers")
}

/// The name of the server that answers.
async fn answering(client: &Client) -> String {
    let nodes = client.cluster().nodes().await.expect("answered");
    nodes[0].name.clone()
}

#[tokio::test]
async fn a_server_that_is_frozen_or_cannot_serve_is_passed_over() {
    // It takes connections, and says nothing on them.
    let frozen = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let servers = [
        frozen.local_addr().expect("an address"),
        Server::new(Some("cut off"), false).start().await,
        Server::new(Some("well"), true).start().await,
    ];
    assert_eq!(answering(&connect(&servers).await).await, "well");
    // Where no other answers, it may still know something.
    assert_eq!(answering(&connect(&servers[..2]).await).await, "cut off");
}

#[tokio::test]
async fn a_call_goes_on_at_the_next_server_when_its_own_cannot_serve_any_more() {
    let first = Server::new(None, true);
    let servers = [
        first.start().await,
        Server::new(Some("well"), true).start().await,
    ];
    let client = connect(&servers).await;
    let cutting_off = async {
        first.asked.notified().await;
        first.is_ready.store(false, Ordering::Relaxed);
    };
    let answer = async { tokio::join!(answering(&client), cutting_off).0 };
    let answer = tokio::time::timeout(PATIENCE / 2, answer).await;
    assert_eq!(answer.expect("long before its own time is up"), "well");
    // It is remembered.
    assert_eq!(answering(&client).await, "well");
}

#[tokio::test]
async fn calls_spread_over_the_servers_that_can_serve() {
    let late = Server::new(Some("late"), false);
    let servers = [
        Server::new(Some("first"), true).start().await,
        late.start().await,
        Server::new(Some("third"), true).start().await,
    ];
    let client = connect_with(&servers, true).await;
    let until = async |wanted: &str, unwanted: &str| loop {
        match answering(&client).await {
            name if name == wanted => break,
            name => assert_ne!(name, unwanted),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let spreading = async {
        until("third", "late").await;
        until("first", "late").await;
        late.is_ready.store(true, Ordering::Relaxed);
        until("late", "").await;
    };
    let spread = tokio::time::timeout(PATIENCE, spreading).await;
    spread.expect("each has had its turn");
}

#[tokio::test]
async fn a_client_waits_for_a_server_that_starts_later() {
    // It keeps the port, and refuses connections.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let servers = [socket.local_addr().unwrap()];
    let mut connecting = std::pin::pin!(connect(&servers));
    let early = tokio::time::timeout(Duration::from_millis(50), &mut connecting);
    assert!(early.await.is_err());
    Server::new(Some("late"), true).serve(socket.listen(8).unwrap());
    assert_eq!(answering(&connecting.await).await, "late");
}

#[tokio::test]
async fn an_address_without_its_host_or_port_is_refused_at_once() {
    for server in [":8080", "127.0.0.1"] {
        let options = Options {
            servers: vec![server.to_owned()],
            ..Options::default()
        };
        let refused = Client::connect(options).await.err();
        assert!(
            matches!(refused, Some(kelda_client::Error::Address { .. })),
            "{server}"
        );
    }
}

#[tokio::test]
async fn a_server_that_cannot_authenticate_is_left_and_not_chosen() {
    let stale = Server::new(Some("stale"), true);
    let servers = [
        stale.start().await,
        Server::new(Some("well"), true).start().await,
    ];
    let client = connect(&servers).await;
    stale.is_stale.store(true, Ordering::Relaxed);
    assert_eq!(answering(&client).await, "well");
    // A bare stub has one attempt.
    let mut stub = connect(&servers).await.cluster_service();
    stub.list_nodes(ListNodesRequest {}).await.unwrap();
}

#[tokio::test]
async fn a_client_connects_if_all_servers_are_slow() {
    let slow = Server {
        delay: Duration::from_millis(2200),
        ..Server::new(Some("slow"), true)
    };
    let servers = [slow.start().await, slow.start().await];
    assert_eq!(answering(&connect(&servers).await).await, "slow");
}
