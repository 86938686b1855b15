//! Resolves variables, fields, types and the values of enums.

use cel::common::ast::{Expr, IdedExpr, SelectExpr};
use prost_reflect::{EnumDescriptor, MessageDescriptor};

use super::{Checked, Checker, Type, Typed, descriptors};
use crate::data::{Constant, Value};
use crate::error::{Cause, CompileError, Place};
use crate::evaluate::Operation;
use crate::fit::Use;
use crate::functions::operators;
use crate::hints;

const TYPE_NAMES: [&str; 12] = [
    "bool",
    "bytes",
    "double",
    "int",
    "list",
    "map",
    "null_type",
    "string",
    "type",
    "uint",
    "google.protobuf.Duration",
    "google.protobuf.Timestamp",
];
/// Bounds on the search for a similar name, which is quadratic in the length.
const SUGGESTION_BYTES_MAX: usize = 64;
const SUGGESTION_CANDIDATES_MAX: usize = 1000;

impl Checker<'_> {
    pub(super) fn identifier(&self, place: Place, name: &str) -> Checked {
        if let Some((operation, ty)) = self.variable(name) {
            return Ok(Typed::new(place, operation, Vec::new(), ty.clone()));
        }
        if let Some(parameter) = self.parameter(place, name) {
            return Ok(parameter);
        }
        type_name(place, name).ok_or_else(|| {
            let subject = self.environment.subject_name;
            let mut known = vec![subject];
            known.extend(self.environment.variables.iter().map(|variable| variable.0));
            known.extend(
                self.environment
                    .predefined
                    .iter()
                    .flat_map(|_| ["rule", "rules"]),
            );
            known.extend(self.locals.iter().map(|local| local.0.as_str()));
            let hint = match &self.environment.subject.1 {
                Type::Message(message) if message.get_field_by_name(name).is_some() => {
                    format!("did you mean '{subject}.{name}'?")
                }
                _ if name.len() > 1 && !name.contains(char::is_lowercase) => {
                    "put text and the names of enum values in quotes".to_owned()
                }
                _ => format!("the variables are {}", known.join(", ")),
            };
            place.error(format!("unknown name '{name}'; {hint}"))
        })
    }

    pub(super) fn select(&mut self, tree: &IdedExpr, select: &SelectExpr) -> Checked {
        // `has` gives the selection a new id, the next after that of its field.
        let place = self.source.place(tree.id - u64::from(select.test));
        if let Some(name) = self.qualified_name(tree)
            && let Some(constant) = self.named_constant(place, &name)?
        {
            return Ok(constant);
        }
        let operand = self.check(&select.operand)?;
        let mut member = self.member(place, operand, select)?;
        // So `has(value.a.b)` needs no guard for `value.a`.
        if select.test && self.environment.is_filter {
            member.wrap(Operation::IfMissing(Value::Bool(false)), Type::Bool);
        }
        Ok(member)
    }

    fn member(&mut self, place: Place, operand: Typed, select: &SelectExpr) -> Checked {
        let ty = match operand.ty.clone() {
            Type::Message(message) => return self.field(place, operand, &message, select),
            Type::Map(key, value) if key.compares_with(&Type::String) => Type::clone(&value),
            Type::Dyn => Type::Dyn,
            other => {
                let hint = hints::word(&select.field).unwrap_or_default();
                return Err(place.error(format!("{other} has no field '{}'{hint}", select.field)));
            }
        };
        let key = Typed::constant(
            place,
            Constant::String(select.field.as_str().into()),
            Type::String,
        );
        let operands = vec![operand, key];
        Ok(if !select.test {
            Typed::new(place, Operation::Index, operands, ty)
        } else if self.environment.is_filter && ty == Type::Dyn {
            // Many writers of JSON give an unset field as null.
            let member = Typed::new(place, Operation::Index, operands, ty);
            let operands = vec![member, Typed::plain(place, Value::Null, Type::Null)];
            Typed::new(
                place,
                Operation::Call(operators::unequal),
                operands,
                Type::Bool,
            )
        } else {
            Typed::new(place, Operation::Call(operators::has), operands, Type::Bool)
        })
    }

    fn field(
        &mut self,
        place: Place,
        operand: Typed,
        message: &MessageDescriptor,
        select: &SelectExpr,
    ) -> Checked {
        let name = &select.field;
        if message.full_name() == "google.protobuf.Any" {
            return Err(place.error("the content of a google.protobuf.Any is not supported"));
        }
        // Users see the JSON names of the records that they want to filter.
        let by_json_name = || {
            message
                .get_field_by_json_name(name)
                .filter(|_| self.environment.is_filter)
        };
        let Some(descriptor) = message.get_field_by_name(name).or_else(by_json_name) else {
            // `dyn` asks for the error to wait until the field is read.
            if matches!(&select.operand.expr, Expr::Call(call) if call.func_name == "dyn") {
                let fail = Operation::Call(|_, _| Err(Cause::NoSuchField));
                return Ok(Typed::new(place, fail, Vec::new(), Type::Dyn));
            }
            if message.oneofs().any(|oneof| oneof.name() == name) {
                return Err(place.error(format!("'{name}' is a oneof; name one of its fields")));
            }
            let hint = suggestion(
                name,
                message
                    .descriptor_proto()
                    .field
                    .iter()
                    .map(|field| field.name()),
            );
            return Err(place.error(format!("{} has no field '{name}'{hint}", operand.ty)));
        };
        let (field, ty) = descriptors::field(&descriptor);
        self.spend(place, field.size())?;
        if let Some(uses) = &mut self.compiler.uses {
            uses.push(match select.test {
                true => Use::Presence(descriptor),
                false => Use::Value(descriptor),
            });
        }
        let (operation, ty) = if select.test {
            (Operation::Has(field.into()), Type::Bool)
        } else {
            (Operation::Select(field.into()), ty)
        };
        Ok(Typed::new(place, operation, vec![operand], ty))
    }

    fn variable(&self, name: &str) -> Option<(Operation, &Type)> {
        if let Some((distance, local)) = self
            .locals
            .iter()
            .rev()
            .enumerate()
            .find(|(_, local)| local.0 == name)
        {
            return Some((Operation::Local(distance), &local.1));
        }
        if name == self.environment.subject_name {
            let (reader, ty) = &self.environment.subject;
            return Some((Operation::Subject(reader.clone()), ty));
        }
        let variables = self.environment.variables;
        let index = variables.iter().position(|variable| variable.0 == name)?;
        Some((Operation::Variable(index), &variables[index].1))
    }

    /// The text of `a.b.c`, unless `a` is a variable.
    fn qualified_name(&self, tree: &IdedExpr) -> Option<String> {
        match &tree.expr {
            Expr::Ident(name) if self.variable(name).is_none() => Some(name.clone()),
            Expr::Select(select) if !select.test => {
                Some(self.qualified_name(&select.operand)? + "." + &select.field)
            }
            _ => None,
        }
    }

    fn named_constant(&mut self, place: Place, name: &str) -> Result<Option<Typed>, CompileError> {
        if let (Some(container), Some((path, value))) =
            (self.environment.container, name.rsplit_once('.'))
        {
            let innermost = if path.starts_with('.') {
                ""
            } else {
                container.full_name()
            };
            let outer = innermost
                .rmatch_indices('.')
                .map(|(end, _)| &innermost[..end]);
            for scope in [innermost].into_iter().chain(outer).chain([""]) {
                self.spend(place, scope.len() + path.len())?;
                let full_name = format!("{scope}.{path}");
                if let Some(found) = container
                    .parent_pool()
                    .get_enum_by_name(full_name.trim_start_matches('.'))
                {
                    return Ok(Some(Typed::constant(
                        place,
                        enum_value(place, &found, value)?,
                        Type::Enum(found),
                    )));
                }
            }
        }
        Ok(type_name(place, name))
    }
}

pub(super) fn enum_value(
    place: Place,
    descriptor: &EnumDescriptor,
    name: &str,
) -> Result<Constant, CompileError> {
    let Some(value) = descriptor.get_value_by_name(name) else {
        let hint = suggestion(
            name,
            descriptor
                .enum_descriptor_proto()
                .value
                .iter()
                .map(|value| value.name()),
        );
        return Err(place.error(format!(
            "{} has no value '{name}'{hint}",
            descriptor.full_name()
        )));
    };
    Ok(Constant::Plain(Value::Int(value.number().into())))
}

/// The end of a message that proposes the nearest known name, if one is near.
pub(super) fn suggestion<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> String {
    let name = name.to_ascii_lowercase();
    let short = |known: &&str| known.len().max(name.len()) <= SUGGESTION_BYTES_MAX;
    let near = known
        .take(SUGGESTION_CANDIDATES_MAX)
        .filter(short)
        .filter_map(|known| {
            let lower = known.to_ascii_lowercase();
            let edits = edit_distance(name.as_bytes(), lower.as_bytes());
            (edits <= name.len().div_ceil(3) || lower.split('_').any(|word| word == name))
                .then_some((edits, known))
        });
    near.min().map_or_else(String::new, |(_, known)| {
        format!("; did you mean '{known}'?")
    })
}

fn edit_distance(left: &[u8], right: &[u8]) -> usize {
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for left in left {
        let mut diagonal = row[0];
        row[0] += 1;
        for (index, right) in right.iter().enumerate() {
            let edits =
                (diagonal + usize::from(left != right)).min(row[index].min(row[index + 1]) + 1);
            diagonal = std::mem::replace(&mut row[index + 1], edits);
        }
    }
    row[right.len()]
}

fn type_name(place: Place, name: &str) -> Option<Typed> {
    let name = TYPE_NAMES.into_iter().find(|known| *known == name)?;
    Some(Typed::plain(place, Value::Type(name), Type::Meta))
}
