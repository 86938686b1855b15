//! What the calls of one node do, as the contract describes them.

mod bad_input;
mod client;
mod consume;
mod durability;
mod fetch;
mod http;
mod legacy;
mod memory;
mod offsets;
mod produce;
mod produce_stream;
mod races;
mod recreated;
mod retention;
mod rpc;
mod sessions;
mod slow_links;
mod topics;
