//! Says an error of the broker in gRPC: the one place that turns [`broker::Error`](Error) into a status.

use kelda_admission::{from_decoder, reply::Reply};
use kelda_broker::Error;
use kelda_consensus::peers::Doubt;
use kelda_legacy::old_form;
use kelda_proto::{rpc, v1::ErrorReason};
use tonic::Status;

/// As the end of a call or a stream.
pub(super) fn status(error: &Error) -> Status {
    error.reply().into_status()
}

/// As [`status`], for a request that the first release would have carried out.
pub(super) fn of_old_request(error: &Error) -> Status {
    error.reply().with_advice(old_form::ADVICE).into_status()
}

/// For a process that is not taken for the node that it says it is.
pub(super) fn doubted(doubt: &Doubt) -> Status {
    Reply::new(ErrorReason::NotAMember, doubt.to_string()).into_status()
}

/// As an error inside a stream that goes on.
pub(super) fn item(error: &Error) -> rpc::Status {
    error.reply().into_item()
}

/// The end of a stream whose next message could not be received.
pub(super) fn received(status: Status) -> Status {
    from_decoder(&status).map_or(status, Reply::into_status)
}

/// For a request that cannot be decoded, as tonic's decoder has it. The client stack translates both.
pub(super) fn not_decoded(detail: String) -> Status {
    Status::internal(detail)
}

/// The trailers that end a stream with an error, or with OK.
pub(super) fn trailers(error: Option<Status>) -> http::HeaderMap {
    let mut trailers = http::HeaderMap::new();
    // It cannot fail: message and details are encoded.
    let _ = error
        .unwrap_or_else(|| Status::ok(""))
        .add_header(&mut trailers);
    trailers
}

/// For a service that health does not know, as the health protocol has it.
pub(super) fn unknown_service() -> Status {
    Status::not_found("no such service")
}

/// For a service that this node does not have, as gRPC has it.
pub(super) fn unimplemented() -> Status {
    Status::unimplemented("no such service")
}

/// For a method of nodes that only a later release has.
pub(super) fn unknown_peer_method() -> Status {
    Status::unimplemented("")
}

/// For a client that reads nothing of its stream.
pub(super) fn unread() -> Status {
    let message =
        "the client read nothing from the stream for a minute: resume at the last next_offset";
    Reply::new(ErrorReason::SlowReader, message).into_status()
}

#[cfg(test)]
mod tests;
