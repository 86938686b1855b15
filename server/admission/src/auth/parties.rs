//! Gives each principal its own turns, and its own share of the pools at each address.

use std::{
    collections::HashMap,
    hash::Hash,
    net::IpAddr,
    sync::{Arc, Mutex, Weak},
};

use kelda_types::{access::Principal, lock::Locked as _};

use crate::{Client, Held, client::Turns};

/// The principals that have a connection or a call.
#[derive(Default)]
pub(super) struct Parties {
    held: Shared<(Principal, Option<IpAddr>), Held>,
    turns: Shared<Principal, Turns>,
}

type Shared<K, V> = Mutex<HashMap<K, Weak<V>>>;

impl Parties {
    /// The client that a principal is on a connection.
    pub(super) fn client(&self, principal: &Principal, connection: &Client) -> Arc<Client> {
        let at_address = (principal.clone(), connection.site());
        let held = find(&self.held, at_address, Held::default);
        let turns = find(&self.turns, principal.clone(), Turns::of_principal);
        Arc::new(connection.for_principal(held, turns))
    }
}

fn find<K: Eq + Hash, V>(shared: &Shared<K, V>, key: K, make: impl FnOnce() -> V) -> Arc<V> {
    let mut shared = shared.locked();
    if let Some(found) = shared.get(&key).and_then(Weak::upgrade) {
        return found;
    }
    if shared.len() == shared.capacity() {
        shared.retain(|_, it| it.strong_count() > 0);
        let count = shared.len();
        shared.reserve(count);
    }
    let made = Arc::new(make());
    shared.insert(key, Arc::downgrade(&made));
    made
}

#[cfg(test)]
mod tests {
    use std::iter;

    use futures::FutureExt as _;

    use super::*;
    use crate::{Kind, Pool, TURNS_MAX};

    fn client(parties: &Parties, name: &str, connection: &Client) -> Arc<Client> {
        parties.client(&Principal::parse(name).unwrap(), connection)
    }

    fn connection(host: u8) -> Client {
        Client::new([10, 0, 0, host].into(), Arc::default())
    }

    #[test]
    fn tenants_behind_one_proxy_do_not_wait_for_each_other() {
        let (parties, proxy) = (Parties::default(), connection(1));
        let greedy = client(&parties, "greedy", &proxy);
        let turns = Vec::from_iter(iter::from_fn(|| greedy.turn().now_or_never()));
        assert_eq!(turns.len(), TURNS_MAX);
        let again = client(&parties, "greedy", &connection(1));
        assert!(again.turn().now_or_never().is_none());
        let other = client(&parties, "other", &proxy);
        assert!(other.turn().now_or_never().is_some());
    }

    #[test]
    fn a_tenant_gains_no_turn_for_schemas_by_a_further_address() {
        let parties = Parties::default();
        let [here, there] = [1, 2].map(|host| client(&parties, "greedy", &connection(host)));
        let _turn = here.schema_turn().now_or_never().unwrap();
        assert!(there.schema_turn().now_or_never().is_none());
    }

    #[test]
    fn a_tenant_leaves_the_reserve_of_a_pool_to_others_at_its_address() {
        let (parties, pool) = (Parties::default(), Pool::new(Kind::Calls, 1024));
        let take = |name| pool.take(&client(&parties, name, &connection(1)), 1).ok();
        let taken = Vec::from_iter(iter::from_fn(|| take("greedy")));
        assert_eq!(taken.len(), 1024 / 8 * 7);
        assert!(take("other").is_some());
    }

    #[test]
    fn the_calls_of_a_principal_keep_their_connection_busy() {
        let proxy = connection(1);
        let app = client(&Parties::default(), "app", &proxy);
        let _call = Pool::new(Kind::Calls, 1).take(&app, 1).unwrap();
        assert!(proxy.is_busy());
    }

    #[test]
    fn principals_that_have_gone_are_forgotten() {
        let parties = Parties::default();
        for number in 0..1000 {
            client(&parties, &format!("app{number}"), &connection(1));
        }
        assert!(parties.held.locked().len() + parties.turns.locked().len() < 100);
    }
}
