//! A setting as PostgreSQL describes it.

/// A row of `pg_settings`. Numbers are in its unit.
#[derive(Debug, Default)]
pub struct Setting {
    pub name: &'static str,
    pub value: String,
    pub default: String,
    pub vartype: &'static str,
    pub unit: Option<&'static str>,
    pub range: Option<(&'static str, &'static str)>,
    pub labels: Option<Vec<&'static str>>,
    pub is_read_only: bool,
}
