//! The configuration of gossip, and its keys.

use std::{
    fs::{File, Metadata},
    io::Read as _,
    net::{IpAddr, SocketAddr},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use rustix::process::geteuid;

use super::{
    Config, Error, TlsMode,
    text::{clean, decode},
};
use crate::{
    membership::{self, Key},
    middleware::Keys,
};

/// Keys of a file: the one that is used, and those that it replaces or that replace it.
const KEYS_MAX: usize = 8;
/// Bytes of a file of keys that are read. Far more than the keys take, so that there is room for remarks.
const KEY_FILE_BYTES_MAX: u64 = 64 << 10;

impl Config {
    /// Whether other nodes always need the key. Otherwise the id of the cluster may admit them, and must stay secret.
    pub(crate) fn requires_cluster_key(&self) -> bool {
        self.cluster_key_path().is_some() && self.peer_tls_mode() != TlsMode::Optional
    }

    /// How this node takes part in gossip, where others reach it at `ip`; reads the file of keys.
    pub(crate) fn gossip(&self, ip: IpAddr) -> Result<membership::Config, Error> {
        let keys = match &self.cluster_key_path() {
            Some(file) => read_cluster_keys(file).map_err(|mistake| {
                let file = file.display();
                let flag = match self.gossip_key_file {
                    Some(_) => "--gossip-key-file",
                    None => "--secrets:",
                };
                Error(vec![format!("{flag} {file}: {mistake}")])
            })?,
            None => Vec::new(),
        };
        let port = self.advertised_to_nodes().port.unwrap_or(self.cluster_port);
        Ok(membership::Config {
            name: self.node_id.clone(),
            bind: SocketAddr::new(self.address, self.cluster_port),
            advertise: Some(SocketAddr::new(ip, port)),
            cluster_id: self.cluster_id.clone(),
            seeds: self.seeds.iter().map(ToString::to_string).collect(),
            gossip_interval: self.gossip_interval,
            gossip_nodes: self.gossip_nodes,
            push_pull_interval: self.gossip_push_pull_interval,
            probe_interval: self.gossip_probe_interval,
            probe_timeout: self.gossip_probe_timeout,
            packet_bytes: self.gossip_packet_bytes,
            metadata_interval: self.gossip_metadata_interval,
            metadata_refresh: Some(self.gossip_metadata_refresh)
                .filter(|interval| !interval.is_zero()),
            keys: Keys::new(&keys, self.peer_tls_mode().into()),
            ..membership::Config::default()
        })
    }
}

/// Reads a file of cluster keys. The first is the primary.
///
/// # Errors
/// Says what is wrong, without telling what the file says.
pub fn read_cluster_keys(file: &Path) -> Result<Vec<Key>, String> {
    let mut bytes = Vec::new();
    let open = |file| File::open(file).and_then(|file| Ok((file.metadata()?, file)));
    let (metadata, file) = open(file).map_err(|error| error.to_string())?;
    check_readers(&metadata)?;
    file.take(KEY_FILE_BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    let text = decode(&bytes);
    let lines = text.lines().map(|line| {
        let (key, _comment) = line.split_once('#').unwrap_or((line, ""));
        clean(key)
    });
    let lines = (1..).zip(lines).filter(|(_, line)| !line.is_empty());
    let mut keys = Vec::new();
    for (number, line) in lines {
        let key = Key::parse(line);
        keys.push(key.ok_or_else(|| format!("line {number} is not 32 bytes as base64 or hex"))?);
    }
    match keys.len() {
        0 => Err("it contains no keys".to_owned()),
        1..=KEYS_MAX => Ok(keys),
        _ => Err(format!("it contains more than {KEYS_MAX} keys")),
    }
}

/// Refuses a file that others can read. One of root's may be open to a group: that is how containers get secrets.
fn check_readers(metadata: &Metadata) -> Result<(), String> {
    let allowed = if metadata.uid() == geteuid().as_raw() {
        0o700
    } else {
        0o740
    };
    let mode = metadata.mode() & 0o777;
    if mode & !allowed == 0 {
        return Ok(());
    }
    Err(format!(
        "other users can read it, since its mode is {mode:o}: run chmod 600 on it"
    ))
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, os::unix::fs::PermissionsExt as _};

    use base64::{Engine as _, engine::general_purpose::STANDARD};

    use super::*;

    fn keys(text: impl AsRef<[u8]>) -> Result<Vec<Key>, String> {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(text.as_ref()).expect("written");
        read_cluster_keys(file.path())
    }

    #[test]
    fn keys_that_others_can_read_are_refused() {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(&[b'a'; 64]).expect("written");
        for (mode, is_safe) in [(0o400, true), (0o600, true), (0o640, false), (0o604, false)] {
            let mode = std::fs::Permissions::from_mode(mode);
            file.as_file().set_permissions(mode).expect("changed");
            assert_eq!(read_cluster_keys(file.path()).is_ok(), is_safe);
        }
    }

    #[test]
    fn keys_are_base64_or_hex_and_the_first_comes_first() {
        let hex = "0A".repeat(32);
        let base64 = STANDARD.encode([7; 32]);
        let text = format!("# new\n{base64}\n\n  {hex}  \n");
        assert_eq!(keys(&text), Ok(vec![Key([7; 32]), Key([10; 32])]));
    }

    #[test]
    fn a_key_is_the_same_however_its_file_was_saved() {
        let key = STANDARD.encode([7; 32]);
        let windows = format!("\u{feff}{key}\r\n");
        for bytes in [
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.into_bytes(),
            format!("# old Mac\r\"{key}\" # new\r").into_bytes(),
            [b"# cl\xe9\n", key.as_bytes()].concat(),
        ] {
            assert_eq!(keys(&bytes), Ok(vec![Key([7; 32])]), "{bytes:?}");
        }
    }

    #[test]
    fn a_mistake_is_named_without_the_key() {
        let short = STANDARD.encode([7; 31]);
        for (text, part) in [
            (String::new(), "no keys"),
            (format!("# a\n{short}"), "line 2"),
            ("zz".repeat(32), "line 1"),
            (format!("{}\n", "0a".repeat(32)).repeat(9), "more than 8"),
        ] {
            let error = keys(&text).expect_err("a mistake");
            assert!(error.contains(part) && !error.contains(&short), "{error}");
        }
        assert!(read_cluster_keys(Path::new("/no/such/file")).is_err());
    }
}
