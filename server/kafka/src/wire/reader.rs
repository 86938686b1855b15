//! Reads the fields of one message, within its limits.

use bytes::Bytes;

use super::primitives::{nullable, take, varint};
use super::{STRING_BYTES_MAX, Wire};
use crate::{Cause, Error};

/// Bounds the memory of a decoded message. The size of the frame bounds its strings and bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Most array elements and tagged fields in the whole message. A few bytes can decode to an element of over a hundred.
    pub elements: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { elements: 100_000 }
    }
}

pub(crate) struct Reader<'a> {
    frame: &'a Bytes,
    limits: Limits,
    pub(crate) elements_left: usize,
    pub(crate) rest: &'a [u8],
    pub(crate) version: i16,
    pub(crate) flexible: bool,
    /// The field that is being read, for errors.
    pub(crate) field: &'static str,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(frame: &'a Bytes, limits: Limits) -> Self {
        Self {
            frame,
            limits,
            elements_left: limits.elements,
            rest: frame,
            version: 0,
            flexible: false,
            field: "",
        }
    }

    /// Runs `read`. Its error names the innermost field that it reached, otherwise `name`.
    pub(crate) fn named<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&mut Self) -> Result<T, Cause>,
    ) -> Result<T, Error> {
        self.field = name;
        read(self).map_err(|cause| Error::Field {
            field: self.field,
            cause,
        })
    }

    // One copy for each type, instead of one for each field, keeps the build short.
    #[inline(never)]
    pub(crate) fn read_into<T: Wire>(&mut self, field: &mut T) -> Result<(), Cause> {
        *field = T::read(self)?;
        Ok(())
    }

    pub(crate) fn string(&mut self) -> Result<Option<&'a [u8]>, Cause> {
        match self.length::<i16>()? {
            Some(length) if length > STRING_BYTES_MAX => Err(Cause::TooLong {
                limit: STRING_BYTES_MAX,
            }),
            Some(length) => take(&mut self.rest, length).map(Some),
            None => Ok(None),
        }
    }

    pub(super) fn bytes(&mut self) -> Result<Option<Bytes>, Cause> {
        let Some(length) = self.length::<i32>()? else {
            return Ok(None);
        };
        Ok(Some(self.frame.slice_ref(take(&mut self.rest, length)?)))
    }

    pub(super) fn count(&mut self) -> Result<Option<usize>, Cause> {
        let count = self.length::<i32>()?;
        self.charge(count.unwrap_or(0))?;
        Ok(count)
    }

    pub(crate) fn skip_tags(&mut self) -> Result<(), Cause> {
        if !self.flexible {
            return Ok(());
        }
        let count = varint::<32>(&mut self.rest)? as usize;
        self.charge(count)?;
        for _ in 0..count {
            let _tag = varint::<32>(&mut self.rest)?;
            let length = varint::<32>(&mut self.rest)? as usize;
            take(&mut self.rest, length)?;
        }
        Ok(())
    }

    /// Reads a length that is a `Fixed` before the flexible versions.
    fn length<Fixed: Wire + Into<i64>>(&mut self) -> Result<Option<usize>, Cause> {
        if self.flexible {
            nullable(varint::<32>(&mut self.rest)? as i64 - 1)
        } else {
            nullable(Fixed::read(self)?.into())
        }
    }

    fn charge(&mut self, elements: usize) -> Result<(), Cause> {
        // Every element has at least one byte.
        if elements > self.rest.len() {
            return Err(Cause::Truncated);
        }
        let limit = self.limits.elements;
        let left = self.elements_left.checked_sub(elements);
        self.elements_left = left.ok_or(Cause::TooManyElements { limit })?;
        Ok(())
    }
}
