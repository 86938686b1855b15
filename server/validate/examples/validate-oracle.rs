//! Answers the requests of `tests/outside/oracles/protovalidate`, one line for each.
//!
//! The first line of the output is the descriptor set of our `validate.proto`, in hex. A request is `schema HEX` or `value HEX`. Its
//! answer is `ok`, or the rule, field and message of a refusal with tabs between them. `root HEX` names the message of later schemas, and
//! `now HEX` gives the time in milliseconds; both are text.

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
    let (mut validator, mut root, mut now_ms) = (None, "Root".to_owned(), 1000);
    for line in io::stdin().lines() {
        let line = line?;
        let (request, hex) = line.split_once(' ').ok_or("a request has two words")?;
        let bytes = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16));
        let bytes = bytes.collect::<Result<Vec<_>, _>>()?;
        let refusal = match request {
            "root" => {
                root = String::from_utf8(bytes)?;
                None
            }
            "now" => {
                now_ms = String::from_utf8(bytes)?.parse()?;
                None
            }
            "schema" => {
                let compiled = compile(&bytes, &root);
                validator = compiled.clone().ok();
                compiled.err()
            }
            _ => {
                let validator = validator.as_ref().ok_or("a value needs a schema")?;
                let options = Options {
                    now_ms,
                    ..Options::default()
                };
                let checked = validator.check(&bytes, &options);
                checked.err().map(|it| [it.rule, it.field, it.message])
            }
        };
        println!("{}", refusal.map_or("ok".to_owned(), |it| it.join("\t")));
    }
    Ok(())
}

fn compile(set: &[u8], root: &str) -> Result<Validator, [String; 3]> {
    let schema = Schema::load(set, root);
    let schema = schema.map_err(|it| ["load".to_owned(), root.to_owned(), it.to_string()])?;
    let refusal = match Validator::new(&schema) {
        Ok(validator) => match validator.unenforced().first() {
            Some(first) => first.clone(),
            None => return Ok(validator),
        },
        Err(error) => error,
    };
    Err([refusal.rule, refusal.place, refusal.message])
}
