//! Where a bucket is, and which form its requests have.

use std::path::PathBuf;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderValue};
use md5::{Digest as _, Md5};
use url::Url;

use super::{
    environment::{Environment, is_on, parse_url},
    identity::{self, Source},
};
use crate::{Error, store::location::is_host_name};

pub(super) struct Settings {
    /// Of the bucket, without a final slash.
    pub(super) url: String,
    pub(super) region: String,
    /// The name of the service in signatures.
    pub(super) service: &'static str,
    /// None: requests are not signed.
    pub(super) identity: Option<Source>,
    pub(super) ca_bundle: Option<PathBuf>,
    pub(super) attempts_max: u32,
    pub(super) checksum: Checksum,
    pub(super) has_bulk_delete: bool,
    pub(super) signs_payload: bool,
    pub(super) is_requester_paying: bool,
    /// For server-side encryption.
    pub(super) write_headers: HeaderMap,
    pub(super) read_headers: HeaderMap,
}

/// Object Lock demands one with each upload. MD5 is the default, since many stores know no other.
#[derive(Clone, Copy)]
pub(super) enum Checksum {
    Md5,
    Sha256,
    Crc64Nvme,
}

/// The hosts of AWS itself.
pub(super) struct Amazon {
    pub(super) region: String,
    is_fips: bool,
    is_dual_stack: bool,
}

impl Settings {
    /// It sends nothing.
    pub(super) fn read(environment: &Environment, bucket: &str) -> Result<Self, Error> {
        let is_set = |name: &str| is_on(environment.variable(&[name]));
        let amazon = Amazon::read(environment)?;
        let is_express = is_set("AWS_S3_EXPRESS")?;
        let attempts = environment
            .get(&["AWS_MAX_ATTEMPTS"], "max_attempts")
            .map(|it| {
                let count = it.text.parse::<u32>().ok().filter(|count| *count > 0);
                count.ok_or_else(|| it.wrong("must be a number from 1"))
            });
        let checksum = match environment.variable(&["AWS_CHECKSUM_ALGORITHM"]) {
            Some(it) if it.text.eq_ignore_ascii_case("sha256") => Checksum::Sha256,
            Some(it) if it.text.eq_ignore_ascii_case("crc64nvme") => Checksum::Crc64Nvme,
            Some(it) => return Err(it.wrong("must be sha256 or crc64nvme")),
            None if is_express => Checksum::Crc64Nvme,
            None => Checksum::Md5,
        };
        let is_requester_paying = match environment.variable(&["AWS_REQUEST_PAYER"]) {
            Some(it) if it.text.eq_ignore_ascii_case("requester") => true,
            other => is_on(other)?,
        };
        let (write_headers, read_headers) = encryption(environment)?;
        let is_signed = !is_set("AWS_SKIP_SIGNATURE")?;
        let ca_bundle = environment.get(&["AWS_CA_BUNDLE"], "ca_bundle");
        Ok(Self {
            url: bucket_url(environment, &amazon, bucket, is_express)?,
            service: if is_express { "s3express" } else { "s3" },
            identity: is_signed
                .then(|| identity::choose(environment, &amazon))
                .transpose()?,
            region: amazon.region,
            ca_bundle: ca_bundle.map(|it| environment.path(&it.text)),
            attempts_max: attempts.unwrap_or(Ok(u32::MAX))?,
            checksum,
            has_bulk_delete: !is_set("AWS_DISABLE_BULK_DELETE")?,
            signs_payload: !is_set("AWS_UNSIGNED_PAYLOAD")?,
            is_requester_paying,
            write_headers,
            read_headers,
        })
    }
}

impl Amazon {
    fn read(environment: &Environment) -> Result<Self, Error> {
        let region = match environment.get(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region") {
            Some(it) if is_host_name(&it.text) => it.text,
            Some(it) => return Err(it.wrong("must be a region such as eu-west-1")),
            None => "us-east-1".to_owned(),
        };
        let flag = |variable: &str, key: &str| is_on(environment.get(&[variable], key));
        Ok(Self {
            region,
            is_fips: flag("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint")?,
            is_dual_stack: flag("AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint")?,
        })
    }

    fn domain(&self) -> String {
        let country = if self.region.starts_with("cn-") {
            ".cn"
        } else {
            ""
        };
        format!("{}.amazonaws.com{country}", self.region)
    }

    fn s3(&self) -> String {
        let fips = if self.is_fips { "-fips" } else { "" };
        let stack = if self.is_dual_stack { ".dualstack" } else { "" };
        format!("s3{fips}{stack}.{}", self.domain())
    }

    pub(super) fn sts(&self) -> String {
        // GovCloud has no other endpoint than the one for FIPS.
        let has_fips_host = self.is_fips && !self.region.starts_with("us-gov-");
        let fips = if has_fips_host { "-fips" } else { "" };
        format!("https://sts{fips}.{}", self.domain())
    }
}

fn bucket_url(
    environment: &Environment,
    amazon: &Amazon,
    bucket: &str,
    is_express: bool,
) -> Result<String, Error> {
    let names_bucket = is_on(environment.variable(&["AWS_VIRTUAL_HOSTED_STYLE_REQUEST"]))?;
    let style = environment.get(&[], "s3.addressing_style");
    // No wildcard certificate covers a name with a dot, so such a bucket stays in the path.
    let is_virtual = style.is_some_and(|it| it.text == "virtual") && !bucket.contains('.');
    let text = |url: &Url| url.as_str().trim_end_matches('/').to_owned();
    let url = match environment.endpoint("s3")? {
        Some(endpoint) if names_bucket => text(&endpoint),
        Some(endpoint) if is_virtual && endpoint.domain().is_some() => {
            text(&endpoint).replacen("://", &format!("://{bucket}."), 1)
        }
        Some(endpoint) => format!("{}/{bucket}", text(&endpoint)),
        None if is_express => {
            let zone = bucket.rsplit("--").nth(1).ok_or_else(|| Error::Setting {
                variable: "AWS_S3_EXPRESS".to_owned(),
                problem: "needs a bucket with a name such as NAME--ZONE--x-s3",
            })?;
            format!("https://{bucket}.s3express-{zone}.{}", amazon.domain())
        }
        None if names_bucket || is_virtual || amazon.is_fips => {
            format!("https://{bucket}.{}", amazon.s3())
        }
        None => format!("https://{}/{bucket}", amazon.s3()),
    };
    let url = parse_url(&url).ok_or_else(|| Error::Setting {
        variable: "AWS_REGION".to_owned(),
        problem: "and the name of the bucket make no valid host",
    })?;
    Ok(text(&url))
}

/// The headers for writes, and those for reads.
fn encryption(environment: &Environment) -> Result<(HeaderMap, HeaderMap), Error> {
    let mut headers = HeaderMap::new();
    let Some(kind) = environment.variable(&["AWS_SERVER_SIDE_ENCRYPTION"]) else {
        return Ok((headers, HeaderMap::new()));
    };
    if kind.text == "sse-c" {
        let key = environment.variable(&["AWS_SSE_CUSTOMER_KEY_BASE64"]);
        let key = key.ok_or_else(|| kind.wrong("needs AWS_SSE_CUSTOMER_KEY_BASE64"))?;
        let bytes = STANDARD
            .decode(&key.text)
            .map_err(|_| key.wrong("must be Base64"))?;
        let algorithm = HeaderValue::from_static("AES256");
        headers.insert("x-amz-server-side-encryption-customer-algorithm", algorithm);
        headers.insert("x-amz-server-side-encryption-customer-key", key.header()?);
        headers.insert("x-amz-server-side-encryption-customer-key-md5", md5(&bytes));
        return Ok((headers.clone(), headers));
    }
    if !["AES256", "aws:kms", "aws:kms:dsse"].contains(&kind.text.as_str()) {
        return Err(kind.wrong("must be AES256, aws:kms, aws:kms:dsse or sse-c"));
    }
    headers.insert("x-amz-server-side-encryption", kind.header()?);
    if let Some(id) = environment.variable(&["AWS_SSE_KMS_KEY_ID"]) {
        headers.insert("x-amz-server-side-encryption-aws-kms-key-id", id.header()?);
    }
    if let Some(value) = environment.variable(&["AWS_SSE_BUCKET_KEY_ENABLED"]) {
        let value = HeaderValue::from_static(if is_on(Some(value))? { "true" } else { "false" });
        headers.insert("x-amz-server-side-encryption-bucket-key-enabled", value);
    }
    Ok((headers, HeaderMap::new()))
}

impl Checksum {
    /// The header for a body with this SHA-256.
    pub(super) fn header(self, body: &[u8], sha256: &[u8]) -> (&'static str, HeaderValue) {
        match self {
            Self::Md5 => ("content-md5", md5(body)),
            Self::Sha256 => ("x-amz-checksum-sha256", base64(sha256)),
            Self::Crc64Nvme => {
                let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, body);
                ("x-amz-checksum-crc64nvme", base64(&sum.to_be_bytes()))
            }
        }
    }
}

fn md5(bytes: &[u8]) -> HeaderValue {
    base64(&Md5::digest(bytes))
}

fn base64(bytes: &[u8]) -> HeaderValue {
    HeaderValue::try_from(STANDARD.encode(bytes)).expect("Base64 is printable")
}
