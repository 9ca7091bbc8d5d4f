//! Completion at the prompt: keywords, tables, columns and the shell's own commands.
use std::sync::{Arc, Mutex, PoisonError};

use ancho_core::sql_text::{quoted_identifier, significant};
use rustyline::{Context, Helper, completion::Completer, highlight::Highlighter, hint::Hinter, validate::Validator};

use super::catalog::TableEntry;

/// Words of SQL worth completing.
const KEYWORDS: &str = "\
    admin all alter analyze and api application_name as asc avg begin between bigint boolean bucket by case cast \
    check coalesce column comment commit conflict constraint copy count create cross cube current_date \
    current_user date decimal default delete desc describe distinct do double drop else end except exists expires \
    explain extract false filter first from full grant group having if in index inner insert int intersect \
    interval into is join json key kill last left like limit max merge min not nothing null nulls offset on or \
    order outer over partition password primary privileges query recursive replace reset returning revoke right \
    role rollback rollup row_number schema search_path select set show snapshot statement_timeout sum table tables \
    temporary then time timestamp timezone to true truncate union unique update use user using uuid values varchar \
    summarize view when where with year zone";

/// The words that a table follows.
const BEFORE_TABLE: [&str; 10] =
    ["from", "join", "into", "update", "table", "truncate", "copy", "describe", "summarize", "\\d"];

/// The words that begin a list of something else than tables.
const BEFORE_OTHER_LIST: [&str; 8] = ["select", "by", "set", "values", "returning", "window", "with", ";"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Table,
    Column,
}

/// Names that completion offers besides keywords. Shared between the prompt and whoever refreshes them.
#[derive(Debug, Clone, Default)]
pub struct Names(Arc<Mutex<Vec<(String, Kind)>>>);

impl Names {
    /// Replaces the names with those of these tables and of their columns.
    pub fn set(&self, tables: &[TableEntry]) {
        let mut names = Vec::new();
        for table in tables {
            let name = quoted(&table.name);
            if table.schema != "public" {
                names.push((format!("{}.{name}", quoted(&table.schema)), Kind::Table));
            }
            if !table.is_system() {
                names.push((name, Kind::Table));
                names.extend(table.columns.fields().iter().map(|f| (quoted(f.name()), Kind::Column)));
            }
        }
        names.sort_unstable();
        names.dedup_by(|a, b| a.0 == b.0);
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = names;
    }

    fn with_prefix(&self, prefix: &str, only: Option<Kind>) -> Vec<String> {
        let names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = names
            .iter()
            .filter(|(name, kind)| only.is_none_or(|only| only == *kind) && starts_with_folded(name, prefix));
        found.map(|(name, _)| name.clone()).collect()
    }
}

/// A name as a statement has to write it: what is not lower case would be folded.
#[must_use]
pub fn quoted(name: &str) -> String {
    let plain = !name.is_empty()
        && !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if plain { name.to_owned() } else { quoted_identifier(name) }
}

fn starts_with_folded(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// What the prompt asks for completions.
pub struct PromptHelper {
    names: Names,
}

impl PromptHelper {
    /// Completes these names.
    #[must_use]
    pub fn new(names: Names) -> Self {
        Self { names }
    }
}

/// Whether the text ends with a comma between the tables of a `FROM`.
fn continues_from(sql: &str) -> bool {
    let (mut is_in_from, mut outer, mut previous) = (false, Vec::new(), "");
    for token in significant(sql) {
        match token.text {
            "(" | "[" => outer.push(std::mem::take(&mut is_in_from)),
            ")" | "]" => is_in_from = outer.pop().unwrap_or_default(),
            _ if token.is("from") && !previous.eq_ignore_ascii_case("distinct") => is_in_from = true,
            _ => is_in_from &= !BEFORE_OTHER_LIST.iter().any(|word| token.is(word)),
        }
        previous = token.text;
    }
    is_in_from && previous == ","
}

/// Where the word under the cursor starts, and what can follow it.
fn complete(names: &Names, line: &str, position: usize) -> (usize, Vec<String>) {
    let before = &line[..position];
    let start = before
        .char_indices()
        .rev()
        .take_while(|(_, c)| c.is_alphanumeric() || matches!(c, '_' | '"' | '.' | '\\'))
        .last()
        .map_or(position, |(at, _)| at);
    let word = &before[start..];
    if word.starts_with('\\') {
        let commands = super::repl::COMMANDS.into_iter().map(|(name, _, _)| name.to_owned());
        return (start, commands.filter(|name| name.starts_with(word)).collect());
    }
    let previous = before[..start].split_whitespace().next_back().unwrap_or_default().to_lowercase();
    let tables = names.with_prefix(word, Some(Kind::Table));
    if (BEFORE_TABLE.contains(&previous.as_str()) || continues_from(&before[..start])) && !tables.is_empty() {
        return (start, tables);
    }
    let after_command = before.trim_start().starts_with('\\');
    // A column after its table's name: `orders.o_`.
    let (start, word) = match word.rsplit_once('.') {
        Some((_, column)) if names.with_prefix(word, None).is_empty() => (position - column.len(), column),
        _ => (start, word),
    };
    let mut found = names.with_prefix(word, None);
    if !word.is_empty() && !after_command {
        let upper = word.chars().all(|c| !c.is_lowercase());
        let keywords = KEYWORDS.split(' ').filter(|keyword| starts_with_folded(keyword, word));
        found.extend(keywords.map(|keyword| if upper { keyword.to_uppercase() } else { keyword.to_owned() }));
    }
    (start, found)
}

impl Completer for PromptHelper {
    type Candidate = String;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(complete(&self.names, line, pos))
    }
}

impl Hinter for PromptHelper {
    type Hint = String;
}

impl Highlighter for PromptHelper {}
impl Validator for PromptHelper {}
impl Helper for PromptHelper {}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::{DataType, Field, Schema};

    fn names() -> Names {
        let names = Names::default();
        let table = |schema: &str, name: &str, column: &str| TableEntry {
            catalog: None,
            schema: schema.into(),
            name: name.into(),
            kind: "TABLE".into(),
            columns: Schema::new(vec![Field::new(column, DataType::Int64, true)]),
        };
        names.set(&[
            table("public", "orders", "o_orderkey"),
            table("public", "Odd", "x"),
            table("sales", "leads", "x"),
            table("information_schema", "tables", "t"),
        ]);
        names
    }

    #[test]
    fn tables_columns_and_keywords_are_offered() {
        let names = names();
        let at_end = |line: &str| complete(&names, line, line.len());
        assert_eq!(at_end("select * from o"), (14, vec!["orders".to_owned()]));
        assert_eq!(at_end("select * from t ord").1, ["orders", "order"]);
        for line in ["select * FROM a,o", "select * from (select 1, 2) a join b on f(x, y), o"] {
            assert_eq!(at_end(line).1, ["orders"], "{line}");
        }
        for line in ["select * from a order by x, o", "select extract(day from x), o", "select * from f(1, o"] {
            assert_eq!(at_end(line).1[0], "o_orderkey", "{line}");
        }
        assert_eq!(at_end("SEL"), (0, vec!["SELECT".to_owned()]));
        assert_eq!(at_end("select orders.o_"), (14, vec!["o_orderkey".to_owned()]));
        assert_eq!(at_end("select * from information_schema.ta").1, ["information_schema.tables"]);
        assert_eq!(at_end("grant select on sales.").1, ["sales.leads"]);
        assert_eq!(at_end("DELETE FROM t RETU").1, ["RETURNING"]);
        assert_eq!(at_end("\\ti").1, ["\\timing"]);
        assert_eq!(at_end("\\d ord").1, ["orders"]);
        assert_eq!(at_end("select \"O").1, ["\"Odd\""]);
    }
}
