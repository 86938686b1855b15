//! The contract of the first release, 0.1, translated to and from today's.
//!
//! Both have the package `kelda.v1` and the same methods, so a port serves either one or the other (ADR 0033). This crate
//! rewrites the messages, errors and pages of `--legacy-port`; it serves nothing itself, and decides nothing that the broker
//! decides. [`old_form`] recognises old requests that come to the ordinary port.
//!
//! Start reading at `call.rs`, which lists the methods. *Old* means the first release, and *new* means today.

mod addresses;
mod body;
mod call;
mod cluster;
mod consume;
mod errors;
pub mod old_form;
mod pages;
mod produce;
#[cfg(test)]
mod tests;
mod topics;
mod wire;

pub use call::{Call, Translator};
pub use cluster::public_id;

/// Messages and clients of the old contract.
#[allow(
    clippy::all,
    clippy::pedantic,
    unreachable_pub,
    unused_qualifications,
    reason = "generated code"
)]
pub mod old {
    tonic::include_proto!("kelda.v1");
}

/// The old protos as an encoded `google.protobuf.FileDescriptorSet`, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The facts that a translation needs beside the message, as the answering node knows them now.
pub trait Cluster: Send + Sync {
    /// Id of the cluster, also if it is secret.
    fn id(&self) -> String;

    /// Where today's clients reach the answering node, `host:port`. None after it was removed.
    fn own_address(&self) -> Option<String>;

    /// The same of all nodes.
    fn addresses(&self) -> Vec<String>;

    /// The topic of this name.
    fn topic(&self, name: &str) -> Option<Topic>;

    /// The first `limit` topics whose names have this prefix and sort after `after`, as `ListTopics` describes them.
    fn topics(&self, prefix: &str, after: &str, limit: usize) -> Vec<kelda_proto::v1::Topic>;

    /// Today's token for the page of topics that an old token asks for.
    fn page_token(&self, old: &str) -> String;
}

/// See [`Cluster::topic`].
#[derive(Clone, Copy, Debug)]
pub struct Topic {
    /// Number of its partitions.
    pub partition_count: i32,
    /// Whether it is a topic of records, and not the broker's own.
    pub has_records: bool,
}
