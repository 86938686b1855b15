//! Reads a token, and decides where it may go.

use std::{
    env,
    io::{self, Read as _},
    path::Path,
};

use kelda_client::{Client, Token};
use kelda_server::config::text::{clean, decode};

use crate::{failure::Failure, files, output::write_stderr, page};

/// No flag stands for it, so that a token is in no list of processes and in no help.
pub(crate) const VARIABLE: &str = "KELDA_TOKEN";
/// As much as the library reads.
const BYTES_MAX: u64 = 256 << 10;
/// As much as a node takes.
const TOKEN_BYTES_MAX: usize = 32 << 10;
/// Why a caller lacks the grants of its groups, and the cure.
pub(crate) const GROUPS_OMITTED: &str = "the issuer has left the groups out of this JWT, as Entra ID does for too many groups (overage), so no grant of a group applies: let it send only the groups that are assigned to the application";

/// The token of the environment.
pub(super) fn of_variable() -> Result<Option<String>, Failure> {
    let value = env::var_os(VARIABLE).unwrap_or_default();
    let text = value.to_string_lossy();
    let is_set = !clean(&text).is_empty();
    is_set
        .then(|| parse(&text).map_err(|it| it.context(VARIABLE)))
        .transpose()
}

/// The token of `--token-file` if it can be read only once, as from standard input or a pipe.
pub(super) fn of_stream(file: &Path) -> Result<Option<String>, Failure> {
    let stream: Box<dyn io::Read> = match file.metadata() {
        _ if file == Path::new("-") || file == Path::new("/dev/stdin") => Box::new(io::stdin()),
        Ok(it) if !it.is_file() && !it.is_dir() => Box::new(std::fs::File::open(file)?),
        // Any other error would repeat it.
        Err(_) if looks_like_token(&file.to_string_lossy()) => {
            return Err(Failure::usage(format!(
                "--token-file takes the name of a file, not a token: save the token in a file, or set {VARIABLE}"
            )));
        }
        _ => return Ok(None),
    };
    let mut bytes = Vec::new();
    stream.take(BYTES_MAX).read_to_end(&mut bytes)?;
    parse(&decode(&bytes))
        .map(Some)
        .map_err(|it| it.context("--token-file"))
}

/// The text of a token at this moment.
pub(crate) fn text(token: &Token) -> Result<String, Failure> {
    match token {
        Token::Text(text) => parse(text),
        Token::File(file) => parse(&files::read(file)?).map_err(|it| it.context(file.display())),
    }
}

/// Says so if a list may be empty only because a JWT lacks its groups. A failure costs only the note.
pub(crate) async fn explain_empty_list(client: &Client) {
    let token = client.options().token.as_ref();
    let is_jwt = token.is_some_and(|it| text(it).is_ok_and(|it| !it.starts_with("kelda_")));
    if is_jwt
        && let Ok(caller) = Box::pin(client.auth().who_am_i()).await
        && caller.groups_omitted
    {
        write_stderr(&format!(
            "note: the list has only what you may see, and {GROUPS_OMITTED}"
        ));
    }
}

/// Refuses an address that a token would reach over a network, for a connection without TLS.
pub(crate) fn check_plain(server: &str) -> Result<(), Failure> {
    page::host_and_port(server)?;
    if page::is_loopback(server) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "a token is not sent to {server} without TLS: give --ca-file or an https:// address, or leave out the token ({VARIABLE}, --token-file)"
    )))
}

fn parse(text: &str) -> Result<String, Failure> {
    let token = clean(text);
    if token.is_empty() || !token.bytes().all(|it| it.is_ascii_graphic()) {
        return Err(Failure::usage("expected one token, and nothing else"));
    }
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Failure::failed(
            "the token is too large, with more than 32 KiB: let its issuer send fewer groups or claims",
        ));
    }
    // cluster.key lies near the administrator's token, and must not leave this machine by a slip.
    if token.len() == 64 && token.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Err(Failure::usage(
            "this looks like a cluster key or a hash: a token begins with kelda_",
        ));
    }
    Ok(token.to_owned())
}

/// Whether it is like one of Kelda's, or like a JWT.
fn looks_like_token(text: &str) -> bool {
    text.len() > 64 && !text.contains('/') && (text.contains("kelda_") || text.contains("eyJ"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_key_is_not_sent_as_a_token() {
        let digits = "ab".repeat(32);
        assert!(parse(&digits).is_err());
        assert!(parse(&format!("kelda_{digits}")).is_ok());
    }

    #[test]
    fn only_loopback_gets_a_token_without_tls() {
        for near in ["localhost:1", "http://127.0.0.2:1/", "[::1]:1"] {
            assert_eq!(check_plain(near), Ok(()));
        }
        for far in [
            "10.0.0.1:1",
            "localhost.example:1",
            "127.0.0.1.example:1",
            "localhost:1@a:1",
        ] {
            assert!(check_plain(far).is_err(), "{far}");
        }
    }
}
