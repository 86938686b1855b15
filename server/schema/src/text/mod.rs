//! A schema as `.proto` statements, for printing and for diffs.

mod options;
mod outline;

use prost_reflect::FileDescriptor;

use crate::Schema;
use crate::editions::Syntax;
use crate::limits::PROTO_TEXT_BYTES_MAX;
use crate::load::is_identifier;

pub(crate) use options::scalar;
pub(crate) use outline::files;

const CUT: &str = "// The rest is too long to show; the descriptor set has all of it.\n";

/// `head;` or `head { body }`.
pub(crate) struct Statement {
    /// Full name of the declaration that it makes or belongs to.
    pub(crate) name: String,
    pub(crate) head: String,
    pub(crate) body: Option<Vec<Statement>>,
}

impl Statement {
    fn line(name: &str, head: String) -> Self {
        Self {
            name: name.to_owned(),
            head,
            body: None,
        }
    }

    fn block(name: &str, head: String, body: Vec<Self>) -> Self {
        Self {
            name: name.to_owned(),
            head,
            body: Some(body),
        }
    }
}

pub(crate) fn print(schema: &Schema) -> String {
    let mut out = String::new();
    for (file, statements) in files(schema) {
        let gap = if out.is_empty() { "" } else { "\n" };
        out += &format!("{gap}// {}\n", file.name());
        write(&mut out, &statements, "");
    }
    if out.len() > PROTO_TEXT_BYTES_MAX {
        let room = &out.as_bytes()[..PROTO_TEXT_BYTES_MAX - CUT.len()];
        out.truncate(
            room.iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |end| end + 1),
        );
        out += CUT;
    }
    out
}

/// A name as `file` reserves it: in an edition without quotes.
pub(crate) fn reserved_name(file: &FileDescriptor, name: &str) -> String {
    match Syntax::of(file).is_edition() && is_identifier(name) {
        true => name.to_owned(),
        false => options::quoted(name.as_bytes()),
    }
}

/// A range of numbers that includes `last`.
pub(crate) fn range(first: i64, last: i64, max: i64) -> String {
    if first == last {
        first.to_string()
    } else if last == max {
        format!("{first} to max")
    } else {
        format!("{first} to {last}")
    }
}

fn write(out: &mut String, statements: &[Statement], indent: &str) {
    for (index, Statement { head, body, .. }) in statements.iter().enumerate() {
        if index > 0 && (body.is_some() || statements[index - 1].body.is_some()) {
            out.push('\n');
        }
        out.extend([indent, head]);
        match body.as_deref() {
            None => out.push_str(";\n"),
            Some([]) => out.push_str(" {}\n"),
            Some(body) => {
                out.push_str(" {\n");
                write(out, body, &format!("{indent}  "));
                out.extend([indent, "}\n"]);
            }
        }
    }
}
