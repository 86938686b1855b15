//! An example of a message, for people to fill in.

use std::collections::BTreeSet;

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::json;

use super::{
    member::Member,
    scalar::has_64_bits,
    well_known::{Form, is_null},
};
use crate::Schema;

const DEPTH_MAX: usize = 6;
/// Types that use each other many times would give an example of exponential size.
const FIELDS_MAX: usize = 500;
const TEXT_BYTES_MAX: usize = 32 << 10;

#[derive(Default)]
struct Template {
    text: String,
    open: Vec<MessageDescriptor>,
    fields_seen: usize,
}

/// Indented ProtoJSON with one item in each list and map, and the first field of each oneof. It leaves out recursive fields, and
/// may break the schema's validation rules.
pub fn template(schema: &Schema) -> String {
    let mut template = Template::default();
    template.message(schema.message());
    template.text
}

impl Template {
    fn message(&mut self, message: &MessageDescriptor) {
        self.text += match Form::of(message) {
            Form::Object => return self.object(message),
            Form::Wrapper => return self.field(&Member::fixed(message, 1)),
            Form::Any => "{}",
            Form::Duration => "\"0s\"",
            Form::FieldMask => "\"\"",
            Form::Timestamp => "\"1970-01-01T00:00:00Z\"",
            Form::Value => "null",
        };
    }

    fn object(&mut self, message: &MessageDescriptor) {
        self.open.push(message.clone());
        self.text.push('{');
        let mut oneofs = BTreeSet::new();
        for member in message.fields().map(Member::of_field) {
            if self.open.len() > DEPTH_MAX
                || self.fields_seen == FIELDS_MAX
                || self.text.len() > TEXT_BYTES_MAX
            {
                break;
            }
            self.fields_seen += 1;
            if self.is_recursive(&member) || member.oneof.is_some_and(|it| !oneofs.insert(it)) {
                continue;
            }
            self.new_line();
            self.text += &format!("{}: ", json!(member.json_name()));
            self.field(&member);
            self.text.push(',');
        }
        self.open.pop();
        if self.text.ends_with(',') {
            self.text.pop();
            self.new_line();
        }
        self.text.push('}');
    }

    fn is_recursive(&self, member: &Member) -> bool {
        let value = member.entry().map(|it| Member::fixed(it, 2));
        let kind = &value.as_ref().unwrap_or(member).kind;
        kind.as_message().is_some_and(|it| self.open.contains(it))
    }

    fn field(&mut self, member: &Member) {
        if let Some(entry) = member.entry() {
            self.text += match Member::fixed(entry, 1).kind {
                Kind::String => "{\"key\": ",
                Kind::Bool => "{\"false\": ",
                _ => "{\"0\": ",
            };
            self.single(&Member::fixed(entry, 2).kind);
            self.text.push('}');
        } else if member.is_list {
            self.text.push('[');
            self.single(&member.kind);
            self.text.push(']');
        } else {
            self.single(&member.kind);
        }
    }

    fn single(&mut self, kind: &Kind) {
        let example = match kind {
            Kind::Message(message) => return self.message(message),
            Kind::Enum(_) if is_null(kind) => json!(null),
            Kind::Enum(names) => json!(names.default_value().name()),
            Kind::String | Kind::Bytes => json!(""),
            Kind::Bool => json!(false),
            _ if has_64_bits(kind) => json!("0"),
            _ => json!(0),
        };
        self.text += &example.to_string();
    }

    fn new_line(&mut self) {
        self.text.push('\n');
        self.text += &"  ".repeat(self.open.len());
    }
}
