//! Whether one of the last rows holds the totals of those above it: by its label, or by its numbers.
use ancho_core::convert::spelling;

use crate::csv::{amounts, rows::Table};

/// Larger files are not added up, since that parses each number once more.
const MAX_SUMMED_FIELDS: u64 = 200_000;

const TOTALS: [&str; 16] = [
    "total",
    "totals",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "totale",
    "totaal",
    "итого",
    "всего",
    "合計",
    "合计",
    "総計",
    "总计",
    "總計",
    "합계",
];

const AVERAGES: [&str; 9] =
    ["average", "avg", "mean", "median", "durchschnitt", "mittelwert", "moyenne", "среднее", "平均"];

/// These are also names and ordinary words, so they are no sign of a footer by themselves.
const STATISTICS: [&str; 6] = ["count", "min", "minimum", "max", "maximum", "subtotal"];

fn is_among(words: &[&str], value: &str) -> bool {
    words.contains(&value.trim().trim_end_matches([':', '：', ' ']).to_lowercase().as_str())
}

pub(super) fn is_average(value: &str) -> bool {
    is_among(&AVERAGES, value)
}

/// Whether a value is a word for a total, an average or the like.
pub(super) fn is_summary(value: &str) -> bool {
    is_total(value) || is_average(value) || is_among(&STATISTICS, value)
}

/// Whether a value is a word for a total, and nothing else.
pub(super) fn is_total(value: &str) -> bool {
    is_among(&TOTALS, value)
}

fn has_total(value: &str) -> bool {
    value.split(|c: char| !c.is_alphabetic()).any(is_total)
}

/// Also an amount such as `$1.50` or `(300.00)`.
fn number(value: &str) -> Option<f64> {
    let value = value.trim_ascii();
    plain_number(value).or_else(|| plain_number(&amounts::bare(value)?))
}

fn plain_number(value: &str) -> Option<f64> {
    if !value.ends_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let spelled = || [false, true].into_iter().find_map(|comma| spelling::number(value, comma)?.parse::<f64>().ok());
    value.parse::<f64>().ok().or_else(spelled)
}

#[derive(Clone, Copy, Default)]
struct Sum {
    value: f64,
    /// Those that are not zero.
    addends: u64,
}

/// What is known of all rows so far, the last one included.
#[derive(Default)]
pub(super) struct Totals {
    /// By column.
    sums: Vec<Sum>,
    /// The sums lack rows.
    is_partial: bool,
    rows: u64,
    /// Rows whose first field is empty.
    pub unnamed: usize,
}

impl Totals {
    /// Takes the next rows of a chunk that starts in this line.
    pub fn visit(&mut self, table: Table<'_>, columns: usize, line: u64) {
        self.unnamed += table.column(0, false).filter(Option::is_none).count();
        self.is_partial |= (line + self.rows) * columns as u64 > MAX_SUMMED_FIELDS;
        self.rows += table.column(0, false).len() as u64;
        if self.is_partial {
            return;
        }
        self.sums.resize(columns, Sum::default());
        for (column, sum) in self.sums.iter_mut().enumerate() {
            for value in table.column(column, false).flatten().filter_map(number) {
                sum.value += value;
                sum.addends += u64::from(value != 0.0);
            }
        }
    }

    /// Adds the rows that follow.
    pub fn merge(&mut self, later: &Self) {
        self.is_partial |= later.is_partial;
        self.rows += later.rows;
        self.unnamed += later.unnamed;
        self.sums.resize(self.sums.len().max(later.sums.len()), Sum::default());
        for (sum, later) in self.sums.iter_mut().zip(&later.sums) {
            sum.value += later.value;
            sum.addends += later.addends;
        }
    }

    /// Whether a row seems to add up those above it. `others` are the other rows of its footer, which are no addends.
    pub fn are_in(&self, row: &[Option<String>], others: &[&[Option<String>]]) -> bool {
        let (mut numbers, mut labels) = (Vec::new(), Vec::new());
        for (column, value) in row.iter().enumerate() {
            let Some(value) = value.as_deref() else { continue };
            match number(value) {
                // The next ID, as in 1, 2, 3.
                Some(found) if column == 0 && found + others.len() as f64 == self.rows as f64 => {}
                Some(found) => numbers.push((column, found)),
                None => labels.push(value),
            }
        }
        let is_labelled = labels.iter().copied().any(has_total);
        let unnamed_others = others.iter().filter(|fields| matches!(fields.first(), Some(None))).count();
        let is_unnamed = matches!(row, [None, ..]) && self.unnamed == 1 + unnamed_others;
        if numbers.is_empty() || !(is_labelled || labels.is_empty()) {
            return false;
        }
        if self.is_partial {
            return is_unnamed;
        }
        // Without another sign, 1, 2 and 3 are no sum.
        let fewest = if is_labelled || is_unnamed { 2 } else { 3 };
        let is_sum = |&(column, own): &(usize, f64)| {
            let extra = others.iter().filter_map(|fields| number(fields.get(column)?.as_deref()?));
            let extra: Vec<f64> = extra.filter(|value| *value != 0.0).collect();
            self.sums.get(column).is_some_and(|sum| {
                let error = sum.value - extra.iter().sum::<f64>() - 2.0 * own;
                own != 0.0 && sum.addends > fewest + extra.len() as u64 && error.abs() <= own.abs() * 1e-5
            })
        };
        // Beside its sums, such a row may have averages.
        if is_labelled || is_unnamed { numbers.iter().any(is_sum) } else { numbers.iter().all(is_sum) }
    }
}
