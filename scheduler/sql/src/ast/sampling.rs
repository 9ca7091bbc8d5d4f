//! `TABLESAMPLE` as a filter that keeps each row with the given probability.
//!
//! `SYSTEM` may choose rows in any way that gives the percentage on average, so it is the same as `BERNOULLI`.
use ancho_core::error::{Condition, Error, Result};
use datafusion::logical_expr::sqlparser::ast::{
    Expr, SetExpr, TableAlias, TableFactor, TableSample, TableSampleKind, TableSampleUnit, Value, ValueWithSpan,
};

use crate::parse::parse_query;

/// The percentage of a table's sample clause.
///
/// # Errors
/// `Unsupported` for anything but a constant percentage; `Invalid` if that is not between 0 and 100.
pub(super) fn percentage_of(table: &TableFactor) -> Result<Option<f64>> {
    match table {
        TableFactor::Derived { sample: Some(_), lateral: true, .. } => {
            Err(Error::unsupported("TABLESAMPLE of a LATERAL subquery is not supported"))
        }
        TableFactor::Table { sample: Some(kind), .. } | TableFactor::Derived { sample: Some(kind), .. } => {
            let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = kind;
            percentage(sample).map(Some)
        }
        _ => Ok(None),
    }
}

/// The subquery of the same name that a table with a sample clause is short for.
pub(crate) fn expanded(table: &TableFactor) -> Result<Option<Box<TableFactor>>> {
    let Some(percentage) = percentage_of(table)? else { return Ok(None) };
    let mut whole = table.clone();
    let alias = match &mut whole {
        TableFactor::Table { sample, alias, name, .. } => {
            *sample = None;
            let name = name.0.last().and_then(|part| part.as_ident()).cloned();
            alias.take().or(name.map(|name| TableAlias { explicit: true, name, columns: Vec::new(), at: None }))
        }
        TableFactor::Derived { sample, alias, .. } => {
            *sample = None;
            alias.take()
        }
        _ => None,
    };
    let mut subquery = parse_query(&format!("SELECT * FROM t WHERE random() * 100 < {percentage}"))?;
    if let SetExpr::Select(select) = subquery.body.as_mut()
        && let Some(from) = select.from.first_mut()
    {
        from.relation = whole;
    }
    Ok(Some(Box::new(TableFactor::Derived { lateral: false, subquery, alias, sample: None })))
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
