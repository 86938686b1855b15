//! What the variables mean. Nothing here sends a request; `tests/system/cluster/backup/clouds.rs` does.

use super::*;

/// The server, or the error.
fn open(service: Service, variables: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    let pairs = variables
        .split_whitespace()
        .map(|it| it.split_once('=').unwrap());
    let pairs = pairs.chain([("HOME", home.path().to_str().unwrap())]);
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    match Bucket::open(
        service,
        "bucket",
        "",
        Duration::ZERO,
        &Proxies::default(),
        pairs,
    ) {
        Ok(bucket) => bucket.server,
        Err(error) => error.to_string(),
    }
}

#[test]
fn missing_credentials_are_an_error_and_a_wrong_variable_is_named() {
    const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT=a";
    for (variables, said) in [
        ("", "GOOGLE_APPLICATION_CREDENTIALS is not set"),
        (
            "GOOGLE_APPLICATION_CREDENTIALS={secret}",
            "must be the path",
        ),
        ("GOOGLE_SERVICE_ACCOUNT_KEY=\"secret\"", "must be the JSON"),
        ("GOOGLE_SERVICE_ACCOUNT_KEY={}", "private_key"),
        ("GOOGLE_BASE_URL=nowhere", "GOOGLE_BASE_URL must be a URL"),
        ("GCE_METADATA_HOST=http://a.test/", "must be a host"),
    ] {
        let found = open(Service::Google, variables);
        assert!(
            found.contains(said) && !found.contains("secret"),
            "{variables}: {found}"
        );
    }
    for (variables, said) in [
        ("", "AZURE_STORAGE_KEY is not set"),
        (
            "AZURE_CLIENT_ID=a AZURE_TENANT_ID=b",
            "AZURE_STORAGE_KEY is not set",
        ),
        ("AZURE_CLIENT_SECRET=a", "client_secret"),
        ("AZURE_STORAGE_KEY=!", "Invalid Access Key"),
        (
            "AZURE_STORAGE_KEY=a2V5 AZURE_STORAGE_ENCRYPTION_KEY=a2V5",
            "32 bytes",
        ),
        ("AZURE_TENANT_ID=a<b", "AZURE_TENANT_ID must"),
        (
            "AZURE_STORAGE_CONNECTION_STRING=AccountKey=a2V5",
            "AZURE_STORAGE_ACCOUNT is not set",
        ),
    ] {
        let found = open(Service::Azure, &format!("{ACCOUNT} {variables}"));
        assert!(found.contains(said), "{variables}: {found}");
    }
}

#[test]
fn a_connection_string_hides_the_account_in_the_variables() {
    let keys = "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_KEY=a2V5 AZURE_STORAGE_CONNECTION_STRING=";
    for (connection, server) in [
        ("", "https://a.blob.core.windows.net"),
        (
            "AccountName=b;AccountKey=a2V5cw==;EndpointSuffix=cloud.test",
            "https://b.blob.cloud.test",
        ),
        (
            "BlobEndpoint=https://c.test/;SharedAccessSignature=sv=1&sig=2",
            "https://c.test",
        ),
    ] {
        assert_eq!(open(Service::Azure, &format!("{keys}{connection}")), server);
    }
}

#[test]
fn a_request_for_googles_metadata_goes_only_to_the_named_host() {
    let request =
        http::Request::get("http://other.test/token?a=b").header("Metadata-Flavor", "Google");
    let request = request.body(()).unwrap();
    let destination = |host: Option<&str>| {
        Connector::new(Duration::ZERO, &Proxies::default())
            .with_metadata_host(host.map(str::to_owned))
            .destination(&request)
    };
    assert_eq!(
        destination(Some("named.test:80")).unwrap(),
        "http://named.test:80/token?a=b"
    );
    assert!(destination(None).is_err());
}
