//! The contract of the first release.
