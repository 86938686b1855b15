//! Finds a rule of protovalidate that the compiler has dropped.
//!
//! Rules such as `string.email` and `string.uuid` share a oneof, so the later option replaces the earlier one in silence.

use kelda_schema::editions::has_presence;
use prost_types::{FileDescriptorProto, UninterpretedOption};
use protox::prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage as _};

/// From a `FieldDescriptorProto` to its options as they are written: see descriptor.proto.
const WRITTEN_OPTIONS: [i32; 2] = [8, 999];

/// The path of the first such option, as `SourceCodeInfo` has it.
pub(super) fn find(written: &FileDescriptorProto, compiled: &FileDescriptor) -> Option<Vec<i32>> {
    let mut waiting = Vec::from_iter(written.message_type.iter().zip(compiled.messages()));
    while let Some((written, message)) = waiting.pop() {
        waiting.extend(written.nested_type.iter().zip(message.child_messages()));
        for written in &written.field {
            let field = message.get_field_by_name(written.name())?;
            let compiled = field.options();
            let options = written
                .options
                .iter()
                .flat_map(|it| &it.uninterpreted_option);
            if let Some((index, _)) = (0..).zip(options).find(|it| is_dropped(it.1, &compiled)) {
                return Some([field.path(), &WRITTEN_OPTIONS, &[index]].concat());
            }
        }
    }
    None
}

fn is_dropped(option: &UninterpretedOption, compiled: &DynamicMessage) -> bool {
    let mut parts = option.name.iter();
    let name = parts.next().map(|it| it.name_part.trim_start_matches('.'));
    let mut extensions = compiled.extensions();
    let found = extensions.find(|it| Some(it.0.full_name()) == name);
    let Some((_, rules)) = found.filter(|it| it.0.package_name() == "buf.validate") else {
        return false;
    };
    let mut fields = parts.take_while(|it| !it.is_extension);
    let value = fields.try_fold(rules, |value, part| {
        let message = value.as_message()?;
        match message.fields().find(|it| it.0.name() == part.name_part) {
            Some((_, inner)) => Some(inner),
            // A field without presence, as in `duration.gt.seconds = 0`, only looks absent.
            None => {
                let field = message.descriptor().get_field_by_name(&part.name_part)?;
                (!has_presence(&field)).then_some(value)
            }
        }
    });
    value.is_none()
}
