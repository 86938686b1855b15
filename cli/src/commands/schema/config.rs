//! Options for the validation of records, shared by `topic create` and `schema update`.

use clap::{Args, ValueEnum, builder::BoolishValueParser};
use kelda_proto::v1::{SchemaConfig, ValidationMode};

#[derive(Debug, Args)]
pub(crate) struct ValidationOptions {
    /// Treatment of a record that is no message of the type, or breaks a rule [first schema: enforce]
    #[arg(long, value_enum, value_name = "MODE")]
    validation: Option<Mode>,
    /// Accept fields that the schema neither has nor reserves; binary values keep them, JSON values lose them [first schema: false]
    ///
    /// A field in JSON has no number, so it cannot be stored. An unknown name of an enum value is stored as 2147483647, or left out
    /// if the enum is closed, as in proto2.
    #[arg(long, value_name = "true|false", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    allow_unknown_fields: Option<bool>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    /// Refuse it
    Enforce,
    /// Store it, and count it in `kelda topic describe`
    Count,
}

impl ValidationOptions {
    /// The settings that are given, if any.
    pub(crate) fn config(&self) -> Option<SchemaConfig> {
        let mode = match self.validation {
            None => ValidationMode::Unspecified,
            Some(Mode::Enforce) => ValidationMode::Enforce,
            Some(Mode::Count) => ValidationMode::Count,
        };
        let config = SchemaConfig {
            validation: mode.into(),
            allow_unknown_fields: self.allow_unknown_fields,
        };
        (config != SchemaConfig::default()).then_some(config)
    }
}
