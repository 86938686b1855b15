//! TLS on the ports for clients: what they serve, the files that they take, reloads, and handshakes that go nowhere.

mod files;
mod handshakes;
mod keystores;
mod library;
mod ports;
mod refusals;
mod reload;
mod revocation;

use std::time::Duration;

use kelda_proto::v1::{WhoAmIRequest, auth_service_client::AuthServiceClient};
use kelda_server::telemetry::clock::now_ms;
use kelda_tls::Validity;
use support::{secure::SecureChannel, wait::soon};
use tonic::Status;

const DAY_MS: i64 = 86_400_000;

/// From and until so many days from now.
fn days(from: i64, until: i64) -> Validity {
    let lifetime = Duration::from_millis(((until - from) * DAY_MS).unsigned_abs());
    Validity::new(now_ms() + from * DAY_MS, lifetime)
}

async fn who(channel: &SecureChannel) -> Result<String, Status> {
    let mut service = AuthServiceClient::new(channel.clone());
    let answer = soon("WhoAmI", service.who_am_i(WhoAmIRequest {})).await;
    Ok(answer?.into_inner().principal)
}
