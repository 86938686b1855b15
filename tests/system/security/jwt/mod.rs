//! JWTs: their claims, the keys of their issuers, and nodes that accept them.

mod claims;
mod issuers;
mod nodes;
