//! Collects the parts of a parsed file that are edited alike, wherever they stand.

use std::collections::HashSet;

use prost_types::{
    EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

#[derive(Default)]
pub(super) struct Parts<'a> {
    /// The names of the types that the file uses.
    pub(super) type_names: Vec<&'a mut String>,
    pub(super) options: Vec<&'a mut UninterpretedOption>,
    /// The short names of its messages and enums.
    pub(super) declared: HashSet<String>,
}

impl<'a> Parts<'a> {
    pub(super) fn of(file: &'a mut FileDescriptorProto) -> Self {
        let mut parts = Self::default();
        parts.options(file.options.as_mut().map(|it| &mut it.uninterpreted_option));
        parts.fields(&mut file.extension);
        parts.enums(&mut file.enum_type);
        for service in &mut file.service {
            let options = service.options.as_mut();
            parts.options(options.map(|it| &mut it.uninterpreted_option));
            for method in &mut service.method {
                parts.type_names.extend(method.input_type.as_mut());
                parts.type_names.extend(method.output_type.as_mut());
                let options = method.options.as_mut();
                parts.options(options.map(|it| &mut it.uninterpreted_option));
            }
        }
        let mut waiting = Vec::from_iter(&mut file.message_type);
        while let Some(message) = waiting.pop() {
            parts.declared.insert(message.name().to_owned());
            let options = message.options.as_mut();
            parts.options(options.map(|it| &mut it.uninterpreted_option));
            for oneof in &mut message.oneof_decl {
                let options = oneof.options.as_mut();
                parts.options(options.map(|it| &mut it.uninterpreted_option));
            }
            parts.fields(&mut message.field);
            parts.fields(&mut message.extension);
            parts.enums(&mut message.enum_type);
            waiting.extend(&mut message.nested_type);
        }
        parts
    }

    fn fields(&mut self, fields: &'a mut [FieldDescriptorProto]) {
        for field in fields {
            self.type_names.extend(field.type_name.as_mut());
            self.type_names.extend(field.extendee.as_mut());
            let options = field.options.as_mut();
            self.options(options.map(|it| &mut it.uninterpreted_option));
        }
    }

    fn enums(&mut self, enums: &'a mut [EnumDescriptorProto]) {
        for declared in enums {
            self.declared.insert(declared.name().to_owned());
            let options = declared.options.as_mut();
            self.options(options.map(|it| &mut it.uninterpreted_option));
            for value in &mut declared.value {
                let options = value.options.as_mut();
                self.options(options.map(|it| &mut it.uninterpreted_option));
            }
        }
    }

    fn options(&mut self, options: Option<&'a mut Vec<UninterpretedOption>>) {
        self.options.extend(options.into_iter().flatten());
    }
}
