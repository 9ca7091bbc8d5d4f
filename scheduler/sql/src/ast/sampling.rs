//! `TABLESAMPLE`, which DataFusion's planner ignores, as a filter that keeps each row with the given probability.
//!
//! `SYSTEM` may choose rows in any way that gives the percentage on average, so it is the same as `BERNOULLI`.
use std::mem;

use ancho_core::error::{Condition, Error, Result};
use datafusion::logical_expr::sqlparser::ast::{
    Expr, SetExpr, TableAlias, TableFactor, TableSample, TableSampleKind, TableSampleUnit, Value, ValueWithSpan,
};

use crate::parse::parse_query;

/// Turns a table with a sample clause into a subquery of the same name.
///
/// # Errors
/// `Unsupported` for anything but a constant percentage; `Invalid` if that is not between 0 and 100.
pub(super) fn rewrite(table: &mut TableFactor) -> Result<()> {
    let (sample, alias) = match table {
        TableFactor::Table { sample: sample @ Some(_), alias, name, .. } => {
            let name = name.0.last().and_then(|part| part.as_ident()).cloned();
            let own = name.map(|name| TableAlias { explicit: true, name, columns: Vec::new(), at: None });
            (sample.take(), alias.take().or(own))
        }
        TableFactor::Derived { sample: Some(_), lateral: true, .. } => {
            return Err(Error::unsupported("TABLESAMPLE of a LATERAL subquery is not supported"));
        }
        TableFactor::Derived { sample: sample @ Some(_), alias, .. } => (sample.take(), alias.take()),
        _ => return Ok(()),
    };
    let Some(TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = sample else {
        return Ok(());
    };
    let mut subquery = parse_query(&format!("SELECT * FROM t WHERE random() * 100 < {}", percentage(&sample)?))?;
    if let SetExpr::Select(select) = subquery.body.as_mut()
        && let Some(from) = select.from.first_mut()
    {
        mem::swap(&mut from.relation, table);
    }
    *table = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
    Ok(())
}

fn percentage(sample: &TableSample) -> Result<f64> {
    if sample.seed.is_some() {
        return Err(Error::unsupported(
            "TABLESAMPLE with REPEATABLE or SEED is not supported; for a repeatable sample write WHERE bucket(100, key) < n",
        ));
    }
    let quantity = sample.quantity.as_ref().filter(|quantity| match quantity.unit {
        Some(unit) => unit == TableSampleUnit::Percent,
        None => sample.name.is_some(),
    });
    let (Some(quantity), None) = (quantity, &sample.offset) else {
        return Err(Error::unsupported(
            "this form of TABLESAMPLE is not supported; write TABLESAMPLE BERNOULLI (percentage), or ORDER BY random() LIMIT n",
        ));
    };
    let number = match &quantity.value {
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => digits.parse().ok(),
        _ => None,
    };
    number.filter(|number| (0.0..=100.0).contains(number)).ok_or_else(|| {
        let message = format!("the percentage of TABLESAMPLE must be a number from 0 to 100, not {}", quantity.value);
        Error::invalid(message).with(Condition::BadArgument)
    })
}
