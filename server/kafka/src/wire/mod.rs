//! How fields are encoded, and the macro that declares messages.

pub(crate) mod primitives;
mod reader;
mod types;
mod writer;

pub use reader::Limits;
pub(crate) use reader::Reader;
pub(crate) use types::or_empty;
pub use types::{Secret, Uuid};
pub(crate) use writer::Writer;

use crate::Cause;

/// Most bytes of a string, in every version.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// A type that a field can have.
pub(crate) trait Wire: Sized {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Cause>;
    fn write(&self, writer: &mut Writer);
}

/// Declares structs with their fields in the order of the wire: `name: Type = default, in versions, null from version;`.
///
/// The last three parts are optional. Before the version of `null from`, a null is refused, and `None` is written as empty.
macro_rules! structs {
    (@or [] $fallback:expr) => { $fallback };
    (@or [$given:expr] $fallback:expr) => { $given };
    ($(
        $(#[$doc:meta])*
        $name:ident {$(
            $(#[$field_doc:meta])*
            $field:ident: $type:ty $(= $default:expr)? $(, in $versions:expr)? $(, null from $nullable:literal)?;
        )*}
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {$(
            $(#[$field_doc])*
            $(#[doc = concat!("In versions `", stringify!($versions), "`.")])?
            pub $field: $type,
        )*}

        impl Default for $name {
            #[inline]
            fn default() -> Self {
                Self { $($field: structs!(@or [$($default)?] Default::default()),)* }
            }
        }

        impl $crate::wire::Wire for $name {
            fn read(reader: &mut $crate::wire::Reader<'_>) -> Result<Self, $crate::Cause> {
                let mut message = Self::default();
                $(if structs!(@or [$(($versions).contains(&reader.version))?] true) {
                    reader.field = concat!(stringify!($name), ".", stringify!($field));
                    reader.read_into(&mut message.$field)?;
                    $(if reader.version < $nullable && message.$field.is_none() {
                        return Err($crate::Cause::Null);
                    })?
                })*
                reader.field = stringify!($name);
                reader.skip_tags()?;
                Ok(message)
            }

            fn write(&self, writer: &mut $crate::wire::Writer) {
                $(if structs!(@or [$(($versions).contains(&writer.version))?] true) {
                    writer.field = concat!(stringify!($name), ".", stringify!($field));
                    let value = &self.$field;
                    $(let value = &*$crate::wire::or_empty(value, writer.version >= $nullable);)?
                    $crate::wire::Wire::write(value, writer);
                })*
                writer.no_tags();
            }
        }

        #[cfg(any(test, feature = "testing"))]
        impl $crate::testing::Sample for $name {
            #[inline]
            fn sample(version: i16, random: &mut $crate::testing::Random) -> Self {
                let mut message = Self::default();
                $(if structs!(@or [$(($versions).contains(&version))?] true) {
                    message.$field = $crate::testing::Sample::sample(version, random);
                    $(if version < $nullable {
                        message.$field.get_or_insert_default();
                    })?
                })*
                message
            }
        }
    )*};
}

pub(crate) use structs;
