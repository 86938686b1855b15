//! What the variables, the shared files and the documents mean. `tests/system/cluster/backup/bucket/` sends the requests.

use super::{identity::Source, *};

const KEYS: &str = "AWS_ACCESS_KEY_ID=variable AWS_SECRET_ACCESS_KEY=secret";
const WEB: &str = "AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=arn";
const CONFIG: &str = "
[profile store]
region = eu-west-1
endpoint_url = http://all.test
services = own
[services own]
s3 =
  endpoint_url = http://s3.test
[profile admin]
; assumes a role
role_arn = arn:admin
source_profile = store
[profile circle]
role_arn = arn:circle
source_profile = circle
[profile person]
sso_session = work
sso_account_id = 1
aws_access_key_id = old
aws_secret_access_key = old
";

/// It only reads: nothing here sends a request.
fn read(variables: &str) -> Result<Settings, Error> {
    read_with(CONFIG, variables)
}

fn read_with(config: &str, variables: &str) -> Result<Settings, Error> {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".aws");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("config"), config).unwrap();
    let keys = "[store]\r\nAWS_ACCESS_KEY_ID=file\r\naws_secret_access_key = a=b\r\n";
    std::fs::write(folder.join("credentials"), keys).unwrap();
    let variables = variables.split(' ').filter_map(|it| it.split_once('='));
    let variables = variables.chain([("HOME", home.path().to_str().unwrap())]);
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Settings::read(&Environment::read(variables)?, "b")
}

fn describe(source: &Source) -> String {
    match source {
        Source::Keys(keys) => keys.key_id.clone(),
        Source::WebIdentity { role, .. } => format!("web {}", role.url),
        Source::Role { role, source } => format!("role {} as {}", role.url, describe(source)),
        Source::Container { url, .. } | Source::Instance { url, .. } => url.clone(),
    }
}

#[test]
fn endpoints_and_regions_have_the_precedence_of_aws() {
    for (variables, url) in [
        (
            "AWS_REGION= AWS_ENDPOINT_URL=",
            "https://s3.us-east-1.amazonaws.com/b",
        ),
        (
            "AWS_DEFAULT_REGION=x AWS_REGION=cn-north-1",
            "https://s3.cn-north-1.amazonaws.com.cn/b",
        ),
        (
            "AWS_USE_FIPS_ENDPOINT=true",
            "https://b.s3-fips.us-east-1.amazonaws.com",
        ),
        (
            "AWS_ENDPOINT_URL=HTTP://A.test:80/base//",
            "http://a.test/base/b",
        ),
        (
            "AWS_ENDPOINT_URL=http://a.test AWS_ENDPOINT_URL_S3=http://b.test",
            "http://b.test/b",
        ),
        (
            "AWS_ENDPOINT=http://b.test/ AWS_VIRTUAL_HOSTED_STYLE_REQUEST=1",
            "http://b.test",
        ),
        ("AWS_PROFILE=store", "http://s3.test/b"),
        (
            "AWS_PROFILE=store AWS_ENDPOINT_URL=http://a.test",
            "http://a.test/b",
        ),
        (
            "AWS_PROFILE=store AWS_ENDPOINT_URL=http://a.test AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=True",
            "https://s3.eu-west-1.amazonaws.com/b",
        ),
    ] {
        assert_eq!(read(&format!("{KEYS} {variables}")).unwrap().url, url);
    }
}

#[test]
fn credentials_have_the_precedence_of_aws_and_a_token_goes_to_its_own_store() {
    let container = "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1/keys";
    let instance = "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:2/";
    let amazon = "web https://sts.us-east-1.amazonaws.com/";
    for (variables, source) in [
        (format!("{KEYS} {WEB} AWS_PROFILE=store"), "variable"),
        (
            "AWS_ACCESS_KEY_ID=key\r\n AWS_SECRET_ACCESS_KEY=s".to_owned(),
            "key",
        ),
        (format!("AWS_PROFILE=store {container}"), "file"),
        (
            "AWS_PROFILE=admin AWS_ENDPOINT_URL=http://a.test".to_owned(),
            "role http://a.test/ as file",
        ),
        (format!("{WEB} {container}"), amazon),
        (
            format!("{WEB} AWS_ENDPOINT_URL=https://s3-1.eu-west-1.elb.amazonaws.com"),
            "web https://s3-1.eu-west-1.elb.amazonaws.com/",
        ),
        (
            format!("{WEB} AWS_ENDPOINT_URL=https://s3.amazonaws.com"),
            amazon,
        ),
        (
            format!("{WEB} AWS_ENDPOINT_URL=http://a.test"),
            "web http://a.test/",
        ),
        (
            format!("{WEB} AWS_ENDPOINT_URL=http://a.test AWS_ENDPOINT_URL_STS=http://b.test"),
            "web http://b.test/",
        ),
        (format!("{container} {instance}"), "http://127.0.0.1:1/keys"),
        (instance.to_owned(), "http://127.0.0.1:2"),
    ] {
        assert_eq!(
            describe(&read(&variables).unwrap().identity.unwrap()),
            source
        );
    }
}

#[test]
fn the_default_profile_changes_nothing_for_credentials_in_variables_unless_it_is_named() {
    let config =
        "[default]\nendpoint_url=http://a.test\naws_access_key_id=file\naws_secret_access_key=s";
    let (agent, amazon) = (
        "http://127.0.0.1:1/",
        "https://s3.us-east-1.amazonaws.com/b",
    );
    let container = format!("AWS_CONTAINER_CREDENTIALS_FULL_URI={agent}");
    let named = format!("{KEYS} AWS_PROFILE=default");
    for (variables, url, source) in [
        ("", "http://a.test/b", "file"),
        (KEYS, amazon, "variable"),
        (container.as_str(), amazon, agent),
        (named.as_str(), "http://a.test/b", "variable"),
    ] {
        let settings = read_with(config, variables).unwrap();
        assert_eq!(settings.url, url);
        assert_eq!(describe(&settings.identity.unwrap()), source);
    }
}

#[test]
fn a_wrong_or_missing_variable_is_named() {
    let instance = "AWS_METADATA_ENDPOINT=http://127.0.0.1:2";
    for (others, wrong, name) in [
        ("", "AWS_ACCESS_KEY_ID=\t", ""),
        (instance, "AWS_SECRET_ACCESS_KEY=alone", ""),
        (KEYS, "AWS_SESSION_TOKEN=a\nb", ""),
        (KEYS, "AWS_REGION=eu/west", ""),
        (KEYS, "AWS_ENDPOINT_URL=localhost:9000", ""),
        (KEYS, "AWS_ENDPOINT_URL_S3=http://localhost:90000", ""),
        (KEYS, "AWS_MAX_ATTEMPTS=0", ""),
        (instance, "AWS_PROFILE=missing", ""),
        (
            instance,
            "AWS_PROFILE=person",
            "sso_session of AWS profile person",
        ),
        (
            instance,
            "AWS_PROFILE=circle",
            "role_arn of AWS profile circle",
        ),
        (instance, "AWS_WEB_IDENTITY_TOKEN_FILE=token", ""),
        (
            instance,
            "AWS_EC2_METADATA_DISABLED=true",
            "AWS_ACCESS_KEY_ID",
        ),
        (
            WEB,
            "AWS_ENDPOINT_URL_S3=http://a.test",
            "AWS_ENDPOINT_URL_STS",
        ),
        ("", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://a.test", ""),
        ("", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=.a.test/", ""),
    ] {
        let error = read(&format!("{others} {wrong}"))
            .err()
            .expect(wrong)
            .to_string();
        let name = if name.is_empty() {
            wrong.split_once('=').unwrap().0
        } else {
            name
        };
        assert!(error.starts_with(name), "{error}");
    }
}

#[test]
fn only_a_whole_listing_is_one() {
    let whole = "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\"><IsTruncated>false</IsTruncated>\
        <Contents><Key> a&amp;b</Key><Size>1</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>\
        <NextContinuationToken/></ListBucketResult>";
    assert_eq!(xml::page(whole.as_bytes()).unwrap().contents[0].key, " a&b");
    for length in 0..whole.len() {
        assert!(xml::page(&whole.as_bytes()[..length]).is_none(), "{length}");
    }
    assert!(xml::page(whole.replace("false", "true").as_bytes()).is_none());
    for lax in ["False", ""] {
        assert!(xml::page(whole.replace("false", lax).as_bytes()).is_some());
    }
    assert!(xml::page(b"<html><body>Sign in</body></html>").is_none());
    assert!(
        xml::page(b"<ListBucketResult/>")
            .unwrap()
            .contents
            .is_empty()
    );
}

#[test]
fn one_error_among_the_deletions_is_noticed() {
    let (deleted, failed) = (
        "<Deleted><Key>a</Key></Deleted>",
        "<Error><Key>b</Key></Error>",
    );
    let judge = |rows: &[&str]| {
        xml::has_deleted_all(format!("<DeleteResult>{}</DeleteResult>", rows.concat()).as_bytes())
    };
    assert!(judge(&[]) && judge(&[deleted, deleted]));
    assert!(!judge(&[deleted, failed, deleted]) && !judge(&[failed, deleted, failed]));
}
