//! Stops a node in order: by itself, or together with the rest of its cluster.

use std::time::Duration;

use futures::future::join_all;
use tokio::sync::Barrier;

use super::Node;

impl Node {
    /// Stops taking calls, lets those under way end for a while, and closes the storage. What was acknowledged is
    /// durable before this is called; nothing depends on its being called.
    pub async fn shutdown(self) {
        self.stop(None).await;
    }

    /// Stops the nodes of one process. Several are a whole cluster: they stop in step, so that none takes another for dead.
    pub async fn shutdown_all(nodes: Vec<Self>) {
        let together = (nodes.len() > 1).then(|| Barrier::new(nodes.len()));
        join_all(nodes.into_iter().map(|node| node.stop(together.as_ref()))).await;
    }

    async fn stop(mut self, together: Option<&Barrier>) {
        let others_stay = together.is_none();
        if others_stay {
            self.broker.hand_over().await;
            self.broker.flush_audit().await;
            self.broker.stop_taking_calls();
        }
        // Once it leads nothing more, so that nobody looks for leaders that it is about to hand over.
        let leaving = async {
            if others_stay {
                self.gossip.leave().await;
            }
        };
        let (finished, ()) = tokio::join!(self.server.shutdown(self.stop_timeout), leaving);
        if !finished {
            tracing::warn!("some calls did not finish within --stop-timeout and were cut off");
        }
        if let Some(together) = together {
            self.broker.flush_audit().await;
            // The last calls of the others need this node as a leader, and for their majorities.
            together.wait().await;
            self.broker.stop_taking_calls();
        } else {
            // It may have been given a lead meanwhile.
            self.broker.hand_over().await;
        }
        self.tasks.shutdown().await;
        drop(self.following);
        if let Some(together) = together {
            // It answers pulses until nobody watches them.
            together.wait().await;
        }
        self.broker.stop().await;
        if let Some(server) = self.peer_server {
            server.shutdown(Duration::ZERO).await;
        }
        if let Err(error) = self.storage.close().await {
            tracing::error!(%error, "storage did not close cleanly");
        }
        if let Some(export) = self.threads.export.take() {
            export.end().await;
        }
    }
}
