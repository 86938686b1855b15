//! Certificates and TLS of the Kelda broker.
