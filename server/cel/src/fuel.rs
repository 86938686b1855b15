//! The measure of work.

/// The most fuel that one expression may burn on one record.
pub const RECORD_FUEL_MAX: u64 = 4_000_000;

/// A budget of work. One unit pays for about one operator, one field, or 16 bytes of a string.
#[derive(Clone, Debug)]
pub struct Fuel(u64);

/// The work costs more than was left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the evaluation exceeds its cost limit")]
pub struct OutOfFuel;

impl Fuel {
    /// A budget of so many units.
    #[inline]
    pub fn new(units: u64) -> Self {
        Self(units)
    }

    /// Takes `units` from the budget. If it has fewer, it becomes empty.
    #[inline]
    pub fn burn(&mut self, units: u64) -> Result<(), OutOfFuel> {
        let left = self.0.checked_sub(units);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or(OutOfFuel)
    }

    /// The units that remain.
    #[inline]
    pub fn left(&self) -> u64 {
        self.0
    }
}
