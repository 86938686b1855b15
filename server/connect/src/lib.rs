//! Translates the Connect protocol to gRPC for the Kelda broker.
