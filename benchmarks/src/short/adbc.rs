//! Look-ups and `executemany` through the ADBC driver, timed in its Python process.

use std::{collections::BTreeMap, process::Command};

use anyhow::Context;

use super::ShortBench;
use crate::{findings::percentile, postgres::output_of};

const SCRIPT: &str = include_str!("../../python/adbc_client.py");

/// Rows of one `executemany`.
const BOUND_ROWS: i64 = 10_000;

/// The seconds of each run, by what was run.
struct Samples(BTreeMap<String, Vec<f64>>);

impl Samples {
    fn median(&self, name: &str) -> anyhow::Result<f64> {
        Ok(percentile(self.0.get(name).with_context(|| format!("the ADBC client has not timed `{name}`"))?, 50))
    }
}

impl ShortBench {
    /// The median time of a look-up, in turns with Flight calls that do nothing.
    ///
    /// # Errors
    /// The client fails, or gets a wrong answer.
    pub async fn adbc_lookups(&mut self) -> anyhow::Result<()> {
        self.ensure_numbers().await?;
        let samples = time(self.adbc_client("lookups", self.options.rows)?).await?;
        let empty = ("empty Flight call", samples.median("empty")? * 1e6);
        for (name, sample, aim) in [
            ("look-up through ADBC, bound key", "bound", Some(8.0)),
            ("  client's CPU time, bound key", "bound CPU", None),
            ("look-up through ADBC, literal key", "literal", Some(8.0)),
            ("  client's CPU time, literal key", "literal CPU", None),
            ("  SELECT 1", "constant", None),
            ("  ListActions", "list_actions", None),
        ] {
            self.findings.cost(name, "µs", samples.median(sample)? * 1e6, empty, aim);
        }
        Ok(())
    }

    /// The median time of `executemany`, in turns with the bulk ingestion of the same rows.
    ///
    /// # Errors
    /// The client fails, or a table does not hold each row once.
    pub async fn executemany(&mut self) -> anyhow::Result<()> {
        let samples = time(self.adbc_client("executemany", BOUND_ROWS)?).await?;
        for source in ["Arrow", "tuples"] {
            let bound = samples.median(&format!("executemany {source}"))? * 1e3;
            let bulk = samples.median(&format!("ingest {source}"))? * 1e3;
            let name = format!("executemany of {BOUND_ROWS} rows, from {source}");
            self.findings.cost(&name, "ms", bound, ("bulk ingestion", bulk), Some(2.0));
        }
        Ok(())
    }

    fn adbc_client(&self, operation: &str, rows: i64) -> anyhow::Result<Command> {
        let mut command = Command::new(&self.python()?.python);
        command.args(["-c", SCRIPT, operation, self.options.url.as_str()]);
        command.args([rows.to_string(), self.options.duration.as_secs_f64().to_string()]);
        Ok(command)
    }
}

async fn time(client: Command) -> anyhow::Result<Samples> {
    Ok(Samples(serde_json::from_str(&output_of(client).await?).context("read the times of the ADBC client")?))
}
