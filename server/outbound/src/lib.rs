//! The connector of all HTTP requests to other services: buckets, issuers of JWTs, receivers of webhooks and collectors.
//!
//! [`Proxies`] chooses the route, and [`Connector`] opens it. Pools, retries and timeouts differ, so they are the callers'.

mod connector;
mod proxies;
mod stream;
mod tls;

pub use self::{
    connector::{Connector, ProxyError},
    proxies::{InvalidProxy, Proxies},
    tls::{system_roots, trusting},
};
