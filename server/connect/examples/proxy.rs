//! Puts the Connect layer in front of any gRPC server, on a free loopback port whose address it prints.
//!
//! `tests/outside/connect/conformance.sh` runs Connect's conformance suite through it. It has none of a broker's budgets.

use std::{convert::Infallible, env, error::Error, fs, sync::Arc};

use http::{Request, Response, Version};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
};
use kelda_connect::{Backend, Connect, Grpc, error_response};
use prost_reflect::DescriptorPool;
use tokio::net::TcpListener;
use tonic::{Status, body::Body, transport::Channel};
use tower::ServiceExt as _;

const BODY_BYTES_MAX: usize = 32 << 20;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [descriptors, server] = &arguments[..] else {
        return Err("usage: proxy DESCRIPTOR_SET_FILE HOST:PORT".into());
    };
    let pool = DescriptorPool::decode(&fs::read(descriptors)?[..])?;
    let channel = Channel::from_shared(format!("http://{server}"))?.connect_lazy();
    let grpc = Grpc::new(tower::service_fn(move |request| {
        let response = forward(channel.clone(), request);
        async { Ok::<_, Infallible>(response.await.unwrap_or_else(Status::into_http)) }
    }));
    let connect = Arc::new(Connect::new(Backend::new(grpc), &pool));

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        let connect = connect.clone();
        let service = hyper::service::service_fn(move |request| serve(connect.clone(), request));
        tokio::spawn(async move {
            let builder = Builder::new(TokioExecutor::new());
            // An error concerns only this client, which sees it too.
            let _ = builder
                .serve_connection(TokioIo::new(socket), service)
                .await;
        });
    }
}

/// Reads the whole body first. After an early refusal, an unread one would close an HTTP/1.1 connection under the next request.
async fn serve(
    connect: Arc<Connect>,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let body = Body::new(Limited::new(body, BODY_BYTES_MAX));
    Ok(match body.collect().await {
        Ok(body) => {
            connect
                .serve(Request::from_parts(head, Body::new(body)))
                .await
        }
        Err(status) => error_response(&status),
    })
}

async fn forward(channel: Channel, request: Request<Body>) -> Result<Response<Body>, Status> {
    let (mut head, body) = request.into_parts();
    head.version = Version::HTTP_2;
    // The layer reports a bad request as an error of the body, which HTTP/2 would turn into a bare reset.
    let body = Body::new(body.collect().await?);
    let response = channel.oneshot(Request::from_parts(head, body)).await;
    response.map_err(|error| match error.source() {
        Some(cause) if cause.is::<tonic::TimeoutExpired>() => {
            Status::deadline_exceeded(cause.to_string())
        }
        _ => Status::from_error(Box::new(error)),
    })
}
