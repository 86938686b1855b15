//! The calls of a backup program, repeated while that may help.

use kelda_proto::limits::REQUEST_BYTES_MAX;
use kelda_proto::v1::{self, backup_service_client::BackupServiceClient};
use tonic::Response;

use crate::client::{Client, consume_service};
use crate::error::Error;
use crate::transport::Channel;

macro_rules! call {
    ($backups:ident, $service:ident.$method:ident($request:ident)) => {
        $backups
            .client
            .call(|channel| {
                let request = $backups.client.request($request.clone());
                async move { $service(channel).$method(request).await }
            })
            .await
            .result
    };
}

/// The calls that `kelda backup` is made of, repeated as [`crate::Options::retry`] says. `BackupService` explains their order.
#[derive(Clone)]
pub struct Backups {
    client: Client,
}

impl Client {
    /// Reads and restores batches and consumer groups as the broker stores them.
    pub fn backups(&self) -> Backups {
        Backups {
            client: self.clone(),
        }
    }
}

impl Backups {
    /// Reads from one partition. Batches stay packed, and their checksums are not verified.
    pub async fn fetch(&self, request: v1::FetchRequest) -> Result<v1::FetchResponse, Error> {
        let response = call!(self, consume_service.fetch(request))?;
        if !request.filter.is_empty() && !response.filtered {
            return Err(Error::Unsupported { feature: "filter" });
        }
        Ok(response)
    }

    /// Takes a cut: offsets and states of consumer groups that have each transaction whole or not at all.
    pub async fn take_cut(
        &self,
        request: v1::TakeCutRequest,
    ) -> Result<v1::TakeCutResponse, Error> {
        call!(self, service.take_cut(request))
    }

    /// Holds the named parts of a cut for 30 seconds, and releases the others.
    pub async fn hold_cut(&self, request: v1::HoldCutRequest) -> Result<(), Error> {
        call!(self, service.hold_cut(request)).map(drop)
    }

    /// Returns all pages of a consumer group as of one instant.
    pub async fn export_group(&self, group: &str) -> Result<Vec<v1::GroupExport>, Error> {
        self.export_group_at(group, 0).await
    }

    /// Returns all pages of a consumer group as it was in a cut; with 0, as it is now.
    pub async fn export_group_at(
        &self,
        group: &str,
        cut_id: u64,
    ) -> Result<Vec<v1::GroupExport>, Error> {
        let called = self.client.call(|channel| {
            let group = group.to_owned();
            let request = self
                .client
                .request(v1::ExportGroupRequest { group, cut_id });
            async move {
                let mut stream = service(channel).export_group(request).await?.into_inner();
                let mut pages = Vec::new();
                while let Some(response) = stream.message().await? {
                    pages.extend(response.page);
                }
                Ok(Response::new(pages))
            }
        });
        called.await.result
    }

    /// Creates a topic to restore into, or returns the one that the same restore has created.
    pub async fn begin_restore(
        &self,
        request: v1::BeginRestoreRequest,
    ) -> Result<v1::Topic, Error> {
        let response = call!(self, service.begin_restore(request))?;
        response.topic.ok_or(Error::Protocol {
            detail: "an answer lacks its topic",
        })
    }

    /// Appends batches at their old offsets, and returns the end of the log.
    pub async fn restore_records(&self, request: &v1::RestoreRecordsRequest) -> Result<i64, Error> {
        Ok(call!(self, service.restore_records(request))?.end_offset)
    }

    /// Imports a page of a consumer group.
    pub async fn import_group(
        &self,
        request: v1::ImportGroupRequest,
    ) -> Result<v1::ImportGroupResponse, Error> {
        call!(self, service.import_group(request))
    }

    /// Lets retention apply to a restored topic again. Returns whether it was held.
    pub async fn release_topic(&self, request: v1::ReleaseTopicRequest) -> Result<bool, Error> {
        Ok(call!(self, service.release_topic(request))?.released)
    }

    /// Opens a restored topic to clients.
    pub async fn finish_restore(&self, request: v1::FinishRestoreRequest) -> Result<(), Error> {
        call!(self, service.finish_restore(request)).map(drop)
    }
}

fn service(channel: Channel) -> BackupServiceClient<Channel> {
    BackupServiceClient::new(channel).max_decoding_message_size(REQUEST_BYTES_MAX)
}
