//! Seeded samples of messages, for property tests and fuzzing.

use bytes::Bytes;

use crate::{ErrorCode, Secret, Uuid};

/// Repeatable random numbers from a seed (SplitMix64).
pub struct Random(pub u64);

impl Random {
    /// Any number.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `end`, which must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        self.number() as usize % end
    }

    /// Mostly a short length, and sometimes one whose varint has two bytes.
    fn length(&mut self) -> usize {
        let end = if self.below(16) == 0 { 200 } else { 5 };
        self.below(end)
    }
}

/// A type with random values.
pub trait Sample {
    /// A value that `version` can carry.
    fn sample(version: i16, random: &mut Random) -> Self;
}

macro_rules! samples {
    ($random:ident; $($type:ty: $value:expr;)*) => {$(
        impl Sample for $type {
            fn sample(_: i16, $random: &mut Random) -> Self {
                $value
            }
        }
    )*};
}

samples! {
    random;
    i8: random.number() as i8;
    i16: random.number() as i16;
    i32: random.number() as i32;
    i64: random.number() as i64;
    bool: random.below(2) == 0;
    Uuid: std::array::from_fn(|_| random.number() as u8);
    // Without UNSUPPORTED_VERSION, which changes the version of an ApiVersions response.
    ErrorCode: Self(random.below(30) as i16 - 1);
    String: (0..random.length()).map(|_| char::from(random.number() as u8)).collect();
    Bytes: (0..random.length()).map(|_| random.number() as u8).collect();
    Secret: Self(Bytes::sample(0, random));
}

impl<T: Sample> Sample for Option<T> {
    fn sample(version: i16, random: &mut Random) -> Self {
        (random.below(4) > 0).then(|| T::sample(version, random))
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(version: i16, random: &mut Random) -> Self {
        let mut elements = Self::new();
        for _ in 0..random.below(4) {
            elements.push(T::sample(version, random));
        }
        elements
    }
}
