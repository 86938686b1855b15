//! Each test sends messages through the bodies of a call, as the server does.

mod body;
mod cluster;
mod consume;
mod errors;
mod old_form;
mod produce;
mod topics;

use std::sync::Arc;

use bytes::Bytes;
use futures::{executor::block_on, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use kelda_proto::{GROUPS_TOPIC, v1 as new};
use prost::Message;
use prost_types::FileDescriptorSet;
use sha2::{Digest as _, Sha256};
use tonic::{Status, body::Body};

use crate::{Call, Cluster, DESCRIPTORS, Topic, Translator, old};

const LEGACY_PORT: u16 = 7000;

/// A cluster with the topic `orders` of 3 partitions, and `__groups` of 16. The first node answers.
#[derive(Clone)]
struct Known {
    id: &'static str,
    addresses: Vec<&'static str>,
    groups_has_records: bool,
}

impl Default for Known {
    fn default() -> Self {
        Self {
            id: "0123456789abcdef0123456789abcdef",
            addresses: vec!["10.0.0.1:8080", "10.0.0.2:8080"],
            groups_has_records: false,
        }
    }
}

impl Cluster for Known {
    fn id(&self) -> String {
        self.id.to_owned()
    }

    fn own_address(&self) -> Option<String> {
        self.addresses().into_iter().next()
    }

    fn addresses(&self) -> Vec<String> {
        self.addresses.iter().map(ToString::to_string).collect()
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        let (partition_count, has_records) = match name {
            "orders" => (3, true),
            GROUPS_TOPIC => (16, self.groups_has_records),
            _ => return None,
        };
        Some(Topic {
            partition_count,
            has_records,
        })
    }

    fn topics(&self, prefix: &str, after: &str, limit: usize) -> Vec<new::Topic> {
        let names = [GROUPS_TOPIC, "orders"].into_iter();
        let names = names.filter(|name| name.starts_with(prefix) && *name > after);
        let topic = |name: &str| new::Topic {
            name: name.into(),
            ..Default::default()
        };
        names.take(limit).map(topic).collect()
    }

    fn page_token(&self, old: &str) -> String {
        old.to_owned()
    }
}

impl Known {
    fn at(self, path: &str) -> Call {
        Translator::new(Arc::new(self), LEGACY_PORT).call(path)
    }

    fn call(self, method: &str) -> Call {
        self.at(&format!("/kelda.v1.{method}"))
    }
}

fn call(method: &str) -> Call {
    Known::default().call(method)
}

fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[0][..], &length, message].concat()
}

fn body(frames: Vec<Frame<Bytes>>) -> Body {
    let frames = frames.into_iter().map(Ok::<_, Status>);
    Body::new(StreamBody::new(stream::iter(frames)))
}

fn messages(encoded: &[Vec<u8>]) -> Body {
    body(
        encoded
            .iter()
            .map(|it| Frame::data(framed(it).into()))
            .collect(),
    )
}

/// All messages of a body, or the error that it ends with.
fn read(body: Body) -> Result<Vec<Bytes>, Status> {
    let collected = block_on(body.collect())?;
    if let Some(status) = collected.trailers().and_then(Status::from_header_map) {
        return Err(status);
    }
    let (mut bytes, mut messages) = (collected.to_bytes(), Vec::new());
    while !bytes.is_empty() {
        assert_eq!(bytes[0], 0);
        let length = u32::from_be_bytes(bytes[1..5].try_into().unwrap());
        messages.push(bytes.split_to(5 + length as usize).split_off(5));
    }
    Ok(messages)
}

fn only<M: Message + Default>(mut messages: Vec<Bytes>) -> M {
    assert_eq!(messages.len(), 1);
    M::decode(messages.remove(0)).unwrap()
}

/// A request as the service gets it.
fn request<M: Message + Default>(call: &Call, sent: &impl Message) -> Result<M, Status> {
    read(call.requests(messages(&[sent.encode_to_vec()]))).map(only)
}

/// A response as the client gets it.
fn response<M: Message + Default>(call: &Call, sent: &impl Message) -> M {
    only(read(call.responses(messages(&[sent.encode_to_vec()]))).unwrap())
}

/// Asserts that the client gets exactly these bytes, so no field of today's either.
#[track_caller]
fn assert_response<M: Message + Default + PartialEq + std::fmt::Debug>(
    call: &Call,
    sent: &impl Message,
    expected: &M,
) {
    assert_eq!(&response::<M>(call, sent), expected);
    let got = read(call.responses(messages(&[sent.encode_to_vec()]))).unwrap();
    assert_eq!(got, [expected.encode_to_vec()]);
}

fn paths(descriptors: &[u8]) -> Vec<String> {
    let files = FileDescriptorSet::decode(descriptors).unwrap().file;
    let services = files.iter().flat_map(|file| &file.service);
    let mut paths = Vec::new();
    for service in services {
        let methods = service.method.iter();
        paths.extend(methods.map(|it| format!("{}/{}", service.name(), it.name())));
    }
    paths
}

#[test]
fn exactly_the_methods_of_the_old_contract_are_served() {
    let (old, new) = (paths(DESCRIPTORS), paths(kelda_proto::DESCRIPTORS));
    assert_eq!(old.len(), 20);
    assert!(old.iter().all(|method| new.contains(method)));
    for method in new {
        let refusal = call(&method).refusal();
        assert_eq!(refusal.is_none(), old.contains(&method), "{method}");
    }
}

#[test]
fn the_old_protos_are_those_of_the_release() {
    let digest = Sha256::new()
        .chain_update(include_str!("../../proto/kelda/v1/cluster_service.proto"))
        .chain_update(include_str!("../../proto/kelda/v1/consume_service.proto"))
        .chain_update(include_str!("../../proto/kelda/v1/errors.proto"))
        .chain_update(include_str!("../../proto/kelda/v1/produce_service.proto"))
        .chain_update(include_str!("../../proto/kelda/v1/record.proto"))
        .chain_update(include_str!("../../proto/kelda/v1/topic_service.proto"))
        .finalize();
    let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        digest,
        "ffc6f3d47a19d7abb38acfdfe1a9c583ee99177b4bb401ffc085f969ac9b9b3d"
    );
}
