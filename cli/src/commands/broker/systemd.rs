//! Tells systemd how far a node is, by the protocol of sd_notify(3).

use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
    time::Duration,
};

pub(super) const STARTING: &str = "STATUS=opening the storage and waiting for the cluster\n";
pub(super) const CATCHING_UP: &str = "STATUS=serving, and catching up with the other nodes\n";
pub(super) const READY: &str = "READY=1\nSTATUS=\n";
pub(super) const STOPPING: &str = "STOPPING=1\nSTATUS=\n";

/// The queue of systemd may be full for a moment while a machine boots.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a state, if a service manager asks for it. Blocks, so it is for the main thread, where no task runs.
pub(super) fn notify(state: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET").filter(|it| !it.is_empty()) else {
        return;
    };
    if let Err(error) = send(&socket, state) {
        tracing::warn!(target: super::run::LOG_TARGET, ?socket, %error, "cannot notify the service manager: check NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender
        .send_to_addr(state.as_bytes(), &address(socket)?)
        .map(drop)
}

fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}
