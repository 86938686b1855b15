//! Finds the function of a call, and checks the arguments that are literals.

use cel::common::ast::CallExpr;
use chrono::NaiveDateTime;

use super::names::suggestion;
use super::{Checked, Checker, Type, Typed};
use crate::error::{Cause, CompileError, Place};
use crate::evaluate::{Operation, Reader};
use crate::functions::{
    ARGUMENTS_MAX, BOOL, DATE, FUNCTIONS, INT, METHODS, OPTIONAL, STRING, Types, format, time,
};
use crate::{Extension, Parameter, hints};

impl Checker<'_> {
    pub(super) fn call(&mut self, place: Place, call: &CallExpr) -> Checked {
        let name = call.func_name.as_str();
        let is_operator = name
            .contains(|character: char| !character.is_alphanumeric() && !"_.".contains(character));
        // Before the arguments, which may use variables that an unknown macro would declare.
        if !is_operator {
            self.must_exist(place, name)?;
        }
        let mut arguments = Vec::new();
        for argument in call.target.as_deref().into_iter().chain(&call.args) {
            arguments.push(self.check(argument)?);
        }
        if is_operator {
            self.operator(place, name, arguments)
        } else {
            self.function(place, name, call.target.is_some(), arguments)
        }
    }

    fn must_exist(&self, place: Place, name: &str) -> Result<(), CompileError> {
        const MACROS: [&str; 7] = [
            "has",
            "all",
            "exists",
            "exists_one",
            "existsOne",
            "map",
            "filter",
        ];

        let built_in = FUNCTIONS.iter().chain(METHODS).map(|function| function.0);
        let known = built_in.chain(["matches"]).chain(
            self.compiler
                .extensions
                .iter()
                .map(|extension| extension.name),
        );
        if known.clone().any(|known| known == name) {
            return Ok(());
        }
        Err(place.error(match name {
            "has" => "write has(a.field)".to_owned(),
            _ if MACROS.contains(&name) => {
                format!("write list.{name}(x, expression), with one variable")
            }
            _ => format!(
                "the function '{name}' is not supported{}",
                hints::word(name)
                    .map_or_else(|| suggestion(name, known.chain(MACROS)), str::to_owned)
            ),
        }))
    }

    fn function(
        &mut self,
        place: Place,
        name: &str,
        is_method: bool,
        mut arguments: Vec<Typed>,
    ) -> Checked {
        if let Some(first) = arguments.first_mut()
            && matches!(first.node.operation, Operation::Subject(Reader::Json))
            && takes_text(name)
        {
            first.node.operation = Operation::Subject(Reader::Raw);
        }
        // Records are shown with the name, so `string(value.status) == "PAID"` looks right, and would match nothing.
        if let ("string", [only], true) = (name, &arguments[..], self.environment.is_filter)
            && matches!(only.ty, Type::Enum(_))
        {
            return Err(place.error(
                "an enum is a number; compare it with 'NAME' directly, or write string(int(x))",
            ));
        }
        // Only the checker knows the type of a message, so it keeps that.
        if let ("dyn", [only], false) = (name, &arguments[..], is_method)
            && only.ty.holds_message()
            && !self.environment.is_filter
        {
            self.compiler.has_dyn_message = true;
            return Ok(arguments.remove(0));
        }
        if name == "matches" && accepts(&[STRING, STRING], &arguments) {
            let argument = self.folded(arguments.remove(1));
            let at = argument.node.place;
            let text = argument
                .literal_text()
                .ok_or_else(|| at.error("the pattern must be a literal"))?;
            let pattern = self
                .compiler
                .pattern(text)
                .map_err(|error| at.error(error.to_string()))?;
            return Ok(Typed::new(
                place,
                Operation::Matches(pattern),
                arguments,
                Type::Bool,
            ));
        }
        let mut extensions = self.compiler.extensions.iter();
        if is_method
            && let Some(found) = extensions
                .find(|found| found.name == name && accepts(&parameters(found), &arguments))
        {
            return Ok(Typed::new(
                place,
                Operation::Extension(found),
                arguments,
                Type::Bool,
            ));
        }
        built_in(place, name, is_method, arguments)
    }
}

/// On a topic without a schema, these functions see `value` as it was sent, so that they work on any text.
fn takes_text(name: &str) -> bool {
    matches!(name, "bytes" | "string" | "matches")
        || METHODS
            .iter()
            .any(|method| method.0 == name && method.1[0] == STRING)
}

fn built_in(place: Place, name: &str, is_method: bool, arguments: Vec<Typed>) -> Checked {
    let table = if is_method { METHODS } else { FUNCTIONS };
    let needs_message =
        name != "size" && arguments.iter().any(|argument| argument.ty.holds_message());
    let found = table
        .iter()
        .find(|function| function.0 == name && accepts(function.1, &arguments));
    let Some(&(_, parameters, result, run)) = found.filter(|_| !needs_message) else {
        let mut types = arguments.iter().map(|argument| argument.ty.to_string());
        let receiver: String = types
            .by_ref()
            .take(is_method.into())
            .map(|ty| ty + ".")
            .collect();
        let rest = types.collect::<Vec<_>>().join(", ");
        return Err(place.error(format!("{receiver}{name}({rest}) is not defined")));
    };

    let ty = Type::of(result);
    let checked = &arguments[if parameters == DATE {
        arguments.len() - 1
    } else {
        0
    }];
    let refuse = |cause: Cause| checked.node.place.error(cause.to_string());
    match (name, checked.literal_text()) {
        ("timestamp", Some(text)) => {
            return Ok(Typed::plain(
                place,
                time::parse_timestamp(text).map_err(refuse)?,
                ty,
            ));
        }
        ("timestamp", None) if checked.ty == Type::Int => {
            if let Some(seconds) = checked.node.constant() {
                time::from_seconds(seconds).map_err(refuse)?;
            }
        }
        ("duration", Some(text)) => {
            return Ok(Typed::plain(
                place,
                time::parse_duration(text).map_err(refuse)?,
                ty,
            ));
        }
        ("format", None) => return Err(place.error("the format must be a literal")),
        ("format", Some(text)) => {
            let (count, list) = (format::arguments(text).map_err(refuse)?, &arguments[1].node);
            if matches!(list.operation, Operation::List) && list.operands.len() != count {
                return Err(list
                    .place
                    .error(format!("the format needs a list of {count}")));
            }
        }
        (_, Some(zone)) if parameters == DATE => {
            time::zone_offset(zone, NaiveDateTime::default()).map_err(refuse)?;
        }
        _ => {}
    }
    Ok(Typed::new(place, Operation::Call(run), arguments, ty))
}

fn accepts(parameters: &[Types], arguments: &[Typed]) -> bool {
    arguments.len() <= parameters.len().min(ARGUMENTS_MAX)
        && parameters.iter().enumerate().all(|(index, types)| {
            arguments
                .get(index)
                .map_or(types & OPTIONAL != 0, |argument| argument.ty.may_be(*types))
        })
}

fn parameters(extension: &Extension) -> Vec<Types> {
    let rest = extension
        .parameters
        .iter()
        .map(|parameter| match parameter {
            Parameter::Int => INT,
            Parameter::Bool => BOOL,
        });
    [STRING].into_iter().chain(rest).collect()
}
