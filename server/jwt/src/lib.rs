//! Verifies the JWTs of OIDC issuers and Kubernetes for the Kelda broker.
//!
//! Start reading at [`Verifier`]. [`Rules`] and [`KeySet`] judge a token without I/O or a clock; `issuer` keeps the keys
//! current. Nothing in a caller's token decides which address is called, and no part of a token appears in an error or a log.

mod accounts;
mod cache;
mod config;
mod crypto;
mod fetch;
mod issuer;
mod keys;
mod rules;
mod verifier;

pub use config::{ACCOUNT_DIR, Config, ConfigError, Kubernetes, api_server_of_pod, check_issuer};
pub use keys::{KeySet, Trust};
pub use rules::{Refusal, Rules, Subjects, Verified, check_size, claimed_issuer};
pub use verifier::Verifier;
