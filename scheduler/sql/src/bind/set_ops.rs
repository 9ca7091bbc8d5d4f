//! `UNION`, `INTERSECT` and `EXCEPT`.
use std::collections::HashSet;

use ancho_core::error::Condition;
use ancho_semantics::exact::{former_set_operations, set_operations::is_set_operation, unify_numbers};
use arrow::datatypes::Field;
use datafusion::logical_expr::{
    Distinct, Expr, LogicalPlan, LogicalPlanBuilder, lit,
    sqlparser::ast::{SetExpr, SetOperator, SetQuantifier},
};

use super::{
    Binder,
    error::{Result, invalid, unsupported},
    scope::{Relation, project},
    types::SqlType,
};
use crate::{
    ast::duplicate_columns::MARK,
    dialect::{numbers::text_of, relations::type_set_operations},
};

impl Binder<'_> {
    pub(super) fn set_operation(
        &mut self,
        mut left: Relation,
        op: SetOperator,
        quantifier: SetQuantifier,
        mut right: Relation,
    ) -> Result<Relation> {
        use SetQuantifier::{All, AllByName, ByName, DistinctByName};
        let is_all = matches!(quantifier, All | AllByName);
        if is_all {
            (left, right) = (self.distinct_by_value(left)?, self.distinct_by_value(right)?);
        }
        let is_by_name = matches!(quantifier, AllByName | ByName | DistinctByName);
        self.unify_sides([&mut left, &mut right], is_by_name)?;
        if is_by_name {
            for own in left.plan.schema().fields() {
                if let Some((_, other)) = right.plan.schema().fields().find(own.name()) {
                    self.check_branches(own, other)?;
                }
            }
            return if op == SetOperator::Union {
                by_name(left, right, is_all)
            } else {
                unsupported(format!("{op} BY NAME"))
            };
        }
        if left.columns.len() != right.columns.len() {
            let (first, second) = (left.columns.len(), right.columns.len());
            return invalid(
                Condition::Syntax,
                format!("{op} queries have different numbers of columns: {first} and {second}"),
            );
        }
        if left.columns.is_empty() && op != SetOperator::Union {
            // All their rows are equal.
            let constant = lit(true).alias(self.hidden_name("row"));
            let [left, right] = [left, right].map(|side| project(side.plan, vec![constant.clone()]).map(Relation::new));
            let rows = self.set_operation(left?, op, quantifier, right?)?;
            return project(rows.plan, Vec::new()).map(Relation::new);
        }
        for (own, other) in left.plan.schema().fields().iter().zip(right.plan.schema().fields()) {
            self.check_branches(own, other)?;
        }
        self.read_branch(&mut left, &right)?;
        self.read_branch(&mut right, &left)?;
        super::registered::as_common_oids(&mut left.plan, &mut right.plan)?;
        if op == SetOperator::Union {
            let names = Vec::from_iter(left.plan.schema().fields().iter().map(|field| field.name().clone()));
            (left.plan, right.plan) = (named_like_union(left.plan, &names)?, named_like_union(right.plan, &names)?);
        }
        let mut columns = left.columns;
        columns
            .iter_mut()
            .zip(&right.columns)
            .for_each(|(own, other)| own.sql_type = own.sql_type.common(other.sql_type));
        let mut plan = match op {
            SetOperator::Union if is_all => LogicalPlanBuilder::from(left.plan).union(right.plan)?.build()?,
            SetOperator::Union => LogicalPlanBuilder::from(left.plan).union_distinct(right.plan)?.build()?,
            SetOperator::Intersect => LogicalPlanBuilder::intersect(unique(left.plan)?, unique(right.plan)?, is_all)?,
            SetOperator::Except => LogicalPlanBuilder::except(unique(left.plan)?, unique(right.plan)?, is_all)?,
            SetOperator::Minus => return unsupported("MINUS"),
        };
        if op != SetOperator::Union
            && self.has_jsonb_key(&plan, &columns)
            && let LogicalPlan::Join(join) = &mut plan
        {
            for ((first, second), _) in
                join.on.iter_mut().zip(&columns).filter(|(_, own)| own.sql_type == SqlType::Jsonb)
            {
                self.by_value(SqlType::Jsonb, first)?;
                self.by_value(SqlType::Jsonb, second)?;
            }
        }
        if self.dialect.is_former()
            && !self.is_postgresql()
            && let LogicalPlan::Join(join) = &mut plan
        {
            former_set_operations::mark(join, self.has_mixed_numbers);
        }
        Ok(Relation::in_plan(columns, plan).settled())
    }

    /// Takes a column of each branch.
    fn check_branches(&mut self, own: &Field, other: &Field) -> Result<()> {
        let types = [own, other].map(|field| field.data_type().clone());
        self.note_mixed_numbers(types.iter().cloned());
        Ok(self.check_meeting(types, Condition::TypeMismatch)?)
    }

    /// Set operations without `ALL` remove the rows of equal texts. This follows a chain of them, for equal `JSONB` values.
    fn distinct_by_value(&self, rows: Relation) -> Result<Relation> {
        let first = match &rows.plan {
            LogicalPlan::Join(join) if is_set_operation(join) => join.left.as_ref(),
            other => other,
        };
        if !matches!(first, LogicalPlan::Distinct(Distinct::All(_))) || !self.has_jsonb_key(&rows.plan, &rows.columns) {
            return Ok(rows);
        }
        let typed = unify_numbers(type_set_operations(rows.plan)?.data)?;
        let plan = LogicalPlan::Distinct(self.distinct_rows(typed, &rows.columns)?);
        Ok(Relation::in_plan(rows.columns, plan))
    }

    /// Gives the literals that a branch selects the types of the other branch.
    fn read_branch(&self, branch: &mut Relation, other: &Relation) -> Result<()> {
        for (at, (own, beside)) in branch.columns.iter_mut().zip(&other.columns).enumerate() {
            if own.sql_type != SqlType::Untyped || matches!(beside.sql_type, SqlType::Arrow | SqlType::Untyped) {
                continue;
            }
            let LogicalPlan::Projection(select) = &branch.plan else {
                own.sql_type = SqlType::Arrow;
                continue;
            };
            let value = select.expr[at].clone().unalias();
            match (text_of(&value), text_of(&value).and_then(|text| beside.sql_type.stored(text))) {
                (Some(text), Some(stored)) if stored == text => {}
                (_, Some(stored)) if self.reads_literals(beside.sql_type) => {
                    let mut values = select.expr.clone();
                    values[at] = lit(stored).alias(&own.column.name);
                    branch.plan = project(select.input.as_ref().clone(), values)?;
                }
                (None, _) if !matches!(value, Expr::Placeholder(_)) => {}
                _ => own.sql_type = SqlType::Arrow,
            }
        }
        Ok(())
    }

    /// In PostgreSQL's dialect, the typed rules above a set operation or `VALUES` need its final types.
    pub(super) fn with_common_types(&self, mut rows: Relation, body: &SetExpr) -> Result<Relation> {
        if self.is_postgresql() {
            rows = self.distinct_by_value(rows)?;
            rows.plan = type_set_operations(rows.plan)?.data;
            if !matches!(body, SetExpr::Values(_)) {
                rows.plan = unify_numbers(rows.plan)?;
            }
            rows = Relation::in_plan(rows.columns, rows.plan);
        }
        Ok(rows)
    }
}

/// If the other branches turn out to be empty, DataFusion loses the names of one that has `DISTINCT ON`.
fn named_like_union(branch: LogicalPlan, names: &[String]) -> Result<LogicalPlan> {
    let mut source = &branch;
    while let [input] = source.inputs()[..]
        && !matches!(source, LogicalPlan::Distinct(_))
    {
        source = input;
    }
    if !matches!(source, LogicalPlan::Distinct(Distinct::On(_)))
        || HashSet::<&String>::from_iter(names).len() < names.len()
    {
        return Ok(branch);
    }
    let values =
        branch.schema().columns().into_iter().zip(names).map(|(column, name)| Expr::Column(column).alias(name));
    project(branch, values.collect())
}

fn by_name(left: Relation, right: Relation, is_all: bool) -> Result<Relation> {
    let first = LogicalPlanBuilder::from(left.plan);
    let union = if is_all { first.union_by_name(right.plan)? } else { first.union_by_name_distinct(right.plan)? };
    let mut rows = Relation::new(union.build()?);
    for own in &mut rows.columns {
        let namesakes = left.columns.iter().chain(&right.columns).filter(|other| other.column.name == own.name);
        let types =
            namesakes.map(|other| if other.sql_type == SqlType::Untyped { SqlType::Arrow } else { other.sql_type });
        own.sql_type = types.reduce(SqlType::common).unwrap_or(SqlType::Arrow);
    }
    Ok(rows)
}

/// `INTERSECT` and `EXCEPT` find their columns by names without tables.
fn unique(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut seen = HashSet::new();
    let columns = plan.schema().columns().into_iter().enumerate();
    let values = Vec::from_iter(columns.map(|(at, column)| match seen.insert(column.name.clone()) {
        true => Expr::Column(column),
        false => Expr::Column(column.clone()).alias(format!("{}{MARK}{at}", column.name)),
    }));
    if seen.len() == values.len() { Ok(plan) } else { project(plan, values) }
}
