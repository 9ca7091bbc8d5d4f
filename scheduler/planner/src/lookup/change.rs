//! The rows that an `UPDATE` or `DELETE` changes, as a look-up by primary key that also returns row IDs.
use std::{ops::Range, sync::Arc};

use ancho_control::state::{Partition, Table};
use ancho_core::{
    dialect::Declared,
    lookup::{MAX_KEYS, MAX_ROW_IDS},
    text_types::TextType,
    tree::Tree,
};
use arrow::{
    array::ArrayRef,
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::ScalarValue,
    execution::SessionState,
    logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Volatility, expr::Placeholder, lit},
    prelude::ident,
};

use super::{
    KeyedScan, LookupPlan, Steps,
    list::{Listed, count_keys},
    parameters::{are_only_compared, position},
};
use crate::{
    catalog::reads_outside_state,
    reads::{ReadSet, Scan},
};

/// See the module.
#[derive(Debug)]
pub struct ChangePlan {
    pub scan: KeyedScan,
    /// From the rows of the scan to those of the write.
    pub steps: Steps,
    /// Whether a parameter's value may be refused even if no row is found, since its column has a syntax.
    pub checks_values: bool,
    /// The parameters that are cast to `UUID`.
    uuids: Vec<usize>,
    /// The parameters that are a column's new value, or are added to it.
    assigned: Vec<usize>,
    listed: Listed,
    max_keys: usize,
}

/// The keys of one run: an array for each column.
#[derive(Debug)]
pub struct ChangedKeys(Vec<ArrayRef>);

impl ChangePlan {
    /// `query` is the unbound query of the change, and `fitted` the same with the casts of its write. The parameters in
    /// `listed` stand for an item. `None` if it does not qualify.
    #[must_use]
    pub fn of(
        session: &SessionState,
        (query, fitted): (&LogicalPlan, LogicalPlan),
        (parameters, listed): (&Schema, Range<usize>),
        table: &Arc<Table>,
    ) -> Option<Self> {
        let LogicalPlan::Projection(projection) = query else { return None };
        if reads_outside_state(query) || !are_only_compared(&projection.input, parameters) {
            return None;
        }
        let (mut assigned, mut checks_values) = (Vec::new(), false);
        for (value, column) in projection.expr.iter().zip(table.schema.0.fields().iter()) {
            let value = value.clone().unalias();
            if let Some(placeholder) = assigned_parameter(&value, column) {
                let at = position(placeholder, parameters)?;
                let (given, own) = (parameters.field(at).data_type(), column.data_type());
                // A sum of decimals is exact at any scale.
                if given != own && !(given.is_decimal() && own.is_decimal()) {
                    return None;
                }
                assigned.push(at);
                checks_values |= TextType::of(column).is_some() || Declared::of(column).is_some();
            } else if !depends_only_on_row(&value) {
                return None;
            }
        }
        let LookupPlan { scan, steps, uuids, .. } = LookupPlan::compile(session, fitted, parameters, Some(table))?;
        let scan = scan.filter(KeyedScan::is_unique)?;
        let listed = Listed::of(listed, &scan, &steps)?;
        // The rows of an update pass through the scheduler with all their columns.
        let is_update = projection.expr.len() > ancho_core::row_ids::COLUMNS;
        let max_keys = if is_update { MAX_KEYS } else { MAX_ROW_IDS };
        Some(Self { scan, steps, checks_values, uuids, assigned, listed, max_keys })
    }

    /// The keys for the values of the parameters. `items` has all values of each listed one, none of them NULL. `None` if
    /// the keys are too many, and for values that the ordinary path is to judge.
    #[must_use]
    pub fn keys(&self, values: &[ScalarValue], items: &[Vec<ScalarValue>]) -> Option<ChangedKeys> {
        if count_keys(&self.scan, items) > self.max_keys
            || values.iter().enumerate().any(|(at, value)| value.is_null() && !self.assigned.contains(&at))
            || !self.listed.are_uuids(&self.uuids, values, items)
        {
            return None;
        }
        self.listed.keys(&self.scan, values, items).map(ChangedKeys)
    }

    /// The partitions that may hold one of the keys or get it, each with its keys.
    #[must_use]
    pub fn split<'a>(&self, table: &'a Table, keys: &ChangedKeys) -> Option<Vec<(&'a Partition, Vec<ArrayRef>)>> {
        self.scan.route(table, &keys.0).ok()
    }

    /// The reads of a run that changes so many rows. A changed row is checked by its ID, so if each key has one, no other
    /// write can make a difference.
    #[must_use]
    pub fn reads(&self, table: &Arc<Table>, keys: &ChangedKeys, changed: usize) -> Option<ReadSet> {
        let (mut partitions, mut filters) = (Vec::<&Partition>::new(), Vec::new());
        if keys.0.iter().all(|values| values.len() == changed) {
            filters.push(lit(false));
        } else {
            partitions.extend(self.split(table, keys)?.into_iter().map(|(partition, _)| partition));
            for (column, values) in self.scan.key_columns.iter().zip(&keys.0) {
                let items = (0..values.len()).map(|row| ScalarValue::try_from_array(values, row).ok().map(lit));
                let items = items.collect::<Option<Vec<Expr>>>()?;
                filters.push(ident(table.schema.0.field(*column).name()).in_list(items, false));
            }
        }
        let (reads, projection) = (ReadSet::default(), Some(&self.scan.returned));
        reads.record(table, &Scan { partitions: &partitions, projection, filters: &filters, is_in_utc: true });
        Some(reads)
    }
}

/// The parameter that a column's new value is, or that it adds to the old one or takes from it. The sum must be the same
/// whether a number has the column's type or a literal's.
fn assigned_parameter<'a>(value: &'a Expr, column: &Field) -> Option<&'a Placeholder> {
    let of = column.data_type();
    match value {
        Expr::Placeholder(placeholder) => Some(placeholder),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right })
            if of.is_integer() || of.is_decimal() || *of == DataType::Float64 =>
        {
            match (left.as_ref(), right.as_ref()) {
                (Expr::Column(old), Expr::Placeholder(placeholder)) if old.name == *column.name() => Some(placeholder),
                _ => None,
            }
        }
        _ => None,
    }
}

fn depends_only_on_row(value: &Expr) -> bool {
    let varies = |part: &Expr| {
        Ok(match part {
            Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Immutable,
            Expr::Placeholder(_) | Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_) => true,
            _ => false,
        })
    };
    matches!(value.exists(varies), Ok(false))
}
