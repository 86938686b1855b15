//! TLS, credentials, permissions and the audit log, with real nodes.
mod access;
mod audit;
mod authentication;
mod jwt;
mod peers;
mod permissions;
mod principals;
mod settings;
mod tls;
