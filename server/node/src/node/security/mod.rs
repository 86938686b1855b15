//! Loads the secrets of a node, hands them to the parts that need them, and reloads them when their files change.

mod certificates;
mod watched;

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::Ordering::Relaxed,
        mpsc::{RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
};

use certificates::Certificates;
use futures::FutureExt as _;
use kelda_jwt::Verifier;
use kelda_tls::Acceptor;
use tokio::{runtime::Handle, task::JoinSet};
use watched::Watched;

use super::StartError;
use crate::{
    config::{
        Config, Error,
        secrets::{POLL_INTERVAL, SecretFile},
    },
    middleware::auth::Authenticator,
    rpc,
    telemetry::Metrics,
};

/// What a node reads before it takes its ports or touches its data.
pub(super) struct Secrets {
    /// For the ports of clients.
    pub(super) tls: Option<rpc::Tls>,
    certificates: Option<Certificates>,
    admin_hashes: Option<(SecretFile, Watched<String>)>,
    verifier: Option<Verifier>,
}

/// The parts that run. They end when this is dropped.
pub(super) struct Security {
    pub(super) authenticator: Option<Arc<Authenticator>>,
    pub(super) acceptor: Option<Acceptor>,
    _fetching: JoinSet<()>,
    _polling: SyncSender<Infallible>,
}

impl Secrets {
    pub(super) fn load(config: &Config) -> Result<Self, StartError> {
        let certificates = Certificates::load(config)?;
        let admin_hashes = config.admin_hashes_file().map(|file| {
            let read = file.clone();
            let read = move || read.read_optional().map(Option::unwrap_or_default);
            Watched::new("admin_hashes", read).map(|watched| (file, watched))
        });
        let mode = config.tls_mode().into();
        Ok(Self {
            tls: certificates
                .as_ref()
                .map(|it| rpc::Tls::for_clients(mode, it.acceptor.clone())),
            certificates,
            admin_hashes: admin_hashes.transpose()?,
            verifier: config
                .jwt(config.proxies()?)
                .as_ref()
                .map(Verifier::new)
                .transpose()?,
        })
    }

    pub(super) fn acceptor(&self) -> Option<Acceptor> {
        self.certificates.as_ref().map(|it| it.acceptor.clone())
    }

    /// Begins to poll the files, and to fetch the keys of issuers on `runtime`.
    pub(super) fn start(
        mut self,
        config: &Config,
        metrics: &Metrics,
        runtime: &Handle,
    ) -> Result<Security, StartError> {
        let authenticator = config
            .authenticator()
            .map(|it| Authenticator::new(it, self.verifier.clone(), metrics));
        if let Some((authenticator, acceptor)) = authenticator.as_ref().zip(self.acceptor()) {
            authenticator.follow_revocations(acceptor);
        }
        match (&authenticator, &self.admin_hashes) {
            (Some(authenticator), Some((file, watched))) if !watched.content().is_empty() => {
                set_admin_hashes(authenticator, file, watched.content())?;
            }
            (Some(_), _) => tracing::warn!(
                "there is no bootstrap administrator: a new cluster needs --admin-hash-file, or admin.sha256 in --secrets, for its first grant"
            ),
            (None, _) => {}
        }
        let mut fetching = JoinSet::new();
        if let Some(verifier) = self.verifier.take() {
            fetching.spawn_on(verifier.run().boxed(), runtime);
        }
        let (acceptor, (polling, ended)) = (self.acceptor(), sync_channel(0));
        if self.certificates.is_some() || self.admin_hashes.is_some() {
            self.observe(metrics);
            let authenticator = authenticator.clone();
            // A thread of its own, since a mounted volume may hang.
            let polls = thread::Builder::new()
                .name("secrets".to_owned())
                .spawn(move || {
                    loop {
                        self.poll(authenticator.as_deref());
                        if ended.recv_timeout(POLL_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                            break;
                        }
                    }
                });
            polls.map_err(StartError::Thread)?;
        }
        Ok(Security {
            authenticator,
            acceptor,
            _fetching: fetching,
            _polling: polling,
        })
    }

    fn poll(&mut self, authenticator: Option<&Authenticator>) {
        if let Some(certificates) = &mut self.certificates {
            certificates.poll(|| authenticator.into_iter().for_each(Authenticator::recheck));
        }
        if let Some((authenticator, (file, watched))) =
            authenticator.zip(self.admin_hashes.as_mut())
        {
            watched.poll(|text| set_admin_hashes(authenticator, file, text));
        }
    }

    fn observe(&self, metrics: &Metrics) {
        let mut files = Vec::from_iter(self.admin_hashes.as_ref().map(|(_, it)| it.health()));
        if let Some(certificates) = &self.certificates {
            certificates.observe(metrics.instruments());
            files.extend([
                certificates.own.health(),
                certificates.authorities.health(),
                certificates.revocations.health(),
            ]);
        }
        let help = "1 while a changed file cannot be loaded.";
        metrics
            .instruments()
            .observe_gauges("kelda.secret.reload_failing", help, move |series| {
                for (file, is_failing) in &files {
                    series.show(is_failing.load(Relaxed).into(), &[("file", file)]);
                }
            });
    }
}

fn set_admin_hashes(to: &Authenticator, file: &SecretFile, text: &str) -> Result<(), Error> {
    to.set_admin_hashes(text)
        .map_err(|error| file.mistake(error))
}
