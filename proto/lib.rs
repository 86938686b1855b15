//! The contract of Kelda: what clients, nodes and the disk say, and the code that both ends must agree on.
//!
//! [`v1`] is generated from `proto/kelda/v1` (clients), [`internal`] from `proto/kelda/internal/v1` (nodes and
//! disk). Beside them: [`batch`] packs and checks record batches, [`codec`] guards decoding, [`shape`] measures a request,
//! [`errors`] says what an error means, [`partitioner`] assigns keys to partitions, [`limits`] has the numbers that both sides know.

pub mod batch;
pub mod codec;
pub mod errors;
mod header;
mod json;
pub mod limits;
#[doc(hidden)]
pub mod methods;
pub mod partitioner;
pub mod payload;
pub mod position;
pub mod shape;
pub mod v1;

/// Messages of package `kelda.internal.v1`.
pub mod internal {
    /// The only version there is.
    #[allow(
        clippy::all,
        clippy::pedantic,
        unreachable_pub,
        unused_qualifications,
        reason = "generated code"
    )]
    pub mod v1 {
        tonic::include_proto!("kelda.internal.v1");
    }
}

/// Messages of package `google.rpc`, as errors inside streams have them.
pub mod rpc {
    pub use tonic_types::pb::Status;
}

/// `client_requests!(name)` calls the macro `name!` with the types of all requests of clients.
mod requests {
    include!(concat!(env!("OUT_DIR"), "/requests.rs"));
}

/// All files of `proto/` as an encoded `google.protobuf.FileDescriptorSet`, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// `domain` of the `google.rpc.ErrorInfo` in every status that a broker makes.
pub const ERROR_DOMAIN: &str = "kelda";

/// The topic whose partitions store consumer groups.
pub const GROUPS_TOPIC: &str = "__groups";

/// The topic that takes the claims of idempotency keys for partitions with few records. It has no records itself.
/// No release has let a user's topic have a `~` in its name.
pub const CLAIMS_TOPIC: &str = "__idempotency~claims";

/// The topic whose partitions decide transactions, and store Kafka's transactional ids and the schedules.
pub const TRANSACTIONS_TOPIC: &str = "__transactions~state";

/// The dead-letter topic of a consumer group has its name and this.
pub const DEAD_LETTER_SUFFIX: &str = ".dlq";
