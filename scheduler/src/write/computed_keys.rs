//! The keys of a unique index that has an expression or a condition. They are computed from each row, and not stored.
//!
//! A condition is one more key, which is NULL in the rows that it leaves out.
use std::sync::Arc;

use ancho_control::state::{Constraint, ConstraintKind};
use ancho_core::{
    dialect::SqlDialect,
    error::{Error, Result},
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    compute::cast,
    datatypes::{Field, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    execution::SessionState,
    logical_expr::{Expr, sqlparser::ast::Expr as SqlExpr},
};

use super::{
    expressions::{Evaluator, nullable, of_one_row},
    text,
};

#[derive(Debug)]
pub(crate) struct ComputedKeys {
    /// The columns that they read.
    input: SchemaRef,
    values: Evaluator,
    /// Over the table's rows.
    expressions: Vec<Expr>,
    /// With the text of each key as its name.
    pub(crate) schema: SchemaRef,
}

impl ComputedKeys {
    /// The text of each key in a stored list.
    pub(crate) fn split(list: &str) -> Result<Vec<String>> {
        match text::parse(&format!("({list}, NULL)"))? {
            SqlExpr::Tuple(keys) => Ok(Vec::from_iter(keys.iter().take(keys.len() - 1).map(text::to_sql))),
            _ => Err(Error::internal("the keys of a unique index cannot be read")),
        }
    }

    /// `None` for a constraint of another kind.
    pub(crate) async fn of(session: &SessionState, table: &Schema, constraint: &Constraint) -> Result<Option<Self>> {
        let ConstraintKind::UniqueKeys(list) = constraint.kind() else { return Ok(None) };
        let keys = Self::split(list)?;
        let read = table.fields().iter().filter(|field| constraint.columns.contains(field.name()));
        let input = nullable(&read.cloned().collect::<Vec<FieldRef>>());
        let sql = Vec::from_iter(keys.iter().map(String::as_str));
        let planned = Box::pin(of_one_row(session, &input, &sql)).await?;
        let (expressions, values) = (planned.expr.clone(), Evaluator::new(session, planned)?);
        let mut fields = Vec::new();
        for (sql, none) in keys.iter().zip(values.evaluate(&RecordBatch::new_empty(Arc::clone(&input)))?) {
            let mut name = SqlDialect::of_stored(sql).1.to_owned();
            while fields.iter().any(|other: &Field| *other.name() == name) {
                name.push(' ');
            }
            fields.push(Field::new(name, none.data_type().clone(), true));
        }
        Ok(Some(Self { input, values, expressions, schema: Arc::new(Schema::new(fields)) }))
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.schema.fields().iter().map(|field| field.name().clone()).collect()
    }

    /// The keys as columns of a query of the table.
    pub(super) fn projection(&self) -> Vec<Expr> {
        self.expressions.iter().zip(self.names()).map(|(key, name)| key.clone().unalias().alias(name)).collect()
    }

    /// The keys of rows that have at least the columns which they read.
    pub(super) fn evaluate(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let column = |field: &FieldRef| -> Result<ArrayRef> {
            let found = rows.column_by_name(field.name());
            Ok(cast(found.ok_or_else(|| Error::internal("a written row lacks a key's column"))?, field.data_type())?)
        };
        let columns = self.input.fields().iter().map(column).collect::<Result<Vec<_>>>()?;
        let keys = self.values.evaluate(&RecordBatch::try_new(Arc::clone(&self.input), columns)?)?;
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), keys)?)
    }
}
