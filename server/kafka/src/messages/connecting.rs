//! The APIs with which a connection begins.

use crate::wire::structs;
use crate::{ErrorCode, Secret};

structs! {
    /// Asks for the APIs and versions of the broker.
    ApiVersionsRequest {
        client_software_name: String, in 3..;
        client_software_version: String, in 3..;
    }

    /// The response to [`ApiVersionsRequest`].
    ApiVersionsResponse {
        error_code: ErrorCode;
        api_keys: Vec<ApiVersionsResponseApiKey>;
        throttle_time_ms: i32, in 1..;
    }

    /// An element of [`ApiVersionsResponse::api_keys`].
    ApiVersionsResponseApiKey {
        api_key: i16;
        min_version: i16;
        max_version: i16;
    }

    /// Chooses a SASL mechanism.
    SaslHandshakeRequest {
        mechanism: String;
    }

    /// The response to [`SaslHandshakeRequest`].
    SaslHandshakeResponse {
        error_code: ErrorCode;
        mechanisms: Vec<String>;
    }

    /// Carries one step of a SASL exchange.
    SaslAuthenticateRequest {
        auth_bytes: Secret;
    }

    /// The response to [`SaslAuthenticateRequest`].
    SaslAuthenticateResponse {
        error_code: ErrorCode;
        error_message: Option<String>;
        auth_bytes: Secret;
        /// 0 if the credentials never expire.
        session_lifetime_ms: i64, in 1..;
    }
}
