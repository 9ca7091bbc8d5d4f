//! The statements that clients send, each with its right answer.

use anyhow::ensure;

use crate::{clients::expect_integers, runner::FlightSqlEngine, storage::tables};

/// Keys of a look-up by `IN`.
pub(super) const LIST: i64 = 10;

/// What a client sends, over a table of [`tables::create_numbers`] unless it says otherwise.
#[derive(Debug, Clone, Copy)]
pub(super) enum Statement {
    Key(&'static str),
    KeyList(&'static str),
    /// Finds a row by its value.
    Index(&'static str),
    /// Inserts a row with a new key.
    NewKey(&'static str),
    /// Inserts a row into `singles`.
    Single,
}

impl Statement {
    /// Runs the run's statement `number` and checks its answer. The table was filled with `rows` rows.
    pub(super) async fn run(
        self,
        ancho: &mut FlightSqlEngine,
        client: usize,
        number: i64,
        rows: i64,
    ) -> anyhow::Result<()> {
        let key = tables::key(number, rows);
        match self {
            Self::Key(table) => expect_integers(ancho, &tables::select_value(table, key), &[key * 7]).await,
            Self::KeyList(table) => {
                let mut keys: Vec<i64> = (0..LIST).map(|n| tables::key(number * LIST + n, rows)).collect();
                keys.sort_unstable();
                keys.dedup();
                let list = keys.iter().map(i64::to_string).collect::<Vec<_>>().join(", ");
                let values: Vec<i64> = keys.iter().map(|key| key * 7).collect();
                expect_integers(ancho, &format!("SELECT v FROM {table} WHERE k IN ({list})"), &values).await
            }
            Self::Index(table) => {
                expect_integers(ancho, &format!("SELECT k FROM {table} WHERE v = {}", key * 7), &[key]).await
            }
            Self::NewKey(table) => {
                let key = rows + number;
                insert_one(ancho, &format!("INSERT INTO {table} VALUES ({key}, {}, 'row {key}')", key * 7)).await
            }
            Self::Single => insert_one(ancho, &tables::insert_single(client, number.unsigned_abs())).await,
        }
    }
}

async fn insert_one(ancho: &mut FlightSqlEngine, sql: &str) -> anyhow::Result<()> {
    let rows = ancho.update(sql).await?;
    ensure!(rows == 1, "{sql} reports {rows} rows");
    Ok(())
}
