//! Keeps the encryption of gossip in step with the cluster keys.

use std::collections::BTreeSet;

use kelda_admission::Keys;
use kelda_tls::Mode;
use memberlist::{
    Options,
    proto::{EncryptionAlgorithm, SecretKey},
};
use tokio::sync::watch;

use super::peers::Members;

/// How an encrypted message starts: the tag of a label, its length, our label, and the tag of encryption.
pub(super) const HEADER: [u8; 8] = *b"\x0c\x05kelda\x0f";

/// Turns encryption on, if there are keys.
pub(super) fn configure(options: Options, keys: &Keys) -> Options {
    let mut secrets = secrets(keys).into_iter();
    let Some(primary) = secrets.next() else {
        return options;
    };
    options
        .with_encryption_algo(EncryptionAlgorithm::NoPadding)
        .with_primary_key(primary)
        .with_secret_keys(secrets.collect())
        // It cannot change later, so with optional TLS the transport asks `drops_plain` for each message.
        .with_gossip_verify_incoming(keys.tls() != Mode::Optional)
        // Without it, memberlist does not decrypt either.
        .with_gossip_verify_outgoing(true)
}

/// Whether the transport must drop messages that are not encrypted.
pub(super) fn drops_plain(keys: &Keys) -> bool {
    keys.tls() == Mode::Optional && !keys.has_keyless_member()
}

/// Copies each change of the keys into memberlist's keyring. After a change, it looks for the `known` nodes that it could not talk to.
pub(super) async fn follow(keys: Keys, members: Members, known: watch::Sender<BTreeSet<String>>) {
    let Some(keyring) = members.keyring() else {
        return;
    };
    let (mut loaded, mut plain) = (keys.watch(), keys.watch_plain());
    let mut was_keyless = false;
    loop {
        let wanted = secrets(&keys);
        for key in &wanted {
            keyring.insert(*key);
        }
        if let Some(primary) = wanted.first() {
            keyring.use_key(primary.as_ref()).expect("it was inserted");
        }
        for key in keyring.keys().filter(|key| !wanted.contains(key)) {
            keyring.remove(key.as_ref()).expect("it is not the primary");
        }
        // Both only watch.
        let has_new_keys = tokio::select! {
            _ = loaded.changed() => true,
            _ = plain.changed() => false,
        };
        let is_keyless = keys.has_keyless_member();
        known.send_if_modified(|_| has_new_keys || is_keyless != was_keyless);
        was_keyless = is_keyless;
    }
}

fn secrets(keys: &Keys) -> Vec<SecretKey> {
    let keys = keys.list().into_iter();
    keys.map(|key| SecretKey::Aes256(key.0)).collect()
}
