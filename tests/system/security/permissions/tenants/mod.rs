//! Two tenants share a node. The *owner* has topics whose names, fields, values and offsets carry markers. The *prober* makes
//! random calls of every method, route and page, while an administrator adds and removes its grants. It may read a marker only if
//! it has had a grant for it since the marker was made.
//!
//! In `crowding.rs` and `holds.rs`, one tenant tries to get into the way of the other instead.
//!
//! `KELDA_TEST_TENANTS_SEED` sets the seed, and `KELDA_TEST_TENANTS_STEPS` the number of steps. A seed fixes the choices, but not
//! the timing of the node.

mod crowding;
mod holds;
mod markers;
mod owner;
mod prober;
mod requests;
mod team;
pub(super) mod wire;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    env,
    net::SocketAddr,
};

use futures::{StreamExt as _, stream};
use support::{
    cluster::Ports,
    secure::{SecureChannel, SecureCluster},
};

use self::{
    markers::{Kind, Knowledge, Secret},
    owner::Owner,
    prober::Prober,
    requests::REQUESTS,
    wire::Contract,
};
use super::{
    calls::{grant, path, permission, succeed},
    table,
};

const STEPS: u64 = 4_800;
/// Then new tenants begin, since the prober learns more and more of the owner's markers.
const ROUND_STEPS: u64 = 400;
/// Most steps only wait for the node.
const ROUNDS_AT_ONCE: usize = 6;

/// The grants of a team, which the prober always has.
const OWN_GRANTS: [&str; 5] = [
    "manage topic <shop>.*",
    "produce topic <shop>.*",
    "consume topic <shop>.*",
    "manage group <shop>.*",
    "consume group <shop>.*",
];
/// The grants that come and go, with the chance of each in percent. Consume on `<both>.*.dlq` is not among them, because it is a
/// grant for the records of all topics of that consumer group.
const CHANGING_GRANTS: [(&str, u64); 15] = [
    ("consume topic <hr>.log", 50),
    ("consume topic <hr>.log", 50),
    ("consume topic <hr>.pay", 35),
    ("consume topic <hr>.p*", 30),
    ("describe topic <hr>.pay", 20),
    ("describe topic <hr>.log", 20),
    ("produce topic <hr>.pay", 20),
    ("manage topic <hr>.log", 15),
    ("describe group <both>.*", 70),
    ("consume group <both>.*", 70),
    ("manage group <both>.*", 70),
    ("produce topic <both>.*", 50),
    ("manage topic <both>.*", 50),
    ("describe cluster", 60),
    ("manage cluster", 50),
];

/// What all rounds share.
struct World {
    nodes: SecureCluster,
    admin: SecureChannel,
    legacy_address: SocketAddr,
    contract: Contract,
    legacy_contract: Contract,
    secrets: RefCell<BTreeMap<u64, Secret>>,
    findings: RefCell<Findings>,
}

#[derive(Default)]
struct Findings {
    /// The first leak of each sort.
    leaks: BTreeMap<String, String>,
    /// The requests that were made, and whether each has ever passed the checks of permissions.
    made: BTreeMap<&'static str, bool>,
    /// The kinds of markers that the prober has read with a grant.
    read: BTreeSet<Kind>,
}

/// One pair of tenants. Their names begin with the number of the round.
struct Round<'a> {
    world: &'a World,
    number: u64,
    step: u64,
    random: Random,
    knowledge: Knowledge,
}

/// The generator splitmix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % limit
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }
}

impl Round<'_> {
    /// Puts in the prefixes of the prober's names, of the owner's, and of the consumer groups that both use.
    fn named(&self, text: &str) -> String {
        let of_round = |text: String, name: &str| {
            text.replace(&format!("<{name}>"), &format!("r{}-{name}", self.number))
        };
        ["shop", "hr", "both"]
            .into_iter()
            .fold(text.to_owned(), of_round)
    }

    async fn token(&self, tenant: &str, grants: &[&str]) -> String {
        let permissions = grants.iter().map(|it| permission(&self.named(it)));
        let name = self.named(tenant);
        self.world.nodes.token(&name, permissions.collect()).await
    }

    async fn change_a_grant(&mut self) {
        let (words, percent) = self.random.pick(&CHANGING_GRANTS);
        let (words, is_added) = (self.named(words), self.random.below(100) < percent);
        let (admin, grants) = (&self.world.admin, grant(&self.named("<shop>"), &words));
        self.set_grant(permission(&words), is_added);
        if is_added {
            let request = message!(AddGrantsRequest, grants: grants);
            succeed(admin, "Auth/AddGrants", request).await;
        } else {
            let request = message!(RemoveGrantsRequest, grants: grants);
            succeed(admin, "Auth/RemoveGrants", request).await;
        }
    }

    async fn run(mut self, steps: u64) {
        let mut owner = Box::pin(Owner::start(&mut self)).await;
        let mut prober = Box::pin(Prober::start(&self, owner.closed_topic_id())).await;
        for step in 0..steps {
            self.step = step;
            match self.random.below(100) {
                0..14 => Box::pin(self.change_a_grant()).await,
                14..32 => Box::pin(owner.act(&mut self)).await,
                _ => Box::pin(prober.act(&mut self)).await,
            }
            prober.read_streams(&self);
        }
    }
}

/// Only administrators and backups may make these calls, and those see everything.
fn is_never_granted(method: &str) -> bool {
    let is_about_caller = ["Auth/WhoAmI", "Auth/CheckPermission"].contains(&method);
    let is_of_backups =
        ["Backup/TakeCut", "Backup/HoldCut", "Backup/ExportGroup"].contains(&method);
    (method.starts_with("Auth/") && !is_about_caller) || is_of_backups
}

#[test]
fn the_prober_has_a_request_for_every_method_route_and_page() {
    let mut served: BTreeSet<_> = Contract::present().paths().collect();
    let pages = table::rows().into_iter().filter(|it| it.request.is_none());
    served.extend(pages.map(|it| format!("GET {}", it.path)));
    let routes = kelda_rest::openapi();
    for (route, operations) in routes["paths"].as_object().unwrap() {
        let verbs = operations.as_object().unwrap().keys();
        served.extend(verbs.map(|it| format!("{} {route}", it.to_uppercase())));
    }
    let listed = REQUESTS.iter().map(|it| match it.is_http() {
        true => it.name.to_owned(),
        false => path(it.name),
    });
    let listed: BTreeSet<_> = listed.collect();
    let different: Vec<_> = served.symmetric_difference(&listed).collect();
    assert!(
        different.is_empty(),
        "served or in requests.rs, but not both: {different:?}"
    );
}

#[tokio::test]
async fn no_marker_of_a_tenant_reaches_another_without_a_grant() {
    let setting = |name| env::var(name).ok().map(|it| it.parse::<u64>().expect(name));
    let seed = setting("KELDA_TEST_TENANTS_SEED").unwrap_or(0);
    let steps = setting("KELDA_TEST_TENANTS_STEPS").unwrap_or(STEPS);
    let legacy = Ports::client();
    let arguments = ["--legacy-port", &legacy.client.to_string()];
    let nodes = Box::pin(SecureCluster::start_with(1, &arguments)).await;
    let world = World {
        admin: nodes.admin(0),
        legacy_address: (nodes.cluster[0].address().ip(), legacy.client).into(),
        nodes,
        contract: Contract::present(),
        legacy_contract: Contract::legacy(),
        secrets: RefCell::default(),
        findings: RefCell::default(),
    };
    let mut seeds = Random(seed);
    let rounds = stream::iter(0..steps.div_ceil(ROUND_STEPS));
    let rounds = rounds.for_each_concurrent(ROUNDS_AT_ONCE, |number| {
        let round = Round {
            world: &world,
            number,
            step: 0,
            random: Random(seeds.below(u64::MAX)),
            knowledge: Knowledge::default(),
        };
        Box::pin(round.run(ROUND_STEPS.min(steps - number * ROUND_STEPS)))
    });
    rounds.await;

    let findings = world.findings.take();
    let leaks = findings.leaks.iter();
    let leaks: Vec<_> = leaks.map(|(sort, it)| format!("{sort}\n{it}")).collect();
    assert!(leaks.is_empty(), "seed {seed}:\n{}", leaks.join("\n"));
    if steps >= STEPS {
        let (made, names) = (&findings.made, REQUESTS.iter().map(|it| it.name));
        assert!(names.clone().all(|it| made.contains_key(it)), "{made:?}");
        // A rare request that needs two grants may never meet both.
        let refused = Vec::from_iter(names.filter(|it| !made[it] && !is_never_granted(it)));
        assert!(refused.len() < REQUESTS.len() / 10, "{refused:?}");
        let readable = [Kind::Name, Kind::Schema, Kind::Position, Kind::Value];
        assert_eq!(findings.read, readable.into());
    }
}
