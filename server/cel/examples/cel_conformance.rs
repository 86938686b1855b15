//! Evaluates rules for `tests/outside/oracles/cel`: reads a request as JSON, and writes an answer for each case.

use std::error::Error;

use kelda_cel::{Compiler, Fuel, Input, RECORD_FUEL_MAX, This, Verdict};
use prost_reflect::DescriptorPool;
use serde_json::json;

#[derive(serde::Deserialize)]
struct Request {
    descriptors: Vec<u8>,
    cases: Vec<Case>,
}

#[derive(serde::Deserialize)]
struct Case {
    rule: String,
    message: String,
    bytes: Vec<u8>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let request: Request = serde_json::from_str(&std::io::read_to_string(std::io::stdin())?)?;
    let pool = DescriptorPool::decode(&request.descriptors[..])?;
    for case in request.cases {
        let message = pool
            .get_message_by_name(&case.message)
            .ok_or(case.message)?;
        let rule = Compiler::new(&[]).rule(&case.rule, This::Message(&message));
        let fuel = &mut Fuel::new(RECORD_FUEL_MAX);
        let answer = match rule.map(|rule| rule.check(Input::Bytes(&case.bytes), 0, fuel)) {
            Err(error) => json!({ "refused": error.message }),
            Ok(Err(error)) => json!({ "failed": error.to_string() }),
            Ok(Ok(Verdict::Message(text))) => json!({ "text": text }),
            Ok(Ok(verdict)) => return Err(format!("{}: {verdict:?}", case.rule).into()),
        };
        println!("{answer}");
    }
    Ok(())
}
