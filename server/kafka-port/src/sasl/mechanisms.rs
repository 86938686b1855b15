//! The messages of PLAIN (RFC 4616), OAUTHBEARER (RFC 7628) and SCRAM (RFC 5802). An error is the rule that a message breaks, and
//! never quotes it.
//!
//! The fuzz targets include this file, so it uses no other crate of Kelda.

use base64::{Engine as _, engine::general_purpose::STANDARD};

/// Holds the longest name of a principal with its escapes. A proof is checked by hashing the messages once for each token.
const SCRAM_MESSAGE_BYTES_MAX: usize = 2048;
const OTHER_IDENTITY: &str = "the authorization id must be empty or the user name";

/// The password of PLAIN. It names the principal, so the user name may be any.
pub(super) fn password(message: &str) -> Result<String, &'static str> {
    let [identity, user, password] = Vec::from_iter(message.splitn(4, '\0'))[..] else {
        return Err("PLAIN needs a user name, and a token as the password");
    };
    ensure(identity.is_empty() || identity == user, OTHER_IDENTITY)?;
    Ok(password.trim_ascii().to_owned())
}

/// The token of OAUTHBEARER. Extensions are ignored.
pub(super) fn bearer_token(message: &str) -> Result<String, &'static str> {
    let mut pairs = message.split('\x01').skip(1);
    match pairs.find_map(|it| it.strip_prefix("auth=")?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok(token.trim_ascii().to_owned())
        }
        _ => Err("OAUTHBEARER needs auth=Bearer and a token"),
    }
}

/// An exchange of SCRAM between its two steps.
pub(super) struct Challenge {
    user: String,
    /// The start of the client's first message, which its last one repeats in Base64.
    header: String,
    client_first_bare: String,
    client_nonce: String,
    nonce: String,
    pub(super) server_first: String,
}

/// The result of a well-formed exchange. Its proof is not checked yet.
pub(super) struct ClientFinal {
    pub(super) user: String,
    pub(super) auth_message: String,
    pub(super) client_proof: Vec<u8>,
}

impl Challenge {
    /// Reads the client's first message.
    pub(super) fn new(
        message: &str,
        random: &[u8],
        salt_of: fn(&str) -> [u8; 32],
        iterations: u32,
    ) -> Result<Self, &'static str> {
        const FORM: &str =
            "the first message of SCRAM must be n,,n=USER,r=NONCE, without channel binding";
        check_size(message)?;
        let [binding @ ("n" | "y"), identity, bare] = Vec::from_iter(message.splitn(3, ','))[..]
        else {
            return Err(FORM);
        };
        let (user, client_nonce) = attributes(bare, "n=", "r=").ok_or(FORM)?;
        ensure(
            identity.is_empty() || identity.strip_prefix("a=") == Some(user),
            OTHER_IDENTITY,
        )?;
        let user = user.replace("=2C", ",").replace("=3D", "=");
        let nonce = format!("{client_nonce}{}", STANDARD.encode(random));
        let salt = STANDARD.encode(salt_of(&user));
        Ok(Self {
            user,
            header: format!("{binding},{identity},"),
            client_first_bare: bare.to_owned(),
            client_nonce: client_nonce.to_owned(),
            server_first: format!("r={nonce},s={salt},i={iterations}"),
            nonce,
        })
    }

    /// Reads the client's last message.
    pub(super) fn client_final(self, message: &str) -> Result<ClientFinal, &'static str> {
        const FORM: &str = "the last message of SCRAM must be c=HEADER,r=NONCE,p=PROOF";
        check_size(message)?;
        let (signed, proof) = message.rsplit_once(",p=").ok_or(FORM)?;
        let (header, nonce) = attributes(signed, "c=", "r=").ok_or(FORM)?;
        // librdkafka before 2.6.1 sends its own part twice.
        let extra = nonce.strip_suffix(&self.nonce);
        let has_nonce = extra.is_some_and(|it| it.is_empty() || it == self.client_nonce);
        ensure(
            has_nonce && header == STANDARD.encode(&self.header),
            "the last message of SCRAM must repeat the header and the nonce",
        )?;
        Ok(ClientFinal {
            user: self.user,
            auth_message: format!("{},{},{signed}", self.client_first_bare, self.server_first),
            client_proof: STANDARD.decode(proof).map_err(|_| FORM)?,
        })
    }
}

/// The server's last message of SCRAM.
pub(super) fn server_final(signature: &[u8]) -> String {
    format!("v={}", STANDARD.encode(signature))
}

/// The values of the first two attributes. Extensions may follow them.
fn attributes<'a>(text: &'a str, first: &str, second: &str) -> Option<(&'a str, &'a str)> {
    let mut parts = text.split(',');
    let mut value = |name: &str| parts.next()?.strip_prefix(name).filter(|it| !it.is_empty());
    Some((value(first)?, value(second)?))
}

fn check_size(message: &str) -> Result<(), &'static str> {
    ensure(
        message.len() <= SCRAM_MESSAGE_BYTES_MAX,
        "a message of SCRAM must have at most 2048 bytes",
    )
}

fn ensure(condition: bool, rule: &'static str) -> Result<(), &'static str> {
    condition.then_some(()).ok_or(rule)
}
