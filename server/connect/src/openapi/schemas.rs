//! JSON schemas of messages and enums, in the form in which ProtoJSON writes them.

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::{comment, described};

/// The schemas that something refers to, by the full names of their types.
#[derive(Default)]
pub(super) struct Schemas(Map<String, Value>);

impl Schemas {
    pub(super) fn into_value(self) -> Value {
        Value::Object(self.0)
    }

    /// A reference to the schema of a message, which is added with those of its fields.
    pub(super) fn message(&mut self, message: &MessageDescriptor) -> Value {
        if let Some(schema) = self.well_known(message) {
            return schema;
        }
        let name = message.full_name();
        if !self.0.contains_key(name) {
            // A message may contain itself.
            self.0.insert(name.to_owned(), Value::Null);
            let schema = self.object(message);
            self.0.insert(name.to_owned(), schema);
        }
        reference(name)
    }

    fn object(&mut self, message: &MessageDescriptor) -> Value {
        let file = message.parent_file();
        let mut schema = json!({"type": "object", "properties": {}});
        for field in message.fields() {
            let description = comment(&file, field.path());
            schema["properties"][field.json_name()] = described(self.field(&field), &description);
        }
        let mut description = comment(&file, message.path());
        // An optional field is a oneof of its own.
        for oneof in message.oneofs().filter(|it| it.fields().len() > 1) {
            let names: Vec<_> = oneof.fields().map(|it| it.json_name().to_owned()).collect();
            let (list, about) = (names.join("`, `"), comment(&file, oneof.path()));
            description += &format!("\n\nAt most one of `{list}` is set. {about}");
            // Code generators turn `oneOf` into unions that lose the other fields.
            for name in &names {
                for other in names.iter().filter(|other| *other != name) {
                    schema["dependentSchemas"][name]["properties"][other] = false.into();
                }
            }
        }
        described(schema, &description)
    }

    pub(super) fn field(&mut self, field: &FieldDescriptor) -> Value {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let values = self.field(&entry.map_entry_value_field());
                json!({"type": "object", "additionalProperties": values})
            }
            kind if field.is_list() => json!({"type": "array", "items": self.kind(&kind)}),
            kind => self.kind(&kind),
        }
    }

    fn kind(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Message(message) => self.message(message),
            Kind::Enum(values) => {
                let entry = self.0.entry(values.full_name());
                entry.or_insert_with(|| enumeration(values));
                reference(values.full_name())
            }
            Kind::Bool => json!({"type": "boolean"}),
            Kind::String => json!({"type": "string"}),
            Kind::Bytes => json!({"type": "string", "format": "byte", "contentEncoding": "base64"}),
            Kind::Float => json!({"type": "number", "format": "float"}),
            Kind::Double => json!({"type": "number", "format": "double"}),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                json!({"type": "integer", "format": "int32"})
            }
            Kind::Uint32 | Kind::Fixed32 => {
                json!({"type": "integer", "format": "int64", "minimum": 0, "maximum": u32::MAX})
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({"type": "string", "format": "int64", "pattern": "^-?[0-9]+$"})
            }
            Kind::Uint64 | Kind::Fixed64 => {
                json!({"type": "string", "format": "uint64", "pattern": "^[0-9]+$"})
            }
        }
    }

    /// The schema of a message that has a JSON form of its own.
    fn well_known(&mut self, message: &MessageDescriptor) -> Option<Value> {
        let name = message.full_name().strip_prefix("google.protobuf.")?;
        Some(match name {
            "Timestamp" => json!({"type": "string", "format": "date-time"}),
            "Duration" => json!({"type": "string", "pattern": r"^-?[0-9]+(\.[0-9]+)?s$"}),
            "FieldMask" => json!({"type": "string", "examples": ["oneField,anotherField"]}),
            "Any" => json!({
                "type": "object",
                "properties": {"@type": {"type": "string"}},
                "additionalProperties": true,
            }),
            "Struct" => json!({"type": "object", "additionalProperties": true}),
            "ListValue" => json!({"type": "array", "items": {}}),
            "Value" => json!({}),
            _ if message.parent_file().name() == "google/protobuf/wrappers.proto" => {
                self.field(&message.get_field(1)?)
            }
            _ => return None,
        })
    }
}

fn enumeration(values: &EnumDescriptor) -> Value {
    let file = values.parent_file();
    let mut description = comment(&file, values.path()) + "\n";
    for value in values.values() {
        let about = comment(&file, value.path()).replace('\n', " ");
        if !about.is_empty() {
            description += &format!("\n- `{}`: {about}", value.name());
        }
    }
    let names: Vec<_> = values.values().map(|it| it.name().to_owned()).collect();
    described(json!({"type": "string", "enum": names}), &description)
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}
