//! The methods of the contract, for the broker. Start at `table.rs`.
//!
//! This file makes the guards of the table. The crate `admission` makes its rules of it, and `grpc` its handlers.

pub(crate) mod bounds;
#[macro_use]
mod table;

use crate::{codec::Guard, shape::Shape};

/// A method of clients, as its descriptor has it.
pub trait Rpc {
    /// The message of its client.
    type Request;
    /// Its message, or a stream of them.
    type Response;
    /// `/package.Service/Method`.
    const PATH: &str;
    /// The shape of its request.
    const SHAPE: Shape;
}

/// A type for each method. `peer_methods!(name)` calls `name!` with the path and the handler of each unary method of nodes.
pub mod rpc {
    use tonic::codegen::BoxStream;

    use crate::shape::{Field, Shape};

    include!(concat!(env!("OUT_DIR"), "/methods.rs"));
}

/// What the handler of a method takes and gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A decoded request, and a response.
    Unary,
    /// A decoded request, and a stream of responses.
    Stream,
    /// The messages of HTTP, so that records are neither copied nor decoded without need.
    Raw,
    /// As `Raw`, for a unary request with records. They are decoded or translated only for a caller who may produce.
    Records,
}

/// The kind of the method at this path, and the shape of its request.
pub fn find(path: &str) -> Option<(Kind, Shape)> {
    ROWS.iter().find(|it| it.0 == path).map(|it| (it.1, it.2))
}

macro_rules! guards {
    ($($service:ident $limit:tt {$(
        $method:ident: $kind:ident $handler:ident, $rule:ident, $permission:tt
        $(bounds($($bound:ident $([$($($field:ident).+),+])?),+))? $(audit $fields:tt)?;
    )+})+) => {
        const ROWS: &[(&str, Kind, Shape)] = &[$($((rpc::$method::PATH, Kind::$kind, rpc::$method::SHAPE),)+)+];

        $($(impl Guard for <rpc::$method as Rpc>::Request {$(
            fn guard(encoded: &[u8]) -> Result<(), &'static str> {
                $(bounds::$bound.check(encoded, &[$($(&const { rpc::$method::SHAPE.path([$(stringify!($field)),+]) }),+)?])?;)+
                Ok(())
            }
        )?})+)+
    };
}
client_methods!(guards);

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn the_table_has_the_methods_of_the_descriptors_and_no_others() {
        let files = FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap().file;
        let files = files.iter().filter(|it| it.package() == "kelda.v1");
        let mut count = 0;
        for service in files.flat_map(|it| &it.service) {
            for method in &service.method {
                let path = format!("/kelda.v1.{}/{}", service.name(), method.name());
                let streams = (method.client_streaming(), method.server_streaming());
                match find(&path).expect(&path).0 {
                    Kind::Unary | Kind::Records => assert_eq!(streams, (false, false), "{path}"),
                    Kind::Stream => assert_eq!(streams, (false, true), "{path}"),
                    Kind::Raw => {}
                }
                count += 1;
            }
        }
        assert_eq!(ROWS.len(), count);
    }
}
