//! Converts lines for `tests/outside/oracles/protojson`: `protojson encode|decode DESCRIPTOR_SET MESSAGE`. Bytes are base64, and an error
//! starts with `!`.

use std::{env, error::Error, fs, io};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_schema::{Schema, json};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(env::args());
    let [_, direction, set, message] = arguments.as_slice() else {
        return Err("usage: protojson encode|decode DESCRIPTOR_SET MESSAGE".into());
    };
    let schema = Schema::load(&fs::read(set)?, message)?;
    for line in io::stdin().lines() {
        let outcome = match direction.as_str() {
            "encode" => {
                json::encode(&schema, line?.as_bytes()).map(|it| BASE64_STANDARD.encode(it))
            }
            _ => json::decode(&schema, &BASE64_STANDARD.decode(line?)?),
        };
        println!("{}", outcome.unwrap_or_else(|error| format!("!{error}")));
    }
    Ok(())
}
