//! Checks and evaluates CEL at a bounded cost, for filters and rules.
