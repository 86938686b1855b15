//! What clients call: gRPC services, one a file, and a few pages of HTTP beside them. The only room that
//! serves gRPC. Handlers translate: decode, validate, one call into the broker, encode.
//!
//! Start reading at [`Server::start`], then `produce.rs`. Errors become statuses in `status/` and nowhere else.

mod answers;
mod audited;
mod auth;
mod backup;
mod browsers;
mod checked;
mod cluster;
mod connections;
mod consume;
mod consume_stream;
mod consumed;
mod convert;
mod cork;
mod cors;
mod dispatch;
mod encoded;
mod framing;
mod greeting;
mod groups;
mod health;
mod health_list;
mod http;
mod legacy;
mod legacy_records;
mod listener;
mod lobby;
mod measured;
mod metrics_page;
mod paced;
mod peer;
mod produce;
mod produce_decoder;
mod produce_messages;
mod produce_stream;
mod profiles;
mod proofs;
mod protocol;
mod records;
mod reflection;
mod relay;
mod reused;
mod routes;
mod schemas;
mod serve;
mod server;
mod socket;
mod stats;
mod status;
mod subscribe;
mod tls;
mod topics;
mod unread;
mod watch_stream;
mod web;

pub use browsers::BrowserConfig;
pub use cors::cors;
pub use kelda_legacy::public_id;
pub use listener::{BindError, Listener};
pub use peer::PeerApi;
pub use protocol::Protocol;
pub use server::{Options, Server, StartError};
pub use tls::Tls;
pub use web::ConsoleFiles;
