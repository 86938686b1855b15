//! Rust client of Kelda.
//!
//! All logic is in the broker, and the generated stubs of [`kelda_proto`] suffice to use it; this crate adds
//! comfort: [`Client`] finds the nodes that answer and moves on when one stops, [`Producer`] batches records and
//! repeats them without doubling, [`Reader`] and [`Consumer`] resume by themselves, and [`Member`] runs a handler for the
//! records of a consumer group; `examples/worker.rs` shows it. [`Kv`] reads and writes by key, and [`Table`] keeps a local copy of
//! the keys of a topic. [`Member::transform`] and [`Client::transact`] write in transactions.
//!
//! The feature `tls` enables [`Tls`]. The feature `opentelemetry` adds spans, and `traceparent` to the headers of records.
//! The feature `json` adds JSON to [`RecordValue`].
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
//!
//! # Compatibility
//!
//! - The generated messages of [`v1`] may gain fields, and its enums and oneofs variants. Build a message with `..Default::default()`, end
//!   a struct pattern with `..`, and give a `match` a `_` arm.
//! - [`Error`], [`Notice`], [`StopReason`], [`Condition`] and [`KeyEvent`] may gain variants. A variant gains no fields.
//!   [`Violation`], [`Appended`] and [`Entry`] may gain fields.
//! - All other structs with public fields and all other enums, such as [`v1::Header`], [`Options`] and [`Event`], gain nothing.
//! - Any module may gain names. Import by name, since two glob imports can become ambiguous.

mod append;
mod auth;
mod backups;
mod choice;
mod client;
mod close;
mod cluster;
mod connection;
mod consumer;
mod credentials;
mod environment;
mod error;
mod groups;
mod jobs;
mod kv;
mod log;
mod member;
mod mode;
mod overrides;
mod pace;
#[cfg(feature = "tls")]
mod pem;
#[cfg(feature = "tls")]
mod pki;
mod position;
mod producer;
mod random;
mod reader;
mod retry;
mod schemas;
mod table;
mod test_broker;
mod text;
mod tls;
mod token;
mod topics;
mod trace;
mod transaction;
mod transport;
mod value;
#[cfg(feature = "tls")]
mod verifier;
mod wait;
mod watch;

pub use append::{AppendOptions, Appended};
pub use auth::Auth;
pub use backups::Backups;
pub use client::{Client, Options};
pub use cluster::Cluster;
pub use consumer::{ConsumedRecord, Consumer, Event, PartitionPosition};
pub use error::{Error, Violation};
pub use groups::Groups;
pub use jobs::Schedules;
pub use kelda_proto::v1;
pub use kv::{Condition, Entries, Entry, KeyEvent, KeyEvents, Kv, PutOptions};
pub use member::{
    Job, JobContext, JobRecord, Member, MemberOptions, Notice, RunningMember, StopReason, Verdict,
};
pub use mode::parse_mode;
// For `kelda backup`; it may change.
#[doc(hidden)]
pub use pace::Pace;
pub use position::{Checkpoint, Position};
pub use producer::{Delivery, Producer, ProducerOptions, ProducerService, RecordPosition, Summary};
pub use reader::{Gap, Reader, Record};
pub use retry::Retry;
pub use schemas::Schemas;
pub use table::Table;
pub use test_broker::TestBroker;
pub use tls::{Identity, Tls};
pub use token::Token;
pub use tonic::Code;
pub use topics::Topics;
pub use transaction::Output;
pub use transport::{Channel, soft_timeout};
pub use value::RecordValue;
