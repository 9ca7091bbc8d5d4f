//! Maps the columns of former rows to those that a table has now.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{ClusterState, KEEP_COMMITS, Table};
use ancho_core::{
    alter::{self, ColumnChange},
    convert::type_name,
    error::{Error, Result},
};
use ancho_planner::catalog::past::Past;
use arrow::datatypes::{Field, FieldRef};
use datafusion::{
    common::{Column, ScalarValue},
    datasource::{TableProvider, provider_as_source},
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, lit},
};

use crate::statements::constraints::defaults;

/// What the former rows are called in a plan.
const SOURCE: &str = "snapshot";

/// The changes that lead from the former columns to those of `table`; none if they can only be matched by name.
pub(super) fn changes_between<'a>(
    state: &ClusterState,
    past: &'a Past,
    table: &'a Table,
) -> Result<Vec<&'a ColumnChange>> {
    let Some(read) = past.table.as_deref() else { return Ok(Vec::new()) };
    if read.id == table.id {
        return all_changes_since(table, past.version);
    }
    if state.has_lineage(read.id) || !looks_like_keyed_copy(table, read) {
        return Ok(Vec::new());
    }
    let mut changes = all_changes_since(read, past.version)?;
    changes.extend(all_changes_since(table, 0)?);
    Ok(changes)
}

/// Whether a table began as `former` ended, but with a key. Before cluster version 4, only that tells of `ADD PRIMARY KEY`.
fn looks_like_keyed_copy(table: &Table, former: &Table) -> bool {
    let first = table.alterations.first().map_or(&table.schema, |alteration| &alteration.before);
    let began = first.0.fields().iter().map(|field| field.name());
    let ended = former.schema.0.fields().iter().map(|field| field.name());
    former.id < table.id && former.primary_key.is_empty() && !table.primary_key.is_empty() && began.eq(ended)
}

/// As [`changes_since`], unless some are forgotten. A snapshot can be that old.
fn all_changes_since(table: &Table, version: u64) -> Result<Vec<&ColumnChange>> {
    if table.alterations.len() >= KEEP_COMMITS && table.alterations[0].version > version + 1 {
        return Err(Error::invalid(format!(
            "the columns of table {} were changed {KEEP_COMMITS} times or more since, and cannot be followed; restore \
             AS a new table; nothing was changed",
            table.name
        )));
    }
    Ok(changes_since(table, version))
}

/// The changes of a table's columns after a version, oldest first.
pub(crate) fn changes_since(table: &Table, version: u64) -> Vec<&ColumnChange> {
    table.alterations.iter().filter(|alteration| alteration.version > version).map(|a| &a.change).collect()
}

/// The renames of a table's columns after a version, newest first, each as the new name and the old one.
pub(super) fn renames_since(table: &Table, version: u64) -> Vec<(String, String)> {
    let parts = changes_since(table, version).into_iter().flat_map(ColumnChange::parts).rev();
    parts
        .filter_map(|part| if let ColumnChange::Rename { name, to } = part { Some((to, name)) } else { None })
        .collect()
}

/// What becomes of the values of a column that was dropped since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Drops {
    Discard,
    /// The drop may be the mistake: they go into a newer column of that name, and it is an error if there is none.
    Refuse,
}

/// Former rows with the columns of a table, following `changes`. A column that was added since has the value that it was
/// added with, or its default. Any other that the table lacks is an error.
pub(crate) async fn fitted(
    session: &SessionState,
    rows: Arc<dyn TableProvider>,
    table: &Table,
    changes: &[&ColumnChange],
    drops: Drops,
) -> Result<LogicalPlan> {
    let stored = alter::visible(&rows.schema());
    let parts: Vec<ColumnChange> = changes.iter().flat_map(|change| change.parts()).collect();
    let parts: Vec<&ColumnChange> = parts.iter().collect();
    let (values, given) = values(origins(stored.fields(), &parts, drops)?, table)?;
    let plan = LogicalPlanBuilder::scan(SOURCE, provider_as_source(rows), None)?.project(values)?.build()?;
    defaults::complete(session, table, plan, &given).await
}

/// Where the values of a column come from.
#[derive(Debug)]
enum Origin<'a> {
    Stored(&'a Field),
    Added(ScalarValue),
}

/// The origin of each column after `changes`, by the name that it has then.
fn origins<'a>(
    stored: &'a [FieldRef],
    changes: &[&'a ColumnChange],
    drops: Drops,
) -> Result<BTreeMap<&'a str, Origin<'a>>> {
    let mut origins: BTreeMap<&'a str, Origin<'a>> =
        stored.iter().map(|field| (field.name().as_str(), Origin::Stored(field))).collect();
    let mut dropped = Vec::new();
    for &change in changes {
        match change {
            ColumnChange::Drop { name } => {
                if let (Some(Origin::Stored(field)), Drops::Refuse) = (origins.remove(name.as_str()), drops) {
                    dropped.push((name.as_str(), field));
                }
            }
            ColumnChange::Rename { name, to } => {
                if let Some(origin) = origins.remove(name.as_str()) {
                    origins.insert(to.as_str(), origin);
                }
            }
            ColumnChange::Add { .. } => {
                origins.extend(change.initial_value()?.map(|value| (change.name(), Origin::Added(value))));
            }
            ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. } | ColumnChange::List(_) => {}
        }
    }
    for (name, field) in dropped {
        if let Some(Origin::Stored(other)) = origins.insert(name, Origin::Stored(field)) {
            return Err(misfit(format!(
                "the former columns {} and {} would both go into column {name}; give each a column",
                field.name(),
                other.name()
            )));
        }
    }
    Ok(origins)
}

fn misfit(what: String) -> Error {
    Error::invalid(format!("{what}, or restore AS a new table; nothing was changed"))
}

/// A value for each column of the table, and the names of those that need no default.
fn values(mut origins: BTreeMap<&str, Origin<'_>>, table: &Table) -> Result<(Vec<Expr>, Vec<String>)> {
    let (defaults, generation) = (table.constraints()?.defaults, table.generation()?);
    let (mut values, mut given) = (Vec::new(), Vec::new());
    for field in table.schema.0.fields() {
        let (name, wanted) = (field.name(), field.data_type());
        let origin = origins.remove(name.as_str());
        given.extend(origin.is_some().then(|| name.clone()));
        let value = match origin {
            Some(Origin::Stored(old)) if old.data_type() == wanted => column(old),
            Some(Origin::Stored(old)) if alter::widens(old.data_type(), wanted) => cast(column(old), wanted.clone()),
            Some(Origin::Stored(old)) => {
                let (old, wanted, table) = (type_name(old.data_type()), type_name(wanted), &table.name);
                return Err(misfit(format!("column {name} was {old} and is {wanted} in table {table}; replace it")));
            }
            Some(Origin::Added(value)) => lit(value.cast_to(wanted)?),
            None if field.is_nullable() || defaults.contains_key(name) || generation.has(name) => {
                lit(ScalarValue::try_new_null(wanted)?)
            }
            None => {
                return Err(misfit(format!(
                    "the former rows have no column {name}, which takes no NULL; give it a default"
                )));
            }
        };
        values.push(value.alias(name));
    }
    for (name, origin) in origins {
        if let Origin::Stored(old) = origin {
            return Err(misfit(format!(
                "the former rows have a column {name} that table {} does not have any more; add one of type {}",
                table.name,
                type_name(old.data_type())
            )));
        }
    }
    Ok((values, given))
}

fn column(field: &Field) -> Expr {
    Expr::Column(Column::new(Some(SOURCE), field.name()))
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use arrow::datatypes::DataType;

    use super::*;

    fn field(name: &str) -> Field {
        Field::new(name, DataType::Int32, true)
    }

    /// `+c` adds a column with the value 0, `-c` drops one, and `c>d` renames one.
    fn change(text: &str) -> ColumnChange {
        match (text.strip_prefix('+'), text.split_once('>')) {
            (Some(name), _) => {
                ColumnChange::add_with_value(&field(name), &ScalarValue::Int32(Some(0)).to_array().unwrap()).unwrap()
            }
            (None, Some((name, to))) => ColumnChange::Rename { name: name.into(), to: to.into() },
            (None, None) => ColumnChange::Drop { name: text[1..].into() },
        }
    }

    /// What the columns take from former rows with the columns `a` and `b`.
    fn followed(changes: &str, drops: Drops) -> Result<String> {
        let stored = [Arc::new(field("a")), Arc::new(field("b"))];
        let changes: Vec<ColumnChange> = changes.split(' ').map(change).collect();
        let changes: Vec<&ColumnChange> = changes.iter().collect();
        let mut shown = Vec::new();
        for (name, origin) in origins(&stored, &changes, drops)? {
            shown.push(match origin {
                Origin::Stored(old) => format!("{name}={}", old.name()),
                Origin::Added(value) => format!("{name}={value}"),
            });
        }
        Ok(shown.join(" "))
    }

    #[test]
    fn columns_are_followed_by_identity() {
        for (changes, kept, discarded) in [
            ("a>x b>a x>b", "a=b b=a", "a=b b=a"),
            ("a>c +a", "a=0 b=b c=a", "a=0 b=b c=a"),
            ("+c -c b>c", "a=a c=b", "a=a c=b"),
            ("-b +b", "a=a b=b", "a=a b=0"),
            ("+c -b c>b", "a=a b=b", "a=a b=0"),
            ("-b +b b>c +b", "a=a b=b c=0", "a=a b=0 c=0"),
            ("b>c +b -c", "a=a b=0 c=b", "a=a b=0"),
        ] {
            assert_eq!(followed(changes, Drops::Refuse).unwrap(), kept, "{changes}");
            assert_eq!(followed(changes, Drops::Discard).unwrap(), discarded, "{changes}");
        }
        for changes in ["-a b>a", "+c -a b>a -a +a"] {
            assert_eq!(followed(changes, Drops::Refuse).unwrap_err().kind, ErrorKind::Invalid, "{changes}");
        }
    }
}
