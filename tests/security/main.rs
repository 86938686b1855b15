//! TLS, credentials, permissions and the audit log, with real nodes.
mod jwt;
mod permissions;
