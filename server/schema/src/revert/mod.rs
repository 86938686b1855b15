//! Takes a version back without losing what its records need.
//!
//! Stored records and running producers may have any field, enum value or reserved number of a later version. So the earlier
//! version gains these. It gains no rule, since a rule is a common reason for a revert.

mod carry;
mod draft;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ops::Range,
};

use prost::Message as _;
use prost_reflect::{
    DescriptorPool, EnumDescriptor, ExtensionDescriptor, FileDescriptor, Kind, MessageDescriptor,
};
use prost_types::{EnumOptions, descriptor_proto::ReservedRange};

pub use self::carry::with_payloads;
use self::draft::{FieldDraft, FileDraft, MessageDraft, SetDraft, drafted};
use crate::{
    Schema, SchemaError,
    editions::raise,
    evolution::reserved::Reserved,
    reach::{Member, Reach, is_library},
};

/// A declaration of the later version.
enum Declared {
    Message(MessageDescriptor),
    Enum(EnumDescriptor),
    Extension(ExtensionDescriptor),
}

struct Merge<'a> {
    /// That of the earlier version. Its paths stay valid, since declarations are only appended.
    own: &'a DescriptorPool,
    set: SetDraft,
    /// The index of each file, also under the name that the later version gives it.
    files: HashMap<String, usize>,
    /// The index of the file of each type and extension.
    homes: HashMap<String, usize>,
    /// Types that the file with this index must see.
    needed: Vec<(usize, Kind)>,
    merged_enums: HashSet<String>,
}

/// `earlier` with the fields, enum values and reservations that only `later` has, and with the types that these need
/// or that an `Any` can hold.
///
/// Whatever `earlier` declares or reserves wins. So merge several later versions from the newest one down.
///
/// # Errors
/// If the result is no valid schema, as when the files of both versions would import each other.
pub fn with_additions(earlier: &Schema, later: &Schema) -> Result<Schema, SchemaError> {
    let own = earlier.message().parent_pool();
    let reach = Reach::with_payloads(later.message());
    merged(earlier, later, |merge| {
        for message in &reach.messages {
            match own.get_message_by_name(message.full_name()) {
                Some(found) => merge.message(&found, message),
                None if reach.has_any() && !message.is_map_entry() && !is_library(message) => {
                    merge.payload(message);
                }
                None => merge.extensions(message),
            }
        }
        for values in &reach.enums {
            if let Some(found) = own.get_enum_by_name(values.full_name()) {
                merge.enumeration(&found, values);
            }
        }
    })
}

/// `base` with the declarations that `add` copies from `other`, and with the types that these need.
fn merged(
    base: &Schema,
    other: &Schema,
    add: impl FnOnce(&mut Merge<'_>),
) -> Result<Schema, SchemaError> {
    let original = SetDraft::decode(&base.descriptor_set()[..])
        .map_err(|error| SchemaError::malformed(&error.to_string()))?;
    let own = base.message().parent_pool();
    let mut merge = Merge::new(own, original.clone());
    add(&mut merge);
    while let Some((file, kind)) = merge.needed.pop() {
        merge.import(file, kind);
    }
    if merge.set == original {
        return Ok(base.clone());
    }
    let pools = [own, other.message().parent_pool()];
    let set = raise::merged(&merge.set.encode_to_vec(), &pools)?;
    Schema::load(&set, base.message_name())
}

impl<'a> Merge<'a> {
    fn new(own: &'a DescriptorPool, set: SetDraft) -> Self {
        let names = set.files.iter().map(|it| it.name.clone());
        let files: HashMap<_, _> = names.zip(0..).collect();
        let home = |name: &str, file: FileDescriptor| (name.to_owned(), files[file.name()]);
        let mut homes = HashMap::new();
        homes.extend(
            own.all_messages()
                .map(|it| home(it.full_name(), it.parent_file())),
        );
        homes.extend(
            own.all_enums()
                .map(|it| home(it.full_name(), it.parent_file())),
        );
        homes.extend(
            own.all_extensions()
                .map(|it| home(it.full_name(), it.parent_file())),
        );
        Self {
            own,
            set,
            files,
            homes,
            needed: Vec::new(),
            merged_enums: HashSet::new(),
        }
    }

    fn draft(&mut self, own: &MessageDescriptor) -> &mut MessageDraft {
        let (scope, index) = self.set.files[self.homes[own.full_name()]].find(own.path());
        let messages = scope.messages;
        &mut messages[index]
    }

    fn message(&mut self, own: &MessageDescriptor, later: &MessageDescriptor) {
        let reserved = Reserved::of_message(own);
        let declared: BTreeSet<i64> = Member::all(own).map(|it| it.number.into()).collect();
        let is_free = |number: u32| {
            !declared.contains(&i64::from(number)) && !reserved.has_number(number.into())
        };
        let names = own.oneofs().map(|it| it.name().to_owned());
        let mut oneofs: HashMap<String, i32> = names.zip(0..).collect();
        for field in later.fields() {
            if is_free(field.number()) {
                self.needed
                    .push((self.homes[own.full_name()], field.kind()));
                let draft = self.draft(own);
                let mut added: FieldDraft = drafted(field.field_descriptor_proto());
                added.oneof_index = field.containing_oneof().map(|oneof| {
                    *oneofs.entry(oneof.name().to_owned()).or_insert_with(|| {
                        draft
                            .oneofs
                            .push(oneof.oneof_descriptor_proto().encode_to_vec());
                        draft.oneofs.len() as i32 - 1
                    })
                });
                draft.fields.push(added);
            } else if let Kind::Enum(values) = field.kind()
                && let Some(Kind::Enum(found)) = own.get_field(field.number()).map(|it| it.kind())
            {
                // It may have moved to another scope.
                self.enumeration(&found, &values);
            }
        }
        for extension in later.extensions().filter(|it| is_free(it.number())) {
            let number = extension.number();
            if !own.extension_ranges().any(|it| it.contains(&number)) {
                let added = range(number.into(), i64::from(number) + 1);
                self.draft(own).extension_ranges.push(added.encode_to_vec());
            }
            self.declare(&Declared::Extension(extension));
        }
        let (ranges, names) = missing(&Reserved::of_message(later), &reserved, &declared, |it| {
            own.get_field_by_name(it).is_some()
        });
        let draft = self.draft(own);
        draft
            .reserved_ranges
            .extend(ranges.iter().map(|it| range(it.start, it.end)));
        draft.reserved_names.extend(names);
        draft.sort_oneofs();
    }

    fn enumeration(&mut self, own: &EnumDescriptor, later: &EnumDescriptor) {
        if !self.merged_enums.insert(own.full_name().to_owned()) {
            return;
        }
        let (scope, index) = self.set.files[self.homes[own.full_name()]].find(own.path());
        let (draft, reserved) = (&mut scope.enums[index], Reserved::of_enum(own));
        let mut declared: BTreeSet<i64> = own.values().map(|it| it.number().into()).collect();
        let is_declared = |name: &str| own.get_value_by_name(name).is_some();
        for value in &later.enum_descriptor_proto().value {
            let number = i64::from(value.number());
            if is_declared(value.name()) || reserved.has_number(number) {
                continue;
            }
            draft.values.push(value.encode_to_vec());
            if !declared.insert(number) {
                let aliases = EnumOptions {
                    allow_alias: Some(true),
                    ..EnumOptions::default()
                };
                let options = draft.options.get_or_insert_default();
                options.extend(aliases.encode_to_vec());
            }
        }
        let (ranges, names) = missing(&Reserved::of_enum(later), &reserved, &declared, is_declared);
        draft
            .reserved_ranges
            .extend(ranges.iter().map(|it| range(it.start, it.end - 1)));
        draft.reserved_names.extend(names);
    }

    /// Copies a message that no field needs, since only an `Any` holds it.
    fn payload(&mut self, message: &MessageDescriptor) {
        self.declare(&Declared::Message(message.clone()));
        self.extensions(message);
    }

    fn extensions(&mut self, message: &MessageDescriptor) {
        for extension in message.extensions() {
            self.declare(&Declared::Extension(extension));
        }
    }

    /// Lets a file see a type.
    fn import(&mut self, file: usize, kind: Kind) {
        let home = match kind {
            Kind::Message(message) => self.declare(&Declared::Message(message)),
            Kind::Enum(values) => self.declare(&Declared::Enum(values)),
            _ => return,
        };
        let name = self.set.files[home].name.clone();
        let imports = &mut self.set.files[file].imports;
        if home != file && !imports.contains(&name) {
            imports.push(name);
        }
    }

    /// Copies a declaration unless the draft has it, and returns the index of its file.
    fn declare(&mut self, wanted: &Declared) -> usize {
        let (name, parent, file) = match wanted {
            Declared::Message(it) => (it.full_name(), it.parent_message(), it.parent_file()),
            Declared::Enum(it) => (it.full_name(), it.parent_message(), it.parent_file()),
            Declared::Extension(it) => (it.full_name(), it.parent_message(), it.parent_file()),
        };
        if let Some(home) = self.homes.get(name) {
            return *home;
        }
        let (home, path) = match parent {
            None => (self.file_for(&file), Vec::new()),
            Some(parent) => match self.own.get_message_by_name(parent.full_name()) {
                Some(own) => (self.homes[own.full_name()], own.path().to_vec()),
                None => return self.declare(&Declared::Message(parent)),
            },
        };
        self.homes.insert(name.to_owned(), home);
        let scope = self.set.files[home].scope(&path);
        match wanted {
            Declared::Message(message) => {
                scope.messages.push(drafted(message.descriptor_proto()));
                self.need_types_of(home, message);
            }
            Declared::Enum(values) => scope.enums.push(drafted(values.enum_descriptor_proto())),
            Declared::Extension(extension) => {
                let declaration = extension.field_descriptor_proto();
                scope.extensions.push(declaration.encode_to_vec());
                self.need_types_of_extension(home, extension);
            }
        }
        home
    }

    /// The recursion is as deep as the nesting of messages, which loading has bounded.
    fn need_types_of(&mut self, file: usize, message: &MessageDescriptor) {
        self.needed
            .extend(message.fields().map(|it| (file, it.kind())));
        for extension in message.child_extensions() {
            self.need_types_of_extension(file, &extension);
        }
        for child in message.child_messages() {
            self.need_types_of(file, &child);
        }
    }

    fn need_types_of_extension(&mut self, file: usize, extension: &ExtensionDescriptor) {
        let extended = Kind::Message(extension.containing_message());
        self.needed
            .extend([(file, extension.kind()), (file, extended)]);
    }

    /// The file that stands for one of the later version. Another import root gives the same file another name.
    fn file_for(&mut self, later: &FileDescriptor) -> usize {
        if let Some(&index) = self.files.get(later.name())
            && self.set.files[index].package.as_deref().unwrap_or("") == later.package_name()
        {
            return index;
        }
        let mut messages = later.messages();
        let renamed = messages.find_map(|it| self.homes.get(it.full_name()).copied());
        let index = renamed.unwrap_or_else(|| {
            let mut file = FileDraft::like(later.file_descriptor_proto());
            // A file of another package may have taken its name.
            while self.files.contains_key(&file.name) {
                file.name.insert_str(0, "kept/");
            }
            self.files.insert(file.name.clone(), self.set.files.len());
            self.set.files.push(file);
            self.set.files.len() - 1
        });
        self.files.insert(later.name().to_owned(), index);
        index
    }
}

fn range(start: i64, end: i64) -> ReservedRange {
    ReservedRange {
        start: Some(start as i32),
        end: Some(end as i32),
    }
}

/// The numbers and names that `later` reserves, and that the earlier type neither reserves nor declares.
fn missing(
    later: &Reserved<'_>,
    own: &Reserved<'_>,
    declared: &BTreeSet<i64>,
    is_declared: impl Fn(&str) -> bool,
) -> (Vec<Range<i64>>, Vec<String>) {
    let mut ranges = Vec::new();
    for wanted in &later.ranges {
        let mut taken: Vec<_> = declared
            .range(wanted.clone())
            .map(|it| *it..it + 1)
            .collect();
        let overlaps = |it: &&Range<i64>| it.start < wanted.end && wanted.start < it.end;
        taken.extend(own.ranges.iter().filter(overlaps).cloned());
        taken.sort_by_key(|it| it.start);
        let mut start = wanted.start;
        for next in taken {
            ranges.push(start..next.start);
            start = next.end;
        }
        ranges.push(start..wanted.end);
    }
    ranges.retain(|it| !it.is_empty());
    let names = later.names.difference(&own.names);
    let names = names
        .filter(|it| !is_declared(it))
        .map(|it| (*it).to_owned());
    (ranges, names.collect())
}
