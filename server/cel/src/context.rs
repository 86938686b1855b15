//! The fuel and the memory of one evaluation.
//!
//! Values only borrow. The strings and lists that an expression builds live here until it ends. A unit of fuel buys four bytes,
//! so the limit on fuel is also one on memory.

use std::cell::{Cell, OnceCell, RefCell};

use crate::data::{Span, Value, utf8};
use crate::error::Cause;
use crate::evaluate::Evaluated;
use crate::{Fuel, Pattern};

const BYTES_READ_PER_UNIT: usize = 16;
const BYTES_KEPT_PER_UNIT: usize = 4;
/// Fixed, so that costs are the same on every platform.
pub(crate) const VALUE_BYTES: usize = 32;
const _: () = assert!(size_of::<Value<'_>>() <= VALUE_BYTES);

pub(crate) struct Context<'a> {
    /// Rules keep to standard CEL, since other implementations check them too.
    pub is_filter: bool,
    fuel: Cell<u64>,
    /// The empty end of the arena.
    tail: Cell<&'a Arena>,
    values: RefCell<Vec<Value<'a>>>,
    memos: RefCell<Vec<Option<Evaluated<'a>>>>,
}

/// A chain of buffers that can grow while they are borrowed.
#[derive(Default)]
pub(crate) struct Arena(OnceCell<Box<(Box<[u8]>, Arena)>>);

impl<'a> Context<'a> {
    pub(crate) fn new(arena: &'a Arena, fuel: u64) -> Self {
        Self {
            is_filter: false,
            fuel: Cell::new(fuel),
            tail: Cell::new(arena),
            values: RefCell::default(),
            memos: RefCell::default(),
        }
    }

    pub(crate) fn for_filter(arena: &'a Arena, fuel: u64) -> Self {
        Self {
            is_filter: true,
            ..Self::new(arena, fuel)
        }
    }

    pub(crate) fn fuel_left(&self) -> u64 {
        self.fuel.get()
    }

    #[inline]
    pub(crate) fn burn(&self, units: usize) -> Result<(), Cause> {
        Ok(self.with_fuel(|fuel| fuel.burn(units as u64))?)
    }

    /// Pays for a fast pass over so many bytes.
    #[inline]
    pub(crate) fn read(&self, bytes: usize) -> Result<(), Cause> {
        self.burn(bytes / BYTES_READ_PER_UNIT)
    }

    /// Pays for so many bytes of memory. Call it before they are allocated.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Cause> {
        self.burn(bytes.div_ceil(BYTES_KEPT_PER_UNIT))
    }

    pub(crate) fn is_match(&self, pattern: &Pattern, text: &[u8]) -> Result<bool, Cause> {
        Ok(self.with_fuel(|fuel| pattern.is_match(text, fuel))?)
    }

    /// Keeps bytes that are paid for.
    pub(crate) fn keep(&self, bytes: Vec<u8>) -> Result<&'a [u8], Cause> {
        // The link, and the allocator's share.
        self.reserve(48)?;
        let link = self
            .tail
            .get()
            .0
            .get_or_init(|| Box::new((bytes.into(), Arena::default())));
        self.tail.set(&link.1);
        Ok(&link.0)
    }

    /// Keeps text that is paid for.
    pub(crate) fn keep_text(&self, text: String) -> Result<Value<'a>, Cause> {
        utf8(self.keep(text.into_bytes())?).map(Value::String)
    }

    /// Pays for `part`, and appends it.
    pub(crate) fn append(&self, text: &mut String, part: &str) -> Result<(), Cause> {
        self.reserve(part.len().max(1))?;
        text.push_str(part);
        Ok(())
    }

    /// Pays for `value`, and appends it.
    pub(crate) fn push(&self, values: &mut Vec<Value<'a>>, value: Value<'a>) -> Result<(), Cause> {
        self.reserve(VALUE_BYTES)?;
        values.push(value);
        Ok(())
    }

    /// Keeps values that are paid for.
    pub(crate) fn keep_values(&self, values: Vec<Value<'a>>) -> Span {
        let mut kept = self.values.borrow_mut();
        let start = kept.len();
        kept.extend(values);
        Span {
            start,
            end: kept.len(),
        }
    }

    /// The value at an index within a [`Span`].
    pub(crate) fn value(&self, index: usize) -> Value<'a> {
        self.values.borrow()[index]
    }

    pub(crate) fn recall(&self, memo: usize) -> Option<Evaluated<'a>> {
        *self.memos.borrow().get(memo)?
    }

    /// The length of the expression bounds the memory of its memos.
    pub(crate) fn remember(&self, memo: usize, result: Evaluated<'a>) -> Result<(), Cause> {
        let mut memos = self.memos.borrow_mut();
        if memo >= memos.len() {
            self.burn(memo - memos.len())?;
            memos.resize(memo + 1, None);
        }
        memos[memo] = Some(result);
        Ok(())
    }

    #[inline]
    fn with_fuel<T>(&self, work: impl FnOnce(&mut Fuel) -> T) -> T {
        let mut fuel = Fuel::new(self.fuel.get());
        let result = work(&mut fuel);
        self.fuel.set(fuel.left());
        result
    }
}

impl Drop for Arena {
    // The default would recurse once for each buffer.
    fn drop(&mut self) {
        let mut next = self.0.take();
        while let Some(mut link) = next {
            next = link.1.0.take();
        }
    }
}
