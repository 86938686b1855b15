//! What operators use: quotas, caps between nodes, traces, metrics.

mod collector;
mod continued_traces;
mod export;
mod export_proxy;
mod export_settings;
mod metrics;
mod peer_caps;
mod profiles;
mod quotas;
mod secrets;
mod starting;
mod traces;
mod volumes;
