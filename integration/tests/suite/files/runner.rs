//! Runs cases on a cluster and collects those that fail.
use std::{
    env, fs,
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use ancho_core::error::ErrorKind;
use ancho_integration::{Answer, Client, Failure, client};
use anyhow::{Context, anyhow, bail, ensure};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    case::{Case, Load},
    ingest::ingest,
    store::Store,
};

/// Longest time of one load with its queries.
const LIMIT: Duration = Duration::from_secs(240);

/// Directories and tables are numbered, so that their names put no expected word into an error. Runners may share a
/// cluster, so they share the numbers.
static NAMES: AtomicUsize = AtomicUsize::new(0);

pub struct Runner {
    pub client: Client,
    store: Store,
    failures: Mutex<Vec<String>>,
}

impl Runner {
    pub fn new(client: Client, store: Store) -> Self {
        Self { client, store, failures: Mutex::default() }
    }

    /// Runs one check and records its failure.
    pub async fn check(&self, name: &str, check: impl Future<Output = anyhow::Result<()>>) {
        if env::var("ANCHO_GATE_ONLY").is_ok_and(|part| !name.contains(&part)) {
            return;
        }
        let outcome = timeout(LIMIT, Box::pin(check)).await.unwrap_or_else(|_| Err(anyhow!("timed out")));
        if let Err(error) = outcome {
            self.record(name, &error);
        }
    }

    fn record(&self, name: &str, error: &anyhow::Error) {
        // At once, in case the test is ended before it reports.
        println!("FAILED {name}: {error:#}");
        self.failures.lock().unwrap().push(name.to_owned());
    }

    pub fn finish(self) -> anyhow::Result<()> {
        let failures = self.failures.into_inner()?;
        ensure!(failures.is_empty(), "{} cases failed; the output says why:\n{}", failures.len(), failures.join("\n"));
        Ok(())
    }

    pub async fn run(&self, cases: Vec<Case>) {
        for case in cases {
            if let Err(error) = self.run_case(&case).await {
                self.record(&case.name, &error);
            }
        }
    }

    async fn run_case(&self, case: &Case) -> anyhow::Result<()> {
        ensure!(!case.loads.is_empty() && (case.error.is_some() || !case.queries.is_empty()), "it checks nothing");
        let from = self.write_files(case).await?;
        let options = [case.options.clone(), self.store.options()].concat();
        for load in &case.loads {
            let name = format!("{} [{}]", case.name, label(load));
            self.check(&name, self.attempt(case, load, &from, &options, case.error.as_deref())).await;
            if let Some(remedy) = &case.remedy {
                let mut options = options.clone();
                options.push(remedy.clone());
                self.check(&format!("{name} with {}", remedy.0), self.attempt(case, load, &from, &options, None)).await;
            }
        }
        Ok(())
    }

    fn new_name(&self, prefix: &str) -> String {
        format!("{prefix}{}", NAMES.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the URL to load from.
    async fn write_files(&self, case: &Case) -> anyhow::Result<String> {
        let directory = self.new_name("d");
        for (name, content) in &case.files {
            self.store.write(&format!("{directory}/{name}"), content).await?;
        }
        let location = match (&case.location, case.files.as_slice()) {
            (Some(location), _) | (None, [(location, _)]) => location.as_str(),
            _ => "",
        };
        Ok(self.store.url(&format!("{directory}/{location}")))
    }

    async fn attempt(
        &self,
        case: &Case,
        load: &Load,
        from: &str,
        options: &[(String, String)],
        error: Option<&[String]>,
    ) -> anyhow::Result<()> {
        let (client, table) = (&self.client, self.new_name("t"));
        if let Load::Copy { columns, .. } | Load::Ingest { columns: Some(columns), .. } = load {
            client.update(&format!("CREATE TABLE {table} ({columns})")).await.context("CREATE TABLE")?;
        }
        let loaded = match load {
            Load::Dataset => client.apply(&spec(&table, from, options, case.keys.clone())).await.map(drop),
            Load::Copy { statement, .. } => client.update(&copy(statement, &table, from, options)).await.map(drop),
            Load::Function(function) => client.update(&create_as(function, &table, from, options)).await.map(drop),
            Load::Ingest { rows, .. } => ingest(client, &table, rows.clone()).await,
        };
        match (loaded, error) {
            (Ok(()), _) if case.queries.is_empty() => {
                let stored = rows(client, &format!("SELECT * FROM {table} LIMIT 5")).await?;
                bail!("the load must fail, but stored {stored:?}");
            }
            (Ok(()), _) => {
                for (query, expected) in &case.queries {
                    compare(query, rows(client, &query.replace("$t", &table)).await?, expected.clone())?;
                }
            }
            (Err(failure), None) => bail!("the load failed: {failure}"),
            (Err(failure), Some(parts)) => {
                names_all(&failure, parts)?;
                let left = client.query(&format!("SELECT * FROM {table}")).await.map_or(0, |answer| answer.rows());
                ensure!(left == 0, "the failed load left {left} rows");
            }
        }
        client.update(&format!("DROP TABLE IF EXISTS {table}")).await.context("DROP TABLE")?;
        Ok(())
    }
}

fn label(load: &Load) -> String {
    match load {
        Load::Dataset => "dataset".to_owned(),
        Load::Copy { columns, .. } => format!("COPY into ({columns})"),
        Load::Function(function) => (*function).to_owned(),
        Load::Ingest { columns: Some(columns), .. } => format!("ingestion into ({columns})"),
        Load::Ingest { columns: None, .. } => "ingestion into a new table".to_owned(),
    }
}

/// A spec of one dataset, as JSON, which is YAML.
pub fn spec(table: &str, from: &str, options: &[(String, String)], mut keys: Value) -> String {
    keys["name"] = json!(table);
    keys["from"] = json!(from);
    for (name, value) in options {
        keys["params"][name] = json!(value);
    }
    json!({ "datasets": [keys] }).to_string()
}

fn copy(statement: &str, table: &str, from: &str, options: &[(String, String)]) -> String {
    let options: Vec<String> = options.iter().map(|(name, value)| format!("{name} '{value}'")).collect();
    let options = if options.is_empty() { String::new() } else { format!("({})", options.join(", ")) };
    statement.replace("$t", table).replace("$options", &options).replace("$from", from)
}

fn create_as(function: &str, table: &str, from: &str, options: &[(String, String)]) -> String {
    let mut arguments = vec![format!("'{from}'")];
    arguments.extend(options.iter().map(|(name, value)| format!("{name} => '{value}'")));
    format!("CREATE TABLE {table} AS SELECT * FROM {function}({})", arguments.join(", "))
}

pub fn url(path: &Path) -> String {
    format!("file://{}", path.display())
}

/// Writes a file and the directories above it.
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    fs::create_dir_all(path.parent().context("a file is in a directory")?)?;
    fs::write(path, content).with_context(|| format!("write {}", path.display()))
}

/// The rows of a query, with `|` between the values.
pub async fn rows(client: &Client, query: &str) -> anyhow::Result<Vec<String>> {
    lines(&client.query(query).await.with_context(|| query.to_owned())?)
}

fn lines(answer: &Answer) -> anyhow::Result<Vec<String>> {
    let options = FormatOptions::default().with_null("NULL");
    let mut lines = Vec::new();
    for batch in &answer.batches {
        let mut cells = vec![Vec::new(); batch.num_rows()];
        for column in batch.columns() {
            let formatter = ArrayFormatter::try_new(column.as_ref(), &options)?;
            for (row, cells) in cells.iter_mut().enumerate() {
                cells.push(formatter.value(row).try_to_string()?);
            }
        }
        lines.extend(cells.iter().map(|row| row.join("|")));
    }
    Ok(lines)
}

fn compare(query: &str, mut found: Vec<String>, mut expected: Vec<String>) -> anyhow::Result<()> {
    found.sort();
    expected.sort();
    ensure!(found == expected, "{query} gives {:?}, not {expected:?}", &found[..found.len().min(20)]);
    Ok(())
}

/// Checks the rows of a query, in any order.
pub async fn gives(client: &Client, query: &str, expected: &[&str]) -> anyhow::Result<()> {
    let found = rows(client, query).await?;
    compare(query, found, expected.iter().map(|row| (*row).to_owned()).collect())
}

/// Checks that a call failed with an error that names all of `parts`.
pub fn fails<T>(outcome: client::Result<T>, parts: &[&str]) -> anyhow::Result<()> {
    let failure = outcome.err().with_context(|| format!("it must fail and name {parts:?}, but succeeded"))?;
    names_all(&failure, parts)
}

fn names_all(failure: &Failure, parts: &[impl AsRef<str>]) -> anyhow::Result<()> {
    ensure!(failure.from_server && failure.kind() != ErrorKind::Internal, "not an error for users: {failure:?}");
    let message = &failure.error.message;
    for part in parts {
        let part: &str = part.as_ref();
        // "line 2" is not named by "line 21".
        let is_digit = |c: char| c.is_ascii_digit();
        let whole = |at: usize| !(part.ends_with(is_digit) && message[at + part.len()..].starts_with(is_digit));
        ensure!(message.match_indices(part).any(|(at, _)| whole(at)), "the error does not name {part:?}: {message}");
    }
    Ok(())
}
