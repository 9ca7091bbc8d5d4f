//! An `UPDATE` or `MERGE` that reads and sends only the columns that it assigns. The owners have the others.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_core::error::Result;
use ancho_exec::plan::changes::{UpdateForm, WriteForm};
use ancho_frontend::caller::Caller;
use ancho_planner::{
    attempt::Attempt, catalog::policies::WriteRules, distribute::topology::Topology, refusal::PlanResult,
};
use datafusion::logical_expr::{
    Expr, LogicalPlan, Projection, lit,
    sqlparser::ast::{Assignment, MergeAction},
};

use super::{Change, Form, assigned, merge::does_nothing, state_of};
use crate::{context::StatementContext, write::WriteKind};

/// The columns of such a statement, by their positions in the table.
#[derive(Debug)]
pub(crate) struct Narrow {
    assigned: BTreeSet<usize>,
    /// The others that a `CHECK` reads. They are not sent.
    checked: BTreeSet<usize>,
}

impl Change {
    /// `None` if the statement needs whole rows, may move a row to another partition, changes its key, or concerns a foreign key.
    pub(crate) fn narrow(&self, attempt: &Attempt, table: &Table) -> Result<Option<Narrow>> {
        if table.writes().reach_source() {
            return Ok(None);
        }
        if WriteRules::of(attempt.session(), &table.name)?.is_some_and(|rules| rules.checks_rows()) {
            return Ok(None);
        }
        let (fields, mut set) = (table.schema.0.fields(), BTreeSet::<usize>::new());
        for assignments in self.assignments().unwrap_or_default() {
            let values = assigned(assignments, table)?;
            set.extend((0..values.len()).filter(|column| values[*column].is_some()));
        }
        if set.is_empty() || set.len() == fields.len() {
            return Ok(None);
        }
        let topology = attempt.session().config().get_extension::<Topology>();
        let partitioners = topology.map(|topology| topology.partitioners.clone()).unwrap_or_default();
        let mut special = partitioners.of(table)?.source_columns();
        special.extend(table.primary_key.iter().cloned());
        for link in state_of(attempt)?.links(table.id) {
            if link.parent.id == table.id {
                if self.may_delete() {
                    return Ok(None);
                }
                special.extend(link.key.referenced.iter().cloned());
            }
            if link.child.id == table.id {
                special.extend(link.key.columns.iter().cloned());
            }
        }
        let generation = table.generation()?;
        special.extend(generation.identities.into_keys());
        for (name, generated) in generation.expressions {
            special.push(name);
            special.extend(generated.columns);
        }
        let mut read = Vec::new();
        for constraint in table.constraints()?.named.into_values() {
            let columns = if constraint.is_unique() { &mut special } else { &mut read };
            columns.extend(constraint.columns);
        }
        if set.iter().any(|column| special.contains(fields[*column].name())) {
            return Ok(None);
        }
        let checked = (0..fields.len()).filter(|column| !set.contains(column) && read.contains(fields[*column].name()));
        Ok(Some(Narrow { checked: checked.collect(), assigned: set }))
    }

    fn may_delete(&self) -> bool {
        let Form::Merge(merge) = &self.form else { return false };
        merge.clauses.iter().any(|clause| matches!(clause.action, MergeAction::Delete { .. }))
    }

    /// Those of each `SET`, unless it inserts rows or returns any.
    fn assignments(&self) -> Option<Vec<&[Assignment]>> {
        match &self.form {
            Form::Update(update) if update.returning.is_none() => Some(vec![update.assignments.as_slice()]),
            Form::Merge(merge) if merge.output.is_none() => {
                let mut all = Vec::new();
                for clause in merge.clauses.iter().filter(|clause| !does_nothing(&clause.action)) {
                    match &clause.action {
                        MergeAction::Update(update) => all.push(update.assignments.as_slice()),
                        MergeAction::Delete { .. } => {}
                        MergeAction::Insert(_) => return None,
                    }
                }
                Some(all)
            }
            _ => None,
        }
    }
}

impl Narrow {
    /// The statement's changes with only these of the table's columns, as an [`UpdateForm`].
    pub(crate) fn project(&self, table: &Table, changes: LogicalPlan, may_carry: bool) -> Result<LogicalPlan> {
        let (given, fields) = (changes.schema().columns(), WriteForm::Changes.input(&table.schema.0));
        let column = |index: usize| Expr::Column(given[index].clone()).alias(fields[index].name());
        let mut columns: Vec<Expr> = self.assigned.iter().copied().map(column).collect();
        columns.push(lit(may_carry).alias(UpdateForm::marker().name()));
        columns.extend(self.checked.iter().copied().chain(table.schema.0.fields().len()..fields.len()).map(column));
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(changes))?))
    }
}

impl StatementContext {
    /// Writes the changes of such a statement. Once it `has_lost` a run, it conflicts with no write of other rows.
    pub(crate) async fn run_narrow(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        (narrow, mut changes): (Narrow, LogicalPlan),
        has_lost: bool,
        caller: &Caller,
    ) -> PlanResult<u64> {
        changes = ancho_sql::dialect::assign_columns(self.dialect(), changes, table.schema.0.fields())?;
        // A transaction cannot run again, and a relayout would copy the carried rows once more.
        let may_carry = !has_lost && self.transaction().is_none() && !state.is_in_relayout(table);
        let changes = narrow.project(table, changes, may_carry)?;
        Box::pin(self.write_rows(attempt, (state, table), changes, WriteKind::Change(WriteForm::Changes), caller)).await
    }
}
