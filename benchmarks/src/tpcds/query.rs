//! A TPC-DS query and the check of an answer to it.

use crate::compare::{Mismatch, Ranking, RowSet, diff_ranked};
use serde::{Deserialize, Serialize};

/// Queries are numbered from 1 to this.
pub const QUERY_COUNT: usize = 99;

/// One query, as the generator gave it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Query {
    pub number: usize,
    /// The generator's text, unchanged.
    pub sql: String,
    /// The statement for DuckDB whose rows judge an answer: it goes on past the `LIMIT`, and has the sort keys that
    /// the query does not return as further columns.
    pub reference: String,
    /// The `ORDER BY` and `LIMIT`, in terms of the reference's columns.
    pub ranking: Ranking,
}

impl Query {
    /// Whether the text has `name` as a word, as it has for every table that it reads.
    pub fn mentions(&self, name: &str) -> bool {
        self.sql.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word.eq_ignore_ascii_case(name))
    }

    /// Checks an answer against the rows of [`Query::reference`].
    ///
    /// # Errors
    /// A [`Mismatch`] for a difference that neither ties nor the scale of a decimal quotient explain.
    pub fn check(&self, reference: &RowSet, mut actual: RowSet) -> Result<(), Mismatch> {
        for (position, column) in actual.columns.iter_mut().enumerate() {
            column.unit = column.unit.map(|unit| unit * rounding_units(self.number, position));
        }
        diff_ranked(reference, &actual, &self.ranking)
    }
}

/// By how many units of its last digit a decimal column may differ from DuckDB's double. It is more than one only where
/// the query goes on computing with a quotient that has been rounded already.
fn rounding_units(query: usize, column: usize) -> f64 {
    match (query, column) {
        // Percentages: a quotient times 100, which keeps the quotient's scale.
        (58, 2 | 4 | 6) | (61, 2) => 100.0,
        _ => 1.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::{Column, Number, Value};

    /// One row that holds `value` in each of three columns.
    fn thrice(value: Value, unit: Option<f64>) -> RowSet {
        let column = Column { name: "c".to_owned(), float: value.holds_float(), unit };
        RowSet { columns: vec![column; 3], rows: vec![vec![value; 3]] }
    }

    fn passes(number: usize, column: usize, answer: &str) -> bool {
        let decimal = |text: &str| Value::Exact(Number::parse(text).expect("a number"));
        let ranking = Ranking { columns: 3, keys: Vec::new(), limit: None };
        let query = Query { number, sql: String::new(), reference: String::new(), ranking };
        let mut actual = thrice(decimal("33.333333"), Some(1e-6));
        actual.rows[0][column] = decimal(answer);
        query.check(&thrice(Value::Float(100.0 / 3.0), None), actual).is_ok()
    }

    #[test]
    fn only_a_percentage_may_carry_the_rounding_of_its_quotient() {
        assert!(passes(61, 2, "33.333300"));
        assert!(!passes(61, 2, "33.333200"));
        assert!(!passes(61, 1, "33.333300"));
        assert!(!passes(60, 2, "33.333300"));
        assert!(passes(60, 2, "33.333333"));
    }
}
