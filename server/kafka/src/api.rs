//! The table of APIs and their versions.

use std::fmt;
use std::ops::RangeInclusive;

use crate::messages::*;
use crate::wire::{Reader, Wire, Writer};
use crate::{Cause, ErrorCode};

/// The first flexible version of an API that has none.
const NEVER: i16 = i16::MAX;

impl Api {
    /// Its number on the wire.
    pub fn key(self) -> i16 {
        self as i16
    }

    /// The API with this number, if the table has it.
    pub fn from_key(key: i16) -> Option<Self> {
        Self::ALL.iter().copied().find(|api| api.key() == key)
    }

    /// The versions that ApiVersions lists.
    pub fn advertised_versions(self) -> RangeInclusive<i16> {
        match self {
            // librdkafka turns off compression unless it sees version 0, although it uses later ones.
            Self::Produce => 0..=*self.versions().end(),
            _ => self.versions(),
        }
    }
}

impl fmt::Display for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ApiVersionsResponse {
    /// Lists the APIs that a server has handlers for.
    pub fn advertising(apis: &[Api]) -> Self {
        let entry = |api: &Api| ApiVersionsResponseApiKey {
            api_key: api.key(),
            min_version: *api.advertised_versions().start(),
            max_version: *api.advertised_versions().end(),
        };
        Self {
            error_code: ErrorCode::NONE,
            api_keys: apis.iter().map(entry).collect(),
            throttle_time_ms: 0,
        }
    }
}

macro_rules! bodies {
    ($doc:literal, $name:ident, $($api:ident $body:ident)*) => {
        #[doc = $doc]
        #[derive(Clone, Debug, PartialEq)]
        pub enum $name {
            $($api($body),)*
        }

        impl $name {
            /// The API that it belongs to.
            pub fn api(&self) -> Api {
                match self {
                    $(Self::$api(_) => Api::$api,)*
                }
            }

            /// A message with random values in the fields of `version`.
            #[cfg(any(test, feature = "testing"))]
            #[inline]
            pub fn sample(api: Api, version: i16, random: &mut crate::testing::Random) -> Self {
                match api {
                    $(Api::$api => Self::$api(crate::testing::Sample::sample(version, random)),)*
                }
            }

            pub(crate) fn read(api: Api, reader: &mut Reader<'_>) -> Result<Self, Cause> {
                Ok(match api {
                    $(Api::$api => Self::$api(Wire::read(reader)?),)*
                })
            }

            pub(crate) fn write(&self, writer: &mut Writer) {
                match self {
                    $(Self::$api(body) => body.write(writer),)*
                }
            }
        }

        $(impl From<$body> for $name {
            #[inline]
            fn from(body: $body) -> Self {
                Self::$api(body)
            }
        })*
    };
}

macro_rules! apis {
    ($($api:ident = $key:literal, $versions:expr, flexible from $flexible:expr, $request:ident, $response:ident;)*) => {
        /// A kind of request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Api {
            $($api = $key,)*
        }

        impl Api {
            /// Every API, in the order of their keys.
            pub const ALL: &[Self] = &[$(Self::$api),*];

            /// The name under which Kafka documents it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$api => stringify!($api),)*
                }
            }

            /// The versions that can be read and written.
            pub fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Self::$api => $versions,)*
                }
            }

            /// Whether a version has tagged fields, and varints for its lengths.
            pub(crate) fn is_flexible(self, version: i16) -> bool {
                version >= match self {
                    $(Self::$api => $flexible,)*
                }
            }
        }

        bodies!("The body of any request.", Request, $($api $request)*);
        bodies!("The body of any response.", Response, $($api $response)*);
    };
}

apis! {
    Produce = 0, 3..=9, flexible from 9, ProduceRequest, ProduceResponse;
    Fetch = 1, 4..=12, flexible from 12, FetchRequest, FetchResponse;
    ListOffsets = 2, 1..=7, flexible from 6, ListOffsetsRequest, ListOffsetsResponse;
    Metadata = 3, 0..=12, flexible from 9, MetadataRequest, MetadataResponse;
    OffsetCommit = 8, 2..=8, flexible from 8, OffsetCommitRequest, OffsetCommitResponse;
    OffsetFetch = 9, 1..=7, flexible from 6, OffsetFetchRequest, OffsetFetchResponse;
    FindCoordinator = 10, 0..=3, flexible from 3, FindCoordinatorRequest, FindCoordinatorResponse;
    JoinGroup = 11, 0..=7, flexible from 6, JoinGroupRequest, JoinGroupResponse;
    Heartbeat = 12, 0..=4, flexible from 4, HeartbeatRequest, HeartbeatResponse;
    LeaveGroup = 13, 0..=4, flexible from 4, LeaveGroupRequest, LeaveGroupResponse;
    SyncGroup = 14, 0..=5, flexible from 4, SyncGroupRequest, SyncGroupResponse;
    DescribeGroups = 15, 0..=5, flexible from 5, DescribeGroupsRequest, DescribeGroupsResponse;
    ListGroups = 16, 0..=4, flexible from 3, ListGroupsRequest, ListGroupsResponse;
    SaslHandshake = 17, 0..=1, flexible from NEVER, SaslHandshakeRequest, SaslHandshakeResponse;
    ApiVersions = 18, 0..=3, flexible from 3, ApiVersionsRequest, ApiVersionsResponse;
    CreateTopics = 19, 2..=7, flexible from 5, CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopics = 20, 1..=5, flexible from 4, DeleteTopicsRequest, DeleteTopicsResponse;
    DeleteRecords = 21, 0..=2, flexible from 2, DeleteRecordsRequest, DeleteRecordsResponse;
    InitProducerId = 22, 0..=4, flexible from 2, InitProducerIdRequest, InitProducerIdResponse;
    AddPartitionsToTxn = 24, 0..=3, flexible from 3, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    AddOffsetsToTxn = 25, 0..=3, flexible from 3, AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    EndTxn = 26, 0..=3, flexible from 3, EndTxnRequest, EndTxnResponse;
    TxnOffsetCommit = 28, 0..=3, flexible from 3, TxnOffsetCommitRequest, TxnOffsetCommitResponse;
    DescribeAcls = 29, 1..=3, flexible from 2, DescribeAclsRequest, DescribeAclsResponse;
    DescribeConfigs = 32, 1..=4, flexible from 4, DescribeConfigsRequest, DescribeConfigsResponse;
    AlterConfigs = 33, 0..=2, flexible from 2, AlterConfigsRequest, AlterConfigsResponse;
    SaslAuthenticate = 36, 0..=2, flexible from 2, SaslAuthenticateRequest, SaslAuthenticateResponse;
    CreatePartitions = 37, 0..=3, flexible from 2, CreatePartitionsRequest, CreatePartitionsResponse;
    DeleteGroups = 42, 0..=2, flexible from 2, DeleteGroupsRequest, DeleteGroupsResponse;
    IncrementalAlterConfigs = 44, 0..=1, flexible from 1, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    OffsetDelete = 47, 0..=0, flexible from NEVER, OffsetDeleteRequest, OffsetDeleteResponse;
    DescribeCluster = 60, 0..=2, flexible from 0, DescribeClusterRequest, DescribeClusterResponse;
}
