//! The work that no caller waits for: checkpoints, seals, reclaiming space and freeing memory.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kelda_types::lock::Locked as _;
// Stands still where a simulation stops it.
use tokio::time::Instant;

use super::Writer;
use crate::Error;
use crate::backend::{Engine, Urgency};
use crate::queue::Lane;

impl Writer {
    /// Time until a lane has such work. The small lane has it only after its commits.
    pub(crate) fn upkeep_in(&self, lane: Lane) -> Option<Duration> {
        match lane {
            Lane::Small => None,
            Lane::Bulk => {
                let idle = self.idle.locked().wait();
                self.reclaims_in().into_iter().chain(idle).min()
            }
        }
    }

    /// Time until the next step of reclaiming space, if one is needed.
    fn reclaims_in(&self) -> Option<Duration> {
        let reclaims = self.shared.backend.reclaims();
        reclaims.then(|| self.pace.locked().wait())
    }

    /// Frees memory before a transaction, if somebody has asked for that.
    pub(crate) fn prepare(&self, lane: Lane) -> Result<(), Error> {
        let is_asked = match lane {
            Lane::Small => &self.shared.drops_caches,
            Lane::Bulk => &self.frees_pages,
        };
        if !is_asked.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        if lane == Lane::Small {
            self.recency.locked().evict(&self.shared, 0);
            self.shared
                .queue
                .blocked_by(|| self.retry_with_engine(Engine::drop_caches))?;
            // The allocator keeps free pages for each thread.
            self.frees_pages.store(true, Ordering::Release);
            self.shared.queue.nudge();
        }
        kelda_sys::release_free_pages();
        Ok(())
    }

    /// Does what is due after a transaction, or asks the bulk thread for it.
    pub(crate) fn follow_up(&self, lane: Lane) -> Result<(), Error> {
        match lane {
            Lane::Small => self.ask_for_upkeep(),
            Lane::Bulk => self.keep_up(),
        }
    }

    fn ask_for_upkeep(&self) -> Result<(), Error> {
        let (queue, urgency) = (&self.shared.queue, self.committer.urgency());
        match urgency {
            Urgency::None | Urgency::Due => {}
            Urgency::Pressing => queue.hurry(),
            Urgency::Blocking => queue.blocked_by(|| self.tidy())?,
        }
        let commit_sequence = self.shared.backend.commit_sequence();
        let is_first = self.idle.locked().note(commit_sequence, Instant::now());
        if is_first || urgency != Urgency::None {
            queue.nudge();
        }
        Ok(())
    }

    fn tidy(&self) -> Result<(), Error> {
        self.retry_with_engine(|it| it.tidy(&|| self.shared.queue.pacer()))
    }

    fn keep_up(&self) -> Result<(), Error> {
        self.tidy()?;
        if self.reclaims_in() == Some(Duration::ZERO) {
            let parts = self.pace.locked().parts(self.shared.config.cache_bytes);
            for bytes in parts.take_while(|_| self.shared.backend.reclaims()) {
                self.with_engine(|it| it.reclaim(bytes))?;
            }
            self.pace.locked().stepped(self.shared.backend.reclaims());
        }
        let (checkpoint, suspects) =
            self.with_engine(|it| Ok((it.last_checkpoint(), it.take_suspects())))?;
        let commit_sequence = self.shared.backend.commit_sequence();
        let is_due = self
            .idle
            .locked()
            .is_due(commit_sequence, checkpoint, Instant::now());
        if is_due {
            self.retry_with_engine(|it| it.checkpoint_early(&|| self.shared.queue.pacer()))?;
        }
        for (place, damage) in suspects {
            // A follower might not read these rows for a long time, and would count as a copy meanwhile.
            let group = self.shared.group(place.group());
            if group.place == place {
                group.note(&damage);
            }
        }
        Ok(())
    }
}
