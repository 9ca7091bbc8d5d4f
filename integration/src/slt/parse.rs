//! Turns the records of the `sqllogictest` parser into cases.
use std::mem::take;

use anyhow::{Context, bail, ensure};
use sqllogictest::{ColumnType, Condition, QueryExpect, Record, SortMode, StatementExpect, parse_with_name};

use super::{Case, Expected, Rows, Script};

/// The letter of a type in the header of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Letter(char);

impl ColumnType for Letter {
    fn from_char(value: char) -> Option<Self> {
        "IDRTBP?".contains(value).then_some(Self(value))
    }

    fn to_char(&self) -> char {
        self.0
    }
}

/// What the lines above a header say.
#[derive(Default)]
struct Preamble {
    name: String,
    comments: Vec<String>,
}

impl Preamble {
    fn directive(&self, key: &str) -> Option<&str> {
        let prefix = format!(" {key}:");
        self.comments.iter().find_map(|line| line.strip_prefix(&prefix)).map(str::trim)
    }

    fn into_case(self, place: String, sql: String, is_query: bool, expected: Expected) -> anyhow::Result<Case> {
        let repeat = self.directive("repeat").map_or(Ok(1), str::parse::<usize>);
        let repeat = repeat.with_context(|| format!("{place}: `# repeat:` takes a number"))?;
        ensure!(repeat == 1 || (repeat > 1 && is_query), "{place}: `# repeat:` takes a query and at least 1");
        let columns = self.directive("columns").map(str::to_owned);
        Ok(Case { name: self.name, place, sql, is_query, repeat, columns, expected })
    }
}

impl Script {
    /// Reads the content of one file.
    ///
    /// # Errors
    /// It breaks the format, or uses a part of sqllogictest that the corpus does not support.
    pub fn parse(name: &str, text: &str) -> anyhow::Result<Self> {
        let mut cases = Vec::new();
        let mut preamble = Preamble::default();
        for record in parse_with_name::<Letter>(text, name)? {
            match record {
                Record::Newline => preamble = Preamble::default(),
                Record::Comment(lines) => preamble.comments.extend(lines),
                Record::Subtest { name, .. } => preamble.name = name,
                // The parser repeats conditions in the record that they belong to.
                Record::Condition(_) => {}
                Record::Statement { conditions, .. } | Record::Query { conditions, .. } if skipped(&conditions) => {
                    preamble = Preamble::default();
                }
                Record::Statement { loc, sql, expected, retry: None, .. } => {
                    cases.push(take(&mut preamble).into_case(loc.to_string(), sql, false, of_statement(expected))?);
                }
                Record::Query { loc, sql, expected, retry: None, .. } => {
                    let expected = of_query(expected).with_context(|| loc.to_string())?;
                    cases.push(take(&mut preamble).into_case(loc.to_string(), sql, true, expected)?);
                }
                other => bail!("{name}: not supported in the corpus: {other}"),
            }
        }
        Ok(Self { name: name.to_owned(), cases })
    }
}

fn skipped(conditions: &[Condition]) -> bool {
    conditions.iter().any(|condition| match condition {
        Condition::OnlyIf { label } => label != "ancho",
        Condition::SkipIf { label } => label == "ancho",
    })
}

fn of_statement(expected: StatementExpect) -> Expected {
    match expected {
        StatementExpect::Ok => Expected::Success,
        StatementExpect::Count(count) => Expected::Count(count),
        StatementExpect::Error(error) => Expected::Error(error),
    }
}

fn of_query(expected: QueryExpect<Letter>) -> anyhow::Result<Expected> {
    match expected {
        QueryExpect::Error(error) => Ok(Expected::Error(error)),
        QueryExpect::Results { types, sort_mode, results, .. } => {
            let ordered = match sort_mode {
                Some(SortMode::NoSort) => true,
                Some(SortMode::RowSort) => false,
                Some(SortMode::ValueSort) | None => bail!("a query needs `rowsort` or `nosort`"),
            };
            let rows: Vec<Vec<String>> =
                results.iter().map(|row| row.split('\t').map(str::to_owned).collect()).collect();
            ensure!(rows.iter().all(|row| row.len() == types.len()), "each row needs {} cells", types.len());
            Ok(Expected::Rows { result: Rows { types: types.iter().map(Letter::to_char).collect(), rows }, ordered })
        }
    }
}
