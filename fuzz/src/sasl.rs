//! The messages of SASL, which a node reads before it knows the client.

#[path = "../../server/kafka-port/src/sasl/mechanisms.rs"]
mod mechanisms;

use super::edit::Edit;
use mechanisms::Challenge;

const PLAIN: &str = "app\0app\0kelda_0";
const BEARER: &str = "n,,\x01auth=Bearer kelda_0\x01x=y\x01\x01";
const FIRST: &str = "n,,n=a=2Cb,r=own,x=y";
const LAST: &str = "c=biws,r=ownAAAA,p=cHJvb2Y=";

/// An edit of each message of each mechanism.
pub(super) fn sasl(edit: &Edit<'_>) {
    let plain = edit.text(PLAIN);
    match mechanisms::password(&plain) {
        Ok(it) => assert!(plain.trim_ascii_end().ends_with(&it) && !it.contains('\0')),
        Err(_) => assert_ne!(plain, PLAIN),
    }
    let bearer = edit.text(BEARER);
    match mechanisms::bearer_token(&bearer) {
        Ok(it) => assert!(bearer.contains(&it) && !it.contains('\x01')),
        Err(_) => assert_ne!(bearer, BEARER),
    }
    assert_eq!(scram(FIRST, LAST).as_deref(), Some("a,b"));
    scram(&edit.text(FIRST), LAST);
    scram(FIRST, &edit.text(LAST));
}

/// The user of a well-formed exchange. Its proof must cover all three messages, and the last must have the server's nonce.
fn scram(first: &str, last: &str) -> Option<String> {
    let challenge = Challenge::new(first, &[0; 3], |_| [0; 32], 1).ok()?;
    let server_first = challenge.server_first.clone();
    assert_eq!(server_first.split(',').count(), 3);
    let read = challenge.client_final(last).ok()?;
    assert!(!read.user.is_empty() && last.contains("AAAA,"));
    let proof = mechanisms::server_final(&read.client_proof).replacen('v', "p", 1);
    assert_eq!(
        format!("n,,{},{proof}", read.auth_message),
        format!("{first},{server_first},{last}")
    );
    Some(read.user)
}
