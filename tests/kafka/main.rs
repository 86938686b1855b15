//! The Kafka port, through a client that sends single requests. `tests/ecosystem` runs real clients.

#![cfg(test)]

mod admin;
mod faults;
mod fetch;
mod groups;
mod null_headers;
mod port;
mod produce;
mod security;
