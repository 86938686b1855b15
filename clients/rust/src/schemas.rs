//! Managing the schemas of topics, with calls that are repeated.

use kelda_proto::v1::{self, schema_service_client::SchemaServiceClient};

use crate::client::{Client, MESSAGE_BYTES_MAX};
use crate::error::Error;
use crate::transport::Channel;

macro_rules! call {
    ($schemas:ident.$method:ident($request:ident)) => {
        $schemas.client.call(|channel| {
            let request = $schemas.client.request($request.clone());
            async move { service(channel).$method(request).await }
        })
    };
}

/// The calls of `SchemaService`, repeated as [`crate::Options::retry`] says.
///
/// prost's types have no descriptors. `file_descriptor_set_path` of prost-build writes the descriptor set for a [`v1::Schema`].
#[derive(Clone)]
pub struct Schemas {
    client: Client,
}

impl Client {
    /// Manages the schemas of topics.
    pub fn schemas(&self) -> Schemas {
        Schemas {
            client: self.clone(),
        }
    }
}

impl Schemas {
    /// Gives a topic its first schema, a new version, or another configuration. With `validate_only` it only checks.
    /// `revert_to_version` takes later versions back. `SchemaInUse` if a consumer group's filter would fail, unless `force` is set.
    pub async fn update(
        &self,
        request: v1::UpdateSchemaRequest,
    ) -> Result<v1::UpdateSchemaResponse, Error> {
        call!(self.update_schema(request)).await.result
    }

    /// Returns one version, by default the newest. `SchemaNotFound` if there is none.
    pub async fn get(&self, request: v1::GetSchemaRequest) -> Result<v1::GetSchemaResponse, Error> {
        call!(self.get_schema(request)).await.result
    }

    /// Lists the versions, oldest first.
    pub async fn list(
        &self,
        request: v1::ListSchemaVersionsRequest,
    ) -> Result<v1::ListSchemaVersionsResponse, Error> {
        call!(self.list_schema_versions(request)).await.result
    }

    /// Deletes all versions, so that the topic takes any bytes again. `force` is as for [`Schemas::update`].
    pub async fn delete(
        &self,
        request: v1::DeleteSchemaRequest,
    ) -> Result<v1::DeleteSchemaResponse, Error> {
        call!(self.delete_schema(request)).await.result
    }

    /// Converts values to ProtoJSON. The response may have only the first of them.
    pub async fn decode_values(
        &self,
        request: v1::DecodeValuesRequest,
    ) -> Result<v1::DecodeValuesResponse, Error> {
        call!(self.decode_values(request)).await.result
    }
}

fn service(channel: Channel) -> SchemaServiceClient<Channel> {
    SchemaServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
