//! Finds the objects that a bucket lists, but does not let anybody read before they are thawed.

use std::collections::{HashMap, HashSet};

use chrono::{TimeDelta, Utc};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderValue, Method, header::RANGE};

use super::{AT_ONCE, Bucket, Fault, Kind};
use crate::store::Object;

/// Intelligent-Tiering archives an object after 90 days at the earliest. The rest is a margin for clocks.
const ARCHIVE_AGE_MIN: TimeDelta = TimeDelta::days(88);
/// So many of the oldest are asked about at any age, in case a store counts otherwise.
const PROBES_MIN: usize = 256;

impl Bucket {
    /// The names of the archived ones. Most storage classes cost no request.
    pub(in crate::store) async fn archived(
        &self,
        objects: &[Object],
    ) -> Result<HashSet<String>, Fault> {
        let mut archived = HashSet::new();
        let mut tiered = Vec::new();
        let mut classes = HashMap::new();
        for object in objects {
            let is_archived = match object.class.to_uppercase().as_str() {
                // A thawed copy does not count, since it expires.
                "GLACIER" | "DEEP_ARCHIVE" => true,
                "INTELLIGENT_TIERING" => {
                    tiered.push(object);
                    false
                }
                // Google reads its class of this name at once, and others do not.
                class if class.contains("ARCHIVE") => match classes.get(class) {
                    Some(known) => *known,
                    None => {
                        let found = self.refuses_read(&object.name).await?;
                        classes.insert(class.to_owned(), found);
                        found
                    }
                },
                _ => false,
            };
            if is_archived {
                archived.insert(object.name.clone());
            }
        }
        tiered.sort_by_key(|it| it.modified);
        let limit = Utc::now() - ARCHIVE_AGE_MIN;
        let old = tiered.partition_point(|it| it.modified < limit);
        let probes = tiered
            .into_iter()
            .take(old.max(PROBES_MIN))
            .map(|it| async move {
                Ok::<_, Fault>(self.is_in_archive_tier(&it.name).await?.then_some(&it.name))
            });
        let found: Vec<_> = stream::iter(probes)
            .buffer_unordered(AT_ONCE)
            .try_collect()
            .await?;
        archived.extend(found.into_iter().flatten().cloned());
        Ok(archived)
    }

    /// A read would count as an access, and move the object to a dearer tier.
    async fn is_in_archive_tier(&self, name: &str) -> Result<bool, Fault> {
        let call = self.reading(Method::HEAD, name, 0)?;
        match self.run(&call, Ok).await {
            Ok(response) => Ok(response.headers().contains_key("x-amz-archive-status")),
            // The response to HEAD has no body that could say why.
            Err(fault) if fault.is_refusal() => self.refuses_read(name).await,
            Err(fault) => Err(fault),
        }
    }

    async fn refuses_read(&self, name: &str) -> Result<bool, Fault> {
        let mut call = self.reading(Method::GET, name, 1)?;
        call.request
            .headers_mut()
            .insert(RANGE, HeaderValue::from_static("bytes=0-0"));
        match self.run(&call, Ok).await {
            Err(fault) if fault.kind == Kind::Archived => Ok(true),
            Err(fault) if !matches!(fault.kind, Kind::TooLarge | Kind::Missing) => Err(fault),
            _ => Ok(false),
        }
    }
}
