//! One value of each type, so that a log can carry the states of features without naming them.

use std::{any::Any, sync::OnceLock};

/// A list that only grows, so a lookup takes no lock. It has as many links as the log has features in use.
#[derive(Default)]
pub(super) struct States(OnceLock<(Box<dyn Any + Send + Sync>, Box<Self>)>);

impl States {
    pub(super) fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        let (first, rest) = self.0.get_or_init(|| (Box::<T>::default(), Box::default()));
        first.downcast_ref().unwrap_or_else(|| rest.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_keeps_its_own_value() {
        let states = States::default();
        states.get::<OnceLock<u8>>().set(1).unwrap();
        states.get::<OnceLock<i8>>().set(2).unwrap();
        assert_eq!(states.get::<OnceLock<u8>>().get(), Some(&1));
        assert_eq!(states.get::<OnceLock<i8>>().get(), Some(&2));
    }
}
