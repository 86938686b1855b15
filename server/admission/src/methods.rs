//! The methods that a server has. Those of gRPC are taken from its descriptors, so that no list of them is kept by hand. Another
//! protocol gives each kind of its requests a method, which tells the layers how to treat it.

use std::{collections::HashMap, sync::Arc};

use prost::{DecodeError, Message};
use prost_types::ServiceDescriptorProto;

use crate::auth::Rule;

/// What layers know about a method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Method {
    /// `package.Service/Method`, as metrics show it.
    pub name: Arc<str>,
    /// Whether either side sends a stream of messages.
    pub streaming: bool,
    /// Whether the client does.
    pub client_streaming: bool,
    /// Whether it watches the node, which must be able to say that it is alive while it is busy.
    pub probe: bool,
    /// How it is authenticated and audited.
    pub rule: Rule,
}

/// All methods by path.
#[derive(Debug)]
pub struct Methods {
    by_path: HashMap<String, Method>,
    unknown: Method,
}

/// A `google.protobuf.FileDescriptorSet` with only the fields that name methods. The others take long to decode.
#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    file: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    service: Vec<ServiceDescriptorProto>,
}

impl Methods {
    /// Reads encoded `google.protobuf.FileDescriptorSet`s. Methods outside `kelda.…` packages, which are health and
    /// reflection, are probes.
    pub fn from_descriptors(descriptors: &[&[u8]]) -> Result<Self, DecodeError> {
        let mut methods = Self {
            by_path: HashMap::new(),
            // One name for all of them, or any client could make series without end.
            unknown: Method {
                name: Arc::from("_OTHER"),
                streaming: false,
                client_streaming: false,
                probe: false,
                rule: Rule::Unknown,
            },
        };
        for encoded in descriptors {
            for file in FileSet::decode(*encoded)?.file {
                let package = &file.package;
                for service in &file.service {
                    for method in &service.method {
                        let name = format!("{package}.{}/{}", service.name(), method.name());
                        methods.insert(Method {
                            name: Arc::from(name.as_str()),
                            streaming: method.client_streaming() || method.server_streaming(),
                            client_streaming: method.client_streaming(),
                            probe: !package.starts_with("kelda."),
                            rule: Rule::of_method(&format!("/{name}")),
                        });
                    }
                }
            }
        }
        Ok(methods)
    }

    /// Adds a method. Its path is its name after a slash.
    pub fn insert(&mut self, method: Method) {
        self.by_path.insert(format!("/{}", method.name), method);
    }

    /// Whether there is a method at this path.
    pub fn has(&self, path: &str) -> bool {
        self.by_path.contains_key(path)
    }

    /// The method at a request's path.
    pub fn get(&self, path: &str) -> &Method {
        self.by_path.get(path).unwrap_or(&self.unknown)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The methods of Kelda and of health.
    pub(crate) fn methods() -> Arc<Methods> {
        let descriptors = [
            kelda_proto::DESCRIPTORS,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
        ];
        Arc::new(Methods::from_descriptors(&descriptors).unwrap())
    }

    #[test]
    fn methods_are_known_from_the_contract() {
        let methods = methods();
        let unary = methods.get("/kelda.v1.ProduceService/Produce");
        assert_eq!(&*unary.name, "kelda.v1.ProduceService/Produce");
        assert!(!unary.streaming && !unary.probe);
        for path in [
            "/kelda.v1.ProduceService/ProduceStream",
            "/kelda.v1.ConsumeService/Consume",
        ] {
            assert!(methods.get(path).streaming, "{path}");
        }
        let watch = methods.get("/grpc.health.v1.Health/Watch");
        assert!(watch.streaming && watch.probe);
    }

    #[test]
    fn all_unknown_paths_are_one_method() {
        let methods = methods();
        assert_eq!(&*methods.get("/a.B/C").name, "_OTHER");
        assert_eq!(methods.get("/a.B/C"), methods.get("/a.B/D"));
    }
}
