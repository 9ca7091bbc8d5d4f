//! Pins what clients are told about the results of statements, in both dialects.
//!
//! The statements are those of the SQL corpus, of TPC-H, and of the files in `statements`, one on each line.
//! `recorded.txt` has a digest of the names, types, nullability, metadata and parameter types of each, or its SQLSTATE;
//! `ANCHO_UPDATE_GOLDEN=1` with the test `full::every_statement` writes it.
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::{Path, PathBuf},
};

use ancho_core::{
    dialect::SqlDialect,
    error::{Error, ErrorKind},
};
use datafusion::logical_expr::sqlparser::tokenizer::Span;

use super::database::{Database, on_large_stack};

const RECORDED: &str = "src/tests/recorded.txt";
const DIALECTS: [SqlDialect; 2] = [SqlDialect::Ancho, SqlDialect::PostgreSql];
/// In a file of statements, it begins a part that has tables of its own.
const NEW_DATABASE: &str = "-- new database";

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

fn files(directory: &Path, extension: &str) -> Vec<(String, String)> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let paths = BTreeSet::from_iter(paths.filter(|path| path.extension().is_some_and(|own| own == extension)));
    paths
        .iter()
        .map(|path| (path.file_name().unwrap().display().to_string(), fs::read_to_string(path).unwrap()))
        .collect()
}

/// Statements that share tables, under a name.
type Script = (String, Vec<String>);

fn scripts_in(directory: &Path) -> Vec<Script> {
    let mut scripts = Vec::new();
    for (file, text) in files(directory, "sql") {
        for (at, part) in text.split(NEW_DATABASE).enumerate() {
            let statements = part.lines().filter(|line| !line.is_empty() && !line.starts_with("--"));
            scripts.push((format!("{file} {at}"), statements.map(str::to_owned).collect()));
        }
    }
    scripts
}

fn scripts() -> Vec<Script> {
    let mut scripts = scripts_in(&path("src/tests/statements"));
    let tpch = scripts.iter_mut().find(|(name, _)| name == "tpch.sql 0").unwrap();
    tpch.1.extend(files(&path("../../benchmarks/queries"), "sql").into_iter().map(|(_, query)| query));
    for (file, text) in files(&path("../../integration/sql"), "slt") {
        let is_for_others = |line: &&str| matches!(*line, "skipif ancho" | "onlyif duckdb" | "onlyif postgres");
        let statements =
            text.split("\n\n").filter(|record| !record.lines().any(|line| is_for_others(&line))).map(|record| {
                let sql =
                    record.lines().skip_while(|line| !line.starts_with("query ") && !line.starts_with("statement "));
                Vec::from_iter(sql.skip(1).take_while(|line| *line != "----")).join("\n")
            });
        scripts.push((file, statements.collect()));
    }
    scripts
}

/// FNV-1a, which no release of Rust changes.
fn digest(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

#[derive(Default)]
struct Comparison {
    /// By the digest of a script's name and a statement: the outcome in each dialect, or the one in both.
    recorded: BTreeMap<String, Vec<String>>,
    found: BTreeMap<String, Vec<String>>,
    differences: Vec<String>,
}

impl Comparison {
    fn new() -> Self {
        let entry = |line: &str| {
            let mut words = line.split(' ').map(str::to_owned);
            (words.next().unwrap(), words.collect())
        };
        Self { recorded: fs::read_to_string(path(RECORDED)).unwrap().lines().map(entry).collect(), ..Self::default() }
    }

    /// Compares one statement in `step`.
    async fn run(&mut self, scripts: &[Script], step: u32) {
        for ((name, statements), dialect) in scripts.iter().flat_map(|script| DIALECTS.map(|dialect| (script, dialect)))
        {
            let mut database = Database::new(dialect);
            for sql in statements {
                let start = sql.trim_start_matches(['(', ' ']).to_uppercase();
                let is_change = start.starts_with("INSERT INTO") || start.starts_with("CREATE TABLE");
                let key = digest(&format!("{name} {sql}"));
                if key.is_multiple_of(step)
                    && (is_change
                        || ["SELECT", "WITH", "VALUES", "FROM", "--", "/*"].iter().any(|own| start.starts_with(own)))
                {
                    self.compare(&database, name, sql, format!("{key:08x}")).await;
                }
                if is_change {
                    // The statements that need the table fail alike without it.
                    let _ = database.change(sql).await;
                }
            }
        }
    }

    async fn compare(&mut self, database: &Database, script: &str, sql: &str, key: String) {
        let (dialect, plan) = (database.dialect, database.plan(sql).await);
        let mut differ =
            |how: String| self.differences.push(format!("{script}, in {}:\n{sql}\n  {how}", dialect.name()));
        if plan.is_err()
            && let Ok((statement, _)) = database.parse(sql)
            && let Err(located) = database.bound(statement).await
            && (located.error.kind == ErrorKind::Internal
                || (located.span == Span::empty() && !sql.to_uppercase().starts_with("CREATE")))
        {
            differ(format!("is an internal error, or has no position: {}", located.error));
        }
        let described = plan.map_err(Error::from).and_then(|plan| database.describe(&plan));
        let entry = match &described {
            Ok(described) => format!("{:06x}", digest(described) >> 8),
            Err(error) => error.sqlstate().to_owned(),
        };
        let at = usize::from(dialect.is_postgresql());
        // A statement may be repeated after its table has changed.
        let found = self.found.entry(key.clone()).or_default();
        if found.len() == at {
            if self.recorded.get(&key).and_then(|own| own.get(at).or(own.first())).is_some_and(|own| *own != entry) {
                differ(format!("is not as recorded: {described:?}"));
            }
            found.push(entry);
        }
    }

    fn check(&self) {
        assert!(self.differences.is_empty(), "{}", self.differences.join("\n"));
    }
}

#[test]
fn a_sample_is_bound_as_recorded() {
    on_large_stack(|| async {
        let mut comparison = Comparison::new();
        let scripts = Vec::from_iter(scripts().into_iter().filter(|(name, _)| digest(name).is_multiple_of(4)));
        comparison.run(&scripts, 5).await;
        comparison.check();
        let known = comparison.found.keys().filter(|key| comparison.recorded.contains_key(*key)).count();
        assert!(known > comparison.found.len() / 2, "most statements are not recorded; see this module");
    });
}

mod full {
    use super::*;

    #[test]
    fn every_statement() {
        on_large_stack(|| async {
            let records = env::var_os("ANCHO_UPDATE_GOLDEN").is_some();
            let mut comparison = if records { Comparison::default() } else { Comparison::new() };
            comparison.run(&scripts(), 1).await;
            if records {
                comparison.found.values_mut().for_each(Vec::dedup);
                let lines = comparison.found.iter().map(|(key, outcomes)| format!("{key} {}\n", outcomes.join(" ")));
                fs::write(path(RECORDED), String::from_iter(lines)).unwrap();
            }
            comparison.check();
        });
    }
}
