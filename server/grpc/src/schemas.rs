//! `kelda.v1.SchemaService`.

use std::sync::Arc;

use kelda_admission::{Client, FromRoute};
use kelda_broker::{DECODED_BYTES_MAX, SchemaAdmin};
use kelda_proto::limits::SCHEMA_VERSIONS_MAX;
use kelda_schema::limits::{PROTO_TEXT_BYTES_MAX, SCHEMA_BYTES_MAX};

use super::{answers::List, methods::*, proofs::on_name};

/// Room for a descriptor set with its text and its template.
const VERSION_BYTES: usize = 2 * SCHEMA_BYTES_MAX + PROTO_TEXT_BYTES_MAX;

/// Manages the schemas of topics.
pub(super) struct Schemas(pub(super) Arc<SchemaAdmin>);

impl SchemaService for Schemas {
    async fn update_schema(&self, ((), request): Call<UpdateSchema>) -> Reply<UpdateSchema> {
        let client = Client::of(request.extensions());
        let update = request.get_ref();
        respond(if update.validate_only {
            let proof = on_name(&request, &update.topic).await?;
            self.0.check(&proof, update, &client).await
        } else {
            let proof = on_name(&request, &update.topic).await?;
            self.0.update(&proof, update, &client).await
        })
    }

    async fn get_schema(&self, (proof, request): Call<GetSchema>) -> Reply<GetSchema> {
        let client = Client::of(request.extensions());
        let room = List::of_bytes(&request, VERSION_BYTES).await;
        room.made(self.0.get(&proof, request.get_ref(), &client).await)
    }

    async fn list_schema_versions(
        &self,
        (proof, request): Call<ListSchemaVersions>,
    ) -> Reply<ListSchemaVersions> {
        let room = List::of(&request, SCHEMA_VERSIONS_MAX).await;
        room.made(self.0.list(&proof, request.get_ref().topic_id).await)
    }

    async fn delete_schema(&self, (proof, request): Call<DeleteSchema>) -> Reply<DeleteSchema> {
        let client = Client::of(request.extensions());
        respond(self.0.delete(&proof, request.get_ref(), &client).await)
    }

    async fn decode_values(&self, (proof, request): Call<DecodeValues>) -> Reply<DecodeValues> {
        let client = Client::of(request.extensions());
        // A plain HTTP route holds room for its records while they are decoded, so waiting for more could deadlock.
        let has_room = request.extensions().get::<FromRoute>().is_some();
        let room = List::of_bytes(&request, if has_room { 0 } else { DECODED_BYTES_MAX }).await;
        room.made(self.0.decode(&proof, request.into_inner(), &client).await)
    }
}
