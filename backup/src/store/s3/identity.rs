//! Chooses the source of credentials, in the order of AWS's libraries. A source that is set but unusable is an error, so that a
//! command never runs as somebody else.

use std::{path::PathBuf, sync::Arc};

use http::HeaderValue;
use object_store::aws::AwsCredential;
use url::{Host, Url};

use super::{
    environment::{Environment, Value, is_on, parse_url},
    settings::Amazon,
};
use crate::Error;

const CONTAINER_HOST: &str = "169.254.170.2";
/// Beside loopback, only the agents of ECS and EKS get a container's token without TLS.
const AGENT_HOSTS: [&str; 4] = [
    CONTAINER_HOST,
    "169.254.170.23",
    "[fd00:ec2::23]",
    "localhost",
];
const INSTANCE_URL: &str = "http://169.254.169.254";
const ROLE_CHAIN_MAX: usize = 8;
/// Keys of a profile that need a program or a person.
const UNSUPPORTED: [&str; 5] = [
    "credential_process",
    "login_session",
    "mfa_serial",
    "sso_session",
    "sso_start_url",
];

pub(super) enum Source {
    Keys(Arc<AwsCredential>),
    WebIdentity { role: Role, token_file: PathBuf },
    Role { role: Role, source: Box<Source> },
    Container { url: String, token: Option<Token> },
    Instance { url: String, allows_v1: bool },
}

pub(super) struct Role {
    /// The URL of STS.
    pub(super) url: String,
    pub(super) region: String,
    /// Of the request to STS.
    pub(super) fields: Vec<(&'static str, String)>,
}

pub(super) enum Token {
    Fixed(HeaderValue),
    /// Its content changes.
    File(PathBuf),
}

struct Chooser<'a> {
    environment: &'a Environment,
    amazon: &'a Amazon,
}

pub(super) fn choose(environment: &Environment, amazon: &Amazon) -> Result<Source, Error> {
    let chooser = Chooser {
        environment,
        amazon,
    };
    if let Some(source) = chooser.variable_keys()? {
        return Ok(source);
    }
    if let Some(named) = environment.named_profile()
        && named.text != "default"
        && !environment.has_profile(&named.text)
    {
        return Err(
            named.wrong("names a profile that is not in ~/.aws/config or ~/.aws/credentials")
        );
    }
    if let Some(source) = chooser.of_profile(&environment.profile(), 0)? {
        return Ok(source);
    }
    if let Some(source) = chooser.container()? {
        return Ok(source);
    }
    // Elsewhere than on EC2, the default address would only cost the whole timeout.
    chooser.instance(None)?.ok_or_else(|| Error::Setting {
        variable: "AWS_ACCESS_KEY_ID".to_owned(),
        problem: "and AWS_SECRET_ACCESS_KEY must both be set for a bucket; for profiles and roles, see docs/run/backup.md",
    })
}

impl Chooser<'_> {
    fn variable_keys(&self) -> Result<Option<Source>, Error> {
        let variable = |names: &[&str]| self.environment.variable(names);
        keys(
            variable(&["AWS_ACCESS_KEY_ID"]),
            variable(&["AWS_SECRET_ACCESS_KEY"]),
            variable(&["AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN", "AWS_TOKEN"]),
        )
    }

    fn profile_keys(&self, profile: &str) -> Result<Option<Source>, Error> {
        let key = |key: &str| self.environment.of_profile(profile, key);
        keys(
            key("aws_access_key_id"),
            key("aws_secret_access_key"),
            key("aws_session_token"),
        )
    }

    /// `depth` counts the profiles that have led to this one.
    fn of_profile(&self, profile: &str, depth: usize) -> Result<Option<Source>, Error> {
        let key = |key: &str| self.environment.of_profile(profile, key);
        let setting = |variable: &str, name: &str| {
            let variable = self.environment.variable(&[variable]);
            variable.filter(|_| depth == 0).or_else(|| key(name))
        };
        let is_assumed = key("role_arn").is_some() && key("web_identity_token_file").is_none();
        if !is_assumed
            && let Some(file) = setting("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file")
        {
            let arn = setting("AWS_ROLE_ARN", "role_arn");
            let arn = arn.ok_or_else(|| file.wrong("needs a role in AWS_ROLE_ARN"))?;
            let session = setting("AWS_ROLE_SESSION_NAME", "role_session_name");
            return Ok(Some(Source::WebIdentity {
                role: self.role(arn, session, "WebIdentitySession")?,
                token_file: self.environment.path(&file.text),
            }));
        }
        let own_keys = self.profile_keys(profile)?;
        // AWS prefers a login to the keys beside it.
        let has_login = key("sso_account_id").is_some();
        if (own_keys.is_none() || is_assumed || has_login)
            && let Some(value) = UNSUPPORTED.into_iter().find_map(key)
        {
            return Err(value.wrong(
                "is not supported: set the variables that `aws configure export-credentials --format env` prints",
            ));
        }
        let Some(arn) = key("role_arn") else {
            return Ok(own_keys);
        };
        let source = match (key("source_profile"), key("credential_source")) {
            (Some(name), None) => match self.profile_keys(&name.text)? {
                None if depth < ROLE_CHAIN_MAX => self.of_profile(&name.text, depth + 1)?,
                found => found,
            },
            (None, Some(kind)) => match kind.text.to_lowercase().as_str() {
                "environment" => self.variable_keys()?,
                "ecscontainer" => self.container()?,
                "ec2instancemetadata" => self.instance(Some(INSTANCE_URL))?,
                _ => None,
            },
            _ => None,
        };
        let source = source.ok_or_else(|| {
            arn.wrong("needs one source_profile or credential_source that has credentials")
        })?;
        let mut role = self.role(arn, key("role_session_name"), "kelda-backup")?;
        for (field, name) in [
            ("ExternalId", "external_id"),
            ("DurationSeconds", "duration_seconds"),
        ] {
            role.fields.extend(key(name).map(|it| (field, it.text)));
        }
        let source = Box::new(source);
        Ok(Some(Source::Role { role, source }))
    }

    fn role(&self, arn: Value, session: Option<Value>, default: &str) -> Result<Role, Error> {
        let session = session.map_or(default.to_owned(), |it| it.text);
        Ok(Role {
            url: self.sts()?,
            region: self.amazon.region.clone(),
            fields: vec![
                ("Version", "2011-06-15".to_owned()),
                ("RoleArn", arn.text),
                ("RoleSessionName", session),
            ],
        })
    }

    /// Amazon's STS is only assumed for Amazon's S3: the token of another store must not go there.
    fn sts(&self) -> Result<String, Error> {
        let s3 = self.environment.endpoint("s3")?;
        let is_amazon = s3.as_ref().is_none_or(|url| {
            let host = url.domain().unwrap_or_default();
            // Amazon also names the machines and load balancers on which others run their stores.
            let is_s3 = host.split('.').any(|it| it.starts_with("s3")) && !host.contains(".elb.");
            is_s3 && (host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"))
        });
        match self.environment.endpoint("sts")? {
            // Unlike other stores, Amazon's S3 does not serve STS.
            Some(url) if !is_amazon || Some(&url) != s3.as_ref() => Ok(url.into()),
            _ if is_amazon => parse_url(&self.amazon.sts())
                .map(String::from)
                .ok_or_else(|| Error::Setting {
                    variable: "AWS_REGION".to_owned(),
                    problem: "must be a region such as eu-west-1",
                }),
            _ => Err(Error::Setting {
                variable: "AWS_ENDPOINT_URL_STS".to_owned(),
                problem: "must say where to assume the role, since only S3 has an endpoint, and that is not Amazon's",
            }),
        }
    }

    fn container(&self) -> Result<Option<Source>, Error> {
        let variable = |name: &str| self.environment.variable(&[name]);
        let url = if let Some(path) = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            let url = parse_url(&format!("http://{CONTAINER_HOST}{}", path.text));
            let url = url.filter(|_| path.text.starts_with('/'));
            url.ok_or_else(|| path.wrong("must be a path that starts with /"))?
        } else if let Some(full) = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
            let url = Some(full.url()?).filter(is_private);
            url.ok_or_else(|| full.wrong("must use https, loopback, or the agent of ECS or EKS"))?
        } else {
            return Ok(None);
        };
        let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(Token::File(self.environment.path(&file.text))),
            None => {
                let token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
                token.map(|it| it.header()).transpose()?.map(Token::Fixed)
            }
        };
        let url = url.into();
        Ok(Some(Source::Container { url, token }))
    }

    fn instance(&self, default: Option<&str>) -> Result<Option<Source>, Error> {
        let environment = self.environment;
        if is_on(environment.variable(&["AWS_EC2_METADATA_DISABLED"]))? {
            return Ok(None);
        }
        let names = ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"];
        let named = environment.get(&names, "ec2_metadata_service_endpoint");
        let named = named.map(|it| it.endpoint()).transpose()?;
        let no_v1 = environment.get(
            &["AWS_EC2_METADATA_V1_DISABLED"],
            "ec2_metadata_v1_disabled",
        );
        let allows_v1 = !is_on(no_v1)?;
        let url = named.as_ref().map(Url::as_str).or(default);
        Ok(url.map(|it| Source::Instance {
            url: it.trim_end_matches('/').to_owned(),
            allows_v1,
        }))
    }
}

fn keys(
    id: Option<Value>,
    secret: Option<Value>,
    token: Option<Value>,
) -> Result<Option<Source>, Error> {
    match (id, secret) {
        (None, None) => Ok(None),
        (Some(id), Some(secret)) => Ok(Some(Source::Keys(Arc::new(AwsCredential {
            key_id: id.printable()?,
            secret_key: secret.printable()?,
            token: token.map(Value::printable).transpose()?,
        })))),
        (Some(id), None) => Err(id.wrong("is set, but AWS_SECRET_ACCESS_KEY is not")),
        (None, Some(secret)) => Err(secret.wrong("is set, but AWS_ACCESS_KEY_ID is not")),
    }
}

fn is_private(url: &Url) -> bool {
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        _ => false,
    };
    url.scheme() == "https"
        || is_loopback
        || AGENT_HOSTS.contains(&url.host_str().unwrap_or_default())
}
