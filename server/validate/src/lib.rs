//! Validates encoded messages against a schema and its protovalidate rules.
