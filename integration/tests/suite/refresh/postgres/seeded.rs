//! Draws column types, edge values, writes and DDL. After each round, a dataset that follows the table and one that
//! reads it must have the source's rows, and its results for drawn filters. `ANCHO_SEED` picks another first seed.
mod kinds;

use std::time::Duration;

use ancho_core::postgres::{Encoder, Format, PgType};
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns, wait_until};
use anyhow::{Context, ensure};
use arrow::array::RecordBatch;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use tokio_postgres::SimpleQueryMessage;

use self::kinds::{INT8, KINDS, Kind, TEXT};
use crate::refresh::writes::here;

/// Ancho must not depend on these defaults. The test's own connection is older, and keeps the usual ones.
const UNUSUAL_SETTINGS: [&str; 5] = [
    "timezone = 'Asia/Kathmandu'",
    "datestyle = 'SQL, DMY'",
    "intervalstyle = sql_standard",
    "bytea_output = escape",
    "extra_float_digits = -3",
];
/// No type has more values.
const ROWS: usize = 7;

struct Table {
    random: StdRng,
    name: String,
    columns: Vec<(String, &'static Kind)>,
    /// For keys and the names of columns.
    counter: usize,
}

impl Table {
    fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.random.random_range(0..choices.len())]
    }

    fn number(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    fn new_column(&mut self, kind: &'static Kind) -> String {
        let name = format!("c{}", self.number());
        self.columns.push((name.clone(), kind));
        format!("{name} {}", kind.name)
    }

    /// Rows with every value of each column, and NULL.
    fn insert(&mut self) -> String {
        let mut rows: Vec<String> = (0..ROWS).map(|_| self.number().to_string()).collect();
        for (_, kind) in &self.columns {
            rows.shuffle(&mut self.random);
            for (index, row) in rows.iter_mut().enumerate() {
                row.push_str(&kind.values.get(index).map_or(", NULL".to_owned(), |value| format!(", '{value}'")));
            }
        }
        format!("INSERT INTO {} VALUES ({})", self.name, rows.join("), ("))
    }

    fn write(&mut self) -> String {
        let (table, rows) = (self.name.clone(), format!("WHERE id % 4 = {}", self.random.random_range(0..4)));
        let (column, kind) = self.columns[self.random.random_range(0..self.columns.len())].clone();
        match self.random.random_range(0..4) {
            0 => format!("DELETE FROM {table} {rows}"),
            1 => format!("UPDATE {table} SET id = -id {rows}"),
            _ => format!("UPDATE {table} SET {column} = '{}' {rows}", self.pick(kind.values)),
        }
    }

    fn ddl(&mut self) -> String {
        let (table, at) = (self.name.clone(), self.random.random_range(0..self.columns.len()));
        let (column, kind) = (self.columns[at].0.clone(), self.pick(KINDS));
        let value = self.pick(kind.values);
        let change = match self.random.random_range(0..10) {
            0 => format!("ADD {}", self.new_column(kind)),
            1 => format!("ADD {} DEFAULT '{value}'", self.new_column(kind)),
            2 => format!("DROP {}", self.columns.remove(at).0),
            3 => {
                self.columns[at].0 = format!("c{}", self.number());
                format!("RENAME {column} TO {}", self.columns[at].0)
            }
            4 => {
                self.columns[at].1 = kind;
                format!("ALTER {column} DROP DEFAULT, ALTER {column} TYPE {} USING '{value}'", kind.name)
            }
            5 | 6 => {
                let is_narrow = |(_, kind): &(String, &Kind)| ["int2", "int4", "varchar(3)"].contains(&kind.name);
                let at = self.columns.iter().position(is_narrow).unwrap_or(at);
                let (column, kind) = &mut self.columns[at];
                *kind = if ["int2", "int4"].contains(&kind.name) { &INT8 } else { &TEXT };
                format!("ALTER {column} DROP DEFAULT, ALTER {column} TYPE {}", kind.name)
            }
            7 => format!("REPLICA IDENTITY {}", self.pick(&["FULL", "DEFAULT"])),
            8 => return format!("TRUNCATE {table}"),
            _ => return format!("CLUSTER {table} USING {table}_pkey"),
        };
        format!("ALTER TABLE {table} {change}")
    }

    fn filter(&mut self) -> String {
        let mut compared = self.columns.clone();
        compared.retain(|(_, kind)| kind.constant.is_some());
        if compared.is_empty() {
            return "id > 0".to_owned();
        }
        let (column, kind) = self.pick(&compared);
        let mut constant = || kind.constant.unwrap_or_default().replace('$', self.pick::<&str>(kind.values));
        let (a, b) = (constant(), constant());
        match self.random.random_range(0..9) {
            0 => format!("{column} IS NULL"),
            1 => format!("{column} IN ({a}, {b})"),
            2 => format!("{column} BETWEEN {a} AND {b}"),
            3 => format!("NOT ({})", self.filter()),
            4 => format!("({} {} {})", self.filter(), self.pick(&["AND", "OR"]), self.filter()),
            _ => format!("{column} {} {a}", self.pick(&["=", "<>", "<", "<=", ">", ">="])),
        }
    }

    async fn compare_rows(
        &self,
        client: &Client,
        source: &tokio_postgres::Client,
        dataset: &str,
    ) -> anyhow::Result<()> {
        let batches = client.query(&format!("SELECT * FROM {dataset} ORDER BY id")).await?.batches;
        ensure!(
            batches.iter().all(|batch| batch.num_columns() == self.columns.len() + 1),
            "{dataset} has other columns"
        );
        let mut columns = vec![("id", "int4", "$")];
        columns.extend(self.columns.iter().map(|(name, kind)| (name.as_str(), kind.name, kind.expected)));
        for (column, type_name, expected) in columns {
            let style = if type_name == "interval" { "postgres" } else { "iso_8601" };
            let value = expected.replace('$', column);
            let sql = format!("SET intervalstyle = {style}; SELECT {value} FROM {} ORDER BY id", self.name);
            let (found, expected) = (printed(&batches, column)?, in_source(source, &sql).await?);
            ensure!(found == expected, "{dataset}.{column} ({type_name}) has {found:?}, the source {expected:?}");
        }
        Ok(())
    }
}

async fn in_source(source: &tokio_postgres::Client, sql: &str) -> anyhow::Result<Vec<Option<String>>> {
    let messages = source.simple_query(sql).await.with_context(|| sql.to_owned())?;
    let first = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => Some(row.get(0).map(str::to_owned)),
        _ => None,
    };
    Ok(messages.iter().filter_map(first).collect())
}

/// The values of a column as PostgreSQL prints them.
fn printed(batches: &[RecordBatch], column: &str) -> anyhow::Result<Vec<Option<String>>> {
    let mut texts = Vec::new();
    for batch in batches {
        let values = batch.column_by_name(column).with_context(|| format!("{column} is missing"))?;
        let mut encoder = Encoder::new(values, PgType::of_type(values.data_type()), Format::Text, None)?;
        encoder.trim_decimals();
        for row in 0..values.len() {
            let mut text = Vec::new();
            if values.is_valid(row) {
                encoder.write(row, &mut text)?;
            }
            texts.push(values.is_valid(row).then_some(String::from_utf8(text)?));
        }
    }
    Ok(texts)
}

/// The first table has every type, and the others a few.
async fn follow(postgres: Postgres, seeds: u64, rounds: usize, filters: usize) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let cluster = ClusterBuilder::default().executors(1).start().await?;
    let (client, source, params) = (&cluster.client()?, &postgres.connect().await?, postgres.params());
    source.batch_execute(kinds::CREATE).await?;
    source
        .batch_execute(&UNUSUAL_SETTINGS.map(|setting| format!("ALTER DATABASE postgres SET {setting};")).concat())
        .await?;
    let first: u64 = std::env::var("ANCHO_SEED").map_or(Ok(1), |seed| seed.parse())?;
    for seed in first..first + seeds {
        let (name, direct) = (&format!("t{seed}"), &format!("direct{seed}"));
        let spec = |dataset: &str, acceleration: &str| {
            format!(
                "datasets: [{{name: {dataset}, from: 'postgres:{name}', params: {params}, \
                 unsupported_type_action: string, acceleration: {{{acceleration}}}}}]"
            )
        };
        let mut table =
            Table { random: StdRng::seed_from_u64(seed), name: name.clone(), columns: Vec::new(), counter: 0 };
        let mut kinds = Vec::from_iter(KINDS);
        kinds.shuffle(&mut table.random);
        kinds.truncate(if seed == first { KINDS.len() } else { 12 });
        let columns: Vec<String> = kinds.into_iter().map(|kind| table.new_column(kind)).collect();
        in_source(
            source,
            &format!("CREATE TABLE {name} (id int PRIMARY KEY, {}); {}", columns.join(", "), table.insert()),
        )
        .await?;
        client.apply(&spec(name, "refresh_mode: changes")).await?;

        for round in 0..rounds {
            // The first round has no DDL, so that each value arrives by the stream.
            let (before, ddl) = if round == 0 { Default::default() } else { (table.write(), table.ddl()) };
            println!("seed {seed}, round {round}: {before}; {ddl}");
            let separator = table.pick(&["; ", "; COMMIT; BEGIN; "]);
            let statements = [before, ddl, table.write(), table.insert()].join(separator);
            in_source(source, &format!("BEGIN; {statements}; COMMIT")).await?;
            let drawn = &table;
            wait_until("equal rows", Duration::from_secs(60), || async move {
                drawn.compare_rows(client, source, name).await.map(Some)
            })
            .await?;
            client.apply(&spec(direct, "enabled: false")).await?;
            table.compare_rows(client, source, direct).await?;
            for _ in 0..filters {
                let filter = table.filter();
                let sql = format!("SELECT id FROM {name} WHERE {filter} ORDER BY id::text");
                let expected: Vec<String> = in_source(source, &sql).await?.into_iter().flatten().collect();
                for dataset in [name, direct] {
                    let found = here(client, &format!("SELECT id FROM {dataset} WHERE {filter}")).await?;
                    ensure!(found == expected, "{dataset} WHERE {filter}: {found:?}, and {expected:?} in the source");
                }
            }
        }
    }
    cluster.stop().await
}

#[test]
fn rows_and_filters_equal_the_source() {
    run(async { follow(Postgres::start().await?, 1, 2, 2).await });
}

mod full {
    use super::*;

    #[test]
    fn more_seeds_on_postgres_15() {
        run(async { follow(Postgres::start().await?, 2, 4, 5).await });
    }

    #[test]
    fn more_seeds_on_postgres_18() {
        run(async { follow(Postgres::start_18().await?, 2, 4, 5).await });
    }
}
