//! The client against a broker in memory whose faults are scripted.

mod choice;
mod consumer;
mod input;
mod manners;
mod producer;
mod support;
