//! The columns on which a scan could skip most rows if the table were clustered by them.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::Table;
use ancho_core::table_options::{INDEXES, TableOptions};
use ancho_exec::plan::scan::CayenneScanExec;
use ancho_semantics::dialect::floats;
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{ColumnStatistics, ScalarValue},
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, CastExpr, Column, InListExpr, LikeExpr, Literal},
        split_conjunction,
    },
};

/// A filter is selective if it keeps at most this share of a column's range.
const MAX_SHARE: f64 = 0.25;

type Expr = Arc<dyn PhysicalExpr>;

/// What one predicate leaves of a column.
enum Restriction<'a> {
    Values(usize),
    From(&'a ScalarValue),
    Until(&'a ScalarValue),
    Prefix,
}

/// What all predicates leave of it.
#[derive(Default)]
struct Kept<'a> {
    values: Option<usize>,
    from: Option<&'a ScalarValue>,
    until: Option<&'a ScalarValue>,
    has_prefix: bool,
}

/// The columns that a scan compares with constants.
#[derive(Default)]
pub(super) struct Restricted<'a> {
    pub(super) selective: Vec<&'a str>,
    pub(super) wide: Vec<&'a str>,
}

/// `None` if the primary key or an index finds the scan's rows, wherever they are.
pub(super) fn restricted_columns<'a>(scan: &'a CayenneScanExec, table: &Table) -> Option<Restricted<'a>> {
    let source = scan.source();
    let kept = kept(scan.predicates(), &source.schema);
    if kept.is_empty() {
        return Some(Restricted::default());
    }
    let is_fixed = |name: &String| {
        source.schema.index_of(name).is_ok_and(|column| kept.get(&column).is_some_and(|kept| kept.values.is_some()))
    };
    let is_lookup = |columns: &Vec<String>| !columns.is_empty() && columns.iter().all(is_fixed);
    if is_lookup(&table.primary_key)
        || (table.params.contains_key(INDEXES) && TableOptions::parse(&table.params).indexes.iter().any(is_lookup))
    {
        return None;
    }
    let mut found = Restricted::default();
    for (column, kept) in &kept {
        if let (Some(field), Some(statistics)) =
            (source.schema.fields().get(*column), source.statistics.column_statistics.get(*column))
        {
            let is_selective = kept.is_selective(field.data_type(), statistics);
            let names = if is_selective { &mut found.selective } else { &mut found.wide };
            names.push(field.name().as_str());
        }
    }
    Some(found)
}

fn kept<'a>(predicates: &'a [Expr], schema: &Schema) -> BTreeMap<usize, Kept<'a>> {
    let mut all: BTreeMap<usize, Kept<'a>> = BTreeMap::new();
    for (column, found) in predicates.iter().flat_map(split_conjunction).filter_map(|part| restriction(part, schema)) {
        let kept = all.entry(column).or_default();
        match found {
            Restriction::Values(count) => kept.values = Some(kept.values.map_or(count, |known| known.min(count))),
            Restriction::From(value) => kept.from = Some(value),
            Restriction::Until(value) => kept.until = Some(value),
            Restriction::Prefix => kept.has_prefix = true,
        }
    }
    all
}

/// Only predicates that the bounds of a zone can decide count.
fn restriction<'a>(predicate: &'a Expr, schema: &Schema) -> Option<(usize, Restriction<'a>)> {
    if let Some(list) = predicate.downcast_ref::<InListExpr>() {
        let is_plain = !list.negated() && list.list().iter().all(|item| item.is::<Literal>());
        return is_plain.then_some((column(list.expr(), schema)?, Restriction::Values(list.list().len())));
    }
    if let Some(like) = predicate.downcast_ref::<LikeExpr>() {
        let pattern = like.pattern().downcast_ref::<Literal>()?.value().try_as_str()??;
        let has_prefix = !like.negated() && !like.case_insensitive() && !pattern.starts_with(['%', '_']);
        return has_prefix.then_some((column(like.expr(), schema)?, Restriction::Prefix));
    }
    let binary = predicate.downcast_ref::<BinaryExpr>()?;
    if *binary.op() == Operator::Or {
        return match (restriction(binary.left(), schema)?, restriction(binary.right(), schema)?) {
            ((one, Restriction::Values(some)), (other, Restriction::Values(more))) if one == other => {
                Some((one, Restriction::Values(some + more)))
            }
            _ => None,
        };
    }
    let (operand, op, value) = match binary.right().downcast_ref::<Literal>() {
        Some(literal) => (binary.left(), *binary.op(), literal.value()),
        None => (binary.right(), binary.op().swap()?, binary.left().downcast_ref::<Literal>()?.value()),
    };
    let found = match op {
        Operator::Eq => Restriction::Values(1),
        Operator::Gt | Operator::GtEq => Restriction::From(value),
        Operator::Lt | Operator::LtEq => Restriction::Until(value),
        _ => return None,
    };
    Some((column(operand, schema)?, found))
}

/// The column whose values an operand has, perhaps in a wider type.
fn column(operand: &Expr, schema: &Schema) -> Option<usize> {
    if let Some(call) = operand.downcast_ref::<ScalarFunctionExpr>() {
        return column(call.args().first().filter(|_| floats::is_key_function(call.name()))?, schema);
    }
    if let Some(cast) = operand.downcast_ref::<CastExpr>() {
        let (from, to) = (cast.expr().data_type(schema).ok()?, cast.cast_type());
        let is_alike = (from.is_integer() && to.is_integer()) || (from.is_string() && to.is_string());
        return column(cast.expr(), schema).filter(|_| is_alike);
    }
    operand.downcast_ref::<Column>().map(Column::index)
}

impl Kept<'_> {
    /// Values are taken to be spread evenly between the column's bounds. Without these, only an open range is not selective.
    fn is_selective(&self, data_type: &DataType, statistics: &ColumnStatistics) -> bool {
        let bounds = statistics.min_value.get_value().and_then(number);
        let Some((min, max)) = bounds.zip(statistics.max_value.get_value().and_then(number)) else {
            return self.values.is_some() || self.has_prefix || (self.from.is_some() && self.until.is_some());
        };
        let is_discrete = data_type.is_integer() || matches!(data_type, DataType::Boolean | DataType::Date32);
        let range = max - min + if is_discrete { 1.0 } else { 0.0 };
        let kept = match self.values {
            Some(count) if is_discrete => count as f64,
            Some(_) => 0.0,
            None => {
                let from = self.from.and_then(number).map_or(min, |from| from.max(min));
                self.until.and_then(number).map_or(max, |until| until.min(max)) - from
            }
        };
        max > min && kept <= MAX_SHARE * range
    }
}

fn number(value: &ScalarValue) -> Option<f64> {
    // A cast builds two arrays, and this runs for each scan of each query.
    match value {
        ScalarValue::Int32(number) | ScalarValue::Date32(number) => return number.map(f64::from),
        ScalarValue::Int64(number) | ScalarValue::TimestampMicrosecond(number, _) => {
            return number.map(|number| number as f64);
        }
        _ => {}
    }
    let data_type = value.data_type();
    let value = match data_type {
        _ if data_type.is_temporal() => value.cast_to(&DataType::Int64).ok()?,
        _ if data_type.is_numeric() || data_type == DataType::Boolean => value.clone(),
        _ => return None,
    };
    match value.cast_to(&DataType::Float64).ok()? {
        ScalarValue::Float64(number) => number.filter(|number| number.is_finite()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;
    use datafusion::{
        common::{DFSchema, stats::Precision},
        prelude::SessionContext,
    };

    use super::*;

    /// Whether a predicate is selective on `n`, which is from 0 to 99, or on the string `s`.
    fn is_selective(sql: &str) -> bool {
        let schema = Schema::new(vec![Field::new("n", DataType::Int64, true), Field::new("s", DataType::Utf8, true)]);
        let (context, columns) = (SessionContext::new(), DFSchema::try_from(schema.clone()).unwrap());
        let predicate = context.create_physical_expr(context.parse_sql_expr(sql, &columns).unwrap(), &columns).unwrap();
        let bound = |value: i64| Precision::Inexact(ScalarValue::from(value));
        let known = ColumnStatistics::new_unknown().with_min_value(bound(0)).with_max_value(bound(99));
        let statistics = [known, ColumnStatistics::new_unknown()];
        kept(&[predicate], &schema)
            .iter()
            .any(|(column, kept)| kept.is_selective(schema.field(*column).data_type(), &statistics[*column]))
    }

    #[test]
    fn narrow_comparisons_with_constants_are_selective() {
        for sql in
            ["n = 3", "90 < n", "n >= 10 AND n < 20", "n IN (1, 2, 3, 4)", "n = 1 OR n = 2", "s = 'a'", "s LIKE 'a%'"]
        {
            assert!(is_selective(sql), "{sql}");
        }
    }

    #[test]
    fn wide_ranges_and_predicates_that_bounds_cannot_decide_are_not() {
        for sql in
            ["n < 90", "n <> 3", "n % 7 = 1", "n NOT IN (1, 2, 3, 4)", "n = 1 OR s = 'a'", "s > 'a'", "s LIKE '%a'"]
        {
            assert!(!is_selective(sql), "{sql}");
        }
    }
}
