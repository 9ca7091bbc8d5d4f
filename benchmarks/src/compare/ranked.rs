//! Comparison of an ordered, limited result with a reference that shows which rows tie.

use super::diff::{DiffOptions, Mismatch, Rules, SHOWN_ROWS};
use super::rowset::RowSet;
use super::value::Value;
use serde::{Deserialize, Serialize};

/// How a query's result derives from its reference: rows in the query's order that go on past its `LIMIT`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ranking {
    /// Columns of the result. The reference's further columns are sort keys that the query does not return.
    pub columns: usize,
    /// Positions of the `ORDER BY` terms in the reference.
    pub keys: Vec<usize>,
    /// The query's `LIMIT`.
    pub limit: Option<usize>,
}

/// Checks that `actual` is the start of `reference`, but for the order among rows that tie.
///
/// Where the limit cuts a tie, any of the tied rows may be in the answer, and no other. Cells are compared as by
/// [`diff`](super::diff()).
///
/// # Errors
/// A [`Mismatch`] for another number of rows or columns, or for the first rows that do not belong where they are.
pub fn diff_ranked(reference: &RowSet, actual: &RowSet, ranking: &Ranking) -> Result<(), Mismatch> {
    let width = ranking.columns;
    if reference.columns.len() < width || ranking.keys.iter().any(|key| *key >= reference.columns.len()) {
        return Err(Mismatch::because(format!("the reference has only {} columns", reference.columns.len())));
    }
    if actual.columns.len() != width {
        return Err(Mismatch::because(format!("{width} columns expected, {} came", actual.columns.len())));
    }
    let count = reference.rows.len().min(ranking.limit.unwrap_or(usize::MAX));
    let options = DiffOptions::default();
    let rules = Rules::new(reference, actual, &options, width);
    if actual.rows.len() != count {
        let (missing, unexpected) = rules.unmatched(cells(&reference.rows[..count], width), cells(&actual.rows, width));
        return Err(mismatch(format!("{count} rows expected, {} came", actual.rows.len()), &missing, &unexpected));
    }
    let indistinct = |key: usize, a: &Value, b: &Value| {
        let unit = actual.columns.get(key).and_then(|column| column.unit).unwrap_or(0.0);
        a == b || (a.holds_float() && rules.close(unit, a, b))
    };
    let mut start = 0;
    for tied in ties(&reference.rows, &ranking.keys, &indistinct) {
        if start == count {
            break;
        }
        let end = count.min(start + tied.len());
        let (missing, unexpected) = rules.unmatched(cells(tied, width), cells(&actual.rows[start..end], width));
        if !unexpected.is_empty() {
            return Err(mismatch(
                format!("the first difference is in rows {} to {end}", start + 1),
                &missing,
                &unexpected,
            ));
        }
        start = end;
    }
    Ok(())
}

/// Splits sorted rows into the runs within which the sort keys leave the order open.
///
/// Floats that differ only by rounding may be equal or reversed in another engine, so later keys decide nothing among
/// them.
fn ties<'a>(
    rows: &'a [Vec<Value>],
    keys: &[usize],
    indistinct: &dyn Fn(usize, &Value, &Value) -> bool,
) -> Vec<&'a [Vec<Value>]> {
    let Some((&key, later)) = keys.split_first() else {
        return vec![rows];
    };
    rows.chunk_by(|a, b| indistinct(key, &a[key], &b[key]))
        .flat_map(|run| {
            let equal = run.iter().all(|row| row[key] == run[0][key]);
            if equal { ties(run, later, indistinct) } else { vec![run] }
        })
        .collect()
}

fn cells(rows: &[Vec<Value>], width: usize) -> Vec<&[Value]> {
    rows.iter().map(|row| &row[..width]).collect()
}

fn mismatch(reason: String, missing: &[&[Value]], unexpected: &[&[Value]]) -> Mismatch {
    let show = |rows: &[&[Value]]| -> Vec<String> {
        rows.iter().take(SHOWN_ROWS).map(|row| RowSet::format_row(row)).collect()
    };
    Mismatch { reason, missing: show(missing), unexpected: show(unexpected) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::{Column, Number};

    /// Rows as `1 a, 2 b`. A cell with an exponent is a float; one with a point is a decimal of that scale.
    fn rows(text: &str) -> RowSet {
        let value = |cell: &str| match (Number::parse(cell), cell.parse::<f64>()) {
            (Some(number), _) => Value::Exact(number),
            (None, Ok(float)) => Value::Float(float),
            (None, Err(_)) => Value::Text(cell.to_owned()),
        };
        let column = |cell: &str| {
            let float = value(cell).holds_float();
            let digits = cell.split_once('.').filter(|_| !float).map(|(_, digits)| digits.len());
            Column { name: cell.to_owned(), float, unit: digits.map(|digits| 0.1f64.powi(digits as i32)) }
        };
        RowSet {
            columns: text.split(", ").next().expect("a row").split(' ').map(column).collect(),
            rows: text.split(", ").map(|row| row.split(' ').map(value).collect()).collect(),
        }
    }

    fn passes(reference: &str, actual: &str, columns: usize, keys: &[usize], limit: Option<usize>) -> bool {
        diff_ranked(&rows(reference), &rows(actual), &Ranking { columns, keys: keys.to_vec(), limit }).is_ok()
    }

    #[test]
    fn a_limit_may_keep_any_of_the_tied_rows_and_no_other() {
        let passes = |actual| passes("1 a, 2 b, 2 c, 2 d, 3 e", actual, 2, &[0], Some(3));
        assert!(passes("1 a, 2 b, 2 c"));
        assert!(passes("1 a, 2 d, 2 b"));
        for wrong in ["1 a, 2 b, 2 x", "1 a, 2 b, 2 b", "1 a, 2 b, 3 e", "2 b, 2 c, 2 d", "2 b, 1 a, 2 c"] {
            assert!(!passes(wrong), "{wrong}");
        }
    }

    #[test]
    fn the_numbers_of_rows_and_columns_must_be_right() {
        assert!(passes("1, 2", "1, 2", 1, &[0], Some(3)));
        assert!(!passes("1, 2", "1", 1, &[0], Some(3)));
        assert!(!passes("1, 2", "1, 2", 1, &[0], Some(1)));
        assert!(!passes("1 a", "1 a", 1, &[1], None));
        assert!(!passes("1", "1", 1, &[1], None));
    }

    #[test]
    fn keys_that_are_not_returned_decide_the_order() {
        assert!(passes("a 1, b 1, c 2", "b, a, c", 1, &[1], None));
        assert!(!passes("a 1, b 1, c 2", "a, c, b", 1, &[1], None));
        assert!(passes("a, b, c", "c, a, b", 1, &[], None));
    }

    #[test]
    fn floats_tie_only_where_rounding_hides_their_difference() {
        let reference = "0.331e0 b, 0.331e0 c, 0.332e0 a";
        assert!(passes(reference, "0.33 a, 0.33 b, 0.33 c", 2, &[0, 1], None));
        assert!(!passes(reference, "0.3320 a, 0.3310 b, 0.3310 c", 2, &[0, 1], None));
        assert!(!passes(reference, "0.3310 c, 0.3310 b, 0.3320 a", 2, &[0, 1], None));
    }

    #[test]
    fn only_a_quotient_may_differ_and_only_in_its_last_digit() {
        assert!(passes("0.6666666e0", "0.667", 1, &[], None));
        assert!(!passes("0.6666666e0", "0.668", 1, &[], None));
        assert!(!passes("0.666", "0.667", 1, &[], None));
        assert!(!passes("0.01 b, 0.02 a", "0.02 a, 0.01 b", 2, &[0], None));
    }
}
