//! Applies those rows of a write-back batch that the source accepts.
//!
//! What the source rejects is halved until single rows remain. Rows that failed on a unique index are then tried again, each
//! after the rows whose values it takes, and together if they form a cycle. No row is deleted to make room.
use std::collections::{BTreeMap, HashSet};

use ancho_core::error::{Condition, Error, Result};
use arrow::{
    array::{RecordBatch, UInt64Array},
    compute::take_record_batch,
};

use super::{
    Writer,
    order::{self, Wait},
    statement::{Action, Statement},
    unique::{self, UniqueIndex},
};
use crate::postgres::catalog::{get, rows_of};

const ALWAYS_IDENTITY: &str =
    "SELECT attname::text FROM pg_attribute WHERE attrelid = $1 AND attidentity = 'a' AND NOT attisdropped";
const SKIPPED: &str = "a trigger of the source skipped the row, or it would set a column that is GENERATED ALWAYS";
/// A pass over the rows ends after so many failed statements. Later batches go on with it.
const MAX_FAILURES: usize = 128;

/// What became of rows, by their numbers. The others were not tried.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) accepted: Vec<usize>,
    pub(super) rejected: BTreeMap<usize, Error>,
    /// The source's rows that had the values already and were not updated, as binary records.
    pub(super) kept: Vec<Vec<u8>>,
}

/// What is done with rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pass {
    Delete,
    Upsert,
    /// Only converts their values.
    Convert,
    /// Upserts whole cycles.
    Exchange,
}

/// The [kept](Outcome::kept) rows, or why the source rejects the rows.
type Tried = Result<Vec<Vec<u8>>>;

/// The deletes or the upserts of a batch. The transaction must have the savepoint `part`.
pub(super) struct Rows<'a> {
    writer: &'a Writer,
    key: &'a [String],
    rows: &'a RecordBatch,
    /// The columns that no `UPDATE` may set.
    fixed: Vec<String>,
    indexes: Vec<UniqueIndex>,
    /// By the number of the row that waits.
    waits: BTreeMap<usize, Vec<Wait>>,
    /// Of the current pass.
    failures: usize,
    outcome: Outcome,
}

impl<'a> Rows<'a> {
    pub(super) fn new(writer: &'a Writer, key: &'a [String], rows: &'a RecordBatch) -> Self {
        let (fixed, indexes, waits) = (Vec::new(), Vec::new(), BTreeMap::new());
        Self { writer, key, rows, fixed, indexes, waits, failures: 0, outcome: Outcome::default() }
    }

    pub(super) async fn delete(mut self) -> Result<Outcome> {
        let all = Vec::from_iter(0..self.rows.num_rows());
        self.halve(Pass::Delete, &singly(&all)).await?;
        Ok(self.outcome)
    }

    pub(super) async fn upsert(mut self) -> Result<Outcome> {
        let fixed = rows_of(&self.writer.connection, ALWAYS_IDENTITY, self.writer.table.oid).await?;
        self.fixed = fixed.iter().map(|row| get(row, 0)).collect::<Result<_>>()?;
        let all = Vec::from_iter(0..self.rows.num_rows());
        self.halve(Pass::Upsert, &singly(&all)).await?;
        if self.outcome.rejected.values().any(is_duplicate) {
            Box::pin(self.reorder()).await?;
        }
        Ok(self.outcome)
    }

    /// Tries the rows again that may only have come too early.
    async fn reorder(&mut self) -> Result<()> {
        let accepted: HashSet<usize> = self.outcome.accepted.iter().copied().collect();
        let is_open = |row: &usize| !accepted.contains(row) && self.outcome.rejected.get(row).is_none_or(is_duplicate);
        let open: Vec<usize> = (0..self.rows.num_rows()).filter(is_open).collect();
        // A value of the wrong type would fail the search for holders.
        self.failures = 0;
        let open = self.halve(Pass::Convert, &singly(&open)).await?;
        self.find_waits(&open).await?;

        let (steps, rest) = order::steps(&open, &self.waits_among(&open));
        self.failures = 0;
        for step in &steps {
            self.halve(Pass::Upsert, &singly(step)).await?;
        }

        let mut possible = Vec::new();
        for group in order::groups(&rest, &self.waits_among(&rest)) {
            match self.steps_of_cycles(&group) {
                Ok(_) => possible.push(group),
                Err(error) => self.reject(&group, &error),
            }
        }
        self.failures = 0;
        self.halve(Pass::Exchange, &possible).await.map(drop)
    }

    /// Applies the groups that the source accepts, each as a whole. Returns their rows.
    async fn halve(&mut self, pass: Pass, groups: &[Vec<usize>]) -> Result<Vec<usize>> {
        let (mut passed, mut open) = (Vec::<usize>::new(), vec![groups]);
        while let Some(groups) = open.pop() {
            if groups.is_empty() || self.failures >= MAX_FAILURES {
                break;
            }
            let rows = groups.concat();
            let tried = match pass {
                Pass::Delete => self.try_delete(&rows).await?,
                Pass::Upsert => self.try_upsert(&rows).await?,
                Pass::Convert => self.execute(Action::Convert, &rows).await?.map(|_| Vec::new()),
                Pass::Exchange => self.try_exchange(&rows).await?,
            };
            match tried {
                Ok(kept) => {
                    self.writer.run("RELEASE part; SAVEPOINT part").await?;
                    self.outcome.kept.extend(kept);
                    passed.extend(rows);
                }
                Err(error) => {
                    self.writer.run("ROLLBACK TO part").await?;
                    self.failures += 1;
                    if groups.len() > 1 {
                        let (first, second) = groups.split_at(groups.len() / 2);
                        open.extend([second, first]);
                    } else if pass == Pass::Delete && self.is_impossible(&rows).await? {
                        passed.extend(rows);
                    } else {
                        self.reject(&rows, &error);
                    }
                }
            }
        }
        if pass != Pass::Convert {
            for row in &passed {
                self.outcome.rejected.remove(row);
                self.outcome.accepted.push(*row);
            }
        }
        Ok(passed)
    }

    async fn try_delete(&self, rows: &[usize]) -> Result<Tried> {
        Ok(match self.execute(Action::Delete, rows).await? {
            Ok(count) if count == rows.len() => Ok(Vec::new()),
            // The row may be gone already. If a trigger updated it instead, the stream brings it back.
            Ok(_) => match self.execute(Action::FindUntouched, rows).await?? {
                0 => Ok(Vec::new()),
                _ => Err(Error::invalid(SKIPPED)),
            },
            Err(error) => Err(error),
        })
    }

    async fn try_upsert(&self, rows: &[usize]) -> Result<Tried> {
        let (statement, part) = self.prepare(Action::Upsert { fixed: &self.fixed }, rows)?;
        let found = match self.writer.query(&statement, &part).await? {
            Ok(found) if found.len() == rows.len() => found,
            Ok(_) => return Ok(Err(Error::invalid(SKIPPED))),
            Err(error) => return Ok(Err(error)),
        };
        let mut kept = Vec::new();
        for row in &found {
            kept.extend(get::<Option<Vec<u8>>>(row, 0)?);
        }
        Ok(Ok(kept))
    }

    /// Breaks cycles by deferring their constraints, or else by setting their values to NULL first.
    async fn try_exchange(&self, rows: &[usize]) -> Result<Tried> {
        let (steps, waits) = (self.steps_of_cycles(rows)?, self.waits_among(rows));
        self.writer.run("SET CONSTRAINTS ALL DEFERRED").await?;
        for (number, index) in self.indexes.iter().enumerate() {
            let holders: Vec<usize> =
                waits.iter().filter(|wait| wait.index == number).map(|wait| wait.holder).collect();
            let Some(column) = index.nullable.as_deref() else { continue };
            if !index.is_deferrable
                && !holders.is_empty()
                && self.execute(Action::SetNull { column }, &holders).await?.is_err()
            {
                return Ok(Err(cycle_error(index)));
            }
        }
        let mut kept = Vec::new();
        for step in &steps {
            match self.try_upsert(step).await? {
                Ok(more) => kept.extend(more),
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(self.writer.try_run("SET CONSTRAINTS ALL IMMEDIATE").await?.map(|()| kept))
    }

    /// The order that those indexes need whose cycles cannot be broken. It is an error if one of them has a cycle.
    fn steps_of_cycles(&self, rows: &[usize]) -> Result<Vec<Vec<usize>>> {
        let mut waits = self.waits_among(rows);
        waits.retain(|wait| !self.indexes[wait.index].is_deferrable && self.indexes[wait.index].nullable.is_none());
        let (steps, rest) = order::steps(rows, &waits);
        let rest: HashSet<usize> = rest.into_iter().collect();
        match waits.iter().find(|wait| rest.contains(&wait.holder)) {
            Some(wait) => Err(cycle_error(&self.indexes[wait.index])),
            None => Ok(steps),
        }
    }

    /// Asks the source which of these rows have the unique values that others of them need.
    async fn find_waits(&mut self, rows: &[usize]) -> Result<()> {
        let mut written: Vec<String> =
            self.rows.schema_ref().fields().iter().map(|field| field.name().clone()).collect();
        written.retain(|column| !self.key.contains(column));
        let writer = self.writer;
        self.indexes = unique::indexes(&writer.connection, writer.table.oid, &written).await?;
        for index in 0..self.indexes.len() {
            let (statement, part) = self.prepare(Action::FindHolders(&self.indexes[index]), rows)?;
            let Ok(Ok(pairs)) = writer.query(&statement, &part).await else {
                // An expression may fail for some row, or a type may lack `=`. The rows then keep their order.
                writer.run("ROLLBACK TO part").await?;
                continue;
            };
            for pair in &pairs {
                let (row, holder) = (get::<i64>(pair, 0)? as usize, get::<i64>(pair, 1)? as usize);
                let wait = Wait { row: rows[row], holder: rows[holder], index };
                self.waits.entry(wait.row).or_default().push(wait);
            }
        }
        Ok(())
    }

    fn waits_among(&self, rows: &[usize]) -> Vec<Wait> {
        let members: HashSet<usize> = rows.iter().copied().collect();
        let waits = rows.iter().filter_map(|row| self.waits.get(row)).flatten();
        waits.filter(|wait| members.contains(&wait.holder)).copied().collect()
    }

    /// Whether no row of the source can have a key, which is not of the column's type.
    async fn is_impossible(&self, rows: &[usize]) -> Result<bool> {
        let Err(error) = self.execute(Action::Convert, rows).await? else { return Ok(false) };
        self.writer.run("ROLLBACK TO part").await?;
        // Stored rows need not meet the check of a domain.
        Ok(!error.has_condition(Condition::CheckViolation))
    }

    fn reject(&mut self, rows: &[usize], error: &Error) {
        self.outcome.rejected.extend(rows.iter().map(|row| (*row, error.clone())));
    }

    async fn execute(&self, action: Action<'_>, rows: &[usize]) -> Result<Result<usize>> {
        let (statement, part) = self.prepare(action, rows)?;
        self.writer.execute(&statement, &part).await
    }

    fn prepare(&self, action: Action<'_>, rows: &[usize]) -> Result<(Statement, RecordBatch)> {
        let statement = Statement::new(&self.writer.table, action, self.key, self.rows.schema_ref())?;
        let numbers = UInt64Array::from_iter_values(rows.iter().map(|row| *row as u64));
        let part = take_record_batch(self.rows, &numbers)
            .map_err(|error| Error::internal(format!("selecting rows of a batch: {error}")))?;
        Ok((statement, part))
    }
}

/// Each row as a group of its own.
fn singly(rows: &[usize]) -> Vec<Vec<usize>> {
    rows.iter().map(|row| vec![*row]).collect()
}

fn is_duplicate(error: &Error) -> bool {
    error.has_condition(Condition::DuplicateKey)
}

fn cycle_error(index: &UniqueIndex) -> Error {
    Error::invalid(format!(
        "pending rows exchange values of the unique index `{}`, which PostgreSQL checks row by row; make it a DEFERRABLE \
         constraint, or give one of the rows an unused value until the others are delivered",
        index.name
    ))
}
