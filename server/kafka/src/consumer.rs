//! The bytes that members with the protocol type `consumer` exchange through JoinGroup and SyncGroup.
//!
//! Each message begins with its version. Later versions only append fields, so an unknown one is read as the newest.

use bytes::Bytes;

use crate::frame::PREFIX_BYTES;
use crate::wire::{Reader, Wire, Writer, structs};
use crate::{Cause, Error, Limits};

/// The protocol type of the consumer groups that use these messages.
pub const PROTOCOL_TYPE: &str = "consumer";
/// The newest version whose fields are known.
pub const VERSION_MAX: u8 = 3;

structs! {
    /// The metadata with which a member joins.
    Subscription {
        topics: Vec<String>;
        /// Only the assignor understands it.
        user_data: Option<Bytes>;
        owned_partitions: Vec<TopicPartitions>, in 1..;
        generation_id: i32 = -1, in 2..;
        rack_id: Option<String>, in 3..;
    }

    /// The partitions that the leader gives to a member.
    Assignment {
        topics: Vec<TopicPartitions>;
        /// Only the assignor understands it.
        user_data: Option<Bytes>;
    }

    /// Some partitions of one topic.
    TopicPartitions {
        name: String;
        partitions: Vec<i32>;
    }
}

impl Subscription {
    /// Decodes any version, or fails with [`Error::Field`].
    pub fn decode(bytes: &Bytes, limits: Limits) -> Result<Self, Error> {
        decode(bytes, limits)
    }

    /// Decodes only the topics. Some clients put the version of their assignor first, and omit the fields of that version.
    pub fn decode_topics(bytes: &Bytes, limits: Limits) -> Result<Vec<String>, Error> {
        decode(bytes, limits)
    }

    /// Encodes `version`, or [`VERSION_MAX`] if that is lower. Fails if a string is too long.
    pub fn encode(&self, version: u8) -> Result<Bytes, Error> {
        encode(self, version)
    }
}

impl Assignment {
    /// Decodes any version, or fails with [`Error::Field`]. A member that the leader left out has no bytes, and no partitions.
    pub fn decode(bytes: &Bytes, limits: Limits) -> Result<Self, Error> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        decode(bytes, limits)
    }

    /// Encodes `version`, or [`VERSION_MAX`] if that is lower. Fails if a string is too long.
    pub fn encode(&self, version: u8) -> Result<Bytes, Error> {
        encode(self, version)
    }
}

fn decode<T: Wire>(bytes: &Bytes, limits: Limits) -> Result<T, Error> {
    Reader::new(bytes, limits).named("the consumer protocol's header", |reader| {
        reader.version = i16::read(reader)?;
        if reader.version < 0 {
            return Err(Cause::Negative);
        }
        T::read(reader)
    })
}

fn encode(message: &impl Wire, version: u8) -> Result<Bytes, Error> {
    let version = i16::from(version.min(VERSION_MAX));
    let mut writer = Writer::new(version);
    version.write(&mut writer);
    message.write(&mut writer);
    Ok(writer.finish()?.into_bytes().slice(PREFIX_BYTES..))
}
