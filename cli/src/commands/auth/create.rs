//! `kelda auth token create`.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{self, revoke_tokens_request::Target};
use serde::Serialize;
use tempfile::NamedTempFile;

use super::{
    permissions::PermissionOptions,
    view::{GrantView, TokenView, moment},
};
use crate::{
    client::ClientOptions,
    failure::Failure,
    files,
    output::{Output, OutputOption, write_stderr},
    parse::{duration::duration, path::new_file},
};

/// Create a token, and grant permissions to its principal
///
/// Standard output has only the secret, which the cluster cannot show again. All tokens with one name share their grants.
///
/// JSON: the fields of auth token list, and secret (null with --token-out).
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of its principal, such as that of the application
    name: String,
    /// Lifetime of the token, at most 3650d
    #[arg(long, visible_alias = "ttl", value_name = "DURATION", default_value = "365d", value_parser = duration)]
    expires_in: Duration,
    /// Give its bearer the grants of token-group:NAME, too
    #[arg(long, value_name = "NAME")]
    member_of: Vec<String>,
    /// Free text for auth token list
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Write the secret to this file with mode 600, instead of printing it; replaces the file
    #[arg(long, value_name = "FILE", value_parser = new_file())]
    token_out: Option<PathBuf>,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten)]
    permissions: PermissionOptions,
}

#[derive(Serialize)]
struct Created<'a> {
    #[serde(flatten)]
    token: &'a TokenView,
    secret: Option<&'a str>,
}

/// Takes the place of its file in one step, so that a client that reads the file again never finds it empty.
struct SecretFile {
    path: PathBuf,
    temporary: NamedTempFile,
}

impl Create {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let request = v1::CreateTokenRequest {
            principal: self.name,
            groups: self.member_of,
            description: self.description.unwrap_or_default(),
            ttl_ms: Some(self.expires_in.as_millis().try_into().unwrap_or(i64::MAX)),
            permissions: self.permissions.all()?.iter().map(Into::into).collect(),
        };
        let client = options.connect().await?;
        // Before the call, so that a wrong path leaves no token behind.
        let file = self
            .token_out
            .as_deref()
            .map(|it| SecretFile::new(it).map_err(cannot_write(it)))
            .transpose()?;
        let created = client.auth().create_token(request).await?;
        let token = created.token.unwrap_or_default();
        let now_ms = token.create_time_ms;
        let token = TokenView::new(token, now_ms);
        if let Err(failure) = hand_out(&token, &created.secret, file, self.output.output) {
            let target = Some(Target::Id(token.id.clone()));
            let revoked = client
                .auth()
                .revoke_tokens(v1::RevokeTokensRequest { target })
                .await;
            let state = revoked.map_or("is lost", |_| "was revoked again");
            return Err(failure.context(format!("token {} {state}", token.id)));
        }
        if self.output.output == Output::Text {
            explain(&client, &token).await;
        }
        Ok(())
    }
}

impl SecretFile {
    fn new(path: &Path) -> io::Result<Self> {
        let is_special = path.starts_with("/dev/fd")
            || [Path::new("-"), Path::new("/dev/stdout")].contains(&path);
        if is_special || (path.exists() && !path.is_file()) {
            return Err(io::Error::other(
                "it is no regular file; without --token-out, the secret is printed",
            ));
        }
        // A symbolic link stays, and its target is replaced.
        let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        let directory = path.parent().unwrap_or(&path).canonicalize()?;
        let temporary = NamedTempFile::new_in(directory)?;
        files::inherit_access(temporary.as_file(), &path, 0o600)?;
        Ok(Self { path, temporary })
    }

    fn write(self, secret: &str) -> Result<(), Failure> {
        let Self {
            path,
            mut temporary,
        } = self;
        writeln!(temporary, "{secret}")
            .and_then(|()| temporary.as_file().sync_all())
            .and_then(|()| temporary.persist(&path).map(drop).map_err(|it| it.error))
            .map_err(cannot_write(&path))
    }
}

fn hand_out(
    token: &TokenView,
    secret: &str,
    file: Option<SecretFile>,
    output: Output,
) -> Result<(), Failure> {
    let created = Created {
        token,
        secret: file.is_none().then_some(secret),
    };
    let mut text = secret.to_owned();
    if let Some(file) = file {
        text = format!("wrote the secret to {}", file.path.display());
        file.write(secret)?;
    }
    output.print(&created, |_| text)
}

/// Shows all grants of the principal: a name that was used before may have more than this command gave it.
async fn explain(client: &Client, token: &TokenView) {
    let TokenView { id, principal, .. } = token;
    let end = moment(token.expire_time_ms);
    write_stderr(&format!(
        "created token {id} for {principal}; it expires at {end}"
    ));
    // The token exists, so the command must not fail any more.
    let Ok(grants) = client.auth().list_grants(principal).await else {
        return;
    };
    if grants.is_empty() && token.groups.is_empty() {
        write_stderr("note: it has no grants yet: add some with kelda auth grant");
    }
    for view in grants.iter().flat_map(GrantView::of) {
        write_stderr(&format!("it has {}", view.grant.permission));
    }
}

fn cannot_write(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::failed(format!("cannot write {}: {error}", path.display()))
}
