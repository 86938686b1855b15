//! `grpc.health.v1.Health/List`. tonic-health has neither its messages nor its descriptor, so both are made here.

use std::{collections::BTreeMap, convert::Infallible, future};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{PUBLIC_BYTES_MAX, ReceiveBody};
use prost::Message;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorSet, MessageOptions,
    MethodDescriptorProto,
    field_descriptor_proto::{Label, Type},
};
use tokio::sync::watch;
use tonic::{Request, Response, Status, body::Body, server::Grpc};
use tonic_health::pb::{FILE_DESCRIPTOR_SET, HealthCheckResponse};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::health::serving;

pub(super) const PATH: &str = "/grpc.health.v1.Health/List";

/// Lists these services, and the node by the empty name.
pub(super) struct HealthList {
    pub(super) services: Vec<&'static str>,
    pub(super) readiness: watch::Receiver<bool>,
}

#[derive(Clone, Message)]
struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

impl HealthList {
    pub(super) fn call(
        &self,
        request: http::Request<ReceiveBody<Body>>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, Infallible>> {
        let status = serving(*self.readiness.borrow());
        let names = self.services.iter().copied().chain([""]);
        let list = HealthListResponse {
            statuses: names.map(|name| (name.to_owned(), status)).collect(),
        };
        let service = service_fn(move |_: Request<()>| {
            future::ready(Ok::<_, Status>(Response::new(list.clone())))
        });
        let mut grpc = Grpc::new(ProstCodec::<HealthListResponse, ()>::default())
            .max_decoding_message_size(PUBLIC_BYTES_MAX);
        async move { Ok(grpc.unary(service, request).await) }.boxed()
    }
}

/// The encoded descriptors of the health service, with `List`.
pub(super) fn descriptors() -> Vec<u8> {
    let mut set =
        FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("tonic-health has compiled them");
    let key = FieldDescriptorProto {
        name: Some("key".to_owned()),
        number: Some(1),
        label: Some(Label::Optional.into()),
        r#type: Some(Type::String.into()),
        ..Default::default()
    };
    let value = field("value", 2, Label::Optional, "HealthCheckResponse");
    let mut entry = message("StatusesEntry", vec![key, value]);
    entry.options = Some(MessageOptions {
        map_entry: Some(true),
        ..Default::default()
    });
    let statuses = field(
        "statuses",
        1,
        Label::Repeated,
        "HealthListResponse.StatusesEntry",
    );
    let mut response = message("HealthListResponse", vec![statuses]);
    response.nested_type.push(entry);

    let file = &mut set.file[0];
    file.message_type
        .extend([message("HealthListRequest", Vec::new()), response]);
    file.service[0].method.push(MethodDescriptorProto {
        name: Some("List".to_owned()),
        input_type: Some(".grpc.health.v1.HealthListRequest".to_owned()),
        output_type: Some(".grpc.health.v1.HealthListResponse".to_owned()),
        ..Default::default()
    });
    set.encode_to_vec()
}

fn message(name: &str, field: Vec<FieldDescriptorProto>) -> DescriptorProto {
    DescriptorProto {
        name: Some(name.to_owned()),
        field,
        ..Default::default()
    }
}

fn field(name: &str, number: i32, label: Label, message: &str) -> FieldDescriptorProto {
    FieldDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        label: Some(label.into()),
        r#type: Some(Type::Message.into()),
        type_name: Some(format!(".grpc.health.v1.{message}")),
        ..Default::default()
    }
}
