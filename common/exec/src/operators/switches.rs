//! Which optional implementations a statement has switched off. They travel to its tasks in a header.
use ancho_core::error::{Error, Result};
use http::{HeaderMap, HeaderValue};

use super::{aggregate, join, per_value, sort, window};

const HEADER: &str = "x-ancho-disabled";

/// The scan over cached, decoded column blocks.
pub const BLOCK_SCAN: &str = "ancho_block_scan";
/// Below a sort with a limit, that scan reads the other columns only for the first rows.
pub(crate) const LATE_COLUMNS: &str = "ancho_late_columns";

/// The names that `disable_rules` takes for them.
#[must_use]
pub fn rule_names() -> Vec<&'static str> {
    [aggregate::RULES, join::RULES, sort::RULES, window::RULES, &[per_value::RULE, BLOCK_SCAN, LATE_COLUMNS]].concat()
}

/// In a session's configuration. By default all are on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Switches {
    disabled: Vec<&'static str>,
}

impl Switches {
    /// Without those for which `is_disabled` holds.
    #[must_use]
    pub fn without(is_disabled: impl Fn(&str) -> bool) -> Self {
        Self { disabled: rule_names().into_iter().filter(|name| is_disabled(name)).collect() }
    }

    /// Whether the implementation of this name may be used.
    #[must_use]
    pub fn is_on(&self, name: &str) -> bool {
        !self.disabled.contains(&name)
    }

    /// Adds them to the headers of a query's tasks.
    ///
    /// # Errors
    /// Never with today's names.
    pub fn write_to(&self, headers: &mut HeaderMap) -> Result<()> {
        if !self.disabled.is_empty() {
            let names = HeaderValue::from_str(&self.disabled.join(","));
            headers.insert(HEADER, names.map_err(|e| Error::internal(format!("the names of disabled rules: {e}")))?);
        }
        Ok(())
    }

    /// What a task's headers say, if any is off.
    #[must_use]
    pub fn read_from(headers: &HeaderMap) -> Option<Self> {
        let names = headers.get(HEADER)?.to_str().ok()?;
        Some(Self::without(|name| names.split(',').any(|disabled| disabled == name)))
    }
}
