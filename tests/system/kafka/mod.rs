//! The Kafka port, through a client that sends single requests. `tests/outside/ecosystem` runs real clients.

mod admin;
mod faults;
mod fetch;
mod groups;
mod null_headers;
mod port;
mod produce;
mod security;
