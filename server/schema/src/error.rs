//! Why a schema is refused.

use crate::wire;

/// Errors travel in gRPC trailers, which clients limit to 8 KiB.
const EXCERPT_BYTES_MAX: usize = 300;

/// Why a descriptor set is no schema. The message is one short line, whatever the input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error(
        "the schema is not a binary descriptor set: {cause}; make one with `buf build -o FILE.binpb` or `protoc --include_imports -o FILE`"
    )]
    Malformed { cause: String },
    #[error("the schema has more than {max} {what}")]
    TooLarge { what: &'static str, max: usize },
    #[error(
        "{file} imports {import}, which the descriptor set lacks; build the set with its imports (`protoc --include_imports`)"
    )]
    MissingImport { file: String, import: String },
    /// The candidates are full names, the likeliest first.
    #[error("{}", not_found(.name, .candidates))]
    MessageNotFound {
        name: String,
        candidates: Vec<String>,
    },
    /// The file or declaration `place` breaks a rule of protobuf.
    #[error("{place}: {cause}")]
    Invalid { place: String, cause: String },
}

impl SchemaError {
    pub(crate) fn malformed(cause: &str) -> Self {
        Self::Malformed {
            cause: excerpt(cause),
        }
    }

    pub(crate) fn invalid(place: &str, cause: &str) -> Self {
        Self::Invalid {
            place: excerpt(place),
            cause: excerpt(cause),
        }
    }
}

impl From<wire::Error> for SchemaError {
    fn from(error: wire::Error) -> Self {
        Self::malformed(&error.to_string())
    }
}

pub(crate) fn at_most(count: usize, max: usize, what: &'static str) -> Result<(), SchemaError> {
    if count > max {
        return Err(SchemaError::TooLarge { what, max });
    }
    Ok(())
}

pub(crate) fn require(holds: bool, place: &str, cause: &str) -> Result<(), SchemaError> {
    if holds {
        Ok(())
    } else {
        Err(SchemaError::invalid(place, cause))
    }
}

/// The start of a stranger's text, safe for a log or a terminal.
pub(crate) fn excerpt(text: &str) -> String {
    let mut excerpt = String::new();
    for character in text.chars() {
        if excerpt.len() >= EXCERPT_BYTES_MAX {
            return excerpt + "...";
        } else if character.is_control() {
            excerpt.extend(character.escape_default());
        } else {
            excerpt.push(character);
        }
    }
    excerpt
}

fn not_found(name: &str, candidates: &[String]) -> String {
    let problem = match name {
        "" => "the schema needs the name of a message".to_owned(),
        _ => format!("the schema has no message {name}"),
    };
    match candidates {
        [] => format!("{problem}; give a full name, with its package"),
        _ => format!(
            "{problem}; give a full name, such as {}",
            excerpt(&candidates.join(", "))
        ),
    }
}
