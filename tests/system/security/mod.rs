//! TLS, credentials, permissions and the audit log, with real nodes.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
mod access;
mod audit;
mod authentication;
mod jwt;
mod peers;
mod permissions;
mod principals;
mod settings;
mod tls;
