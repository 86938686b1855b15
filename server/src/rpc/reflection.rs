//! Server reflection, v1 and v1alpha: tools such as grpcurl need no proto files.

use std::convert::Infallible;

use http::{Request, Response};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic::body::Body;
use tonic_reflection::server::{Builder, Error};
use tower::util::BoxCloneSyncService;

use crate::middleware::ReceiveBody;

/// A gRPC service whose type nobody needs to name.
pub(super) type Boxed = BoxCloneSyncService<Request<ReceiveBody<Body>>, Response<Body>, Infallible>;

/// Descriptors of everything that a node serves, on both ports, and stores, and of the details of its errors, which a
/// tool can then show in words. The contract comes first.
pub(super) const DESCRIPTORS: [&[u8]; 5] = [
    kelda_proto::DESCRIPTORS,
    tonic_types::pb::FILE_DESCRIPTOR_SET,
    tonic_health::pb::FILE_DESCRIPTOR_SET,
    tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
    tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
];

/// Package of what nodes say to each other, on another port.
const INTERNAL: &str = "kelda.internal.v1";

/// The services of v1 and v1alpha, for a port with the contract of these descriptors.
pub(super) fn services(contract: &[u8]) -> Result<(Boxed, Boxed), Error> {
    let mut files = Vec::new();
    let [_, others @ ..] = DESCRIPTORS;
    for descriptors in [contract].into_iter().chain(others) {
        files.extend(FileDescriptorSet::decode(descriptors)?.file);
    }
    files.retain(|file| file.package() != INTERNAL);
    let builder = || {
        Builder::configure()
            .register_file_descriptor_set(FileDescriptorSet {
                file: files.clone(),
            })
            // They are among the descriptors, both of them.
            .include_reflection_service(false)
    };
    Ok((
        BoxCloneSyncService::new(builder().build_v1()?),
        BoxCloneSyncService::new(builder().build_v1alpha()?),
    ))
}
