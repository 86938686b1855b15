//! The descriptors of the client port, as Connect and the OpenAPI document need them.

use prost::Message as _;
use prost_reflect::DescriptorPool;
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use serde_json::json;

use crate::reflection;

const COMPILED: &str = "the descriptors were compiled by our own build";

/// All services and the details of errors. They stay in memory, so they lose their comments.
pub(super) fn served() -> DescriptorPool {
    let mut pool = DescriptorPool::new();
    for set in reflection::DESCRIPTORS.iter() {
        let files = public_files(set).map(|file| FileDescriptorProto {
            source_code_info: None,
            ..file
        });
        pool.add_file_descriptor_protos(files).expect(COMPILED);
    }
    pool
}

/// The OpenAPI document of the contract and the routes.
pub(super) fn openapi() -> String {
    let file = public_files(kelda_proto::DESCRIPTORS).collect();
    let pool =
        DescriptorPool::from_file_descriptor_set(FileDescriptorSet { file }).expect(COMPILED);
    let mut routes = kelda_rest::openapi();
    // That of the contract: the node's own version is not for callers without credentials.
    routes["info"] = json!({ "title": "Kelda", "version": "v1" });
    kelda_connect::openapi::document(&pool, routes).to_string()
}

fn public_files(set: &[u8]) -> impl Iterator<Item = FileDescriptorProto> {
    let files = FileDescriptorSet::decode(set)
        .expect(COMPILED)
        .file
        .into_iter();
    // tonic's `status.proto` repeats the contract's `google/rpc/status.proto`.
    files.filter(|it| !it.package().starts_with("kelda.internal.") && it.name() != "status.proto")
}
