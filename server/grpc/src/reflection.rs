//! Server reflection, v1 and v1alpha: tools such as grpcurl need no proto files.

use std::{
    convert::Infallible,
    sync::{Arc, LazyLock},
};

use http::{Request, Response};
use kelda_admission::{ReceiveBody, auth::Authorizer};
use prost::{DecodeError, Message as _};
use prost_types::FileDescriptorProto;
use tonic::body::Body;
use tonic_reflection::server::Builder;
use tower::{ServiceExt as _, service_fn, util::BoxCloneSyncService};

use super::health_list;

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

const COMPILED: &str = "the descriptors were compiled by our own build";

/// The services of v1 and v1alpha, for a port with the contract of these descriptors.
pub(super) fn services(contract: &'static [u8]) -> (Boxed, Boxed) {
    let builder = move || {
        let mut files = public_files(contract).expect(COMPILED);
        files.extend(&DESCRIPTORS[1..]);
        // They are among the descriptors, both of them.
        let builder = Builder::configure().include_reflection_service(false);
        files
            .into_iter()
            .fold(builder, Builder::register_encoded_file_descriptor_set)
    };
    (
        with_identity(move || BoxCloneSyncService::new(builder().build_v1().expect(COMPILED))),
        with_identity(move || BoxCloneSyncService::new(builder().build_v1alpha().expect(COMPILED))),
    )
}

/// The library's service checks nothing, and the layer admits strangers while `anonymous` has any grant. The first call builds
/// the service, since it decodes and keeps all descriptors, and most nodes never get such a call.
fn with_identity(build: impl FnOnce() -> Boxed + Send + 'static) -> Boxed {
    let service = Arc::new(LazyLock::new(build));
    BoxCloneSyncService::new(service_fn(move |request: Request<ReceiveBody<Body>>| {
        let (service, caller) = (service.clone(), Authorizer::of(request.extensions()));
        async move {
            match caller.require_identity(&[]).await {
                Ok(()) => Boxed::clone(&service).oneshot(request).await,
                Err(denied) => Ok(denied.status().into_http()),
            }
        }
    }))
}

/// Cuts a set into sets of one file. They stay encoded, since prost would drop custom options, such as those of `ErrorReason`.
fn public_files(mut set: &[u8]) -> Result<Vec<&[u8]>, DecodeError> {
    let mut files = Vec::new();
    // Each file follows a tag of one byte.
    while let Some(mut rest) = set.get(1..) {
        if FileDescriptorProto::decode_length_delimited(&mut rest)?.package() != INTERNAL {
            files.push(&set[..set.len() - rest.len()]);
        }
        set = rest;
    }
    Ok(files)
}
