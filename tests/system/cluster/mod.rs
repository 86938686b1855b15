//! Several nodes as processes of their own: they form a cluster, any of them takes any call, and whatever happens to
//! them loses nothing.

mod ask;
pub(crate) mod backup;
mod balance;
mod bootstrap;
mod catching_up;
mod clients;
mod clocks;
mod creating;
mod daily;
mod damage;
mod elsewhere;
mod floods;
mod forming;
mod gone_back;
mod gossip;
mod group_survival;
mod handing_over;
mod joining;
mod minority;
mod moving;
mod out_of_touch;
mod partitions;
mod placement;
mod quiet;
mod quorum;
mod recreated;
mod refusals;
mod releases;
mod restarted_reads;
mod rolling;
mod room;
mod scrub;
mod sessions;
mod sole_replica;
mod strangers;
mod survival;
