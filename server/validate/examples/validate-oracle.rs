//! Answers the requests of `tests/oracles/protovalidate`, one line for each.
//!
//! The first line of the output is the descriptor set of our `validate.proto`, in hex. A request is `schema HEX` or `value HEX`. Its
//! answer is `ok`, or the rule, field and message of a refusal with tabs between them.

use std::{error::Error, io};

use kelda_schema::Schema;
use kelda_validate::{Options, VALIDATE_PROTO_PATH, Validator};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args()
        .nth(1)
        .ok_or("name the folder that has buf/validate")?;
    let mut compiler = protox::Compiler::new([folder])?;
    for byte in compiler
        .open_file(VALIDATE_PROTO_PATH)?
        .encode_file_descriptor_set()
    {
        print!("{byte:02x}");
    }
    println!();
    let mut validator = None;
    for line in io::stdin().lines() {
        let line = line?;
        let (request, hex) = line.split_once(' ').ok_or("a request has two words")?;
        let bytes = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16));
        let bytes = bytes.collect::<Result<Vec<_>, _>>()?;
        let refusal = if request == "schema" {
            let compiled = Validator::new(&Schema::load(&bytes, "Root")?);
            validator = compiled.clone().ok();
            compiled.err().map(|it| [it.rule, it.place, it.message])
        } else {
            let validator = validator.as_ref().ok_or("a value needs a schema")?;
            let options = Options {
                now_ms: 1000,
                ..Options::default()
            };
            validator
                .check(&bytes, &options)
                .err()
                .map(|it| [it.rule, it.field, it.message])
        };
        println!("{}", refusal.map_or("ok".to_owned(), |it| it.join("\t")));
    }
    Ok(())
}
