//! An axum service: `POST /orders` produces its body, and a member of a consumer group ships the orders. On SIGTERM or
//! Ctrl-C it finishes its requests and its running jobs, and then closes the producer.
//!
//! It uses the broker at KELDA_SERVER, and listens on LISTEN.

use std::env;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Router, routing::post};
use futures::{FutureExt as _, TryFutureExt as _};
use kelda_client::v1::{
    CreateTopicRequest, ErrorReason, GroupMode, GroupTopics, LogRecord, SubscribeHello,
};
use kelda_client::{Client, Code, Job, MemberOptions, Options, Producer, ProducerOptions, Verdict};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

const TOPIC: &str = "rust-orders";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    let shutdown = shutdown.shared();

    let client = connect().await?;
    let producer = Arc::new(client.producer(TOPIC, ProducerOptions::default()).await?);
    let app = Router::new()
        .route("/orders", post(order))
        .with_state(Arc::clone(&producer));
    let listener = TcpListener::bind(env::var("LISTEN").unwrap_or("127.0.0.1:3000".into())).await?;
    println!("listening on {}", listener.local_addr()?);

    let serving = axum::serve(listener, app).with_graceful_shutdown(shutdown.clone());
    let shipping = client.member(hello(), MemberOptions::default());
    let ended = tokio::try_join!(
        serving.into_future().err_into::<Box<dyn Error>>(),
        shipping.run(ship, shutdown).err_into(),
    );
    producer.close_within(Duration::from_secs(10)).await?;
    ended?;
    println!("stopped");
    Ok(())
}

async fn connect() -> Result<Client, kelda_client::Error> {
    let options = Options {
        servers: vec![env::var("KELDA_SERVER").unwrap_or("127.0.0.1:8080".into())],
        ..Default::default()
    };
    let client = Client::connect(options).await?;
    let request = CreateTopicRequest {
        name: TOPIC.into(),
        ..Default::default()
    };
    match client.topics().create(request).await {
        Err(error) if error.reason() != Some(ErrorReason::TopicExists) => Err(error),
        _ => Ok(client),
    }
}

fn hello() -> SubscribeHello {
    SubscribeHello {
        group: "rust-shipping".into(),
        topics: Some(GroupTopics {
            names: vec![TOPIC.into()],
            ..Default::default()
        }),
        mode: GroupMode::Queue.into(),
        ..Default::default()
    }
}

/// Answers after the broker has acknowledged the order.
async fn order(State(producer): State<Arc<Producer>>, body: Bytes) -> (StatusCode, String) {
    let record = LogRecord {
        value: Some(body),
        ..Default::default()
    };
    match async { producer.send(record).await?.await }.await {
        Ok(_) => (StatusCode::CREATED, "accepted\n".into()),
        Err(error) if error.code() == Code::InvalidArgument => {
            (StatusCode::BAD_REQUEST, format!("{error}\n"))
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

async fn ship(job: Job) -> Verdict {
    for order in job.records {
        let value = order.record.value.unwrap_or_default();
        println!("shipped {}", String::from_utf8_lossy(&value));
    }
    Verdict::Ack
}
