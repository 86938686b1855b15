//! Backups in a mock of S3 that fails, lacks features, or archives objects.

mod credentials;
mod mock;
mod proxy;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use support::cluster::Cluster;

use self::mock::{Mock, Reply, refusal};
use super::operator::{Operator, items, number};

const CREATE: &str = "backup create s3://backups/prod";
const LIST: &str = "backup list s3://backups/prod";
const VERIFY: &str = "backup verify s3://backups/prod";
const PRUNE: &str = "backup prune s3://backups/prod --keep 1";

async fn operator_of(mock: &Mock) -> Operator {
    let mut operator = Operator::of(Cluster::single().await);
    operator.environment = vec![
        ("AWS_ENDPOINT_URL", mock.url.clone()),
        ("AWS_ACCESS_KEY_ID", "key".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
    ];
    operator.ok("topic create orders --partitions 1");
    operator.produce("orders", "first", 5);
    operator
}

#[tokio::test]
async fn each_passing_fault_of_each_kind_of_request_is_repeated() {
    let mock = Mock::start(None);
    let operator = operator_of(&mock).await;
    let statuses = [
        refusal("400 Bad Request", "RequestTimeout"),
        refusal("409 Conflict", "OperationAborted"),
        refusal("200 OK", "InternalError"),
    ];
    let mut faults = HashMap::from([
        ("PUT", vec![Reply::Silent]),
        ("LIST", vec![Reply::Stalled, Reply::Cut, Reply::Short]),
        ("GET", vec![Reply::Cut, Reply::Short]),
        ("POST", vec![Reply::Cut]),
    ]);
    faults
        .values_mut()
        .for_each(|it| it.extend(statuses.clone()));
    let faults = Arc::new(std::sync::Mutex::new(faults));
    let (left, mut failed) = (Arc::clone(&faults), HashSet::new());
    mock.rule(move |it| {
        // A request gets one fault, and then a response.
        if failed.remove(&it.target) {
            return None;
        }
        let fault = left.lock().unwrap().get_mut(it.kind.as_str())?.pop()?;
        failed.insert(it.target.clone());
        Some(fault)
    });
    for _ in 0..3 {
        for command in [CREATE, VERIFY, PRUNE] {
            let ended = operator.says(&format!("{command} --store-timeout 12s"), 0, "");
            assert!(!ended.stderr.contains("warning"), "{}", ended.stderr);
        }
    }
    assert!(faults.lock().unwrap().values().all(Vec::is_empty));
    assert_eq!(items(&operator.json(LIST)).len(), 1);
}

#[tokio::test]
async fn a_download_that_never_arrives_whole_goes_on_where_it_broke() {
    let mock = Mock::start(None);
    let operator = operator_of(&mock).await;
    operator.ok(CREATE);
    let mut resumed = 0;
    mock.rule(move |it| {
        resumed += usize::from(it.range_start() > 0);
        (it.kind == "GET" && (it.range_start() == 0 || resumed == 1)).then_some(Reply::Cut)
    });
    operator.ok(VERIFY);
}

#[tokio::test]
async fn a_lasting_fault_is_not_repeated_and_no_redirect_is_followed() {
    let mock = Mock::start(None);
    let mut operator = operator_of(&mock).await;
    for (status, code) in [
        ("403 Forbidden", "AccessDenied"),
        ("501 Not Implemented", "NotImplemented"),
        ("400 Bad Request", "ExpiredToken"),
        (
            "307 Temporary Redirect\r\nLocation: /other",
            "TemporaryRedirect",
        ),
    ] {
        mock.rule(move |_| Some(refusal(status, code)));
        operator.says(LIST, 1, code);
        assert_eq!(mock.state().requests.len(), 1);
    }
    mock.rule(|_| Some(refusal("503 Unavailable", "SlowDown")));
    operator
        .environment
        .push(("AWS_MAX_ATTEMPTS", "2".to_owned()));
    operator.says(LIST, 1, "SlowDown");
    assert_eq!(mock.state().requests.len(), 2);
}

#[tokio::test]
async fn object_lock_and_stores_without_checksums_or_bulk_delete_need_no_setting() {
    let mock = Mock::start(None);
    let operator = operator_of(&mock).await;
    for demands_checksum in [true, false] {
        mock.rule(move |it| match it.kind.as_str() {
            "PUT" if it.head.contains("content-md5") != demands_checksum => {
                Some(refusal("400 Bad Request", "WrongChecksumHeader"))
            }
            "POST" => Some(refusal("501 Not Implemented", "NotImplemented")),
            _ => None,
        });
        operator.ok(CREATE);
        operator.ok(CREATE);
        operator.ok(PRUNE);
        assert_eq!(items(&operator.json(LIST)).len(), 1);
        assert!(!mock.state().objects.keys().any(|it| it.contains("/locks/")));
    }
    mock.rule(|it| {
        let is_deletion = it.kind == "POST" || it.kind == "DELETE";
        is_deletion.then(|| refusal("403 Forbidden", "AccessDenied"))
    });
    operator.says(CREATE, 0, ".lock stays");
    operator.says(PRUNE, 1, "AccessDenied");
}

#[tokio::test]
async fn the_search_for_a_tier_needs_no_rights_outside_the_prefix() {
    let mock = Mock::start(None);
    let operator = operator_of(&mock).await;
    let label = (Vec::new(), "STANDARD");
    mock.state().objects.insert("kelda-tier".to_owned(), label);
    operator.says(CREATE, 1, "is the --tier of a cluster");
    mock.rule(|it| {
        let is_outside = it.kind == "LIST" && !it.target.contains("prefix=prod/");
        is_outside.then(|| refusal("403 Forbidden", "AccessDenied"))
    });
    operator.ok(CREATE);
}

#[tokio::test]
async fn an_archived_segment_is_reported_and_copied_again() {
    let mock = Mock::start(None);
    let operator = operator_of(&mock).await;
    let set_class = |class| {
        let mut state = mock.state();
        let segments = state
            .objects
            .iter_mut()
            .filter(|it| it.0.contains("/segments/"));
        segments.for_each(|(_, object)| object.1 = class);
    };
    operator.ok(CREATE);
    for class in ["GLACIER_IR", "INTELLIGENT_TIERING", "ARCHIVE"] {
        set_class(class);
        assert_eq!(operator.json(CREATE)["copied_bytes"], 0, "{class}");
    }
    assert_eq!(
        (mock.count("HEAD", ""), mock.count("GET", ".segment")),
        (1, 1)
    );
    for class in ["DEEP_ARCHIVE", "INTELLIGENT_TIERING", "ARCHIVE"] {
        set_class(class);
        mock.rule(|it| match it.kind.as_str() {
            "HEAD" => Some(Reply::Whole(
                "200 OK\r\nx-amz-archive-status: ARCHIVE_ACCESS",
                Vec::new(),
            )),
            "GET" if it.target.ends_with(".segment") => {
                Some(refusal("403 Forbidden", "InvalidObjectState"))
            }
            _ => None,
        });
        assert_eq!(operator.json(LIST)[0]["archived_objects"], 1, "{class}");
        operator.says(VERIFY, 6, "archived");
        let created = operator.says(&format!("{CREATE} -o json"), 0, "has archived 1 object");
        assert!(number(&created.json()["copied_bytes"]) > 0);
        assert_eq!(operator.json(LIST)[0]["archived_objects"], 0);
    }
    let restore = "backup restore s3://backups/prod --topic orders --as copy --skip-damaged";
    operator.says(restore, 1, "is archived: thaw it");
    mock.rule(|_| None);
    operator.ok(restore);
    assert_eq!(operator.records("copy"), operator.records("orders"));
}

#[tokio::test]
async fn a_self_signed_store_is_trusted_by_either_variable_and_otherwise_fails_at_once() {
    let signed = || {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut fields = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        fields.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        (fields.self_signed(&key).unwrap(), key)
    };
    let (certificate, key) = signed();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let tls = ServerConfig::builder_with_provider(kelda_tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key);
    let mock = Mock::start(Some(Arc::new(tls.unwrap())));
    let mut operator = operator_of(&mock).await;
    std::fs::write(operator.path("own.pem"), certificate.pem()).unwrap();
    std::fs::write(operator.path("other.pem"), signed().0.pem()).unwrap();

    operator
        .environment
        .push(("SSL_CERT_FILE", "own.pem".to_owned()));
    operator.ok(LIST);
    operator
        .environment
        .push(("SSL_CERT_FILE", "other.pem".to_owned()));
    operator.says(&format!("{LIST} --store-timeout 1h"), 1, "certificate");
    operator
        .environment
        .push(("AWS_CA_BUNDLE", "own.pem".to_owned()));
    operator.ok(CREATE);
}
