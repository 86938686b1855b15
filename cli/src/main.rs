//! `kelda`: the broker and its command line in one binary.

mod allocator;
mod arguments;
mod client;
mod commands;
mod failure;
mod files;
mod interrupt;
mod output;
mod page;
mod parse;
mod printable;
mod trace;

use std::process::ExitCode;

use crate::{arguments::Arguments, failure::Exit, output::write_stderr};

fn main() -> ExitCode {
    match Arguments::read().run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // The plan of a dry run is its result, and no error.
            if failure.exit() != Exit::Differs {
                write_stderr(&format!("error: {failure}"));
            }
            failure.exit_code()
        }
    }
}
