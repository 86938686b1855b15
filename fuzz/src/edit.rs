//! An input as an edit of a valid sample, for formats that random bytes never hit.

use kelda_schema::wire::{self, Value};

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

    /// Edits the innermost field of an encoded message at the position, and corrects the lengths around it.
    pub(super) fn field(&self, sample: &[u8]) -> Vec<u8> {
        let at = self.at % (sample.len() + 1);
        let (mut fields, mut start) = (wire::fields(sample), 0);
        while let Some(Ok(field)) = fields.next() {
            let end = sample.len() - fields.rest().len();
            if let Value::Bytes(inner) = field.value
                && (end - inner.len()..end).contains(&at)
            {
                let edit = Self {
                    at: at - (end - inner.len()),
                    ..*self
                };
                let mut edited = sample[..start].to_vec();
                wire::put(&mut edited, field.number, Value::Bytes(&edit.field(inner)));
                edited.extend_from_slice(fields.rest());
                return edited;
            }
            start = end;
        }
        self.bytes(sample)
    }

    pub(super) fn text(&self, sample: &str) -> String {
        String::from_utf8_lossy(&self.bytes(sample.as_bytes())).into_owned()
    }
}
