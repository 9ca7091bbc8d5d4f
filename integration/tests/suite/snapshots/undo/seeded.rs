//! Draws histories of writes, DDL and grants. Each `AS OF`, `RESTORE` and `UNDROP` must give the model's rows and grants,
//! or refuse and change nothing. `ANCHO_UNDO_SEED` picks another seed.
use std::collections::BTreeMap;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{Answer, Failure, sorted_rows},
    run, turns,
};
use anyhow::{Context, Result, bail, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    model::{Column, Model, Table},
    now, with_store,
};

const TABLES: [&str; 4] = ["t0", "t1", "t2", "t3"];
const COLUMNS: [&str; 3] = ["a", "b", "c"];
const PRIVILEGES: [&str; 2] = ["SELECT", "INSERT"];

struct History {
    random: StdRng,
    client: Client,
    model: Model,
    /// Times, each with the model as it was.
    moments: Vec<(String, Model)>,
    statements: Vec<String>,
    /// For each kind of statement, how often it was answered, and how often refused although the model has an answer.
    tally: BTreeMap<&'static str, (usize, usize)>,
}

fn contents(answer: &Answer) -> Result<Vec<Vec<String>>> {
    let mut lines = sorted_rows(answer)?;
    lines.insert(0, answer.schema.fields().iter().map(|field| field.name().clone()).collect());
    Ok(lines)
}

impl History {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> Option<T> {
        (!choices.is_empty()).then(|| choices[self.random.random_range(0..choices.len())].clone())
    }

    /// A name that a table has, or one that none has.
    fn name(&mut self, is_taken: bool) -> Option<&'static str> {
        let names: Vec<_> = TABLES.into_iter().filter(|name| self.model.named(name).is_some() == is_taken).collect();
        self.pick(&names)
    }

    async fn update(&mut self, sql: String) -> Result<i64, Failure> {
        self.statements.push(sql.clone());
        self.client.update(&sql).await
    }

    async fn query(&mut self, sql: String) -> Result<Answer, Failure> {
        self.statements.push(sql.clone());
        self.client.query(&sql).await
    }

    async fn check_table(&mut self, name: &str, expected: Vec<Vec<String>>) -> Result<()> {
        let found = contents(&self.query(format!("SELECT * FROM {name}")).await?)?;
        ensure!(found == expected, "found {found:?}, and the model has {expected:?}");
        Ok(())
    }

    /// Counts an outcome, and returns the answer unless it is a refusal.
    fn judge<T>(&mut self, kind: &'static str, outcome: Result<T, Failure>, is_possible: bool) -> Result<Option<T>> {
        let (answered, refused) = self.tally.entry(kind).or_default();
        match outcome {
            Ok(answer) => {
                ensure!(is_possible, "the model refuses this");
                *answered += 1;
                Ok(Some(answer))
            }
            Err(failure) => {
                let is_refusal =
                    matches!(failure.kind(), ErrorKind::NotFound | ErrorKind::Invalid | ErrorKind::AlreadyExists);
                ensure!(is_refusal, "{failure}");
                *refused += usize::from(is_possible);
                self.statements.push(format!("-- {failure}"));
                Ok(None)
            }
        }
    }

    /// The table that has a name is dropped in the model. Returns it as it was.
    fn retire(&mut self, name: &str) -> Option<Table> {
        let id = self.model.named(name)?;
        let (former, at) = (self.model.tables[id].clone(), self.model.tick());
        self.model.tables[id].dropped_at = Some(at);
        Some(former)
    }

    async fn create(&mut self, name: &'static str) -> Result<()> {
        let (first, second) = if self.random.random_bool(0.5) { ("a", "b") } else { ("b", "a") };
        let columns = [first, second].map(|name| Column { id: self.model.tick(), name, default: None }).to_vec();
        let grants = self.retire(name).map(|former| former.grants).unwrap_or_default();
        self.model.tables.push(Table { name, columns, grants, ..Table::default() });
        self.update(format!("CREATE OR REPLACE TABLE {name} (k INT, {first} INT, {second} INT)")).await?;
        if self.random.random_bool(0.75) {
            self.insert(self.model.tables.len() - 1).await?;
        }
        Ok(())
    }

    async fn insert(&mut self, id: usize) -> Result<()> {
        let (name, width, key) = (self.model.tables[id].name, self.model.tables[id].columns.len(), self.model.tick());
        let values: Vec<usize> = (0..width).map(|_| self.model.tick()).collect();
        let list: Vec<String> = [key].iter().chain(&values).map(usize::to_string).collect();
        self.model.tables[id].rows.insert(key, values.into_iter().map(Some).collect());
        self.update(format!("INSERT INTO {name} VALUES ({})", list.join(", "))).await?;
        Ok(())
    }

    async fn rename(&mut self, name: &str, to: &'static str) -> Result<()> {
        let id = self.model.named(name).context("no such table")?;
        self.model.tables[id].rename(to);
        self.update(format!("ALTER TABLE {name} RENAME TO {to}")).await?;
        Ok(())
    }

    async fn drop_table(&mut self, name: &str) -> Result<()> {
        self.retire(name);
        self.update(format!("DROP TABLE {name}")).await?;
        Ok(())
    }

    /// Adds a column, or renames, updates or drops it if the table has it.
    async fn change_column(&mut self, id: usize) -> Result<()> {
        let column = self.pick(&COLUMNS).context("no column")?;
        let (value, choice) = (self.model.tick(), self.random.random_range(0..4));
        let table = &mut self.model.tables[id];
        let name = table.name;
        let position = |wanted: &str| table.columns.iter().position(|known| known.name == wanted);
        let (at, free) = (position(column), COLUMNS.into_iter().find(|other| position(other).is_none()));
        let sql = match (at, choice, free) {
            (None, ..) => {
                table.columns.push(Column { id: value, name: column, default: Some(value) });
                table.rows.values_mut().for_each(|row| row.push(Some(value)));
                format!("ALTER TABLE {name} ADD COLUMN {column} INT DEFAULT {value}")
            }
            (Some(at), 0 | 1, Some(to)) => {
                table.columns[at].name = to;
                format!("ALTER TABLE {name} RENAME COLUMN {column} TO {to}")
            }
            (Some(at), 2, _) => {
                table.rows.values_mut().for_each(|row| row[at] = Some(value));
                format!("UPDATE {name} SET {column} = {value}")
            }
            (Some(at), ..) => {
                table.dropped_columns.push(table.columns.remove(at));
                for row in table.rows.values_mut() {
                    row.remove(at);
                }
                format!("ALTER TABLE {name} DROP COLUMN {column}")
            }
        };
        self.update(sql).await?;
        Ok(())
    }

    async fn change_grants(&mut self, id: usize) -> Result<()> {
        let privilege = self.pick(&PRIVILEGES).context("no privilege")?;
        let sql = if self.random.random_bool(0.6) {
            self.model.tables[id].grants.insert(privilege);
            format!("GRANT {privilege} ON {} TO u", self.model.tables[id].name)
        } else {
            // Also the name of a dropped table.
            let names: Vec<&str> = self.model.tables.iter().map(|table| table.name).collect();
            let name = if self.random.random_bool(0.7) { self.pick(&names) } else { None };
            self.model.revoke(privilege, name);
            format!("REVOKE {privilege} ON {} FROM u", name.unwrap_or("ALL TABLES IN SCHEMA public"))
        };
        self.update(sql).await?;
        Ok(())
    }

    async fn change(&mut self, name: &'static str, id: usize) -> Result<()> {
        let (free, other) = (self.name(false), self.name(true).filter(|other| *other != name));
        match (self.random.random_range(0..14), free, other) {
            (0..=3, ..) => self.change_column(id).await,
            (4, Some(to), _) => self.rename(name, to).await,
            (5 | 6, _, Some(other)) => {
                self.rename(name, "spare").await?;
                self.rename(other, name).await?;
                self.rename("spare", other).await
            }
            (7, ..) => self.create(name).await,
            (8, Some(new), _) => self.create(new).await,
            (9, _, Some(_)) => self.drop_table(name).await,
            (10, ..) if !self.model.tables[id].has_key => {
                self.model.tables[id].has_key = true;
                self.update(format!("ALTER TABLE {name} ADD PRIMARY KEY (k)")).await?;
                Ok(())
            }
            (11, ..) => {
                let key = self.model.tables[id].rows.pop_first().map_or(0, |(key, _)| key);
                self.update(format!("DELETE FROM {name} WHERE k = {key}")).await?;
                Ok(())
            }
            _ => self.insert(id).await,
        }
    }

    /// One of the last moments, and a name, which mostly was in use then.
    fn past(&mut self) -> Result<(String, Model, &'static str)> {
        let back = self.random.random_range(1..=self.moments.len().min(4));
        let (at, then) = self.moments[self.moments.len() - back].clone();
        let is_any = self.random.random_bool(0.25);
        let names: Vec<_> = TABLES.into_iter().filter(|name| is_any || then.named(name).is_some()).collect();
        Ok((at, then, self.pick(&names).context("no table")?))
    }

    async fn as_of(&mut self) -> Result<()> {
        let (at, then, name) = self.past()?;
        let expected = self.model.meant(name, &then).map(|id| then.tables[id].contents());
        let outcome = self.query(format!("SELECT * FROM {name} FOR TIMESTAMP AS OF '{at}'")).await;
        if let Some(answer) = self.judge("AS OF", outcome, expected.is_some())? {
            let found = Some(contents(&answer)?);
            ensure!(found == expected, "found {found:?}, and the model has {expected:?}");
        }
        Ok(())
    }

    async fn restore_as_new(&mut self) -> Result<()> {
        let (at, then, name) = self.past()?;
        let expected = self.model.meant(name, &then).map(|id| then.tables[id].contents());
        let new = format!("restored_{}", self.model.tick());
        let outcome = self.update(format!("RESTORE TABLE {name} TO TIMESTAMP '{at}' AS {new}")).await;
        if let (Some(_), Some(expected)) = (self.judge("RESTORE", outcome, expected.is_some())?, expected) {
            return self.check_table(&new, expected).await;
        }
        ensure!(self.query(format!("SELECT * FROM {new}")).await.is_err(), "a refused restore has left a table");
        Ok(())
    }

    async fn restore_in_place(&mut self) -> Result<()> {
        let (at, then, name) = self.past()?;
        let (target, source) = (self.model.named(name), self.model.meant(name, &then));
        let rows = target.zip(source).and_then(|(target, source)| self.model.restored(target, source, &then));
        let outcome = self.update(format!("RESTORE TABLE {name} TO TIMESTAMP '{at}'")).await;
        let is_done = self.judge("RESTORE", outcome, rows.is_some())?.is_some();
        let Some(target) = target else { return Ok(()) };
        if let Some(rows) = rows.filter(|_| is_done) {
            self.model.tables[target].rows = rows;
        }
        self.check_table(name, self.model.tables[target].contents()).await
    }

    async fn undrop(&mut self) -> Result<()> {
        if self.name(false).is_none() && self.random.random_bool(0.75) {
            let name = self.name(true).context("no table")?;
            self.drop_table(name).await?;
        }
        let names: Vec<_> = TABLES.into_iter().filter(|name| !self.model.dropped_as(name).is_empty()).collect();
        let Some(name) = self.pick(&names) else { return Ok(()) };
        let (_, id) = self.model.dropped_as(name).pop().context("no dropped table")?;
        let to = self.name(false).unwrap_or(name);
        let outcome = self.update(format!("UNDROP TABLE {name} AS {to}")).await;
        let is_free = self.model.named(to).is_none();
        if self.judge("UNDROP", outcome, is_free)?.is_some() {
            let table = &mut self.model.tables[id];
            table.rename(to);
            table.dropped_at = None;
        }
        let Some(holder) = self.model.named(to) else { return Ok(()) };
        self.check_table(to, self.model.tables[holder].contents()).await
    }

    async fn check_grants(&mut self) -> Result<()> {
        let sql = "SELECT object_type, table_name, privilege_type FROM system.grants WHERE grantee = 'u'";
        let found = sorted_rows(&self.query(sql.to_owned()).await?)?;
        let expected = self.model.grants();
        ensure!(found == expected, "found {found:?}, and the model has {expected:?}");
        Ok(())
    }

    async fn play(&mut self, rounds: usize) -> Result<()> {
        self.update("CREATE USER u".to_owned()).await?;
        // The repeated name leaves a dropped table.
        for name in ["t0", "t1", "t0"] {
            self.create(name).await?;
        }
        for round in 0..rounds {
            let at = now(&self.client).await?;
            self.moments.push((at, self.model.clone()));
            for step in 0..4 {
                let name = self.name(true).context("no table")?;
                let id = self.model.named(name).context("no table")?;
                if step == 0 {
                    self.change_grants(id).await?;
                } else {
                    self.change(name, id).await?;
                }
            }
            self.as_of().await?;
            self.restore_in_place().await?;
            if round % 2 == 0 {
                self.undrop().await?;
            } else {
                self.restore_as_new().await?;
            }
            self.check_grants().await?;
        }
        for kind in ["AS OF", "RESTORE", "UNDROP"] {
            let (answered, refused) = self.tally.get(kind).copied().unwrap_or_default();
            ensure!(
                answered > 4 * refused,
                "{kind} was answered {answered} times, and refused in vain {refused} times"
            );
        }
        Ok(())
    }
}

async fn check(seed: u64, rounds: usize) -> Result<()> {
    let (cluster, client) = with_store(1).await?;
    let mut history = History {
        random: StdRng::seed_from_u64(seed),
        client,
        model: Model::default(),
        moments: Vec::new(),
        statements: Vec::new(),
        tally: BTreeMap::new(),
    };
    if let Err(error) = Box::pin(history.play(rounds)).await {
        bail!("{}\nANCHO_UNDO_SEED={seed}: {error:#}", history.statements.join("\n"));
    }
    cluster.stop().await
}

fn first_seed() -> Result<u64> {
    Ok(std::env::var("ANCHO_UNDO_SEED").map_or(Ok(1), |seed| seed.parse::<u64>())?)
}

#[test]
fn undo_gives_the_rows_and_grants_of_the_model() {
    run(async {
        let _turn = turns::shared().await?;
        check(first_seed()?, 14).await
    });
}

mod full {
    use super::*;

    #[test]
    fn so_it_does_in_longer_histories() {
        run(async {
            let _turn = turns::shared().await?;
            let first = first_seed()?;
            for seed in first..first + 4 {
                check(seed, 30).await?;
            }
            Ok(())
        });
    }
}
