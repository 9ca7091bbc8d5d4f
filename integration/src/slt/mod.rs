//! The SQL corpus, `sql/*.slt`: sqllogictest files whose expected rows DuckDB or PostgreSQL computed.
//!
//! `sql/README.md` describes the format.
mod cells;
mod compare;
mod parse;
mod select;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
pub use compare::{check_query, check_statement};
use sqllogictest::ExpectedError;

/// One file. Its cases run in order; files are independent of one another.
#[derive(Debug, Clone)]
pub struct Script {
    /// The name of the file.
    pub name: String,
    /// The records that run on Ancho.
    pub cases: Vec<Case>,
}

/// A statement or a query, and what must come of it.
#[derive(Debug, Clone)]
pub struct Case {
    /// From `subtest`, unique over all files; empty if there is none.
    pub name: String,
    /// `file:line` of its header.
    pub place: String,
    /// The statement.
    pub sql: String,
    /// Whether it is sent as a query or as an update.
    pub is_query: bool,
    /// How often it runs.
    pub repeat: usize,
    /// Names and types of the result's columns, as the `# columns:` line has them.
    pub columns: Option<String>,
    /// The outcome.
    pub expected: Expected,
}

/// The right outcome of a case.
#[derive(Debug, Clone, PartialEq)]
pub enum Expected {
    /// The statement succeeds.
    Success,
    /// The statement changes this many rows.
    Count(u64),
    /// The query gives these rows.
    Rows {
        /// The oracle's result.
        result: Rows,
        /// Whether their order counts.
        ordered: bool,
    },
    /// It is refused with a matching message.
    Error(ExpectedError),
}

/// A result as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rows {
    /// A letter for the type of each column.
    pub types: Vec<char>,
    /// The cells of each row.
    pub rows: Vec<Vec<String>>,
}

/// The folder that holds the corpus.
#[must_use]
pub fn dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("sql")
}

/// Reads all files of a folder, in the order of their names.
///
/// # Errors
/// A file cannot be read or breaks the format, or the name of a case or of a table is used twice.
pub fn load(dir: &Path) -> anyhow::Result<Vec<Script>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))? {
        paths.push(entry?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "slt"));
    paths.sort();
    ensure!(!paths.is_empty(), "{} holds no .slt file", dir.display());
    let mut scripts = Vec::new();
    for path in paths {
        let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        scripts.push(Script::parse(&path.file_name().unwrap_or_default().to_string_lossy(), &text)?);
    }
    check_names(&scripts)?;
    Ok(scripts)
}

fn check_names(scripts: &[Script]) -> anyhow::Result<()> {
    let (mut tables, mut names) = (BTreeSet::new(), BTreeSet::new());
    for script in scripts {
        for table in script.tables() {
            ensure!(tables.insert(table.clone()), "{}: another file creates the table {table} too", script.name);
        }
        for case in script.cases.iter().filter(|case| !case.name.is_empty()) {
            ensure!(names.insert(&case.name), "{}: the name {} is used twice", case.place, case.name);
        }
    }
    Ok(())
}
