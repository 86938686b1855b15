//! Why a value or a rule is refused.

use std::fmt::{self, Display};

use kelda_cel::OutOfFuel;
use kelda_schema::wire;

/// The longest text in a [`Violation`]. A batch can have one for each record.
pub const TEXT_BYTES_MAX: usize = 256;
/// The id of a violation for lack of fuel.
pub(crate) const COST: &str = "cost";

/// A value is not a message of the type, or breaks a rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Violation {
    /// The path from the root, such as `items[2].sku`. Empty for the root itself.
    pub field: String,
    /// The id of the rule, such as `string.min_len` or `wire.unknown_field`.
    pub rule: String,
    pub message: String,
}

/// A rule that cannot be enforced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: rule {rule}: {message}")]
pub struct RuleError {
    /// The full name of the field, oneof or message.
    pub place: String,
    pub rule: String,
    pub message: String,
}

/// Boxed, so that success is returned in a register.
pub(crate) type Checked<T = ()> = Result<T, Box<Violation>>;

impl Violation {
    #[cold]
    pub(crate) fn new(rule: &str, message: impl Display) -> Box<Self> {
        Box::new(Self {
            field: String::new(),
            rule: clip(rule),
            message: clip(&message.to_string()),
        })
    }

    /// Replaces a complaint about the bytes of a value that is JSON or has a registry's prefix, which would only confuse its sender.
    #[cold]
    pub(crate) fn explain_json(&mut self, value: &[u8]) {
        if self.rule.starts_with("wire.")
            && let Some(cause) = kelda_schema::json::instead_of_binary(value)
        {
            cause.clone_into(&mut self.message);
        }
    }

    /// Puts a name or a subscript before the path, which grows while the recursion returns.
    #[cold]
    pub(crate) fn within(mut self: Box<Self>, step: &str) -> Box<Self> {
        let is_joined = self.field.is_empty() || self.field.starts_with('[');
        let dot = if is_joined { "" } else { "." };
        self.field = clip(&format!("{}{dot}{}", clip(step), self.field));
        self
    }
}

impl Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.field.is_empty() {
            write!(out, "{}: ", self.field)?;
        }
        write!(out, "{} [{}]", self.message, self.rule)
    }
}

impl From<wire::Error> for Box<Violation> {
    #[cold]
    fn from(error: wire::Error) -> Self {
        match error {
            wire::Error::Depth => Violation::new("wire.depth", error),
            _ => Violation::new("wire.malformed", format_args!("not protobuf: {error}")),
        }
    }
}

impl From<OutOfFuel> for Box<Violation> {
    #[cold]
    fn from(_: OutOfFuel) -> Self {
        Violation::new(COST, "the value takes too many steps to check")
    }
}

/// Cuts a text to [`TEXT_BYTES_MAX`].
pub(crate) fn clip(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    let head = (0..=TEXT_BYTES_MAX - 3)
        .rev()
        .find_map(|end| text.get(..end));
    format!("{}...", head.unwrap_or_default())
}
