//! The parameters that say how the messages of a Kafka topic are decoded.
use arrow::datatypes::TimeUnit;

use super::{
    Problem, Remote,
    rules::{self, Rule},
    schema_registry,
};
use crate::{
    runtime::error::Result,
    values::{convert::EpochUnit, parameters::EPOCH_UNIT},
};

pub const FORMAT: &str = "kafka_format";
pub const AVRO_SCHEMA: &str = "kafka_avro_schema";
pub const ON_BAD_MESSAGE: &str = "kafka_on_bad_message";

/// Which messages are accepted.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Each message's first byte tells.
    #[default]
    Auto,
    Json,
    Avro,
}

/// What becomes of a message that cannot be stored.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum OnBad {
    #[default]
    Stop,
    Keep,
    Skip,
}

impl OnBad {
    #[must_use]
    pub fn of(remote: &Remote) -> Self {
        match literal(remote, ON_BAD_MESSAGE).as_deref() {
            Some("keep") => Self::Keep,
            Some("skip") => Self::Skip,
            _ => Self::Stop,
        }
    }
}

/// The value of a parameter that takes no references.
fn literal(remote: &Remote, key: &str) -> Option<String> {
    remote.params.get(key)?.resolve_with(|_| None).ok()
}

/// The parameters, with their references resolved.
#[derive(Debug, Default, Clone)]
pub struct MessageOptions {
    pub format: Format,
    /// With it, each message is one Avro datum without a header.
    pub avro_schema: Option<String>,
    pub on_bad: OnBad,
    pub epochs: EpochUnit,
}

impl MessageOptions {
    /// # Errors
    /// A variable is not set.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        let format = match literal(remote, FORMAT).as_deref() {
            Some("json") => Format::Json,
            Some("avro") => Format::Avro,
            _ => Format::Auto,
        };
        let epochs = match literal(remote, EPOCH_UNIT).as_deref() {
            Some("seconds") => EpochUnit::Stated(TimeUnit::Second),
            Some("milliseconds") => EpochUnit::Stated(TimeUnit::Millisecond),
            Some("microseconds") => EpochUnit::Stated(TimeUnit::Microsecond),
            Some("nanoseconds") => EpochUnit::Stated(TimeUnit::Nanosecond),
            _ => EpochUnit::Auto,
        };
        Ok(Self { format, avro_schema: rules::text(remote, AVRO_SCHEMA)?, on_bad: OnBad::of(remote), epochs })
    }
}

fn rule(key: &str) -> Option<Rule> {
    match key {
        FORMAT => Some(Rule::OneOf(&["auto", "json", "avro"])),
        AVRO_SCHEMA => Some(Rule::Text),
        ON_BAD_MESSAGE => Some(Rule::OneOf(&["stop", "keep", "skip"])),
        EPOCH_UNIT => Some(Rule::OneOf(&["auto", "seconds", "milliseconds", "microseconds", "nanoseconds"])),
        _ => None,
    }
}

pub(super) fn is_key(key: &str) -> bool {
    rule(key).is_some()
}

pub(super) fn problems(remote: &Remote) -> Vec<Problem> {
    let mut problems = rules::checked(remote, None, |key, value| rule(key).map_or(Ok(()), |rule| rule.check(value)));
    let registry = schema_registry::key(remote.kind, "url");
    problems.extend(rules::excludes(remote, AVRO_SCHEMA, &registry));
    let has = |key: &str| remote.params.contains_key(key);
    match literal(remote, FORMAT).as_deref() {
        Some("avro") if !has(AVRO_SCHEMA) && !has(&registry) => {
            problems.push(rules::at(FORMAT, &format!("Avro needs `{registry}` or `{AVRO_SCHEMA}`")));
        }
        Some("json") if has(AVRO_SCHEMA) => problems.push(rules::at(AVRO_SCHEMA, "the format is json")),
        _ => {}
    }
    problems
}
