//! Kelda's side of `tests/outside/oracles/buf`: `breaking OLD_IMAGE NEW_IMAGE`.
//!
//! Each line of the input names an old and a new root. Each line of the output has their breaches as JSON.

use std::collections::HashMap;
use std::error::Error;
use std::{env, fs, io};

use kelda_schema::wire::{self, Value};
use kelda_schema::{Schema, evolution};

type Cases = HashMap<String, Vec<u8>>;

fn main() -> Result<(), Box<dyn Error>> {
    let (old, new) = (cases(1)?, cases(2)?);
    for line in io::stdin().lines() {
        let line = line?;
        let (before, after) = line.split_once(' ').ok_or("a line needs two names")?;
        let breaches = evolution::check(&load(&old, before)?, &load(&new, after)?);
        println!("{}", serde_json::to_string(&breaches)?);
    }
    Ok(())
}

/// Splits an image by the first part of its packages, so that no case reads the files of all others.
fn cases(argument: usize) -> Result<Cases, Box<dyn Error>> {
    let image = fs::read(env::args().nth(argument).ok_or("give two images")?)?;
    let mut cases = Cases::new();
    for field in wire::fields(&image) {
        if let Value::Bytes(file) = field?.value
            && let Some(package) = wire::fields(file).flatten().find(|field| field.number == 2)
            && let Value::Bytes(package) = package.value
        {
            let set = cases
                .entry(case(str::from_utf8(package)?).to_owned())
                .or_default();
            wire::put(set, 1, Value::Bytes(file));
        }
    }
    Ok(cases)
}

fn load(cases: &Cases, root: &str) -> Result<Schema, Box<dyn Error>> {
    Ok(Schema::load(cases.get(case(root)).ok_or(root)?, root)?)
}

fn case(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}
