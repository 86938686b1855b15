//! Options and their values as `.proto` files write them.

use std::cell::Cell;
use std::slice;

use prost_reflect::{DynamicMessage, Kind, Value};

use crate::limits::PROTO_TEXT_BYTES_MAX;

/// Writes the options of one schema. One byte of an option can stand for a long name, so the text has a limit.
#[derive(Default)]
pub(super) struct Options {
    written_bytes: Cell<usize>,
}

/// A field of an option that is set.
struct Entry<'a> {
    name: String,
    is_extension: bool,
    kind: Kind,
    value: &'a Value,
}

impl Options {
    /// Each option as `name = value`.
    pub(super) fn assignments(&self, options: &DynamicMessage) -> Vec<String> {
        let mut all = Vec::new();
        for entry in entries(options) {
            self.assign("", &entry, &mut all);
        }
        all.extend(undeclared(options).map(|(number, bytes)| format!("({number}) = {bytes}")));
        all
    }

    /// Prefers `(a).b.c = 1` to `(a) = {b: {c: 1}}`, as people do.
    fn assign(&self, prefix: &str, entry: &Entry<'_>, all: &mut Vec<String>) {
        let name = &entry.name;
        let path = if entry.is_extension {
            format!("{prefix}({name})")
        } else {
            format!("{prefix}{name}")
        };
        if let Value::Message(message) = entry.value
            && let [only] = entries(message).as_slice()
            && only.value.as_list().is_none_or(|list| list.len() == 1)
            && message.unknown_fields().next().is_none()
        {
            return self.assign(&format!("{path}."), only, all);
        }
        for value in self.values(entry) {
            all.push(format!("{} = {value}", self.counted(&path)));
        }
    }

    fn values(&self, entry: &Entry<'_>) -> Vec<String> {
        if let (Value::Map(map), Kind::Message(pair)) = (entry.value, &entry.kind) {
            let kind = pair.map_entry_value_field().kind();
            let mut pairs = Vec::new();
            for (key, value) in map {
                let key = scalar(&key.clone().into(), &kind);
                pairs.push(format!(
                    "{{key: {key}, value: {}}}",
                    self.value(value, &kind)
                ));
            }
            pairs.sort();
            return pairs;
        }
        let values = entry
            .value
            .as_list()
            .unwrap_or(slice::from_ref(entry.value));
        values
            .iter()
            .map(|value| self.value(value, &entry.kind))
            .collect()
    }

    fn value(&self, value: &Value, kind: &Kind) -> String {
        let Value::Message(message) = value else {
            return self.counted(&scalar(value, kind)).to_owned();
        };
        let bracketed = |text: &str, is_needed: bool| {
            if is_needed {
                format!("[{text}]")
            } else {
                text.to_owned()
            }
        };
        let mut fields = Vec::new();
        for entry in entries(message) {
            let name = bracketed(self.counted(&entry.name), entry.is_extension);
            let is_repeated = matches!(entry.value, Value::List(_) | Value::Map(_));
            fields.push(format!(
                "{name}: {}",
                bracketed(&self.values(&entry).join(", "), is_repeated)
            ));
        }
        fields.extend(undeclared(message).map(|(number, bytes)| format!("{number}: {bytes}")));
        format!("{{{}}}", fields.join(", "))
    }

    fn counted<'a>(&self, text: &'a str) -> &'a str {
        self.written_bytes
            .set(self.written_bytes.get().saturating_add(text.len()));
        if self.written_bytes.get() > PROTO_TEXT_BYTES_MAX {
            "..."
        } else {
            text
        }
    }
}

/// A value as a literal. Messages, lists and maps have none.
pub(crate) fn scalar(value: &Value, kind: &Kind) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(value) => quoted(value.as_bytes()),
        Value::Bytes(value) => quoted(value),
        Value::EnumNumber(number) => match kind
            .as_enum()
            .and_then(|declared| declared.get_value(*number))
        {
            Some(value) => value.name().to_owned(),
            None => number.to_string(),
        },
        Value::Message(_) | Value::List(_) | Value::Map(_) => String::new(),
    }
}

/// A string literal without control characters.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() || matches!(character, '"' | '\\') {
                out.extend(
                    character
                        .to_string()
                        .as_bytes()
                        .escape_ascii()
                        .map(char::from),
                );
            } else {
                out.push(character);
            }
        }
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out + "\""
}

fn entries(message: &DynamicMessage) -> Vec<Entry<'_>> {
    let fields = message.fields().map(|(field, value)| Entry {
        name: field.name().to_owned(),
        is_extension: false,
        kind: field.kind(),
        value,
    });
    let extensions = message.extensions().map(|(field, value)| Entry {
        name: field.full_name().to_owned(),
        is_extension: true,
        kind: field.kind(),
        value,
    });
    fields.chain(extensions).collect()
}

/// Number and bytes of each option that the schema does not declare, so that a diff still shows a change.
fn undeclared(message: &DynamicMessage) -> impl Iterator<Item = (u32, String)> {
    message.unknown_fields().map(|field| {
        let mut bytes = Vec::new();
        field.encode(&mut bytes);
        (field.number(), quoted(&bytes))
    })
}
