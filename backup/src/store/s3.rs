//! A bucket, with the settings of the usual `AWS_*` variables.

use std::time::Duration;

use object_store::{
    BackoffConfig, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Key},
};
use url::Url;

use super::{connector::Connector, location::is_host_name};
use crate::Error;

/// Each line is one way to get credentials. Without any, the library would wait for the metadata service of EC2.
const CREDENTIALS: [&[Key]; 5] = [
    &[Key::AccessKeyId, Key::SecretAccessKey],
    &[Key::WebIdentityTokenFile, Key::RoleArn],
    &[Key::ContainerCredentialsRelativeUri],
    &[
        Key::ContainerCredentialsFullUri,
        Key::ContainerAuthorizationTokenFile,
    ],
    &[Key::MetadataEndpoint],
];

/// Reads the variables; it sends nothing. A failed request will be retried for `timeout`.
pub(super) fn configure(
    variables: impl IntoIterator<Item = (String, String)>,
    timeout: Duration,
) -> Result<AmazonS3Builder, Error> {
    let mut builder = AmazonS3Builder::new();
    for (variable, value) in variables {
        // A secret that was made from a file often ends with a line break.
        let value = value.trim();
        if variable.starts_with("AWS_")
            && !value.is_empty()
            && let Ok(key) = variable.to_lowercase().parse()
        {
            if let Some(problem) = problem(key, value) {
                return Err(Error::Setting { variable, problem });
            }
            builder = builder.with_config(key, value);
        }
    }
    let is_set = |key: &Key| builder.get_config_value(key).is_some();
    if !CREDENTIALS.iter().any(|keys| keys.iter().all(is_set)) {
        return Err(Error::Setting {
            variable: "AWS_ACCESS_KEY_ID".to_owned(),
            problem: "and AWS_SECRET_ACCESS_KEY must both be set for a bucket; for roles, see docs/run/backup.md",
        });
    }
    let retry = RetryConfig {
        backoff: BackoffConfig {
            max_backoff: Duration::from_secs(2),
            ..BackoffConfig::default()
        },
        max_retries: 1000,
        retry_timeout: timeout,
    };
    // An endpoint that begins with http:// says clearly enough that the user wants no TLS.
    let builder = builder.with_allow_http(true).with_retry(retry);
    Ok(builder.with_http_connector(Connector { timeout }))
}

/// The library panics on values that make no URL or no header.
fn problem(key: Key, value: &str) -> Option<&'static str> {
    let is_url = value
        .parse::<http::Uri>()
        .is_ok_and(|it| it.scheme().is_some())
        && Url::parse(value).is_ok_and(|it| matches!(it.scheme(), "http" | "https"));
    match key {
        Key::Endpoint | Key::S3Endpoint if !is_url => {
            Some("must be a URL such as https://s3.example.com:9000")
        }
        Key::Region | Key::DefaultRegion if !is_host_name(value) => {
            Some("must be a region such as eu-west-1")
        }
        _ if value.contains(char::is_control) => Some("must not contain a control character"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_or_missing_variable_is_named() {
        let with = |name: &str, value: &str| {
            let variables = [("AWS_SECRET_ACCESS_KEY", "secret"), (name, value)];
            let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
            configure(variables, Duration::ZERO)
        };
        let builder = with("AWS_ACCESS_KEY_ID", "key\r\n").unwrap();
        assert_eq!(builder.get_config_value(&Key::AccessKeyId).unwrap(), "key");
        for (name, value) in [
            ("AWS_ACCESS_KEY_ID", " "),
            ("AWS_SESSION_TOKEN", "a\nb"),
            ("AWS_REGION", "eu west"),
            ("AWS_ENDPOINT_URL", "localhost:9000"),
            ("AWS_ENDPOINT_URL_S3", "http://localhost:90000"),
        ] {
            let error = with(name, value).unwrap_err().to_string();
            assert!(error.starts_with(name), "{error}");
        }
    }
}
