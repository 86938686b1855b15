//! Copies the versions of a topic's schema.

use kelda_client::Client;
use kelda_proto::v1::{self, ErrorReason};

use crate::{
    Error,
    format::manifest::{Encoded, Manifest},
};

/// A version that was listed is gone if someone replaces or deletes the schema meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// Lists the versions as of one instant, and adds their descriptor sets to the manifest.
pub(super) async fn copy(
    client: &Client,
    topic: &v1::Topic,
    manifest: &mut Manifest,
) -> Result<v1::ListSchemaVersionsResponse, Error> {
    if topic.schema.is_none() {
        return Ok(v1::ListSchemaVersionsResponse::default());
    }
    let mut attempts = 0;
    loop {
        attempts += 1;
        match Box::pin(attempt(client, topic, manifest)).await {
            Err(error)
                if error.reason() == Some(ErrorReason::SchemaNotFound)
                    && attempts < ATTEMPTS_MAX => {}
            result => {
                return result.map_err(Error::cannot(format!(
                    "read the schema of topic {}",
                    topic.name
                )));
            }
        }
    }
}

async fn attempt(
    client: &Client,
    topic: &v1::Topic,
    manifest: &mut Manifest,
) -> Result<v1::ListSchemaVersionsResponse, kelda_client::Error> {
    let request = v1::ListSchemaVersionsRequest {
        topic: topic.name.clone(),
        topic_id: Some(topic.id),
    };
    let listed = client.schemas().list(request).await?;
    for version in &listed.versions {
        if manifest.descriptor_sets.contains_key(&version.sha256) {
            continue;
        }
        let request = v1::GetSchemaRequest {
            topic: topic.name.clone(),
            topic_id: Some(topic.id),
            version: version.version,
            ..Default::default()
        };
        let found = client.schemas().get(request).await?.version;
        let schema = found
            .and_then(|it| it.schema)
            .ok_or(kelda_client::Error::Protocol {
                detail: "an answer lacks its schema",
            })?;
        manifest
            .descriptor_sets
            .insert(version.sha256.clone(), Encoded(schema.descriptor_set));
    }
    Ok(listed)
}
