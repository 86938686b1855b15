//! The responses of a bucket and of STS, and AWS's shared files.

#[path = "../../backup/src/store/s3/ini.rs"]
mod ini;
#[path = "../../backup/src/store/s3/xml.rs"]
#[allow(dead_code, reason = "only the backup reads all fields")]
mod xml;

use super::edit::Edit;

const DOCUMENTS: [&str; 4] = [
    "<ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>a&amp;b</Key><Size>1</Size>\
    <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents><NextContinuationToken>a</NextContinuationToken>\
    </ListBucketResult>",
    "<DeleteResult><Deleted><Key>a</Key></Deleted><Error><Key>b</Key></Error></DeleteResult>",
    "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey>\
    <Expiration>2026-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>",
    "<?xml version=\"1.0\"?>\n<Error><Code>SlowDown</Code><Message>a &lt; b</Message></Error>",
];
const CONFIG: &str = "[profile a]\nregion = b\n; c\ns3 =\n  addressing_style = path\n";

/// No document is of two kinds, and no setting is empty.
pub(super) fn buckets(edit: &Edit<'_>) {
    for sample in DOCUMENTS {
        let body = edit.bytes(sample.as_bytes());
        let kinds = [
            xml::page(&body).is_some(),
            xml::has_deleted_all(&body),
            xml::session(&body).is_some(),
            xml::error(&body).is_some(),
        ];
        assert!(kinds.into_iter().filter(|it| *it).count() <= 1);
    }
    for section in ini::parse(&edit.text(CONFIG)).values() {
        assert!(section.values().all(|it| !it.is_empty()));
    }
}
