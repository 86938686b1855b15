//! Rust client of Kelda.
//!
//! All logic is in the broker, and the generated stubs of [`kelda_proto`] suffice to use it; this crate adds
//! comfort: [`Client`] finds a node that answers and moves on when it stops, [`Producer`] batches records and
//! repeats them without doubling, [`Consumer`] resumes by itself, and [`Member`] runs a handler for the records of a
//! consumer group; `examples/worker.rs` shows it.
//!
//! ```no_run
//! use kelda_client::{Client, Event, Options, ProducerOptions, v1};
//!
//! # async fn example() -> Result<(), kelda_client::Error> {
//! let client = Client::connect(Options::default()).await?;
//!
//! let producer = client.producer("greetings", ProducerOptions::default()).await?;
//! let record = v1::LogRecord {
//!     value: Some("hello".into()),
//!     ..Default::default()
//! };
//! let delivery = producer.send(record).await?;
//! println!("written: {:?}", delivery.await?);
//!
//! let request = v1::ConsumeRequest {
//!     topic: "greetings".to_owned(),
//!     ..Default::default()
//! };
//! let mut consumer = client.consume(request).await?;
//! while let Some(event) = consumer.next().await? {
//!     if let Event::Records { records, .. } = event {
//!         println!("read: {records:?}");
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod choice;
mod client;
mod cluster;
mod connection;
mod consumer;
mod error;
mod groups;
mod member;
mod producer;
mod random;
mod retry;
mod topics;

pub use client::{Client, Options};
pub use cluster::Cluster;
pub use consumer::{ConsumedRecord, Consumer, Event, PartitionPosition};
pub use error::Error;
pub use groups::Groups;
pub use kelda_proto::v1;
pub use member::{Job, JobRecord, Member, MemberOptions, Notice, Verdict};
pub use producer::{Delivery, Producer, ProducerOptions, RecordPosition, Summary};
pub use retry::Retry;
pub use topics::Topics;
