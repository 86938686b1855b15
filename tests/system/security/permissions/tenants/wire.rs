//! Turns requests in ProtoJSON into the bytes of a contract.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_proto::v1;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DeserializeOptions, DynamicMessage, MethodDescriptor};
use prost_types::FileDescriptorSet;
use serde_json::{Deserializer, Value, json};

use crate::security::permissions::calls::path;

/// The methods of a port, by path.
pub(crate) struct Contract {
    methods: BTreeMap<String, MethodDescriptor>,
    options: DeserializeOptions,
}

impl Contract {
    pub(super) fn present() -> Self {
        let sets = [
            kelda_proto::DESCRIPTORS,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
        ];
        Self::of(&sets, DeserializeOptions::new())
    }

    /// It leaves out the fields that came later.
    pub(crate) fn legacy() -> Self {
        let options = DeserializeOptions::new().deny_unknown_fields(false);
        Self::of(&[kelda_legacy::DESCRIPTORS], options)
    }

    fn of(sets: &[&[u8]], options: DeserializeOptions) -> Self {
        let mut methods = BTreeMap::new();
        for set in sets {
            let pool = DescriptorPool::decode(*set).unwrap();
            let services = pool.services();
            for service in services.filter(|it| it.package_name() != "kelda.internal.v1") {
                for method in service.methods() {
                    let path = format!("/{}/{}", service.full_name(), method.name());
                    methods.insert(path, method);
                }
            }
        }
        Self { methods, options }
    }

    pub(super) fn paths(self) -> impl Iterator<Item = String> {
        self.methods.into_keys()
    }

    pub(crate) fn method(&self, name: &str) -> Option<&MethodDescriptor> {
        self.methods.get(&path(name))
    }

    /// Each JSON object in `text` is one message.
    pub(super) fn encode(&self, name: &str, text: &str) -> Result<Vec<Vec<u8>>, String> {
        let input = self.method(name).ok_or("no such method")?.input();
        let encode = |json: serde_json::Result<Value>| {
            DynamicMessage::deserialize_with_options(input.clone(), json?, &self.options)
                .map(|it| it.encode_to_vec())
        };
        let messages = Deserializer::from_str(text).into_iter().map(encode);
        let messages: serde_json::Result<_> = messages.collect();
        messages.map_err(|error| format!("{error} in {text}"))
    }
}

pub(super) fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// The schema of a message with these fields, which are strings.
pub(crate) fn schema_of(message: &str, fields: &[String]) -> v1::Schema {
    let fields = (1..).zip(fields);
    let fields: String = fields
        .map(|(number, name)| format!("string {name} = {number};"))
        .collect();
    let source = format!("syntax = 'proto3'; message {message} {{ {fields} }}");
    let file = protox::file::File::from_source("m.proto", &source).unwrap();
    let file = vec![file.into()];
    let set = FileDescriptorSet { file }.encode_to_vec();
    message!(Schema, descriptor_set: set, message_name: message)
}

/// The same in ProtoJSON.
pub(super) fn schema(message: &str, fields: &[String]) -> Value {
    let set = schema_of(message, fields).descriptor_set;
    json!({"descriptorSet": base64(set), "messageName": message})
}
