//! A message of descriptor.proto that can be edited. The types of `prost-types` would lose its features and custom options.

use std::collections::BTreeMap;

use crate::SchemaError;
use crate::wire::{self, Field, Value};

// Numbers of fields in descriptor.proto.
pub(super) const NAME: u32 = 1;
pub(super) const SET_FILES: u32 = 1;
pub(super) const FILE_PACKAGE: u32 = 2;
pub(super) const FILE_SYNTAX: u32 = 12;
pub(super) const FILE_EDITION: u32 = 14;
pub(super) const MESSAGE_FIELDS: u32 = 2;
pub(super) const MESSAGE_ONEOFS: u32 = 8;
pub(super) const FIELD_LABEL: u32 = 4;
pub(super) const FIELD_TYPE: u32 = 5;
pub(super) const FIELD_ONEOF: u32 = 9;
pub(super) const FIELD_PROTO3_OPTIONAL: u32 = 17;
pub(super) const OPTION_PACKED: u32 = 2;

/// Where a kind of declaration has its options, and where these have its features.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) options: u32,
    pub(super) features: u32,
}

pub(super) const FILE: Place = Place {
    options: 8,
    features: 50,
};
pub(super) const MESSAGE: Place = Place {
    options: 7,
    features: 12,
};
pub(super) const FIELD: Place = Place {
    options: 8,
    features: 21,
};
pub(super) const ONEOF: Place = Place {
    options: 2,
    features: 1,
};
pub(super) const RANGE: Place = Place {
    options: 3,
    features: 50,
};
pub(super) const ENUM: Place = Place {
    options: 3,
    features: 7,
};
pub(super) const ENUM_VALUE: Place = Place {
    options: 3,
    features: 2,
};

/// Where a file or a message lists the declarations in its scope.
#[derive(Clone, Copy)]
pub(super) struct Lists {
    pub(super) messages: u32,
    pub(super) enums: u32,
    pub(super) extensions: u32,
}

pub(super) const IN_FILE: Lists = Lists {
    messages: 4,
    enums: 5,
    extensions: 7,
};
pub(super) const IN_MESSAGE: Lists = Lists {
    messages: 3,
    enums: 4,
    extensions: 6,
};

/// For each number, its fields with their tags.
#[derive(Default)]
pub(super) struct Draft(BTreeMap<u32, Vec<u8>>);

impl Draft {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, SchemaError> {
        let mut draft = Self::default();
        for field in wire::fields(bytes) {
            let Field { number, value } = field?;
            draft.push(number, value);
        }
        Ok(draft)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.0.values().flatten().copied().collect()
    }

    pub(super) fn values(&self, number: u32) -> impl Iterator<Item = Value<'_>> {
        let bytes = self.0.get(&number).map(Vec::as_slice).unwrap_or_default();
        wire::fields(bytes).flatten().map(|it| it.value)
    }

    pub(super) fn payloads(&self, number: u32) -> impl Iterator<Item = &[u8]> {
        self.values(number).filter_map(|it| match it {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        })
    }

    pub(super) fn varint(&self, number: u32) -> Option<u64> {
        match self.values(number).last()? {
            Value::Varint(value) => Some(value),
            _ => None,
        }
    }

    pub(super) fn text(&self, number: u32) -> &str {
        str::from_utf8(self.payloads(number).last().unwrap_or_default()).unwrap_or_default()
    }

    /// A singular message, which may come in pieces.
    pub(super) fn child(&self, number: u32) -> Result<Self, SchemaError> {
        Self::decode(&Vec::from_iter(self.payloads(number)).concat())
    }

    pub(super) fn push(&mut self, number: u32, value: Value<'_>) {
        wire::put(self.0.entry(number).or_default(), number, value);
    }

    pub(super) fn remove(&mut self, number: u32) {
        self.0.remove(&number);
    }

    pub(super) fn set(&mut self, number: u32, value: Value<'_>) {
        self.remove(number);
        self.push(number, value);
    }

    /// An empty message is left out.
    pub(super) fn set_child(&mut self, number: u32, child: &Self) {
        self.remove(number);
        if !child.0.is_empty() {
            self.push(number, Value::Bytes(&child.encode()));
        }
    }

    pub(super) fn set_option(
        &mut self,
        place: Place,
        number: u32,
        value: Option<Value<'_>>,
    ) -> Result<(), SchemaError> {
        let mut options = self.child(place.options)?;
        match value {
            Some(value) => options.set(number, value),
            None => options.remove(number),
        }
        self.set_child(place.options, &options);
        Ok(())
    }

    /// Replaces the features of a declaration by these numbers and values.
    pub(super) fn set_features(
        &mut self,
        place: Place,
        features: impl IntoIterator<Item = (u32, u64)>,
    ) -> Result<(), SchemaError> {
        let (mut options, mut set) = (self.child(place.options)?, Self::default());
        for (number, value) in features {
            set.push(number, Value::Varint(value));
        }
        options.set_child(place.features, &set);
        self.set_child(place.options, &options);
        Ok(())
    }

    /// Edits each message of a list, which it gets with its index.
    pub(super) fn each(
        &mut self,
        number: u32,
        mut edit: impl FnMut(usize, &mut Self) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        let mut list = Vec::new();
        for (index, bytes) in self.payloads(number).enumerate() {
            let mut item = Self::decode(bytes)?;
            edit(index, &mut item)?;
            wire::put(&mut list, number, Value::Bytes(&item.encode()));
        }
        self.0.insert(number, list);
        Ok(())
    }
}
