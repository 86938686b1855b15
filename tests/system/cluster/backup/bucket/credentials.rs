//! Temporary keys, from mocks of STS, of a container's agent and of an instance's metadata.

use super::{
    CREATE,
    mock::{Mock, Reply, Request, refusal, success},
    operator_of,
};

/// Nothing unless the request is a right one for its source.
fn issue(request: &Request, number: usize) -> Option<Reply> {
    let (head, body) = (&request.head, String::from_utf8_lossy(&request.body));
    let (id, expiry) = (format!("issued{number}"), "2999-01-01T00:00:00Z");
    let json = format!(
        r#"{{"AccessKeyId":"{id}","SecretAccessKey":"s","Token":"t","Expiration":"{expiry}"}}"#
    );
    let xml = |action: &str| {
        format!(
            "<{action}Response xmlns=\"sts\"><{action}Result><Credentials><AccessKeyId>{id}</AccessKeyId>\
            <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{expiry}</Expiration>\
            </Credentials></{action}Result><ResponseMetadata/></{action}Response>"
        )
    };
    let issued = match request.target.as_str() {
        "/" if body.contains("WebIdentityToken=proof&") => xml("AssumeRoleWithWebIdentity"),
        "/" if head.contains("credential=base/") && head.contains("/sts/") => xml("AssumeRole"),
        "/agent" if head.contains("authorization: proof\r") => json,
        "/latest/meta-data/iam/security-credentials/role" if head.contains("token: proof\r") => {
            json
        }
        _ => return None,
    };
    Some(success(issued))
}

#[tokio::test]
async fn each_source_of_keys_is_asked_again_after_a_fault_and_after_their_expiry() {
    let mock = Mock::start(None);
    let mut operator = operator_of(&mock).await;
    operator
        .environment
        .retain(|it| !it.0.contains("ACCESS_KEY"));
    let base = operator.environment.clone();
    std::fs::write(operator.path("token"), "proof\n").unwrap();
    let profiles = "[profile base]\naws_access_key_id = base\naws_secret_access_key = s\n\
        [profile admin]\nrole_arn = arn\nsource_profile = base";
    std::fs::write(operator.path("config"), profiles).unwrap();
    let agent = format!("{}/agent", mock.url);
    let agent = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.as_str());
    for variables in [
        [
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
            ("AWS_ROLE_ARN", "arn"),
        ],
        [("AWS_CONFIG_FILE", "config"), ("AWS_PROFILE", "admin")],
        [agent, ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "proof")],
        [agent, ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token")],
        [
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &mock.url),
            ("AWS_PROFILE", ""),
        ],
    ] {
        let mut asked = 0;
        mock.rule(move |it| match it.target.as_str() {
            "/latest/api/token" => Some(success("proof")),
            "/latest/meta-data/iam/security-credentials/" => Some(success("role")),
            target if target.starts_with("/backups") => {
                let is_valid = it.head.contains("credential=issued3/");
                (!is_valid).then(|| refusal("400 Bad Request", "ExpiredToken"))
            }
            _ => {
                asked += 1;
                match asked {
                    1 => Some(Reply::Whole("200 OK", "{".into())),
                    _ => issue(it, asked).or(Some(refusal("403 Forbidden", "AccessDenied"))),
                }
            }
        });
        operator.environment.clone_from(&base);
        operator
            .environment
            .extend(variables.map(|(name, value)| (name, value.to_owned())));
        operator.ok(&format!("{CREATE} --store-timeout 20s"));
    }
}
