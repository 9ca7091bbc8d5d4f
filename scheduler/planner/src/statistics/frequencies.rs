//! The frequent values of the key of a join or window, from the sample of its table.
use std::{collections::BTreeMap, sync::Arc};

use ancho_exec::plan::salt::encode_keys;
use arrow::{
    array::{ArrayRef, UInt64Array},
    compute::{cast, take},
};
use datafusion::{
    common::DFSchema,
    logical_expr::{Expr, ExprSchemable, LogicalPlan},
};

use super::{
    Estimator,
    profile::{Scope, Source, combinations},
    sample::column_name,
};

/// Most rows of a sample that are looked at.
const MAX_ROWS: usize = 1024;
/// A key that occurs less often among them is not frequent.
const MIN_OCCURRENCES: usize = 16;

/// How the rows of a plan are distributed over the values of a key. All figures are estimates.
#[derive(Debug, Clone, Default)]
pub(crate) struct Frequencies {
    pub rows: f64,
    pub distinct: f64,
    /// The rows in which the key is NULL.
    pub nulls: f64,
    /// The rows of each frequent key, by its bytes from [`encode_keys`].
    pub frequent: BTreeMap<Vec<u8>, f64>,
}

/// A frequent value of a window's key, which may have NULLs.
#[derive(Debug)]
pub(crate) struct FrequentKey {
    /// As [`encode_keys`] gives it; empty for a key of no expressions.
    pub key: Vec<u8>,
    pub rows: f64,
    /// The leading sort keys of the sampled rows that have it.
    pub order: Vec<ArrayRef>,
}

impl Estimator {
    /// The frequent values of a window's key; `None` unless one sample has that key and the first sort key.
    pub(crate) fn frequent_keys(&self, plan: &LogicalPlan, key: &[&Expr], order: &[&Expr]) -> Option<Vec<FrequentKey>> {
        let profile = self.profile(plan);
        if key.is_empty() && order.is_empty() {
            return Some(vec![FrequentKey { key: Vec::new(), rows: profile.rows, order: Vec::new() }]);
        }
        let scope = Scope::of(plan.schema(), &profile);
        let with_order = |count: usize| sampled(&scope, plan.schema(), &[key, &order[..count]].concat());
        let sample = (order.len().min(1)..=order.len()).rev().find_map(with_order)?;
        let (count, (keys, order)) = (sample[0].len(), sample.split_at(key.len()));
        let keys = if keys.is_empty() { None } else { Some(encode_keys(keys).ok()?) };
        let mut rows_of: BTreeMap<&[u8], Vec<u64>> = BTreeMap::new();
        for row in 0..count {
            let value = keys.as_ref().map(|keys| keys.row(row).data()).unwrap_or_default();
            rows_of.entry(value).or_default().push(row as u64);
        }
        let columns: Vec<_> = key.iter().map(|part| scope.expression(part)).collect();
        // After grouping, a sample shows repetitions that are gone.
        let most = profile.rows - combinations(&columns, profile.rows) + 1.0;
        let mut frequent = Vec::new();
        for (value, own) in rows_of.into_iter().filter(|(_, own)| own.len() >= MIN_OCCURRENCES) {
            let rows = (profile.rows * own.len() as f64 / count as f64).min(most);
            let own = UInt64Array::from(own);
            let order = order.iter().map(|values| take(values, &own, None).ok()).collect::<Option<_>>()?;
            frequent.push(FrequentKey { key: value.to_vec(), rows, order });
        }
        Some(frequent)
    }

    /// The frequencies of a key of one or more expressions over the plan's output.
    pub(crate) fn frequencies(&self, plan: &LogicalPlan, key: &[&Expr]) -> Frequencies {
        let profile = self.profile(plan);
        let scope = Scope::of(plan.schema(), &profile);
        let columns: Vec<_> = key.iter().map(|part| scope.expression(part)).collect();
        let (rows, distinct) = (profile.rows, combinations(&columns, profile.rows));
        // After grouping, a sample shows repetitions that are gone.
        let most = rows - distinct + 1.0;
        let nulls = columns.iter().map(|column| column.nulls).fold(1.0, f64::min);
        let sample = if most < MIN_OCCURRENCES as f64 { None } else { sampled(&scope, plan.schema(), key) };
        let shares = sample.and_then(|sample| frequent_shares(&sample)).unwrap_or_default();
        let frequent = shares.into_iter().map(|(key, share)| (key, (share * rows).min(most))).collect();
        Frequencies { rows, distinct, nulls: (nulls * rows).min(most), frequent }
    }
}

/// The key's values in sampled rows, if it consists of columns of one scan, or casts of them.
fn sampled(scope: &Scope<'_>, schema: &DFSchema, key: &[&Expr]) -> Option<Vec<ArrayRef>> {
    let origin = |part: &Expr| {
        let column = if let Expr::Cast(converted) = part { converted.expr.as_ref() } else { part };
        scope.column(column.try_as_col()?)?.origin.clone()
    };
    let (source, _) = origin(key.first()?)?;
    let sample = source.sample.as_ref()?;
    let rows = chosen_rows(&source, sample.batch.num_rows());
    let values = |part: &&Expr| {
        let (_, position) = origin(part).filter(|(own, _)| Arc::ptr_eq(own, &source))?;
        let taken = take(sample.batch.column_by_name(&column_name(position))?, &rows, None).ok()?;
        cast(&taken, &part.get_type(schema).ok()?).ok()
    };
    key.iter().map(values).collect()
}

/// Some of the sampled rows that passed the filters, at irregular distances: data is often periodic.
fn chosen_rows(source: &Source, sampled: usize) -> UInt64Array {
    let passed: Option<Vec<usize>> = source.passed.as_ref().map(|passed| passed.set_indices().collect());
    let count = passed.as_ref().map_or(sampled, Vec::len);
    let step = count.div_ceil(MAX_ROWS).max(1);
    let chosen = (0..count / step).map(|n| n * step + ((n * n).wrapping_mul(0x9E37_79B9) >> 16) % step);
    UInt64Array::from_iter_values(chosen.map(|at| passed.as_ref().map_or(at, |passed| passed[at]) as u64))
}

/// The share of the rows of each frequent key without NULLs.
fn frequent_shares(columns: &[ArrayRef]) -> Option<Vec<(Vec<u8>, f64)>> {
    let keys = encode_keys(columns).ok()?;
    let mut counts: BTreeMap<&[u8], usize> = BTreeMap::new();
    for (row, key) in keys.iter().enumerate() {
        if columns.iter().all(|column| column.is_valid(row)) {
            *counts.entry(key.data()).or_default() += 1;
        }
    }
    let frequent = counts.into_iter().filter(|(_, count)| *count >= MIN_OCCURRENCES);
    Some(frequent.map(|(key, count)| (key.to_vec(), count as f64 / keys.num_rows() as f64)).collect())
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn rare_keys_and_nulls_are_not_frequent() {
        let values = (0..100_i64).map(|row| if row < 25 { Some(0) } else { (row < 60).then_some(row) });
        let column: ArrayRef = Arc::new(values.collect::<Int64Array>());
        let hot = encode_keys(&[column.slice(0, 1)]).unwrap().row(0).data().to_vec();
        assert_eq!(frequent_shares(&[column]), Some(vec![(hot, 0.25)]));
    }
}
