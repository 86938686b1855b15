//! The tests with real nodes, in one program, since each program links the whole server.

#![cfg(test)]

mod api;
mod cluster;
mod faults;
mod groups;
mod kafka;
mod operate;
mod repository;
mod security;
mod tables;
mod tiering;
mod transactions;
mod typed;
mod web;
