//! The checker of histories finds what it is there to find, and nothing else.

mod support;

#[path = "cluster/group_faults/checker/mod.rs"]
mod group_checker;

mod checker {
    mod dumps;
    mod groups;
    mod legal;
    mod model;
    mod mutations;
    mod places;
    mod planted;
    mod recording;
    mod script;
}
