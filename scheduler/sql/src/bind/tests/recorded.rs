//! Compares the binder with what DataFusion's planner gives for the same statements, in both dialects.
//!
//! The statements are those of the SQL corpus, of TPC-H, and of the files in `statements`, one on each line.
//! `recorded.txt` has a digest of the names, types, nullability, metadata and parameter types of each, or its SQLSTATE;
//! `ANCHO_UPDATE_GOLDEN=1` with the test `full::every_statement` writes it. `corrected.txt` lists the intended differences.
//! Rows are compared with those of the other planner. `ANCHO_BINDER_STATEMENTS` names a directory of further such files,
//! such as TPC-DS or more generated statements, to compare in place of all these.
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::{Path, PathBuf},
};

use ancho_core::{
    dialect::SqlDialect,
    error::{Error, ErrorKind},
};
use datafusion::logical_expr::{LogicalPlan, sqlparser::tokenizer::Span};

use super::database::{Database, Planner, lines, on_large_stack};

const DIALECTS: [SqlDialect; 2] = [SqlDialect::Ancho, SqlDialect::PostgreSql];
/// In a file of statements, it begins a part that has tables of its own.
const NEW_DATABASE: &str = "-- new database";
/// Statements with these words have other rows each time.
const VOLATILE: [&str; 5] = ["random", "uuid", "tablesample", "clock_timestamp", "rand("];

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
    let mut scripts = scripts_in(&path("src/bind/tests/statements"));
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

/// What a statement gives.
#[derive(Debug, Clone, PartialEq)]
struct Outcome {
    /// Its columns and parameters, or its SQLSTATE.
    described: Result<String, &'static str>,
    /// Sorted, or their SQLSTATE.
    rows: Option<Result<Vec<String>, &'static str>>,
}

impl Outcome {
    /// With the message of an error.
    async fn of(database: &Database, sql: &str, planned: Result<LogicalPlan, Error>, runs: bool) -> (Self, String) {
        let state = |error| database.dialect.reported(error);
        let (plan, described) = match planned
            .and_then(|plan| database.describe(&plan).map(|described| (plan, described)))
        {
            Ok(planned) => planned,
            Err(error) => return (Self { described: Err(state(error.clone()).sqlstate()), rows: None }, error.message),
        };
        let lower = sql.to_lowercase();
        let (rows, mut message) = (None, String::new());
        let mut outcome = Self { described: Ok(described), rows };
        if runs && plan.get_parameter_names().unwrap().is_empty() && !VOLATILE.iter().any(|word| lower.contains(word)) {
            outcome.rows = Some(match database.run(&plan).await {
                Ok(rows) => {
                    let mut rows = lines(&rows);
                    // Ties may come in any order, but both planners sort the same input.
                    if !lower.contains("order by") {
                        rows.sort();
                    }
                    Ok(rows)
                }
                Err(error) => {
                    message.clone_from(&error.message);
                    Err(state(error).sqlstate())
                }
            });
        }
        (outcome, message)
    }

    fn recorded(&self) -> String {
        self.described
            .as_ref()
            .map_or_else(|state| (*state).to_owned(), |described| format!("{:06x}", digest(described) >> 8))
    }
}

#[derive(Default)]
struct Comparison {
    /// By the digest of a script's name and a statement: for each dialect the digest of the outcome, and after `>` the binder's.
    recorded: BTreeMap<String, Vec<String>>,
    found: BTreeMap<String, Vec<String>>,
    corrected: BTreeSet<String>,
    needed: BTreeSet<String>,
    differences: usize,
    /// How many were planned, refused, run, and not run since both plans are the same.
    counts: [usize; 4],
}

fn one_line(sql: &str) -> String {
    Vec::from_iter(sql.split_whitespace()).join(" ")
}

impl Comparison {
    fn new() -> Self {
        let read = |name: &str| fs::read_to_string(path("src/bind/tests").join(name)).unwrap();
        let entry = |line: &str| {
            let mut words = line.split(' ').map(str::to_owned);
            (words.next().unwrap(), words.collect())
        };
        Self {
            recorded: read("recorded.txt").lines().map(entry).collect(),
            corrected: read("corrected.txt")
                .lines()
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .map(str::to_owned)
                .collect(),
            ..Self::default()
        }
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
        let [old, new] = [database.plan(sql, Planner::Passes).await, database.plan(sql, Planner::Binder).await];
        let is_same = matches!((&old, &new), (Ok(old), Ok(new)) if old == new);
        let is_refused = new.is_err();
        let (now, message) = Outcome::of(database, sql, new.map_err(Error::from), !is_same).await;
        let (mut before, complaint) = if is_same {
            (now.clone(), message.clone())
        } else {
            Outcome::of(database, sql, old.map_err(Error::from), true).await
        };
        self.counts[3] += usize::from(is_same);
        if let (Some(Ok(expected)), Some(Ok(actual))) = (&mut before.rows, &now.rows)
            && BTreeSet::from_iter(&*expected) == BTreeSet::from_iter(actual)
            && expected.len() == actual.len()
            && !is_sorted(sql)
        {
            expected.clone_from(actual);
        }
        self.counts[usize::from(now.described.is_err())] += 1;
        self.counts[2] += usize::from(matches!(now.rows, Some(Ok(_))));
        let (dialect, line) = (database.dialect, one_line(sql));
        let mut differ = |how: String| {
            println!("{script}, in {}:\n{line}\n  {how}", dialect.name());
            self.differences += 1;
        };
        if before != now && !self.corrected.contains(&line) {
            let show = |own: &Outcome| match before.described == now.described {
                true => format!("{:?}", own.rows),
                false => own.described.clone().unwrap_or_else(str::to_owned),
            };
            let (before, now) = (show(&before), show(&now));
            let same = before.chars().zip(now.chars()).take_while(|(a, b)| a == b).count().saturating_sub(30);
            let [before, now] = [before, now].map(|text| String::from_iter(text.chars().skip(same).take(130)));
            differ(format!("was {before} {complaint}\n  now {now} {message}"));
        }
        let entry = if before.described == now.described {
            before.recorded()
        } else {
            format!("{}>{}", before.recorded(), now.recorded())
        };
        let at = usize::from(dialect.is_postgresql());
        // A statement may be repeated after its table has changed.
        let found = self.found.entry(key.clone()).or_default();
        if found.len() == at {
            if self.recorded.get(&key).and_then(|own| own.get(at).or(own.first())).is_some_and(|own| *own != entry) {
                differ(format!("is not as recorded: {:?} {message}", now.described));
            }
            found.push(entry);
        }
        if is_refused
            && let Ok((statement, _)) = database.parse(sql, Planner::Binder)
            && let Err(located) = database.bound(statement, Planner::Binder).await
            && (located.error.kind == ErrorKind::Internal
                || (located.span == Span::empty() && !sql.to_uppercase().starts_with("CREATE")))
        {
            differ(format!("is an internal error, or has no position: {}", located.error));
        }
        self.needed.extend((before != now).then_some(line));
    }

    fn check(&self) {
        let [planned, refused, run, same] = self.counts;
        println!("{planned} statements planned, {refused} refused, {run} run, {same} with the same plan");
        assert_eq!(self.differences, 0, "the differences are printed above");
        assert!(run + same > planned / 2, "only {run} of {planned} statements ran");
    }
}

/// Whether the statement ends with a sort of its result.
fn is_sorted(sql: &str) -> bool {
    sql.to_lowercase()
        .rsplit_once("order by")
        .is_some_and(|(_, keys)| keys.matches('(').count() >= keys.matches(')').count())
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
            let (mut comparison, other) = (Comparison::new(), env::var_os("ANCHO_BINDER_STATEMENTS"));
            let records = other.is_none() && env::var_os("ANCHO_UPDATE_GOLDEN").is_some();
            if records || other.is_some() {
                comparison.recorded.clear();
            }
            let all = other.as_ref().map_or_else(scripts, |directory| scripts_in(Path::new(directory)));
            comparison.run(&all, 1).await;
            if records {
                comparison.found.values_mut().for_each(Vec::dedup);
                let lines = comparison.found.iter().map(|(key, outcomes)| format!("{key} {}\n", outcomes.join(" ")));
                fs::write(path("src/bind/tests/recorded.txt"), String::from_iter(lines)).unwrap();
            }
            comparison.check();
            let idle = Vec::from_iter(comparison.corrected.difference(&comparison.needed));
            assert!(other.is_some() || idle.is_empty(), "corrected.txt lists statements that do not differ: {idle:#?}");
        });
    }
}
