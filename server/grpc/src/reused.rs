//! Lets threads share a service without cloning it for each request. A clone of the client stack changes twenty reference
//! counts, which all threads contend for.

use std::sync::Mutex;

use tower::Service;

/// A copy is in use only while a call begins, so a few are enough for many threads.
const COPIES: usize = 8;

/// See the module. The service must always be ready.
pub(super) struct Reused<S> {
    original: S,
    copies: Vec<Mutex<S>>,
}

impl<S: Clone> Reused<S> {
    pub(super) fn new(original: S) -> Self {
        let copies = (0..COPIES).map(|_| Mutex::new(original.clone())).collect();
        Self { original, copies }
    }

    /// Begins a call, and never waits for another thread.
    pub(super) fn call<R>(&self, request: R) -> S::Future
    where
        S: Service<R>,
    {
        match self.copies.iter().find_map(|copy| copy.try_lock().ok()) {
            Some(mut copy) => copy.call(request),
            None => self.original.clone().call(request),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use kelda_types::lock::Locked as _;

    use super::*;

    #[test]
    fn a_service_is_cloned_only_while_all_its_copies_are_in_use() {
        let mut calls = 0;
        let reused = Reused::new(tower::service_fn(move |()| {
            calls += 1;
            ready(Ok::<u32, ()>(calls))
        }));
        let twice = || [(); 2].map(|()| reused.call(()).into_inner().unwrap());
        let mut in_use = Vec::new();
        for copy in &reused.copies {
            assert_eq!(twice(), [1, 2]);
            in_use.push(copy.locked());
        }
        assert_eq!(twice(), [1, 1]);
    }
}
