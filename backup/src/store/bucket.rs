//! A prefix in a bucket of any service. `s3` and `cloud` make the requests, and this file joins the pages of listings.

use std::{collections::HashSet, ops::Range, time::Duration};

use bytes::Bytes;
use kelda_outbound::Proxies;
use kelda_tier::Listed;

use super::{
    Object, Service, cloud,
    s3::{self, Fault},
};
use crate::Error;

/// S3 lists no more at once.
pub(super) const KEYS_MAX: usize = 1000;

pub(super) struct Bucket {
    /// Empty, or with a final slash.
    prefix: String,
    client: Client,
}

enum Client {
    S3(Box<s3::Bucket>),
    Cloud(cloud::Bucket),
}

/// Asks for one page of a listing. Its keys, and those of the [`Page`], begin at the root of the bucket.
#[derive(Clone, Copy, Default)]
pub(super) struct Query<'a> {
    pub(super) prefix: &'a str,
    pub(super) after: Option<&'a str>,
    pub(super) delimiter: Option<&'static str>,
    pub(super) count: Option<usize>,
    /// Empty for the first page.
    pub(super) token: &'a str,
}

pub(super) struct Page {
    pub(super) objects: Vec<Object>,
    /// With their final slashes.
    pub(super) folders: Vec<String>,
    /// Empty on the last page.
    pub(super) token: String,
}

macro_rules! request {
    ($bucket:ident.$method:ident($($argument:expr),*)) => {
        match &$bucket.client {
            Client::S3(it) => Box::pin(it.$method($($argument),*)).await,
            Client::Cloud(it) => Box::pin(it.$method($($argument),*)).await,
        }
    };
}

impl Bucket {
    /// Reads the variables and their files; it sends nothing. A failing request will be repeated for `timeout`.
    pub(super) fn open(
        service: Service,
        name: &str,
        prefix: &str,
        timeout: Duration,
        proxies: &Proxies,
    ) -> Result<Self, Error> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let slash = if prefix.is_empty() { "" } else { "/" };
        let prefix = format!("{prefix}{slash}");
        let client = match service {
            Service::S3 => Client::S3(Box::new(s3::Bucket::open(
                name, &prefix, timeout, proxies, variables,
            )?)),
            _ => Client::Cloud(cloud::Bucket::open(
                service, name, &prefix, timeout, proxies, variables,
            )?),
        };
        Ok(Self { prefix, client })
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Tells buckets of the same name apart.
    pub(super) fn server(&self) -> &str {
        match &self.client {
            Client::S3(it) => it.server(),
            Client::Cloud(it) => it.server(),
        }
    }

    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Fault> {
        request!(self.put(name, bytes))
    }

    pub(super) async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, Fault> {
        request!(self.get(name, bytes_max))
    }

    /// The bytes that the object has within the range, and its size. The size is 0 if it ends before the range.
    pub(super) async fn get_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<(Bytes, u64), Fault> {
        if range.is_empty() {
            return Ok((Bytes::new(), 0));
        }
        match request!(self.get_range(name, range)) {
            Err(fault) if fault.kind == s3::Kind::BeyondEnd => Ok((Bytes::new(), 0)),
            result => result,
        }
    }

    pub(super) async fn delete(&self, names: &[String]) -> Result<(), Fault> {
        request!(self.delete(names))
    }

    /// The names of the archived ones.
    pub(super) async fn archived(&self, objects: &[Object]) -> Result<HashSet<String>, Fault> {
        let Client::S3(bucket) = &self.client else {
            let archived = objects.iter().filter(|it| it.class == cloud::ARCHIVE);
            return Ok(archived.map(|it| it.name.clone()).collect());
        };
        bucket.archived(objects).await
    }

    /// A repeat asks only for the page that failed.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<Object>, Fault> {
        let prefix = format!("{}{folder}/", self.prefix);
        let (mut objects, mut token) = (Vec::new(), String::new());
        loop {
            let query = Query {
                prefix: &prefix,
                token: &token,
                ..Query::default()
            };
            let page = request!(self.page(query))?;
            objects.extend(page.objects.into_iter().filter_map(|it| {
                let name = it.name.strip_prefix(&self.prefix)?.to_owned();
                Some(Object { name, ..it })
            }));
            token = page.token;
            if token.is_empty() {
                return Ok(objects);
            }
        }
    }

    /// A store may end a page early, so this goes on until it has `limit` objects or all.
    pub(super) async fn list_after(
        &self,
        folder: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Listed>, Fault> {
        let slash = if folder.is_empty() { "" } else { "/" };
        let prefix = format!("{}{folder}{slash}", self.prefix);
        let start = format!("{}{}", self.prefix, after.unwrap_or_default());
        let (mut listed, mut token) = (Vec::<Listed>::new(), String::new());
        while listed.len() < limit {
            let query = Query {
                prefix: &prefix,
                after: (after.is_some() && token.is_empty()).then_some(start.as_str()),
                delimiter: None,
                count: Some((limit - listed.len()).min(KEYS_MAX)),
                token: &token,
            };
            let page = request!(self.page(query))?;
            for object in page.objects {
                // Some stores list their folders as objects.
                if object.name > start
                    && !object.name.ends_with('/')
                    && let Some(name) = object.name.strip_prefix(&self.prefix)
                {
                    let (name, bytes) = (name.to_owned(), object.bytes);
                    listed.push(Listed { name, bytes });
                }
            }
            token = page.token;
            if token.is_empty() {
                break;
            }
        }
        listed.truncate(limit);
        Ok(listed)
    }

    /// The first objects and folders in any `folder` of the bucket that begin with `start`, or none if the store refuses.
    pub(super) async fn entries(&self, folder: &str, start: &str) -> Result<Vec<String>, Fault> {
        let prefix = format!("{folder}{start}");
        let query = Query {
            prefix: &prefix,
            delimiter: Some("/"),
            ..Query::default()
        };
        let page = match request!(self.page(query)) {
            Err(fault) if fault.is_refusal() => return Ok(Vec::new()),
            page => page?,
        };
        let keys = page
            .objects
            .into_iter()
            .map(|it| it.name)
            .chain(page.folders);
        Ok(keys
            .filter_map(|key| key.strip_prefix(folder).map(str::to_owned))
            .collect())
    }
}
