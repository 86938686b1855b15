//! The type of a protobuf field in CEL, and how to read it.

use kelda_schema::{editions::has_presence, wire::WireType};
use prost_reflect::{
    ExtensionDescriptor, FieldDescriptor, Kind as Declared, MessageDescriptor, Value as Reflected,
};

use super::Type;
use crate::data::protobuf::{Field, Kind, Scalar, Slot};
use crate::data::{Constant, Value};
use crate::evaluate::Reader;

pub(crate) fn message(descriptor: &MessageDescriptor) -> (Reader, Type) {
    let (kind, ty) = well_known(descriptor);
    (Reader::Item(kind), ty)
}

pub(crate) fn field(descriptor: &FieldDescriptor) -> (Field, Type) {
    let (own, ty) = slot(descriptor);
    if descriptor.is_map()
        && let Type::Message(entry) = &ty
        && let (Some(key), Some(value)) = (entry.get_field(1), entry.get_field(2))
    {
        let (key, value) = (slot(&key), slot(&value));
        return (Field::Map([own, key.0, value.0]), Type::map(key.1, value.1));
    }
    if descriptor.is_list() {
        return (Field::List(own), Type::List(ty.into()));
    }
    let mut oneof = Vec::new();
    if let Some(containing) = descriptor.containing_oneof() {
        oneof.extend(containing.fields().map(|field| field.number()));
        oneof.sort_unstable();
    }
    let default = match own.kind {
        Kind::Wrapper(_) => Some(Constant::Plain(Value::Null)),
        _ => default(descriptor),
    };
    (
        Field::Single {
            slot: own,
            oneof,
            default,
            has_presence: has_presence(descriptor),
        },
        ty,
    )
}

/// An extension that is known to be set.
pub(super) fn extension(descriptor: &ExtensionDescriptor) -> (Field, Type) {
    let (slot, ty) = slot_of(
        descriptor.number(),
        &descriptor.kind(),
        descriptor.is_group(),
    );
    if descriptor.is_list() {
        return (Field::List(slot), Type::List(ty.into()));
    }
    let single = Field::Single {
        slot,
        oneof: Vec::new(),
        default: None,
        has_presence: true,
    };
    (single, ty)
}

pub(crate) fn item(declared: &Declared) -> (Kind, Type) {
    let (scalar, ty) = match declared {
        Declared::Message(descriptor) => return well_known(descriptor),
        Declared::Enum(descriptor) => (Scalar::Int32, Type::Enum(descriptor.clone())),
        Declared::Bool => (Scalar::Bool, Type::Bool),
        Declared::Int32 | Declared::Sfixed32 => (Scalar::Int32, Type::Int),
        Declared::Int64 | Declared::Sfixed64 => (Scalar::Int64, Type::Int),
        Declared::Sint32 => (Scalar::Sint32, Type::Int),
        Declared::Sint64 => (Scalar::Sint64, Type::Int),
        Declared::Uint32 | Declared::Fixed32 => (Scalar::Uint32, Type::Uint),
        Declared::Uint64 | Declared::Fixed64 => (Scalar::Uint64, Type::Uint),
        Declared::Float => (Scalar::Float, Type::Double),
        Declared::Double => (Scalar::Double, Type::Double),
        Declared::String => (Scalar::String, Type::String),
        Declared::Bytes => (Scalar::Bytes, Type::Bytes),
    };
    (Kind::Scalar(scalar), ty)
}

fn well_known(descriptor: &MessageDescriptor) -> (Kind, Type) {
    match descriptor
        .full_name()
        .strip_prefix("google.protobuf.")
        .unwrap_or_default()
    {
        "BoolValue" => (Kind::Wrapper(Scalar::Bool), Type::Bool),
        "Int32Value" => (Kind::Wrapper(Scalar::Int32), Type::Int),
        "Int64Value" => (Kind::Wrapper(Scalar::Int64), Type::Int),
        "UInt32Value" => (Kind::Wrapper(Scalar::Uint32), Type::Uint),
        "UInt64Value" => (Kind::Wrapper(Scalar::Uint64), Type::Uint),
        "FloatValue" => (Kind::Wrapper(Scalar::Float), Type::Double),
        "DoubleValue" => (Kind::Wrapper(Scalar::Double), Type::Double),
        "StringValue" => (Kind::Wrapper(Scalar::String), Type::String),
        "BytesValue" => (Kind::Wrapper(Scalar::Bytes), Type::Bytes),
        "Timestamp" => (Kind::Timestamp, Type::Timestamp),
        "Duration" => (Kind::Duration, Type::Duration),
        "Struct" => (Kind::Struct, Type::map(Type::String, Type::Dyn)),
        "ListValue" => (Kind::ListValue, Type::List(Type::Dyn.into())),
        "Value" => (Kind::Value, Type::Dyn),
        _ => (Kind::Message, Type::Message(descriptor.clone())),
    }
}

fn slot(descriptor: &FieldDescriptor) -> (Slot, Type) {
    slot_of(
        descriptor.number(),
        &descriptor.kind(),
        descriptor.is_group(),
    )
}

fn slot_of(number: u32, declared: &Declared, is_group: bool) -> (Slot, Type) {
    let (kind, ty) = item(declared);
    let wire_type = WireType::of(declared, is_group);
    (
        Slot {
            number,
            wire_type,
            kind,
        },
        ty,
    )
}

fn default(descriptor: &FieldDescriptor) -> Option<Constant> {
    Some(Constant::Plain(match descriptor.default_value() {
        Reflected::Bool(truth) => Value::Bool(truth),
        Reflected::I32(number) | Reflected::EnumNumber(number) => Value::Int(number.into()),
        Reflected::I64(number) => Value::Int(number),
        Reflected::U32(number) => Value::Uint(number.into()),
        Reflected::U64(number) => Value::Uint(number),
        Reflected::F32(number) => Value::Double(number.into()),
        Reflected::F64(number) => Value::Double(number),
        Reflected::String(text) => return Some(Constant::String(text.into())),
        Reflected::Bytes(bytes) => return Some(Constant::Bytes(bytes[..].into())),
        _ => return None,
    }))
}
