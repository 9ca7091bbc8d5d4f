//! The settings of PostgreSQL that `postgresql.txt` lists: their types, units and ranges.
use std::sync::LazyLock;

use ancho_core::error::{Condition, Error, Result};

use super::values;

const MEMORY: [(&str, f64); 5] =
    [("TB", 1_099_511_627_776.0), ("GB", 1_073_741_824.0), ("MB", 1_048_576.0), ("kB", 1024.0), ("B", 1.0)];
const TIME: [(&str, f64); 6] = [("d", 86_400e6), ("h", 3600e6), ("min", 60e6), ("s", 1e6), ("ms", 1000.0), ("us", 1.0)];

static ALL: LazyLock<Vec<Parameter>> = LazyLock::new(|| {
    let (mut all, mut effect) = (Vec::new(), Effect::Tuning);
    for line in include_str!("postgresql.txt").lines().filter(|line| !line.starts_with('#')) {
        match line {
            "[effective]" => effect = Effect::Effective,
            "[fixed]" => effect = Effect::Fixed,
            "[read-only]" => effect = Effect::ReadOnly,
            "[tuning]" => effect = Effect::Tuning,
            _ => {
                let mut fields = line.split('|');
                let [name, vartype, default, unit, values] = [(); 5].map(|()| fields.next().unwrap_or_default());
                all.push(Parameter { name, effect, vartype, default, unit, values });
            }
        }
    }
    all.sort_by_key(|parameter| parameter.name);
    all
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It does what it does in PostgreSQL.
    Effective,
    /// Another value than the default would change results, and is refused.
    Fixed,
    ReadOnly,
    /// It concerns only PostgreSQL's planner, storage or log. Its value is kept and shown.
    Tuning,
}

#[derive(Debug)]
pub(super) struct Parameter {
    pub name: &'static str,
    pub effect: Effect,
    pub vartype: &'static str,
    pub default: &'static str,
    pub unit: &'static str,
    values: &'static str,
}

pub(super) fn all() -> &'static [Parameter] {
    &ALL
}

/// `name` is in lower case.
pub(super) fn find(name: &str) -> Option<&'static Parameter> {
    all().binary_search_by(|parameter| parameter.name.cmp(name)).ok().map(|at| &all()[at])
}

impl Parameter {
    /// The least and the greatest value of a number.
    pub fn range(&self) -> Option<(&'static str, &'static str)> {
        self.values.split_once(' ').filter(|_| matches!(self.vartype, "integer" | "real"))
    }

    pub fn labels(&self) -> Option<Vec<&'static str>> {
        (self.vartype == "enum").then(|| self.values.split(' ').collect())
    }

    /// The value to store for `SET`; `None` for the default.
    pub fn checked(&self, value: Option<&str>) -> Result<Option<String>> {
        let Self { name, default, .. } = self;
        if self.effect == Effect::ReadOnly {
            return Err(Error::invalid(format!("{name} cannot be changed")).with(Condition::ReadOnlySetting));
        }
        let Some(value) = value else { return Ok(None) };
        let stored = self.parsed(value.trim()).ok_or_else(|| {
            Error::invalid(format!("invalid value {value:?} for {name}; expected {}", self.expected()))
                .with(Condition::BadArgument)
        })?;
        if self.effect != Effect::Fixed {
            return Ok(Some(stored));
        }
        let aliases = self.values.split_whitespace().filter(|_| self.vartype == "string");
        if aliases.chain([*default]).any(|same| same.eq_ignore_ascii_case(&stored)) {
            return Ok(None);
        }
        Err(Error::unsupported(format!("{name} = {value:?} is not supported; it is always '{default}'")))
    }

    /// A stored value as `SHOW` gives it: in the largest unit that needs no fraction.
    pub fn shown(&self, stored: &str) -> String {
        let (units, size) = self.units();
        let amount = stored.parse::<f64>().unwrap_or(0.0) * size;
        match units.iter().find(|(_, size)| amount > 0.0 && (amount / size).fract() == 0.0) {
            Some((unit, size)) => format!("{}{unit}", amount / size),
            None => stored.to_owned(),
        }
    }

    fn parsed(&self, value: &str) -> Option<String> {
        let switch = values::switch(value).map(values::switch_text);
        match self.vartype {
            "bool" => switch,
            "enum" => {
                let is_meant = |label: &&str| label.eq_ignore_ascii_case(switch.as_deref().unwrap_or(value));
                self.values.split(' ').find(is_meant).map(str::to_owned)
            }
            "string" => Some(value.to_owned()),
            _ => self.number(value).map(|number| number.to_string()),
        }
    }

    fn number(&self, value: &str) -> Option<f64> {
        let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let (mut number, unit) = (digits.trim().parse::<f64>().ok()?, &value[digits.len()..]);
        if !unit.is_empty() {
            let (units, size) = self.units();
            number *= units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?.1 / size;
        }
        if self.vartype == "integer" {
            number = number.round_ties_even();
        }
        let (least, greatest) = self.range()?;
        // Adding zero turns -0 into 0.
        (least.parse::<f64>().ok()?..=greatest.parse::<f64>().ok()?).contains(&number).then_some(number + 0.0)
    }

    /// The units that values may have, and the size of its own.
    fn units(&self) -> (&'static [(&'static str, f64)], f64) {
        let own = |units: &'static [(&'static str, f64)]| {
            units.iter().find(|(name, _)| *name == self.unit).map(|(_, size)| (units, *size))
        };
        match self.unit {
            "8kB" => (&MEMORY, 8192.0),
            _ => own(&MEMORY).or_else(|| own(&TIME)).unwrap_or((&[], 1.0)),
        }
    }

    fn expected(&self) -> String {
        match (self.range(), self.labels()) {
            (Some((least, greatest)), _) => format!("{least} to {greatest} {}", self.unit).trim_end().to_owned(),
            (_, Some(labels)) => labels.join(", "),
            _ => "on or off".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_a_valid_value() {
        for parameter in all().iter().filter(|parameter| parameter.effect != Effect::ReadOnly) {
            assert_eq!(parameter.parsed(parameter.default).as_deref(), Some(parameter.default), "{}", parameter.name);
        }
    }
}
