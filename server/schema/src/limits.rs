//! Limits of a schema; `docs/use/typed-topics.md` lists them. Stored schemas are loaded again, so a limit may only grow.

/// Size of a descriptor set as it is given, with comments and unrelated files.
pub const INPUT_BYTES_MAX: usize = 32 << 20;
/// Files, messages and extensions in a descriptor set as it is given.
pub const INPUT_DECLARATIONS_MAX: usize = 200_000;
/// Size of the canonical descriptor set.
pub const SCHEMA_BYTES_MAX: usize = 512 << 10;
/// Files that the root needs.
pub const FILES_MAX: usize = 1000;
/// Imports of these files, with those that `import public` passes on.
pub const IMPORTS_MAX: usize = 20_000;
/// Length of a chain of imports.
pub const IMPORT_DEPTH_MAX: usize = 100;
/// Messages, fields, oneofs, enums, enum values, ranges and reserved names in these files.
pub const DECLARATIONS_MAX: usize = 20_000;
/// Nesting of declarations, of packages, and of the value of an option. protoc allows 31 levels of messages.
pub const NESTING_MAX: usize = 32;
/// Length of a full name or of the name of a file.
pub const NAME_BYTES_MAX: usize = 512;
/// Extensions in a schema, fields in a oneof, and ranges in a type: `prost-reflect` searches these lists from their start.
pub const LIST_LENGTH_MAX: usize = 1000;
/// Size of the options of one declaration. Decoded options can take 200 times as much memory.
pub const OPTIONS_BYTES_MAX: usize = 64 << 10;
/// Values in all options of a schema.
pub const OPTION_VALUES_MAX: usize = 50_000;
/// Length of a proto2 default value.
pub const DEFAULT_BYTES_MAX: usize = 1024;
/// Size of a schema as `.proto` text. Longer text is cut, and says so.
pub const PROTO_TEXT_BYTES_MAX: usize = 2 << 20;
