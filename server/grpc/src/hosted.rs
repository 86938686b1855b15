//! Hands the connections of a port to a front end with another protocol, after the limit of connections and TLS.

use std::{pin::pin, sync::Arc};

use kelda_admission::{
    front_end::{FrontEnd, Link, Stream},
    stacks::ClientStack,
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{connections::Connection, serve::LEAVE_MAX, tls::Transport};

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Hosted {
    pub(super) front_end: Arc<dyn FrontEnd>,
    pub(super) stack: Arc<ClientStack>,
}

impl Hosted {
    pub(super) async fn serve(
        self,
        stream: Box<dyn Stream>,
        transport: Transport,
        connection: Arc<Connection>,
        stopping: &CancellationToken,
    ) {
        let leaving = stopping.child_token();
        let (noted_transport, noted) = (transport.clone(), Arc::clone(&connection));
        let link = Link {
            stack: self.stack,
            client: Arc::clone(&connection.client),
            certificate: transport.certificate(),
            lacks_tls: transport.lacks_tls(),
            leaving: leaving.clone(),
            note_request: Box::new(move || {
                noted.used();
                noted_transport.note_request(&noted);
            }),
        };
        let mut serving = self.front_end.serve(stream, link);
        let mut revoked = pin!(transport.revoked(&connection));
        tokio::select! {
            () = &mut serving => return,
            () = &mut revoked => return,
            () = connection.leave.notified() => leaving.cancel(),
        }
        // A request may have come at the same moment.
        let finishing = async {
            while timeout(LEAVE_MAX, &mut serving).await.is_err() && connection.client.is_busy() {}
        };
        tokio::select! {
            () = finishing => {}
            () = revoked => {}
        }
    }
}
