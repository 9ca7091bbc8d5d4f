//! Whether an outcome is the expected one. `python/oracle/compare.py` applies the same rules.
use super::{
    Case, Expected, Rows,
    cells::{self, without_trailing_zeros},
};
use crate::client::{Answer, Failure};

/// Allowed difference of floating-point numbers, as a share of the larger one.
const RELATIVE: f64 = 1e-9;

/// Rows of each side that a message shows.
const SHOWN: usize = 8;

/// Checks the outcome of a statement: the number of changed rows, or its failure.
///
/// # Errors
/// What is wrong, for people to read.
pub fn check_statement(case: &Case, outcome: &Result<i64, Failure>) -> Result<(), String> {
    match (outcome, &case.expected) {
        (Err(failure), _) => check_failure(case, failure),
        (Ok(_), Expected::Success) => Ok(()),
        (Ok(count), Expected::Count(expected)) if u64::try_from(*count) == Ok(*expected) => Ok(()),
        (Ok(count), expected) => Err(format!("expected {expected:?}, but it changed {count} rows")),
    }
}

/// Checks the outcome of a query.
///
/// # Errors
/// What is wrong, for people to read.
pub fn check_query(case: &Case, outcome: &Result<Answer, Failure>) -> Result<(), String> {
    let answer = match outcome {
        Ok(answer) => answer,
        Err(failure) => return check_failure(case, failure),
    };
    let Expected::Rows { result, ordered } = &case.expected else {
        return Err(format!("expected an error, got {} rows", answer.rows()));
    };
    check_rows(result, &cells::rows(answer).map_err(|error| error.to_string())?, *ordered)?;
    let columns = cells::columns(&answer.schema);
    match &case.columns {
        Some(expected) if *expected != columns => Err(format!("expected the columns {expected}, got {columns}")),
        _ => Ok(()),
    }
}

fn check_failure(case: &Case, failure: &Failure) -> Result<(), String> {
    let Expected::Error(pattern) = &case.expected else { return Err(format!("failed: {failure}")) };
    if failure.is_outage() {
        return Err(format!("expected a refusal, got an outage: {failure}"));
    }
    if !pattern.is_match(&failure.error.to_string(), Some(failure.error.sqlstate())) {
        return Err(format!("expected an error like {pattern}, got: {failure}"));
    }
    Ok(())
}

fn check_rows(expected: &Rows, actual: &Rows, ordered: bool) -> Result<(), String> {
    if expected.types.len() != actual.types.len() {
        return Err(format!("expected {} columns, got {}", expected.types.len(), actual.types.len()));
    }
    let same = |left: &[String], right: &[String]| {
        (0..left.len()).all(|i| same_cell(&left[i], expected.types[i], &right[i], actual.types[i]))
    };
    let mut missing: Vec<&[String]> = expected.rows.iter().map(Vec::as_slice).collect();
    let mut extra: Vec<&[String]> = actual.rows.iter().map(Vec::as_slice).collect();
    let what = if ordered {
        let equal = missing.iter().zip(&extra).take_while(|(left, right)| same(left, right)).count();
        missing.drain(..equal);
        extra.drain(..equal);
        format!("from row {} on", equal + 1)
    } else {
        // Sorted, a row's match is nearly always the first one that is left.
        missing.sort();
        extra.sort();
        missing.retain(|row| extra.iter().position(|other| same(row, other)).map(|i| extra.remove(i)).is_none());
        "rows without a match".to_owned()
    };
    if missing.is_empty() && extra.is_empty() {
        return Ok(());
    }
    let mut lines = vec![format!("expected {} rows, got {}; {what}:", expected.rows.len(), actual.rows.len())];
    lines.extend(missing.iter().take(SHOWN).map(|row| format!("- {}", row.join("\t"))));
    lines.extend(extra.iter().take(SHOWN).map(|row| format!("+ {}", row.join("\t"))));
    Err(lines.join("\n"))
}

fn same_cell(expected: &str, expected_type: char, actual: &str, actual_type: char) -> bool {
    match (expected_type, actual_type) {
        _ if expected == "NULL" || actual == "NULL" => expected == actual,
        ('I' | 'D', 'I' | 'D') => without_trailing_zeros(expected) == without_trailing_zeros(actual),
        // A quotient that is a double in the oracle and a decimal in Ancho is rounded to the decimal's scale.
        ('R', 'D') => {
            let half_unit = |(_, digits): (&str, &str)| digits.chars().fold(0.500_001, |unit: f64, _| unit / 10.0);
            close(expected, actual, actual.split_once('.').map_or(0.0, half_unit))
        }
        ('I' | 'D' | 'R', 'I' | 'R') => close(expected, actual, 0.0),
        ('P', 'P') => expected.trim_end_matches("T00:00:00") == actual.trim_end_matches("T00:00:00"),
        _ => expected_type == actual_type && expected == actual,
    }
}

fn close(expected: &str, actual: &str, absolute: f64) -> bool {
    match (expected.parse::<f64>(), actual.parse::<f64>()) {
        (Ok(a), Ok(b)) if a.is_finite() && b.is_finite() => {
            (a - b).abs() <= absolute.max(RELATIVE * a.abs().max(b.abs()))
        }
        _ => expected == actual,
    }
}
