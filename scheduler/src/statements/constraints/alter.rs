//! Changes of a table's defaults, constraints and index names that are one entry of the log.
use std::collections::BTreeMap;

use ancho_control::state::{
    ClusterState, Command, ConstraintChange, ConstraintKind, Generation, GenerationChange, Table, check_layout,
    lookup::still_loading,
};
use ancho_core::{
    alter::ColumnChange,
    error::{Condition, Error, Result},
    ids::WriteId,
    table_options::{INDEXES, TableOptions, check_table_option, index_list},
};
use datafusion::{execution::SessionState, logical_expr::sqlparser::ast::Expr as SqlExpr};

use super::{
    declare::{Shape, check_name, default_sql},
    identity::Alteration,
    serial, text,
};

/// A change of this kind.
#[derive(Debug, Clone)]
pub(crate) enum Edit {
    /// Sets a column's default, or drops it.
    Default {
        column: String,
        value: Option<Box<SqlExpr>>,
    },
    Generation {
        column: String,
        alteration: Alteration,
    },
}

impl Edit {
    /// What to propose; nothing if the table is as it is wanted.
    pub(crate) async fn command(
        &self,
        session: &SessionState,
        state: &ClusterState,
        table: &Table,
    ) -> Result<Option<Command>> {
        let mut change = editable(table)?;
        match self {
            Self::Generation { column, alteration } => alteration.apply(table, column, &mut change)?,
            Self::Default { column, value } => {
                let (field, before) = (Shape::of(table).column(column)?, change.clone());
                change.generation.identities.retain(|own, identity| own != column || identity.serial.is_none());
                if change.generation.has(column) {
                    let text = format!(
                        "column {column} of table {} is an identity or generated column; use DROP IDENTITY or DROP EXPRESSION",
                        table.name
                    );
                    return Err(Error::invalid(text).with(Condition::Syntax));
                }
                match value {
                    Some(value) => {
                        let sql = default_sql(session, field, value).await?;
                        change.base.constraints.defaults.insert(column.clone(), sql)
                    }
                    None => change.base.constraints.defaults.remove(column),
                };
                if change == before {
                    return Ok(None);
                }
            }
        }
        command_of(state, table, change).map(Some)
    }
}

/// A change that leaves everything as it is, to be edited.
pub(crate) fn unchanged(table: &Table) -> Result<ConstraintChange> {
    if table.dataset.is_some() && !table.is_materialized_view() {
        return Err(Error::unsupported(format!(
            "table {} is a dataset, which its spec defines: it has no defaults, constraints or named indexes",
            table.name
        )));
    }
    if table.load.is_some() {
        return Err(still_loading(table));
    }
    Ok(ConstraintChange {
        table: table.id,
        schema_version: table.schema_version,
        params_version: table.params_version,
        constraints: table.constraints()?,
        indexes: None,
        column: None,
    })
}

/// As [`unchanged`], with the identity and generated columns.
pub(crate) fn editable(table: &Table) -> Result<GenerationChange> {
    let (base, generation) = (unchanged(table)?, table.generation()?);
    Ok(GenerationChange { base, generation, restarts: BTreeMap::new(), unverified: Vec::new() })
}

/// The simplest command that can make the change.
pub(crate) fn command_of(state: &ClusterState, table: &Table, mut change: GenerationChange) -> Result<Command> {
    serial::complete_change(state, table, &mut change)?;
    let has_value = change.base.column.as_ref().is_some_and(|(column, _)| column.has_initial_value());
    if !has_value && !table.generates() && change.generation.is_empty() {
        return Ok(Command::AlterConstraints(Box::new(change.base)));
    }
    Ok(Command::AlterGeneration(Box::new(change)))
}

/// Restarts the sequences of a table that was emptied. They pass the rows that were added since.
pub(crate) fn restart_command(state: &ClusterState, table: &Table) -> Result<Command> {
    let mut change = editable(table)?;
    for (column, _) in change.generation.identities.iter().filter(|(_, identity)| identity.serial.is_none()) {
        change.restarts.insert(column.clone(), table.sequence(column)?.start);
    }
    for own in change.generation.sequences.values_mut().flatten() {
        if let Some((_, options)) = own.options {
            serial::restart(own, options.start);
        }
    }
    change.unverified.extend(change.generation.identities.keys().cloned());
    command_of(state, table, change)
}

/// The identity and generated columns after a change of a column.
fn generation_after(table: &Table, change: &ColumnChange) -> Result<Generation> {
    let (mut all, name) = (table.generation()?, change.name().to_owned());
    let reader = all.expressions.iter().find(|(_, generated)| generated.columns.contains(&name));
    if let (ColumnChange::Drop { .. } | ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. }, Some((reader, _))) =
        (change, reader)
        && !ancho_control::state::keeps_values(&table.schema.0, change)
    {
        let error = Error::invalid(format!(
            "column {name} of table {} is used by the generated column {reader}; drop that or its expression first",
            table.name
        ));
        let is_drop = matches!(change, ColumnChange::Drop { .. });
        return Err(if is_drop { error.with(Condition::HasDependents) } else { error });
    }
    match change {
        ColumnChange::Add { .. } | ColumnChange::List(_) => {}
        ColumnChange::Widen { column } | ColumnChange::Redeclare { column } => {
            all.identities.get(&name).map(|identity| identity.sequence(column)).transpose()?;
        }
        ColumnChange::Drop { .. } => {
            all.identities.remove(&name);
            all.expressions.remove(&name);
            all.sequences.remove(&name);
        }
        ColumnChange::Rename { to, .. } => {
            let (identity, expression) = (all.identities.remove(&name), all.expressions.remove(&name));
            all.identities.extend(identity.map(|identity| (to.clone(), identity)));
            all.expressions.extend(expression.map(|expression| (to.clone(), expression)));
            let sequences = all.sequences.remove(&name);
            all.sequences.extend(sequences.map(|sequences| (to.clone(), sequences)));
            for generated in all.expressions.values_mut().filter(|generated| generated.columns.contains(&name)) {
                generated.sql = text::renamed(&generated.sql, &name, to)?;
                generated.columns.iter_mut().filter(|column| **column == name).for_each(|column| column.clone_from(to));
            }
        }
    }
    Ok(all)
}

/// Names the index over these columns, which is created unless it exists.
pub(crate) fn add_index(
    state: &ClusterState,
    table: &Table,
    change: &mut ConstraintChange,
    name: &str,
    columns: &[String],
) -> Result<()> {
    check_name(name)?;
    if state.table_of_index(&table.name.schema, name).is_some() {
        return Err(Error::already_exists(format!("index {name} already exists")).naming(&name));
    }
    let mut indexes = TableOptions::parse(&table.params).indexes;
    if !indexes.iter().any(|known| known == columns) {
        if let Some(column) = columns.iter().find(|column| column.contains([',', '(', ')'])) {
            let text = format!("column {column} cannot be in an index: its name has a comma or parentheses");
            return Err(Error::invalid(text).with(Condition::BadArgument));
        }
        indexes.push(columns.to_vec());
        let list = index_list(&indexes);
        check_table_option(INDEXES, &list).map_err(Error::invalid)?;
        check_layout(&table.name, &table.schema.0, &BTreeMap::from([(INDEXES.to_owned(), list)]))?;
        change.indexes = Some(indexes);
    }
    change.constraints.indexes.insert(name.to_owned(), columns.to_vec());
    Ok(())
}

/// A unique index goes with its constraint. The index itself stays while it has another name.
pub(crate) fn drop_index(table: &Table, change: &mut ConstraintChange, name: &str) {
    let constraints = &mut change.constraints;
    constraints.named.retain(|other, found| other != name || !matches!(found.kind(), ConstraintKind::UniqueKeys(_)));
    let Some(columns) = constraints.indexes.remove(name) else { return };
    if constraints
        .named
        .get(name)
        .is_some_and(|found| found.kind() == ConstraintKind::Unique && found.columns == columns)
    {
        constraints.named.remove(name);
    }
    if !constraints.indexes.values().any(|other| *other == columns) {
        let mut indexes = TableOptions::parse(&table.params).indexes;
        indexes.retain(|other| *other != columns);
        change.indexes = Some(indexes);
    }
}

/// The command for a change of a column. Defaults and constraints follow a column that is renamed, and go with one that is
/// dropped.
pub(crate) fn column_command(state: &ClusterState, table: &Table, column: ColumnChange) -> Result<Command> {
    let mut constraints = table.constraints()?;
    let before = constraints.clone();
    constraints.follow_column(&column);
    match &column {
        ColumnChange::Drop { name } => {
            constraints.defaults.remove(name);
            constraints.named.retain(|_, constraint| !constraint.columns.contains(name));
        }
        ColumnChange::Rename { name, to } => {
            if let Some(default) = constraints.defaults.remove(name) {
                constraints.defaults.insert(to.clone(), default);
            }
            for constraint in constraints.named.values_mut().filter(|constraint| constraint.columns.contains(name)) {
                constraint.check = constraint.check.as_deref().map(|sql| text::renamed(sql, name, to)).transpose()?;
            }
            let lists = constraints.named.values_mut().map(|constraint| &mut constraint.columns);
            let columns = lists.chain(constraints.indexes.values_mut()).flatten();
            columns.filter(|column| column.as_str() == name).for_each(|column| column.clone_from(to));
        }
        ColumnChange::Add { .. }
        | ColumnChange::Widen { .. }
        | ColumnChange::Redeclare { .. }
        | ColumnChange::List(_) => {}
    }
    let (write_id, generation) = (WriteId::new(), generation_after(table, &column)?);
    let is_serial = generation.identities.get(column.name()).is_some_and(|identity| identity.serial.is_some());
    if constraints == before && generation == table.generation()? && !is_serial {
        return Ok(Command::AlterColumns {
            table: table.id,
            schema_version: table.schema_version,
            change: column,
            write_id,
        });
    }
    let mut change = GenerationChange { generation, ..editable(table)? };
    (change.base.constraints, change.base.column) = (constraints, Some((column, write_id)));
    command_of(state, table, change)
}
