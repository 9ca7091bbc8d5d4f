//! The definition of a table after some changes, and where the values of each column come from.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::state::{Command, ConstraintChange, Schema, Table};
use ancho_core::{
    alter::ColumnChange,
    error::{Error, Result},
    partition::PartitionSpec,
    table_options::{INDEXES, index_list},
};
use arrow::datatypes::{Field, Schema as ArrowSchema};
use datafusion::{logical_expr::sqlparser::ast::Expr, scalar::ScalarValue};

use crate::statements::constraints::text;

/// The values that the stored rows get in a column.
#[derive(Debug, Clone)]
pub(super) enum Value {
    /// Those of this column of the former table, which satisfy its constraints.
    Stored(String),
    /// An expression over the former row.
    Computed(Box<Expr>),
    Constant(ScalarValue),
    /// This stored default, or else the column's identity or generation expression.
    Filled(Option<String>),
}

#[derive(Debug, Clone)]
pub(crate) struct Rewrite {
    /// With the definition afterwards, and the ID and versions of before.
    pub(super) table: Table,
    /// One for each column.
    pub(super) values: Vec<Value>,
    /// What became of the columns, in order.
    pub(super) parts: Vec<ColumnChange>,
    pub(super) changes_indexes: bool,
    /// As in `GenerationChange`.
    pub(super) restarts: BTreeMap<String, i64>,
    pub(super) unverified: BTreeSet<String>,
}

impl Rewrite {
    /// The table as it is.
    pub(crate) fn of(table: &Table) -> Self {
        Self {
            table: table.clone(),
            values: table.schema.0.fields().iter().map(|field| Value::Stored(field.name().clone())).collect(),
            parts: Vec::new(),
            changes_indexes: false,
            restarts: BTreeMap::new(),
            unverified: BTreeSet::new(),
        }
    }

    /// Computes a column from the former row. The result is converted as by `INSERT`.
    pub(crate) fn set_value(&mut self, column: &str, sql: &str) -> Result<()> {
        let index = self.index_of(column)?;
        self.values[index] = Value::Computed(Box::new(text::parse(sql)?));
        Ok(())
    }

    pub(super) fn index_of(&self, column: &str) -> Result<usize> {
        self.table.schema.0.index_of(column).map_err(|_| Error::internal(format!("the copy has no column {column}")))
    }

    /// Does what such a command does, without its checks.
    pub(super) fn take(&mut self, command: &Command) -> Result<()> {
        match command {
            Command::AlterColumns { change, .. } => self.take_parts(change),
            Command::AlterConstraints(change) => self.take_constraints(change),
            Command::AlterGeneration(change) => {
                self.take_constraints(&change.base)?;
                self.restarts.extend(change.restarts.clone());
                self.unverified.extend(change.unverified.iter().cloned());
                change.generation.store(&mut self.table.params)
            }
            _ => Err(Error::internal("this command changes neither columns nor constraints")),
        }
    }

    fn take_constraints(&mut self, change: &ConstraintChange) -> Result<()> {
        if let Some((column, _)) = &change.column {
            self.take_parts(column)?;
        }
        if let Some(indexes) = &change.indexes {
            self.changes_indexes = true;
            self.table.params.remove(INDEXES);
            self.table.params.extend((!indexes.is_empty()).then(|| (INDEXES.to_owned(), index_list(indexes))));
        }
        change.constraints.store(&mut self.table.params)
    }

    fn take_parts(&mut self, change: &ColumnChange) -> Result<()> {
        for part in change.parts() {
            let schema = part.apply(&self.table.schema.0)?;
            match &part {
                ColumnChange::Add { column } => self.values.push(Value::Constant(match part.initial_value()? {
                    Some(value) => value,
                    None => ScalarValue::try_new_null(column.data_type())?,
                })),
                ColumnChange::Drop { name } => {
                    let index = self.index_of(name)?;
                    self.values.remove(index);
                    self.restarts.remove(name);
                    self.unverified.remove(name);
                }
                ColumnChange::Rename { name, to } => {
                    let restart = self.restarts.remove(name);
                    self.restarts.extend(restart.map(|next| (to.clone(), next)));
                    let is_unverified = self.unverified.remove(name);
                    self.unverified.extend(is_unverified.then(|| to.clone()));
                }
                ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. } | ColumnChange::List(_) => {}
            }
            self.table.schema = Schema(schema);
            self.table.follow_rename(&part);
            self.parts.push(part);
        }
        Ok(())
    }

    /// Puts a field in the place of the one of its name, whatever the stored values are.
    pub(super) fn replace_field(&mut self, field: Field) -> Result<()> {
        let (index, mut fields) = (self.index_of(field.name())?, self.table.schema.0.fields().to_vec());
        fields[index] = Arc::new(field.clone());
        self.table.schema = Schema(Arc::new(ArrowSchema::new(fields)));
        self.parts.push(ColumnChange::Redeclare { column: field });
        Ok(())
    }

    /// A copy is laid out anew, unless its partitioning is declared.
    pub(super) fn forget_automatic_layout(&mut self) {
        if self.table.partition_spec.auto_layout().is_some() {
            self.table.partition_spec = PartitionSpec::new(Vec::new());
        }
    }

    /// The table with only the rules that the rows of a copy still need: those about columns whose values change, and the
    /// defaults of those that are filled.
    pub(super) fn rules_for_copy(&self) -> Result<Table> {
        let columns = || self.table.schema.0.fields().iter().map(|field| field.name()).zip(&self.values);
        let value_of = |column: &String| columns().find(|(name, _)| *name == column).map(|(_, value)| value);
        let changes = |column: &String| !matches!(value_of(column), Some(Value::Stored(_)));
        let mut rules = self.table.constraints()?;
        rules.defaults.retain(|column, _| value_of(column).is_none());
        rules.named.retain(|_, constraint| constraint.validated && constraint.columns.iter().any(changes));
        for (name, value) in columns() {
            if let Value::Filled(Some(sql)) = value {
                rules.defaults.insert(name.clone(), sql.clone());
            }
        }
        let mut generation = self.table.generation()?;
        generation.identities.retain(|name, _| matches!(value_of(name), Some(Value::Filled(None))));
        generation.expressions.retain(|name, generated| changes(name) || generated.columns.iter().any(changes));
        let mut table = self.table.clone();
        rules.store(&mut table.params)?;
        generation.store(&mut table.params).map(|()| table)
    }
}
