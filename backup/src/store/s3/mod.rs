//! A prefix in a bucket of S3, or of a compatible store.
//!
//! Each operation builds a `Call`, and `Bucket::run` sends it: `retry` repeats, `credentials` has the keys, `transport` makes
//! one attempt, and `fault` judges its outcome. `settings` and `identity` read the usual `AWS_*` variables.
//!
//! Only the signer is that of `object_store`. Its client hides storage classes, takes an error with status 200 for an empty
//! listing, and repeats neither a broken listing nor a request whose keys have expired.

mod archive;
mod credentials;
pub(super) mod environment;
mod fault;
mod identity;
mod ini;
mod parts;
mod request;
pub(super) mod retry;
mod settings;
#[cfg(test)]
mod tests;
pub(super) mod transport;
mod xml;

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kelda_outbound::Proxies;
use object_store::aws::AwsAuthorizer;

pub(super) use self::fault::{Fault, Kind};
use self::{
    credentials::Credentials,
    environment::Environment,
    request::{form, path, request, sha256, sign},
    retry::{Attempt, Retry},
    settings::{Checksum, Settings},
    transport::{Partial, Transport},
};
use super::{
    Object,
    bucket::{Page, Query},
};
use crate::{Error, task};

/// Of requests without a body.
const AT_ONCE: usize = 20;
const BULK_DELETE_MAX: usize = 1000;
/// A page has 1,000 keys of at most 1 KiB.
const DOCUMENT_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Bucket {
    /// Empty, or with a final slash.
    prefix: String,
    settings: Settings,
    credentials: Option<Credentials>,
    transport: Transport,
    retry: Retry,
    /// These two turn false when the store shows that it lacks the feature.
    has_bulk_delete: AtomicBool,
    takes_checksums: AtomicBool,
}

/// A request before its signature, which each attempt makes anew.
#[derive(Clone)]
struct Call {
    request: Request<Bytes>,
    sha256: Vec<u8>,
    response_bytes_max: u64,
}

impl Bucket {
    pub(super) fn open(
        name: &str,
        prefix: &str,
        timeout: Duration,
        proxies: &Proxies,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, Error> {
        let mut settings = Settings::read(&Environment::read(variables)?, name)?;
        Ok(Self {
            prefix: prefix.to_owned(),
            credentials: settings.identity.take().map(Credentials::new),
            transport: Transport::new(settings.ca_bundle.as_deref(), proxies),
            retry: Retry {
                timeout,
                attempts_max: settings.attempts_max,
            },
            has_bulk_delete: settings.has_bulk_delete.into(),
            takes_checksums: true.into(),
            settings,
        })
    }

    pub(super) fn server(&self) -> &str {
        &self.settings.url
    }

    /// Never a multipart upload, whose parts would stay in the bucket after a kill.
    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Fault> {
        let (url, checksum) = (self.url(name), self.settings.checksum);
        let (mut plain, (key, sum)) = task::blocking(move || {
            let call = Call::new(Method::PUT, &url, bytes)?;
            let sum = checksum.header(call.request.body(), &call.sha256);
            Ok::<_, Fault>((call, sum))
        })
        .await?;
        plain
            .request
            .headers_mut()
            .extend(self.settings.write_headers.clone());
        if self.takes_checksums.load(Relaxed) {
            let mut checked = plain.clone();
            checked.request.headers_mut().insert(key, sum);
            let is_blamed = |fault: &Fault| {
                let text = fault.text.to_lowercase();
                fault.is_refusal() && (text.contains("md5") || text.contains("checksum"))
            };
            match self.run(&checked, Ok).await {
                Err(fault) if is_blamed(&fault) => {}
                written => return written.map(drop),
            }
        }
        self.run(&plain, Ok).await?;
        self.takes_checksums.store(false, Relaxed);
        Ok(())
    }

    /// A download that breaks goes on where it stopped. The caller verifies the content, and so notices parts that do not fit.
    pub(super) async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, Fault> {
        let (mut bytes, mut parts) = (Vec::<u8>::new(), 0_u32);
        loop {
            let (mut call, start) = (self.reading(Method::GET, name, bytes_max)?, bytes.len());
            parts += 1;
            if parts < self.retry.attempts_max {
                call.request.extensions_mut().insert(Partial);
            }
            if start > 0 {
                let range = HeaderValue::try_from(format!("bytes={start}-"));
                let range = range.expect("digits are printable");
                call.request.headers_mut().insert(header::RANGE, range);
            }
            let read = |response| check_part(response, start, bytes_max);
            let (head, body) = self.run(&call, read).await?.into_parts();
            if head.status == StatusCode::PARTIAL_CONTENT {
                bytes.extend_from_slice(&body);
            } else {
                bytes = body.into();
            }
            if bytes.len() as u64 > bytes_max {
                return Err(Fault::new(Kind::TooLarge, "the response is too large"));
            }
            if head.extensions.get::<Partial>().is_none() {
                return Ok(bytes.into());
            }
        }
    }

    pub(super) async fn page(&self, wanted: Query<'_>) -> Result<Page, Fault> {
        let (token, count) = (wanted.token, wanted.count.map(|it| it.to_string()));
        let mut query = vec![("list-type", "2"), ("prefix", wanted.prefix)];
        query.extend(wanted.delimiter.map(|it| ("delimiter", it)));
        query.extend(count.as_deref().map(|it| ("max-keys", it)));
        query.extend(wanted.after.map(|it| ("start-after", it)));
        if !token.is_empty() {
            query.push(("continuation-token", token));
        }
        query.sort_unstable();
        let url = format!("{}?{}", self.settings.url, form(&query));
        let read = |response: Response<Bytes>| {
            xml::page(response.body())
                .filter(|it| token.is_empty() || it.next_continuation_token != token)
                .ok_or_else(|| Fault::passing("the response is not a whole listing of S3"))
        };
        let call = Call::new(Method::GET, &url, Bytes::new())?;
        let page = self.run(&call, read).await?;
        let objects = page.contents.into_iter().map(|it| Object {
            name: it.key,
            bytes: it.size,
            modified: it.last_modified,
            class: it.storage_class,
        });
        Ok(Page {
            objects: objects.collect(),
            folders: Vec::from_iter(page.common_prefixes.into_iter().map(|it| it.prefix)),
            token: page.next_continuation_token,
        })
    }

    /// Names no versions, so a bucket with versioning or Object Lock only hides the objects.
    pub(super) async fn delete(&self, names: &[String]) -> Result<(), Fault> {
        for some in names.chunks(BULK_DELETE_MAX) {
            let bulk = match self.has_bulk_delete.load(Relaxed) {
                true => self.delete_in_bulk(some).await,
                false => Ok(false),
            };
            let is_refused = match bulk {
                Ok(true) => continue,
                Ok(false) => false,
                Err(fault) if fault.is_refusal() => true,
                Err(fault) => return Err(fault),
            };
            // Each object gets its own repeats, or its own error.
            let deleting = Vec::from_iter(some.iter().map(|name| self.delete_one(name)));
            stream::iter(deleting)
                .buffer_unordered(AT_ONCE)
                .try_collect::<()>()
                .await?;
            if is_refused {
                self.has_bulk_delete.store(false, Relaxed);
            }
        }
        Ok(())
    }

    /// Whether the store has confirmed all.
    async fn delete_in_bulk(&self, names: &[String]) -> Result<bool, Fault> {
        let mut body = r#"<Delete xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#.to_owned();
        for name in names {
            let key = quick_xml::escape::escape(format!("{}{name}", self.prefix));
            body += &format!("<Object><Key>{key}</Key></Object>");
        }
        body += "</Delete>";
        let url = format!("{}?delete", self.settings.url);
        let mut call = Call::new(Method::POST, &url, body.into())?;
        let (key, sum) = Checksum::Md5.header(call.request.body(), &call.sha256);
        let headers = call.request.headers_mut();
        headers.insert(key, sum);
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/xml"),
        );
        Ok(xml::has_deleted_all(self.run(&call, Ok).await?.body()))
    }

    async fn delete_one(&self, name: &str) -> Result<(), Fault> {
        let call = Call::new(Method::DELETE, &self.url(name), Bytes::new())?;
        match self.run(&call, Ok).await {
            Err(fault) if fault.kind != Kind::Missing => Err(fault),
            _ => Ok(()),
        }
    }

    fn url(&self, name: &str) -> String {
        format!("{}/{}{}", self.settings.url, path(&self.prefix), path(name))
    }

    fn reading(&self, method: Method, name: &str, bytes_max: u64) -> Result<Call, Fault> {
        let mut call = Call::new(method, &self.url(name), Bytes::new())?;
        call.request
            .headers_mut()
            .extend(self.settings.read_headers.clone());
        call.response_bytes_max = bytes_max;
        Ok(call)
    }

    /// Repeats the call until `read` accepts a response.
    async fn run<T>(
        &self,
        call: &Call,
        read: impl Fn(Response<Bytes>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let read = &read;
        let attempt = |attempt| async move { read(self.attempt(call, attempt).await?) };
        self.retry.run(attempt).await
    }

    async fn attempt(&self, call: &Call, attempt: Attempt) -> Result<Response<Bytes>, Fault> {
        let (mut request, bytes_max) = (call.request.clone(), call.response_bytes_max);
        let Some(credentials) = &self.credentials else {
            return self.transport.send(request, bytes_max, &attempt).await;
        };
        let keys = credentials.get(&self.transport, &attempt).await?;
        let settings = &self.settings;
        let authorizer = AwsAuthorizer::new(&keys.credential, settings.service, &settings.region)
            .with_sign_payload(settings.signs_payload)
            .with_request_payer(settings.is_requester_paying);
        sign(&mut request, &authorizer, &call.sha256)?;
        let sent = self.transport.send(request, bytes_max, &attempt).await;
        sent.map_err(|fault| credentials.judge(&keys, fault))
    }
}

/// Whether it is a whole page of a listing, in the form that Google shares.
pub(super) fn is_listing(body: &[u8]) -> bool {
    xml::page(body).is_some()
}

/// Accepts a response that gets a download beyond `start`. A store may ignore the range, and begin again.
fn check_part(
    response: Response<Bytes>,
    start: usize,
    bytes_max: u64,
) -> Result<Response<Bytes>, Fault> {
    let (headers, length) = (response.headers(), response.body().len());
    // Without these headers, a broken connection looks like the end of the object.
    let has_length = headers.contains_key(header::CONTENT_LENGTH)
        || headers.contains_key(header::TRANSFER_ENCODING);
    if !has_length && length as u64 != bytes_max {
        return Err(Fault::passing("the response has no length"));
    }
    if response.status() == StatusCode::PARTIAL_CONTENT {
        let wanted = format!("bytes {start}-");
        let range = headers.get(header::CONTENT_RANGE);
        if !range.is_some_and(|it| it.as_bytes().starts_with(wanted.as_bytes())) {
            return Err(Fault::passing("the response has the wrong range"));
        }
    } else if length <= start && response.extensions().get::<Partial>().is_some() {
        return Err(Fault::passing("the response broke off"));
    }
    Ok(response)
}

impl Call {
    fn new(method: Method, url: &str, body: Bytes) -> Result<Self, Fault> {
        Ok(Self {
            sha256: sha256(&body),
            request: request(method, url, body)?,
            response_bytes_max: DOCUMENT_BYTES_MAX,
        })
    }
}
