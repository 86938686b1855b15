//! An input as an edit of a valid sample, for formats that random bytes never hit.

/// Replaces `removed` bytes of a sample.
pub(super) struct Edit<'a> {
    at: usize,
    removed: usize,
    inserted: &'a [u8],
}

impl<'a> Edit<'a> {
    /// A byte that chooses the sample, two for the position of the edit, one for the length that it removes, and the new bytes.
    pub(super) fn of(input: &'a [u8]) -> Option<(usize, Self)> {
        let ([kind, high, low, removed], inserted) = input.split_first_chunk()?;
        let edit = Self {
            at: u16::from_be_bytes([*high, *low]).into(),
            removed: usize::from(*removed),
            inserted,
        };
        Some((usize::from(*kind), edit))
    }

    pub(super) fn bytes(&self, sample: &[u8]) -> Vec<u8> {
        let (before, rest) = sample.split_at(self.at % (sample.len() + 1));
        let after = rest.get(self.removed..).unwrap_or_default();
        [before, self.inserted, after].concat()
    }

    pub(super) fn text(&self, sample: &str) -> String {
        String::from_utf8_lossy(&self.bytes(sample.as_bytes())).into_owned()
    }
}
