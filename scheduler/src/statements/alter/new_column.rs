//! Plans `ADD COLUMN`. A column in which all stored rows get the same value needs no rewrite; any other must be filled.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Command, Constraint, Table};
use ancho_core::{
    alter::{ColumnChange, visible},
    dialect::folded,
    error::{Error, Result},
    ids::WriteId,
};
use ancho_planner::catalog::collations;
use arrow::{array::Array, datatypes::Field};
use datafusion::{execution::SessionState, logical_expr::sqlparser::ast::ColumnOption};
use futures::FutureExt;

use super::{
    parse::{Action, NewColumn},
    plan::{Plan, check_columns, check_served},
    rewrite::Value,
    types::planned,
};
use crate::statements::constraints::{
    alter::{column_command, command_of, editable, unchanged},
    declare::{Declarations, Declared, Shape, default_sql, generated_column},
    defaults,
    options::comments,
};

/// The first entry of a column that is added in steps, and what is left to do after it.
pub(crate) struct FirstStep {
    pub(crate) command: Command,
    /// The column has its working name, and must be filled.
    pub(crate) fills: bool,
    pub(crate) constraints: Vec<Declared>,
}

impl NewColumn {
    fn declarations(&self) -> Result<Declarations> {
        let mut declared = Declarations::default();
        declared.take_from(&mut self.definition.clone()).map(|()| declared)
    }

    /// Whether no state between its steps would be wrong for other writers.
    pub(super) fn can_be_added_online(&self) -> Result<bool> {
        let declared = self.declarations()?;
        Ok(self.key.is_none() && self.references.is_empty() && (has_values(&declared) || declared.not_null.is_empty()))
    }
}

fn has_values(declared: &Declarations) -> bool {
    !(declared.defaults.is_empty() && declared.identities.is_empty() && declared.expressions.is_empty())
}

impl Plan {
    /// Plans a column that is the only change of its statement. If it must be filled, it is added under the name `working`.
    pub(crate) async fn first_step(
        session: &SessionState,
        (state, table): (&ClusterState, &Table),
        column: &NewColumn,
        working: &str,
    ) -> Result<FirstStep> {
        let mut plan = Self::new(table);
        let fills = plan.define_column(session, state, column).boxed().await?;
        check_served(state, table)?;
        plan.declare_not_null(session).boxed().await?;
        if fills {
            let name = folded(&column.definition.name);
            let field = Field::clone(Shape::of(plan.table()).column(&name)?).with_name(working);
            plan.change(state, ColumnChange::Rename { name, to: working.to_owned() })?;
            plan.rewrite.parts = vec![ColumnChange::Add { column: field }];
        }
        let command = plan.command(state)?.ok_or_else(|| Error::internal("a new column changes nothing"))?;
        let declared = |action| if let Action::AddConstraint { declared, .. } = action { Some(declared) } else { None };
        Ok(FirstStep { command, fills, constraints: plan.later.into_iter().filter_map(declared).collect() })
    }

    pub(super) async fn add_column(
        &mut self,
        session: &SessionState,
        state: &ClusterState,
        column: &NewColumn,
    ) -> Result<()> {
        let name = folded(&column.definition.name);
        if column.if_not_exists && self.table().schema.0.index_of(&name).is_ok() {
            return Ok(());
        }
        // A working column must stay the last.
        if visible(&self.former.schema.0).fields().len() < self.former.schema.0.fields().len() {
            let text =
                format!("another statement is adding a column to table {}; try again after it", self.former.name);
            return Err(Error::conflict(text));
        }
        if self.define_column(session, state, column).boxed().await? {
            self.begin_copy()?;
        }
        if let Some(key) = &column.key {
            self.add_key(state, key)?;
        }
        self.later.extend(
            column.references.iter().map(|key| Action::AddForeignKey { key: Box::new(key.clone()), not_valid: false }),
        );
        if !comments(std::slice::from_ref(&column.definition)).is_empty() {
            self.later.push(Action::AddColumn(column.clone()));
        }
        Ok(())
    }

    /// Adds a column with its default, identity or expression. Returns whether it must be filled.
    async fn define_column(
        &mut self,
        session: &SessionState,
        state: &ClusterState,
        column: &NewColumn,
    ) -> Result<bool> {
        let (mut column, mut declared) = (column.definition.clone(), Declarations::default());
        let name = folded(&column.name);
        declared.take_from(&mut column)?;
        let is_not_null = std::mem::take(&mut column.options).iter().any(|given| given.option == ColumnOption::NotNull);
        let field = Arc::new(planned(session, &column).boxed().await?);
        let (table, mut added) = (self.table(), ColumnChange::Add { column: Field::clone(&field) });
        check_columns(table, &added).map_err(|error| error.at(column.name.span))?;
        let (mut fills, mut default) = (has_values(&declared), None);
        let command = if fills {
            let mut change = editable(table)?;
            if let Some((_, value)) = declared.defaults.first() {
                let sql = default_sql(session, &field, value).await?;
                let constant = defaults::constant(session, &field, &sql).boxed().await?;
                if constant.as_ref().is_some_and(|value| value.logical_null_count() > 0) {
                    fills = false;
                } else if let Some(with_value) = constant.and_then(|value| ColumnChange::add_with_value(&field, &value))
                {
                    (added, fills) = (with_value, false);
                }
                change.base.constraints.defaults.insert(name.clone(), sql.clone());
                default = Some(sql);
            }
            if let Some((_, identity)) = declared.identities.first() {
                change.restarts.insert(name.clone(), identity.sequence(&field)?.start);
                change.generation.identities.insert(name.clone(), *identity);
                declared.name_sequences(&mut change.generation);
            }
            if let Some((_, value)) = declared.expressions.first() {
                let (columns, others) =
                    (table.altered(&added)?, Vec::from_iter(change.generation.expressions.keys().cloned()));
                let shape = Shape::of(table).with_columns(&columns);
                let over_row = collations::over_row(session, collations::declared(table));
                let generated = generated_column(&over_row, shape, (&name, value), &others).boxed().await?;
                change.generation.expressions.insert(name.clone(), generated);
            }
            change.base.column = Some((added, WriteId::new()));
            command_of(state, table, change)?
        } else {
            if !declared.constraints.is_empty() {
                editable(table)?;
            }
            column_command(state, table, added)?
        };
        self.take(command)?;
        if let Some(value) = self.rewrite.values.last_mut().filter(|_| fills) {
            *value = Value::Filled(default);
        }
        let constraints = declared.constraints.into_iter();
        self.later.extend(constraints.map(|declared| Action::AddConstraint { declared, not_valid: false }));
        self.not_null.extend(is_not_null.then_some(name));
        Ok(fills)
    }

    /// Keeps NULL out of the new `NOT NULL` columns. Earlier versions lack them, so without a copy a `CHECK` does that.
    pub(super) async fn declare_not_null(&mut self, session: &SessionState) -> Result<()> {
        for name in std::mem::take(&mut self.not_null) {
            let Ok(index) = self.rewrite.index_of(&name) else { continue };
            if self.copies {
                let field = self.table().schema.0.field(index).clone();
                self.rewrite.replace_field(field.with_nullable(false))?;
                continue;
            }
            let (table, mut change) = (self.table(), unchanged(self.table())?);
            let constraints = &mut change.constraints;
            if table.generation()?.identities.contains_key(&name) {
                continue;
            }
            let declared = Declared::not_null(table, constraints, &name)?;
            if !matches!(&self.rewrite.values[index], Value::Constant(value) if !value.is_null()) {
                self.later.push(Action::AddConstraint { declared, not_valid: false });
                continue;
            }
            // Planning it over all columns would take long for a wide table.
            let own = Arc::new(table.schema.0.project(&[index])?);
            let (name, constraint) =
                declared.resolve(session, Shape::of(table).with_columns(&own), constraints).boxed().await?;
            constraints.named.insert(name, Constraint { validated: true, ..constraint });
            self.take(Command::AlterConstraints(Box::new(change)))?;
        }
        Ok(())
    }
}
