//! The part of the build script that writes the module `handlers`.

use protox::prost_reflect::{DescriptorPool, MessageDescriptor, ServiceDescriptor};

/// A trait for each service, and the impl that makes it tonic's trait.
pub(crate) fn traits(pool: &DescriptorPool) -> String {
    pool.services().map(|it| service(&it)).collect()
}

fn service(service: &ServiceDescriptor) -> String {
    let name = service.name();
    let (mut declared, mut forwarded) = (String::new(), String::new());
    for method in service.methods() {
        let (mut input, mut output) = (path(&method.input()), path(&method.output()));
        if method.is_client_streaming() {
            input = format!("tonic::Streaming<{input}>");
        }
        if method.is_server_streaming() {
            let stream = format!("{}Stream", method.name());
            let item = format!("tonic::Result<{output}>");
            declared += &format!("type {stream}: Stream<Item = {item}> + Send + 'static;\n");
            forwarded += &format!("type {stream} = <T as {name}>::{stream};\n");
            output = format!("Self::{stream}");
        }
        let function = snake(method.name());
        let head = format!("fn {function}(&self, request: tonic::Request<{input}>)");
        let result = format!("tonic::Result<tonic::Response<{output}>>");
        declared += &format!("{head} -> impl Future<Output = {result}> + Send;\n");
        forwarded +=
            &format!("async {head} -> {result} {{ {name}::{function}(self, request).await }}\n");
    }
    let (package, module) = (module(service.package_name()), snake(name));
    format!(
        "pub trait {name}: Send + Sync + 'static {{\n{declared}}}\n\
         #[tonic::async_trait]\n\
         impl<T: {name}> {package}::{module}_server::{name} for T {{\n{forwarded}}}\n"
    )
}

fn path(message: &MessageDescriptor) -> String {
    format!("{}::{}", module(message.package_name()), message.name())
}

/// `kelda.internal.v1` as `crate::internal::v1`.
fn module(package: &str) -> String {
    package.replacen("kelda", "crate", 1).replace('.', "::")
}

/// `CreateTopic` as `create_topic`.
fn snake(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push('_');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}
