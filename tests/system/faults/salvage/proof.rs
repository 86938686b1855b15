//! Damage at random places of all files costs only the batches in the damaged page. One test spreads it over the pages, and the
//! other over the files, so that it hits a small one as often as a large one.
//!
//! `KELDA_TEST_DAMAGE_PLACES` sets the number of places, and `KELDA_TEST_DAMAGE_SEED` the seed of the first. The files differ
//! a little from run to run, so `KELDA_TEST_DAMAGE_KEEP` may name a directory that gets the undamaged files.

use std::{
    env, fmt,
    hash::{DefaultHasher, Hasher as _},
    path::{Path, PathBuf},
};

use futures::{StreamExt as _, stream};
use support::calls;

use super::{
    image::{Image, Page},
    site::{DAMAGED, SALVAGE, Site},
    workload::{self, Images, NAME_BYTES, Names},
};

/// One per cent of a short run is no case at all, and chance alone would fail it.
const MISSES_MAX_SHORT: usize = 2;
/// Cases with a seed that this divides run `salvage` even if the node has given everything back.
const ALWAYS_SALVAGED: u64 = 5;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Flip { bit: usize },
    ZeroPage,
    FailRead,
}

#[derive(Clone, Copy, PartialEq)]
enum Spread {
    Pages,
    Files,
}

#[derive(Clone, Copy)]
struct Case {
    seed: u64,
    is_killed: bool,
    fault: Fault,
    page: &'static Page,
    byte: usize,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn damage_at_random_places_costs_only_the_batches_there() {
    damage(Spread::Pages, 42).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn damage_at_random_places_of_each_file_in_turn_costs_only_the_batches_there() {
    let files = workload::images().await.killed.files();
    damage(Spread::Files, files.len() as u64).await;
}

async fn damage(spread: Spread, places: u64) {
    let number = |name| {
        env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().expect("a number"))
    };
    let places = number("KELDA_TEST_DAMAGE_PLACES").unwrap_or(places);
    let first = number("KELDA_TEST_DAMAGE_SEED").unwrap_or(0);
    let (images, tools) = (workload::images().await, Site::empty());
    let kept = env::var_os("KELDA_TEST_DAMAGE_KEEP").map(PathBuf::from);
    if let Some(kept) = kept.filter(|_| spread == Spread::Pages) {
        images.killed.write(&kept.join("killed"));
        images.stopped.write(&kept.join("stopped"));
    }
    let library = calls::library(&tools.path(""));
    let cases = stream::iter(first..first + places).map(|seed| {
        let (case, library) = (Case::new(seed, spread, images), library.clone());
        let running = tokio::spawn(async move { case.run(images, &library).await });
        async move { (case, running.await) }
    });
    let (mut by_node, mut by_salvage, mut misses, mut wrong) = (0, 0, 0, 0);
    let mut cases = cases.buffer_unordered(2);
    while let Some((case, outcome)) = cases.next().await {
        let (count, remark) = match outcome {
            Ok(Ok(None)) => (&mut by_node, None),
            Ok(Ok(Some(why))) => (&mut by_salvage, Some(format!("needed salvage: {why:.300}"))),
            Ok(Err(why)) => (&mut misses, Some(format!("MISSED: {why}"))),
            Err(panic) => (&mut wrong, Some(format!("WRONG: {panic}"))),
        };
        *count += 1;
        remark.inspect(|remark| println!("{case}: {remark}"));
    }
    println!(
        "{places} places: {by_node} by the node, {by_salvage} by salvage, {misses} missed, {wrong} wrong"
    );
    assert_eq!(wrong, 0);
    assert!(misses <= MISSES_MAX_SHORT.max(places as usize / 100));
    assert!(
        by_node >= by_salvage || places < 20,
        "the node must survive most damage by itself"
    );
}

/// The used pages of the file whose turn it is, or its first byte if it has none.
fn pages_of_file(image: &'static Image, seed: u64) -> Vec<&'static Page> {
    let files = image.files();
    let file = files[seed as usize % files.len()];
    let mut pages: Vec<_> = image.pages.iter().filter(|it| it.file == *file).collect();
    if pages.is_empty() {
        pages.push(Box::leak(Box::new(Page {
            file: file.clone(),
            at: 0,
            bytes: vec![0],
        })));
    }
    pages
}

impl Case {
    fn new(seed: u64, spread: Spread, images: &'static Images) -> Self {
        let mut hasher = DefaultHasher::new();
        let mut below = |limit: usize| {
            hasher.write_u64(seed);
            hasher.finish() as usize % limit
        };
        let round = match spread {
            Spread::Pages => seed,
            Spread::Files => seed / images.killed.files().len() as u64,
        };
        let is_killed = round.is_multiple_of(2);
        let image = if is_killed {
            &images.killed
        } else {
            &images.stopped
        };
        // Most pages are payload. Two of three cases prefer the others: by file, or among the pages that are not full.
        let mut pages: Vec<_> = image.pages.iter().collect();
        let files: Vec<_> = image
            .pages
            .chunk_by(|one, next| one.file == next.file)
            .collect();
        match below(3) {
            _ if spread == Spread::Files => pages = pages_of_file(image, seed),
            0 => pages = files[below(files.len())].iter().collect(),
            1 => pages.retain(|it| it.bytes.contains(&0)),
            _ => {}
        }
        let page = pages[below(pages.len())];
        let last_used = page.bytes.iter().rposition(|it| *it != 0);
        let last_used = last_used.unwrap_or_default();
        let faults = [
            Fault::Flip { bit: below(8) },
            Fault::ZeroPage,
            Fault::FailRead,
        ];
        Self {
            seed,
            is_killed,
            fault: match spread {
                Spread::Pages => faults[seed as usize % 3],
                Spread::Files => faults[below(3)],
            },
            page,
            byte: below(last_used + 1),
        }
    }

    /// Returns why the node was not enough, if it was not. Fails if `salvage` was not either.
    async fn run(self, images: &Images, library: &Path) -> Result<Option<String>, String> {
        let mut site = Site::with(if self.is_killed {
            &images.killed
        } else {
            &images.stopped
        });
        let data = site.path("data");
        match self.fault {
            Fault::Flip { bit } => self.page.flip(&data, self.byte, bit),
            Fault::ZeroPage => self.page.zero(&data),
            Fault::FailRead => site.environment.extend([
                ("LD_PRELOAD", library.into()),
                ("UNREADABLE_FILE", data.join(&self.page.file).into()),
                (
                    "UNREADABLE",
                    (self.page.at + self.byte as u64).to_string().into(),
                ),
            ]),
        }
        let early = self
            .seed
            .is_multiple_of(ALWAYS_SALVAGED)
            .then(|| site.try_run(SALVAGE));
        let of_node = self.judge(&site, "data").await.err();
        let kind = self.page.file.extension().unwrap_or_default();
        let is_small = kind != "redb" && kind != "wal";
        assert!(!is_small || of_node.is_none(), "{of_node:?}");
        if of_node.is_none() && early.is_none() {
            return Ok(None);
        }
        let ran = early.unwrap_or_else(|| site.try_run(SALVAGE));
        if !matches!(ran.code, Some(0 | DAMAGED)) {
            return Err(format!("{ran:?}"));
        }
        let missing = self.judge(&site, "saved").await?;
        assert!(
            missing.is_empty() || ran.code == Some(DAMAGED),
            "salvage hides the loss of {missing:?}"
        );
        Ok(of_node)
    }

    /// Returns what a node on this directory lacks. Fails if that is more than was damaged.
    async fn judge(&self, site: &Site, directory: &str) -> Result<Names, String> {
        let started = site.serve(directory).await;
        let node = started.map_err(|log| format!("no start: {:?}", log.lines().last()))?;
        let missing = workload::missing(&node)
            .await
            .map_err(|it| it.to_string())?;
        let undamaged: Vec<_> = missing.iter().filter(|it| !self.damages(it)).collect();
        match undamaged.len() {
            0 => Ok(missing),
            count => Err(format!("{count} undamaged are missing: {undamaged:?}")),
        }
    }

    /// Only volumes lack redundancy. A flip within a value damages its batch alone.
    fn damages(&self, name: &str) -> bool {
        let around = self
            .page
            .bytes
            .get(self.byte.saturating_sub(NAME_BYTES)..self.byte + NAME_BYTES);
        let value = around.and_then(|it| str::from_utf8(it).ok());
        let value =
            value.filter(|it| it.contains("><b") && it.get(..NAME_BYTES) == it.get(NAME_BYTES..));
        self.page.is_in_volume()
            && match (self.fault, value) {
                (Fault::Flip { .. }, Some(value)) => value.contains(name),
                _ => self.page.find(name.as_bytes()).is_some(),
            }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            fault,
            page,
            byte,
            ..
        } = self;
        let end = if self.is_killed { "killed" } else { "stopped" };
        write!(
            f,
            "seed {seed}, {end}, {fault:?} in {} at {}+{byte}",
            page.file.display(),
            page.at
        )
    }
}
