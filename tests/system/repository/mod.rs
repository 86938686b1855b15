//! Tests that need no node: the floor plan, the documents, the decoders, and the checkers of the other tests.

mod architecture;
mod checker;
mod contract;
mod dashboards;
mod decoders;
mod docs;
