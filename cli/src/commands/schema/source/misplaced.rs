//! Finds a feature that stands where protoc refuses it. Most would have no effect there, and their author would not learn that.

use protox::prost_reflect::{Cardinality, DynamicMessage, FileDescriptor, Kind};

const PRESENCE: &str = "field_presence";
const ENUM_TYPE: &str = "enum_type";
const PACKING: &str = "repeated_field_encoding";
const UTF8: &str = "utf8_validation";
const ENCODING: &str = "message_encoding";
const JSON: &str = "json_format";

/// After a mistake, the path of its declaration as `SourceCodeInfo` has it, and the cause.
type Checked = Result<(), (Vec<i32>, String)>;

pub(super) fn check(file: &FileDescriptor, is_edition: bool) -> Checked {
    let check = |path: &[i32], options: DynamicMessage, allowed: &[&str]| -> Checked {
        let mut stated = stated(&options).into_iter();
        let cause = match stated.find(|it| !is_edition || !allowed.contains(&it.as_str())) {
            None => return Ok(()),
            Some(name) if is_edition => {
                format!("features.{name} does not apply here: {}", advice(&name))
            }
            Some(name) => format!(
                "features.{name} needs an edition: remove it, or begin the file with edition = \"2023\";"
            ),
        };
        Err((path.to_vec(), cause))
    };
    let all = [PRESENCE, ENUM_TYPE, PACKING, UTF8, ENCODING, JSON];
    check(&[], file.options(), &all)?;
    let mut waiting = Vec::from_iter(file.messages());
    let mut enums = Vec::from_iter(file.enums());
    let mut extensions = Vec::from_iter(file.extensions());
    while let Some(message) = waiting.pop() {
        check(message.path(), message.options(), &[JSON])?;
        for field in message.fields() {
            let is_plain =
                field.cardinality() != Cardinality::Repeated && field.containing_oneof().is_none();
            let allowed = of_field(&field.kind(), is_plain);
            check(field.path(), field.options(), &allowed)?;
        }
        for oneof in message.oneofs() {
            check(oneof.path(), oneof.options(), &[])?;
        }
        waiting.extend(message.child_messages());
        enums.extend(message.child_enums());
        extensions.extend(message.child_extensions());
    }
    for declared in enums {
        check(declared.path(), declared.options(), &[ENUM_TYPE, JSON])?;
        for value in declared.values() {
            check(value.path(), value.options(), &[])?;
        }
    }
    for extension in extensions {
        let allowed = of_field(&extension.kind(), false);
        check(extension.path(), extension.options(), &allowed)?;
    }
    Ok(())
}

/// The names of the features in these options.
fn stated(options: &DynamicMessage) -> Vec<String> {
    let mut names = Vec::new();
    if let Some(set) = options.get_field_by_name("features")
        && let Some(set) = set.as_message()
    {
        names.extend(set.fields().map(|(field, _)| field.name().to_owned()));
    }
    names
}

/// A plain field is singular, and neither in a oneof nor an extension.
fn of_field(kind: &Kind, is_plain: bool) -> Vec<&'static str> {
    let is_message = kind.as_message().is_some_and(|it| !it.is_map_entry());
    let mut allowed = vec![PACKING, UTF8];
    allowed.extend(is_plain.then_some(PRESENCE));
    allowed.extend(is_message.then_some(ENCODING));
    allowed
}

fn advice(feature: &str) -> &'static str {
    match feature {
        PRESENCE => "state it at the file, or at a singular field of a message outside a oneof",
        ENUM_TYPE => "state it at the file or in an enum",
        ENCODING => "state it at the file, or at a field whose type is a message",
        JSON => "state it at the file, in a message or in an enum",
        _ => "state it at the file or at a field",
    }
}
