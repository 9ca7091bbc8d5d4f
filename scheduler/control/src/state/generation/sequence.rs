//! The options and values of a sequence, by PostgreSQL's rules.
use ancho_core::{
    convert::type_name,
    error::{Condition, Error, Result},
};
use arrow::datatypes::{DataType, Field};
use serde::{Deserialize, Serialize};

/// Whether a statement may give an identity column a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IdentityKind {
    /// Only with `OVERRIDING SYSTEM VALUE`.
    Always,
    /// It may.
    ByDefault,
    /// It may, and the sequence continues after that value, as in MySQL.
    AutoIncrement,
    /// It may. To clients this is no identity, but the default `nextval(…)` of a `NOT NULL` column.
    Serial,
}

/// An identity column as it is declared. What is `None` follows from the column's type and the direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub kind: IdentityKind,
    pub start: Option<i64>,
    pub increment: i64,
    pub min: Option<i64>,
    pub max: Option<i64>,
    pub cycle: bool,
    /// The sequence of a [`IdentityKind::Serial`], whose options count in place of these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<u32>,
}

/// The valid options of a sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cycle: bool,
}

/// How far a sequence has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counter {
    pub(super) last: i64,
    /// Otherwise `last` is the next value.
    pub(super) used: bool,
    /// Otherwise it must pass the stored values before it gives one.
    pub(super) verified: bool,
}

impl Identity {
    /// Counts 1, 2, 3.
    #[must_use]
    pub fn new(kind: IdentityKind) -> Self {
        Self { kind, start: None, increment: 1, min: None, max: None, cycle: false, serial: None }
    }

    /// Its sequence in this column.
    ///
    /// # Errors
    /// `Invalid` if the options contradict each other or the column's type.
    pub fn sequence(&self, column: &Field) -> Result<Sequence> {
        self.resolved(column.data_type(), &format!("identity column {}", column.name()))
    }

    /// These options for values of a type. An error begins with `what`.
    ///
    /// # Errors
    /// As [`Self::sequence`].
    pub fn resolved(&self, data_type: &DataType, what: &str) -> Result<Sequence> {
        let invalid = |text: String| Err(Error::invalid(format!("{what}: {text}")).with(Condition::BadArgument));
        let (lowest, highest): (i64, i64) = match data_type {
            DataType::Int8 => (i8::MIN.into(), i8::MAX.into()),
            DataType::Int16 => (i16::MIN.into(), i16::MAX.into()),
            DataType::Int32 => (i32::MIN.into(), i32::MAX.into()),
            DataType::Int64 => (i64::MIN, i64::MAX),
            DataType::UInt8 => (0, u8::MAX.into()),
            DataType::UInt16 => (0, u16::MAX.into()),
            DataType::UInt32 => (0, u32::MAX.into()),
            DataType::UInt64 => (0, i64::MAX),
            other => return invalid(format!("its type must be an integer, not {}", type_name(other))),
        };
        let ascends = self.increment > 0;
        let min = self.min.unwrap_or(if ascends { 1 } else { lowest });
        let max = self.max.unwrap_or(if ascends { highest } else { -1 });
        let start = self.start.unwrap_or(if ascends { min } else { max });
        if self.increment == 0 {
            invalid("INCREMENT must not be zero".to_owned())
        } else if min < lowest || max > highest {
            invalid(format!("MINVALUE and MAXVALUE must be between {lowest} and {highest}"))
        } else if min >= max {
            invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})"))
        } else if !(min..=max).contains(&start) {
            invalid(format!("the start value ({start}) must be between MINVALUE ({min}) and MAXVALUE ({max})"))
        } else {
            Ok(Sequence { start, increment: self.increment, min, max, cycle: self.cycle })
        }
    }
}

impl Sequence {
    /// The value that comes `steps` after `value`; `None` beyond the end.
    #[must_use]
    pub fn after(&self, value: i64, steps: u32) -> Option<i64> {
        let (first, end) = if self.increment > 0 { (self.min, self.max) } else { (self.max, self.min) };
        let [value, first, end, step] = [value, first, end, self.increment].map(i128::from);
        let (steps, left) = (i128::from(steps), (end - value) / step);
        let found = match steps > left && self.cycle {
            true => first + (steps - left - 1) % ((end - first) / step + 1) * step,
            false => value + steps * step,
        };
        i64::try_from(found).ok().filter(|found| (self.min..=self.max).contains(found))
    }

    /// The one of `values` that the sequence reaches last.
    pub fn farthest(&self, values: impl Iterator<Item = i64>) -> Option<i64> {
        let reachable = values.filter(|value| (self.min..=self.max).contains(value));
        if self.increment > 0 { reachable.max() } else { reachable.min() }
    }
}

impl Counter {
    pub(super) fn at(next: i64, verified: bool) -> Self {
        Self { last: next, used: false, verified }
    }

    pub(super) fn fits(self, sequence: &Sequence) -> bool {
        (sequence.min..=sequence.max).contains(&self.last)
    }

    /// The counter whose values all come after `value`.
    pub(super) fn past(self, value: i64, sequence: &Sequence) -> Self {
        let [last, value, step] = [self.last, value, sequence.increment].map(i128::from);
        match i64::try_from(last + (value - last) / step * step) {
            Ok(reached) if (value - last) * step.signum() >= 0 => Self { last: reached, used: true, ..self },
            _ => self,
        }
    }

    /// Takes `count` values and returns the first. `None`, and no change, if there are not so many.
    pub(super) fn draw(&mut self, count: u32, sequence: &Sequence) -> Option<i64> {
        let first = sequence.after(self.last, u32::from(self.used))?;
        (self.last, self.used) = (sequence.after(first, count.checked_sub(1)?)?, true);
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawing_many_values_equals_counting() {
        for (increment, cycle) in [(1, false), (3, true), (-2, true), (-4, false), (20, true)] {
            let sequence = Sequence { start: 2, increment, min: -3, max: 7, cycle };
            let wrapped = cycle.then_some(if increment > 0 { -3 } else { 7 });
            let next = |value: &i64| Some(value + increment).filter(|next| (-3..=7).contains(next)).or(wrapped);
            let counted: Vec<i64> = std::iter::successors(Some(2), next).take(30).collect();
            for count in 1..20_u32 {
                let mut counter = Counter::at(2, true);
                let fits = count as usize <= counted.len();
                assert_eq!(counter.draw(count, &sequence), fits.then_some(2));
                assert_eq!(counter.draw(1, &sequence), counted.get(if fits { count as usize } else { 0 }).copied());
            }
        }
    }

    #[test]
    fn a_counter_passes_values_in_its_own_steps() {
        for (increment, value, next) in
            [(10, 25, Some(31)), (10, 1, Some(11)), (10, 0, Some(1)), (-2, -4, Some(-5)), (1, i64::MAX, None)]
        {
            let sequence = Sequence { start: 1, increment, min: i64::MIN, max: i64::MAX, cycle: false };
            assert_eq!(Counter::at(1, true).past(value, &sequence).draw(1, &sequence), next);
        }
    }
}
