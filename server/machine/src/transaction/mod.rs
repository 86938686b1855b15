//! The rules of a *home*, which decides transactions (ADR 0060). As with consumer groups, only its rows are replicated.
//!
//! [`Home`] has the order of the steps, [`Write`] joins changes of rows into one commit, and [`Keys`] limits the idempotency keys.
//! [`Shares`] limits the rows of published shares.

mod home;
mod keys;
mod rows;
mod shares;
#[cfg(test)]
mod tests;
pub mod writers;

pub use home::{Home, Step, Verdict, format_id, parse_id};
pub use keys::Keys;
pub(crate) use rows::ROW_MESSAGES;
pub use rows::{
    DECISIONS, OUTCOMES, ROWS, RowChange, SCHEDULES, SHARES, Unwritten, Write, decision_key,
    outcome_key,
};
pub use shares::{Shares, share_key};
