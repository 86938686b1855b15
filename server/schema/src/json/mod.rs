//! Values as [ProtoJSON](https://protobuf.dev/programming-guides/json/).
//!
//! Both directions go straight from text to wire bytes or back. They build no `DynamicMessage`, which can take two hundred times
//! the bytes of its message, and whose limit on depth starts anew in each `Any`.

mod cursor;
mod decode;
mod encode;
mod float;
mod foreign;
mod member;
mod scalar;
mod template;
#[cfg(test)]
mod tests;
mod well_known;

use std::fmt;

pub use self::{
    decode::{DecodeOptions, decode, decode_counted},
    encode::{encode, encode_counted, unknown_enum_number},
    foreign::{instead_of_binary, registry_prefix},
    template::template,
};
use crate::wire;

/// The largest encoded message: the contract's limit of a record. The broker asserts that, so that a change of the contract does
/// not compile this crate again.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// The longest JSON of one message.
pub const TEXT_BYTES_MAX: usize = 16 << 20;

/// An error may travel in a header, and quotes text of strangers.
const ERROR_CHARACTERS_MAX: usize = 200;
const STEPS_MIN: usize = 1 << 14;
const STEPS_PER_BYTE: usize = 32;

type Result<T = ()> = std::result::Result<T, JsonError>;

/// Why a value cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonError {
    /// A path such as `items[2].price`, with the names of the `.proto` file. Empty for the whole message.
    pub field: String,
    pub message: String,
}

/// Bounds the stack, and the searches that would otherwise take quadratic time.
struct Budget {
    depth: usize,
    steps: usize,
}

impl JsonError {
    fn new(message: impl AsRef<str>) -> Self {
        Self {
            field: String::new(),
            message: shortened(message.as_ref()),
        }
    }

    /// Puts the name of a field, or an index in brackets, before the path.
    fn within(mut self, step: &str) -> Self {
        let needs_dot = !self.field.is_empty() && !self.field.starts_with('[');
        let dot = if needs_dot { "." } else { "" };
        self.field = shortened(&format!("{step}{dot}{}", self.field));
        self
    }

    fn too_large() -> Self {
        Self::new(format!(
            "the message is larger than {VALUE_BYTES_MAX} bytes"
        ))
    }
}

impl fmt::Display for JsonError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field.as_str() {
            "" => out.write_str(&self.message),
            field => write!(out, "{field}: {}", self.message),
        }
    }
}

impl std::error::Error for JsonError {}

impl From<wire::Error> for JsonError {
    fn from(error: wire::Error) -> Self {
        Self::new(error.to_string())
    }
}

impl Budget {
    fn new(input_bytes: usize) -> Self {
        Self {
            depth: 0,
            steps: Self::steps_of(input_bytes),
        }
    }

    fn steps_of(input_bytes: usize) -> usize {
        STEPS_MIN + input_bytes * STEPS_PER_BYTE
    }

    fn descend(&mut self) -> Result {
        if self.depth > wire::DEPTH_MAX {
            return Err(wire::Error::Depth.into());
        }
        self.depth += 1;
        Ok(())
    }

    fn ascend(&mut self) {
        self.depth -= 1;
    }

    fn spend(&mut self, steps: usize, cause: &str) -> Result {
        let left = self.steps.checked_sub(steps);
        self.steps = left.unwrap_or(0);
        let refusal = || JsonError::new(format!("the message has too many {cause}"));
        left.map(drop).ok_or_else(refusal)
    }
}

/// One line of bounded length.
fn shortened(text: &str) -> String {
    let mut characters = text
        .chars()
        .map(|it| if it.is_control() { '\u{fffd}' } else { it });
    let mut start = String::from_iter(characters.by_ref().take(ERROR_CHARACTERS_MAX));
    start.extend(characters.next().map(|_| '…'));
    start
}
