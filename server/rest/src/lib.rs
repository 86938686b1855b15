//! Translates plain HTTP routes to gRPC for the Kelda broker.
