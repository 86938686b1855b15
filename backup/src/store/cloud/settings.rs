//! Chooses the endpoint and the credentials. Left to itself, `object_store` would ask a metadata address when it finds none.
//!
//! It also panics on a value that makes no URL or header, so each one is checked here.

use object_store::{
    azure::{AzureConfigKey as Key, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
};

use super::{Client, connector::Connector};
use crate::{
    Error,
    store::{
        location::is_host_name,
        s3::environment::{Environment, Value, is_on},
    },
};

/// The client, unless its credentials are not valid, and the name of its server.
type Built = (object_store::Result<Box<dyn Client>>, String);

/// A key, its variables, its field in a connection string, and the type of credentials that it chooses.
type Setting = (
    Key,
    &'static [&'static str],
    Option<&'static str>,
    Option<&'static str>,
);

const GCLOUD_FILE: &str = "~/.config/gcloud/application_default_credentials.json";

/// The first type of credentials wins.
const AZURE: [Setting; 8] = [
    (
        Key::AccessKey,
        &[
            "AZURE_STORAGE_KEY",
            "AZURE_STORAGE_ACCOUNT_KEY",
            "AZURE_STORAGE_ACCESS_KEY",
        ],
        Some("AccountKey"),
        Some("access_key"),
    ),
    (
        Key::SasKey,
        &["AZURE_STORAGE_SAS_TOKEN"],
        Some("SharedAccessSignature"),
        Some("sas_token"),
    ),
    (
        Key::ClientSecret,
        &["AZURE_CLIENT_SECRET"],
        None,
        Some("client_secret"),
    ),
    (
        Key::FederatedTokenFile,
        &["AZURE_FEDERATED_TOKEN_FILE"],
        None,
        Some("workload_identity"),
    ),
    (
        Key::MsiEndpoint,
        &["AZURE_MSI_ENDPOINT", "IDENTITY_ENDPOINT"],
        None,
        Some("managed_identity"),
    ),
    (Key::ClientId, &["AZURE_CLIENT_ID"], None, None),
    (Key::AuthorityId, &["AZURE_TENANT_ID"], None, None),
    (Key::AuthorityHost, &["AZURE_AUTHORITY_HOST"], None, None),
];

pub(super) fn google(
    environment: &Environment,
    bucket: &str,
    connector: Connector,
) -> Result<Built, Error> {
    let mut builder = GoogleCloudStorageBuilder::new().with_bucket_name(bucket);
    let endpoint = environment.variable(&["GOOGLE_BASE_URL"]);
    let endpoint = endpoint.as_ref().map(url).transpose()?;
    if let Some(endpoint) = &endpoint {
        builder = builder.with_base_url(endpoint);
    }
    let file = match environment.variable(&["GOOGLE_APPLICATION_CREDENTIALS"]) {
        // The error of `object_store` would repeat the value, which may be the key itself.
        Some(named) if !environment.path(&named.text).is_file() => {
            return Err(named.wrong("must be the path of a key file"));
        }
        Some(named) => Some(environment.path(&named.text)),
        None => Some(environment.path(GCLOUD_FILE)).filter(|it| it.exists()),
    };
    let mut metadata_host = None;
    if let Some(key) = environment.variable(&["GOOGLE_SERVICE_ACCOUNT_KEY"]) {
        if !key.text.starts_with('{') {
            return Err(key.wrong("must be the JSON of a key file"));
        }
        builder = builder.with_service_account_key(key.text);
    } else if let Some(file) = file {
        builder = builder.with_application_credentials(file.to_string_lossy());
    } else if let Some(host) = environment.variable(&["GCE_METADATA_HOST"]) {
        if host.text.parse::<http::uri::Authority>().is_err() {
            return Err(host.wrong("must be a host such as metadata.google.internal"));
        }
        check_raw(&["GCE_METADATA_HOST", "GCE_METADATA_IP"])?;
        metadata_host = Some(host.text);
    } else {
        return Err(unset(
            "GOOGLE_APPLICATION_CREDENTIALS",
            "is not set: name the key file of a service account, or set GCE_METADATA_HOST=metadata.google.internal for the identity of this machine or pod",
        ));
    }
    let built = builder
        .with_http_connector(connector.with_metadata_host(metadata_host))
        .build();
    Ok((
        built.map(|it| Box::new(it) as _),
        endpoint.unwrap_or_default(),
    ))
}

pub(super) fn azure(
    environment: &Environment,
    container: &str,
    connector: Connector,
) -> Result<Built, Error> {
    let connection = environment.variable(&["AZURE_STORAGE_CONNECTION_STRING"]);
    // A connection string hides the variables of its fields, which may be of another account.
    let get = |variables: &[&str], field: Option<&str>| {
        let Some((connection, field)) = connection.as_ref().zip(field) else {
            return environment.variable(variables);
        };
        let mut fields = connection
            .text
            .split(';')
            .filter_map(|it| it.trim().split_once('='));
        Some(Value {
            text: fields
                .find(|it| it.0.eq_ignore_ascii_case(field))?
                .1
                .to_owned(),
            name: format!("{field} of {}", connection.name),
        })
    };
    let account = get(
        &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"],
        Some("AccountName"),
    );
    let account = account.map(name).transpose()?;
    let suffix = get(&[], Some("EndpointSuffix")).map(name).transpose()?;
    let suffix = suffix.as_deref().unwrap_or("core.windows.net");
    let endpoint = match (
        get(&["AZURE_STORAGE_ENDPOINT"], Some("BlobEndpoint")),
        &account,
    ) {
        (Some(endpoint), _) => url(&endpoint)?,
        (None, Some(account)) => format!("https://{account}.blob.{suffix}"),
        (None, None) => return Err(unset("AZURE_STORAGE_ACCOUNT", "is not set")),
    };
    let (mut builder, mut chosen) = (MicrosoftAzureBuilder::new(), None);
    for (key, variables, field, kind) in AZURE {
        let Some(value) = get(variables, field) else {
            continue;
        };
        let text = match key {
            Key::MsiEndpoint | Key::AuthorityHost => url(&value)?,
            Key::AuthorityId => name(value)?,
            _ => value.printable()?,
        };
        (builder, chosen) = (builder.with_config(key, text), chosen.or(kind));
    }
    let uses_cli = is_on(environment.variable(&["AZURE_USE_AZURE_CLI"]))?;
    let kind = match (chosen.or(uses_cli.then_some("azure_cli")), &account) {
        // Only the signatures of a key have the name of the account.
        (Some("access_key"), None) => return Err(unset("AZURE_STORAGE_ACCOUNT", "is not set")),
        (Some(kind), _) => kind,
        (None, _) => {
            return Err(unset(
                "AZURE_STORAGE_KEY",
                "is not set, nor are other credentials; for a managed identity, set AZURE_MSI_ENDPOINT=http://169.254.169.254/metadata/identity/oauth2/token",
            ));
        }
    };
    if kind == "managed_identity" {
        check_raw(&["IDENTITY_HEADER"])?;
    }
    if let Some(key) = environment.variable(&["AZURE_STORAGE_ENCRYPTION_KEY"]) {
        builder = builder.with_encryption_key(key.text);
    }
    let built = builder
        .with_container_name(container)
        .with_account(account.unwrap_or_default())
        .with_endpoint(endpoint.clone())
        .with_credential_type(kind)
        .with_http_connector(connector)
        .build();
    Ok((built.map(|it| Box::new(it) as _), endpoint))
}

/// `object_store` reads these variables itself, and does not trim them.
fn check_raw(variables: &[&str]) -> Result<(), Error> {
    let is_wrong = |name: &&&str| {
        std::env::var(name).is_ok_and(|it| !it.bytes().all(|it| it.is_ascii_graphic()))
    };
    match variables.iter().find(is_wrong) {
        Some(name) => Err(unset(name, "must have no space or line break")),
        None => Ok(()),
    }
}

/// Without a final slash.
fn url(value: &Value) -> Result<String, Error> {
    Ok(value.endpoint()?.as_str().trim_end_matches('/').to_owned())
}

fn name(value: Value) -> Result<String, Error> {
    match is_host_name(&value.text) {
        true => Ok(value.text),
        false => Err(value.wrong("must have only letters, digits, dots and dashes")),
    }
}

fn unset(variable: &str, problem: &'static str) -> Error {
    let variable = variable.to_owned();
    Error::Setting { variable, problem }
}
