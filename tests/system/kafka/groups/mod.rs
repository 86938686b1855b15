//! Consumer groups. The machine's own tests cover the timers and the limits.

mod member;
mod offsets;
mod rounds;
mod shared;
