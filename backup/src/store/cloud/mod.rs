//! A prefix in a bucket of Google Cloud Storage, or in a container of Azure Blob Storage.
//!
//! `object_store` builds the requests, gets the tokens and reads the responses. `settings` gives it the usual variables of each
//! cloud, and `connector` sends its requests with the transport and the repeats of `s3`.

mod connector;
mod settings;
#[cfg(test)]
mod tests;

use std::{collections::HashSet, error::Error as StdError, ops::Range, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use kelda_outbound::Proxies;
use object_store::{
    GetOptions, GetResult, ObjectStore, PutOptions,
    list::{PaginatedListOptions, PaginatedListStore},
    path::Path,
};

use self::connector::{Body, Connector, Expected};
use super::{
    Object, Service,
    bucket::{KEYS_MAX, Page, Query},
    s3::{Fault, Kind, environment::Environment},
};
use crate::Error;

/// The class of an object that Azure serves only after a rehydration. Google serves all classes at once.
pub(super) const ARCHIVE: &str = "Archive";
/// No object is larger, and a server may refuse a range with a higher number.
const RANGE_END_MAX: u64 = 1 << 40;

trait Client: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Client for T {}

pub(super) struct Bucket {
    prefix: String,
    client: Box<dyn Client>,
    /// The endpoint and the account, as far as the variables name them.
    server: String,
}

impl Bucket {
    pub(super) fn open(
        service: Service,
        name: &str,
        prefix: &str,
        timeout: Duration,
        proxies: &Proxies,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, Error> {
        let environment = Environment::of(variables);
        let connector = Connector::new(timeout, proxies);
        let (built, server) = match service {
            Service::Azure => settings::azure(&environment, name, connector)?,
            _ => settings::google(&environment, name, connector)?,
        };
        let client = built.map_err(|error| Error::Store {
            action: "use the credentials for",
            place: service.address(name, prefix),
            cause: error.to_string(),
        })?;
        let prefix = prefix.to_owned();
        Ok(Self {
            prefix,
            client,
            server,
        })
    }

    pub(super) fn server(&self) -> &str {
        &self.server
    }

    /// Never a multipart upload, whose parts would stay in the bucket after a kill.
    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Fault> {
        let options = PutOptions {
            extensions: Expected::Receipt.extensions(),
            ..PutOptions::default()
        };
        let path = self.path(name)?;
        self.client.put_opts(&path, bytes.into(), options).await?;
        Ok(())
    }

    pub(super) async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, Fault> {
        Ok(self.read(name, None, bytes_max).await?.bytes().await?)
    }

    pub(super) async fn get_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<(Bytes, u64), Fault> {
        let bytes_max = range.end - range.start;
        let range = range.start..range.end.min(RANGE_END_MAX);
        let found = self.read(name, Some(range), bytes_max).await?;
        let (size, length) = (found.meta.size, found.range.end - found.range.start);
        match found.bytes().await? {
            bytes if bytes.len() as u64 == length => Ok((bytes, size)),
            // A response that was cut must not look like a damaged object.
            _ => Err(Fault::passing("the response has the wrong range")),
        }
    }

    async fn read(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        bytes_max: u64,
    ) -> Result<GetResult, Fault> {
        let options = GetOptions {
            range: range.map(Into::into),
            extensions: Expected::Object { bytes_max }.extensions(),
            ..GetOptions::default()
        };
        Ok(self.client.get_opts(&self.path(name)?, options).await?)
    }

    pub(super) async fn page(&self, query: Query<'_>) -> Result<Page, Fault> {
        let options = PaginatedListOptions {
            offset: query.after.map(str::to_owned),
            delimiter: query.delimiter.map(Into::into),
            // Whatever the caller needs, since a server may begin at the offset itself, or before it.
            max_keys: Some(KEYS_MAX),
            page_token: (!query.token.is_empty()).then(|| query.token.to_owned()),
            extensions: Expected::Listing.extensions(),
        };
        // Azure's client drops an object whose name is the whole prefix.
        let mut shorter = query.prefix.chars();
        if !query.prefix.ends_with('/') {
            shorter.next_back();
        }
        let prefix = Some(shorter.as_str()).filter(|it| !it.is_empty());
        let page = self.client.list_paginated(prefix, options).await?;
        let token = page.page_token.unwrap_or_default();
        if !token.is_empty() && token == query.token {
            return Err(Fault::passing("the listing does not go on"));
        }
        let body = page.result.extensions.get::<Body>();
        let archived = body.map(|it| archived_blobs(&it.0)).unwrap_or_default();
        let objects = page.result.objects.into_iter().map(|it| {
            let name = it.location.to_string();
            let class = if archived.contains(&name) {
                ARCHIVE
            } else {
                ""
            };
            Object {
                name,
                bytes: it.size,
                modified: it.last_modified,
                class: class.to_owned(),
            }
        });
        let folders = page.result.common_prefixes.iter();
        Ok(Page {
            objects: objects
                .filter(|it| it.name.starts_with(query.prefix))
                .collect(),
            folders: folders.map(|it| format!("{it}/")).collect(),
            token,
        })
    }

    pub(super) async fn delete(&self, names: &[String]) -> Result<(), Fault> {
        let paths: Result<Vec<_>, _> = names.iter().map(|it| self.path(it)).collect();
        let mut deleted = self
            .client
            .delete_stream(stream::iter(paths?).map(Ok).boxed());
        while let Some(result) = deleted.next().await {
            match result.map_err(Fault::from) {
                Err(fault) if fault.kind != Kind::Missing => return Err(fault),
                _ => {}
            }
        }
        Ok(())
    }

    /// `Path::from` would escape some characters of the prefix.
    fn path(&self, name: &str) -> Result<Path, Fault> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|it| Fault::new(Kind::Unsent, it))
    }
}

/// `object_store` leaves the access tiers out of Azure's listing.
fn archived_blobs(listing: &[u8]) -> HashSet<String> {
    let listing = String::from_utf8_lossy(listing);
    let blobs = listing.split("<Name>").skip(1);
    blobs
        .filter(|it| it.contains("<AccessTier>Archive<"))
        .filter_map(|it| {
            Some(
                quick_xml::escape::unescape(it.split_once('<')?.0)
                    .ok()?
                    .into(),
            )
        })
        .collect()
}

impl From<object_store::Error> for Fault {
    /// Takes the fault of the connector, if that is the cause.
    fn from(error: object_store::Error) -> Self {
        let mut cause: &(dyn StdError + 'static) = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        match (cause.downcast_ref::<Self>(), &error) {
            (Some(fault), _) => Self::new(fault.kind, fault),
            (None, object_store::Error::NotFound { .. }) => Self::new(Kind::Missing, &error),
            (None, _) => Self::new(Kind::Refused, &error),
        }
    }
}
