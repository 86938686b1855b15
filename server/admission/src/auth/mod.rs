//! Finds out who calls, and keeps each call to its caller's permissions for as long as it is open (ADR 0044).
//!
//! `layer.rs` and `pages.rs` admit a request by its rule and its credentials (`admission.rs`), before its body is read. They see no
//! message, so they give the handler an [`Authorizer`], which checks and remembers permissions. `connection.rs` checks open calls
//! again after every change, and `cut_off.rs` ends those that have lost their right. `login.rs` admits a whole connection in the
//! same way, for a protocol that sends its credentials once.

mod admission;
mod audited;
mod authenticator;
mod authorizer;
mod call;
mod caller;
mod connection;
mod cut_off;
mod denied;
mod failures;
mod freshness;
mod layer;
mod login;
mod metrics;
mod pages;
pub mod parse;
mod parties;
mod rules;
pub mod scram;
pub mod token;

pub use audited::AuditedChange;
pub use authenticator::{AuthConfig, Authenticator, BadHashLine, Mode};
pub use authorizer::Authorizer;
pub(super) use connection::Connection;
pub(super) use cut_off::CutOff;
pub use denied::Denied;
pub use freshness::{AccessSource, Freshness};
pub(super) use layer::Authenticate;
pub use login::{Login, Offer};
pub(super) use pages::AuthenticatePages;
pub use rules::{Rule, has_rule};
