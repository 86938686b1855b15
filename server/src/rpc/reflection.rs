//! Server reflection, v1 and v1alpha: tools such as grpcurl need no proto files.

use std::{convert::Infallible, sync::LazyLock};

use http::{Request, Response};
use prost::Message;
use prost_types::FileDescriptorProto;
use tonic::body::Body;
use tonic_reflection::server::{Builder, Error};
use tower::util::BoxCloneSyncService;

use super::health_list;
use crate::middleware::ReceiveBody;

/// A gRPC service whose type nobody needs to name.
pub(super) type Boxed = BoxCloneSyncService<Request<ReceiveBody<Body>>, Response<Body>, Infallible>;

/// Descriptors of everything that a node serves, on both ports, and stores, and of the details of its errors, which a
/// tool can then show in words. The contract comes first.
pub(super) static DESCRIPTORS: LazyLock<Vec<&[u8]>> = LazyLock::new(|| {
    vec![
        kelda_proto::DESCRIPTORS,
        tonic_types::pb::FILE_DESCRIPTOR_SET,
        health_list::descriptors().leak(),
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ]
});

/// Package of what nodes say to each other, on another port.
const INTERNAL: &str = "kelda.internal.v1";

/// A `FileDescriptorSet` whose files stay encoded: prost would drop custom options, such as those of `ErrorReason`.
#[derive(Message)]
struct EncodedFiles {
    #[prost(bytes = "vec", repeated, tag = "1")]
    files: Vec<Vec<u8>>,
}

/// The services of v1 and v1alpha, for a port with the contract of these descriptors.
pub(super) fn services(contract: &[u8]) -> Result<(Boxed, Boxed), Error> {
    let mut files = Vec::new();
    for descriptors in [&contract].into_iter().chain(&DESCRIPTORS[1..]) {
        for file in EncodedFiles::decode(*descriptors)?.files {
            if FileDescriptorProto::decode(&file[..])?.package() != INTERNAL {
                files.push(file);
            }
        }
    }
    let public = EncodedFiles { files }.encode_to_vec();
    let builder = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(&public)
            // They are among the descriptors, both of them.
            .include_reflection_service(false)
    };
    Ok((
        BoxCloneSyncService::new(builder().build_v1()?),
        BoxCloneSyncService::new(builder().build_v1alpha()?),
    ))
}
