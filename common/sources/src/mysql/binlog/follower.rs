//! One followed table: turns its rows in the log into changes.
use std::{mem, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping::sets_null, mysql::ConnectOptions},
};
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use mysql_async::Value;

use super::{
    cascades::{self, Parent},
    definition::Definition,
    gtid::GtidSet,
    images::{self, Image, Logged, RowChange},
    position::BinlogToken,
    statement::{Name, Redeclared},
};
use crate::{
    changes::{Cascade, Changes, Event, Followed, Operation},
    mysql::{column::ColumnBuilder, types::MysqlType},
};

/// Why a table's stream ends.
pub(super) enum End {
    Outdated(String),
    Failed(Error),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

pub(super) struct Table {
    pub(super) definition: Definition,
    /// Of its last commit.
    pub(super) token: BinlogToken,
    /// Whether the open transaction has changed it.
    pub(super) is_touched: bool,
    pub(super) events: Vec<Event>,
    schema: SchemaRef,
    columns: Vec<Output>,
    operations: Vec<Operation>,
    /// Those of `operations` that are cascades.
    cascades: Vec<Cascade>,
    /// Whether the catalog has the foreign keys of the position. A statement that changes them ends the stream.
    has_cascades: bool,
    is_keyless: bool,
}

struct Output {
    /// Its place in the source.
    at: usize,
    /// Whether a delete has it.
    identifies: bool,
    builder: ColumnBuilder,
}

impl Table {
    pub(super) fn new(
        remote: &Remote,
        definition: Definition,
        token: BinlogToken,
        followed: &Followed,
    ) -> Result<Self, End> {
        let changed = || End::Outdated(format!("the columns of {} have changed", definition.name));
        if definition.hash() != token.definition {
            return Err(changed());
        }
        let zero_dates = ConnectOptions::resolve(remote)?.zero_dates;
        let (is_keyless, mut columns) = (followed.primary_key.is_empty(), Vec::new());
        for field in followed.schema.fields() {
            let at = definition.columns.iter().position(|column| column.name == *field.name()).ok_or_else(changed)?;
            if definition.columns[at].encoding.is_none() {
                return Err(End::Failed(Error::unsupported(format!(
                    "column `{}` has the character set gb18030, whose changes cannot be read; leave it out with `refresh_sql`",
                    field.name()
                ))));
            }
            let is_key = followed.primary_key.contains(field.name());
            let builder =
                ColumnBuilder::new(Arc::clone(field), zero_dates).misfits_as_null(sets_null(remote) && !is_key);
            columns.push(Output { at, identifies: is_key || is_keyless, builder });
        }
        let fields = followed.schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let has_cascades = token.cascades.is_some() && token.cascades == cascades::hash(&definition.parents);
        Ok(Self {
            definition,
            token,
            is_touched: false,
            events: Vec::new(),
            schema,
            columns,
            operations: Vec::new(),
            cascades: Vec::new(),
            has_cascades,
            is_keyless,
        })
    }

    /// The statement that reads the followed columns.
    pub(super) fn select(&self) -> String {
        let columns = self.columns.iter().map(|output| &self.definition.columns[output.at]);
        let list: Vec<_> = columns
            .map(|column| column.mysql_type.as_ref().unwrap_or(&MysqlType::Binary).select(&column.name))
            .collect();
        format!("SELECT {} FROM {}", list.join(", "), self.definition.name)
    }

    /// The tables whose changes matter to it.
    pub(super) fn watched(&self) -> impl Iterator<Item = &Name> {
        self.definition.parents.iter().map(|parent| &parent.name).chain([&self.definition.name])
    }

    /// Takes a change of one of the [watched](Self::watched) tables.
    pub(super) fn apply(&mut self, name: &Name, logged: &[Logged], change: &RowChange<'_>) -> Result<(), End> {
        let mut effects = Vec::new();
        for parent in self.definition.parents.iter().filter(|parent| parent.name == *name) {
            let effect = match (&change.before, &change.after) {
                (Some(old), None) if parent.on_delete => self.effect(parent, logged, old),
                (Some(old), Some(new))
                    if parent.on_update && parent.column.is_none_or(|at| old.get(at) != new.get(at)) =>
                {
                    None
                }
                _ => continue,
            };
            effects.push(effect.ok_or_else(|| {
                End::Outdated(format!(
                    "a change of {name} may have cascaded through a foreign key, which only MySQL 9.6 and newer log"
                ))
            })?);
        }
        for (column, value, operation) in effects {
            if change.checks_keys && value != Value::NULL {
                self.cascade(column, &value, operation)?;
            }
        }
        if *name != self.definition.name {
            return Ok(());
        }
        if !change.checks_keys && change.after.is_some() {
            // The row has not locked its parent, so a delete that is logged later may have run before it.
            (self.has_cascades, self.token.cascades) = (false, None);
        }
        let before = change.before.as_ref();
        let old = before.map(|image| self.row(logged, image, None, Operation::Delete)).transpose()?;
        let new = change.after.as_ref().map(|image| self.row(logged, image, before, Operation::Upsert)).transpose()?;
        let keeps_key = old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| {
            !self.is_keyless
                && self.columns.iter().enumerate().all(|(at, column)| !column.identifies || old[at] == new[at])
        });
        for (row, operation) in [(old.filter(|_| !keeps_key), Operation::Delete), (new, Operation::Upsert)] {
            let Some(row) = row else { continue };
            self.columns.iter_mut().zip(&row).try_for_each(|(column, value)| column.builder.append(value))?;
            self.operations.push(operation);
        }
        self.is_touched = true;
        Ok(())
    }

    /// The followed column, its value and the operation of the cascade from a parent's deleted row, if they are known.
    fn effect(&self, parent: &Parent, logged: &[Logged], old: &Image<'_>) -> Option<(usize, Value, Operation)> {
        let (link, at) = (parent.link.as_ref().filter(|_| self.has_cascades)?, parent.column?);
        let column = self.columns.iter().position(|output| self.definition.columns[output.at].name == link.column)?;
        let own = &self.definition.columns[self.columns[column].at];
        let value = images::value(own, logged.get(at)?, old.get(at)?.as_ref()?, None)?;
        Some((column, value, if link.sets_null { Operation::Upsert } else { Operation::Delete }))
    }

    fn cascade(&mut self, column: usize, value: &Value, operation: Operation) -> Result<()> {
        let null = Value::NULL;
        for (at, output) in self.columns.iter_mut().enumerate() {
            output.builder.append(if at == column { value } else { &null })?;
        }
        self.cascades.push(Cascade { row: self.operations.len(), column });
        self.operations.push(operation);
        self.is_touched = true;
        Ok(())
    }

    fn row(
        &self,
        logged: &[Logged],
        image: &Image<'_>,
        before: Option<&Image<'_>>,
        operation: Operation,
    ) -> Result<Vec<Value>, End> {
        let value = |&Output { at, identifies, .. }: &Output| {
            if at >= self.token.columns || (operation == Operation::Delete && !identifies) {
                return Ok(Value::NULL);
            }
            let (column, old) = (&self.definition.columns[at], before.and_then(|image| image.get(at)?.as_ref()));
            let value = image.get(at).and_then(|new| images::value(column, logged.get(at)?, new.as_ref()?, old));
            value.ok_or_else(|| {
                if column.labels.contains(&None) {
                    return End::Outdated(format!("`{}` has a label that only a scan can read", column.name));
                }
                End::Outdated(format!(
                    "the log lacks a value of `{}`; every session needs binlog_row_image = FULL",
                    column.name
                ))
            })
        };
        self.columns.iter().map(value).collect()
    }

    pub(super) fn truncate(&mut self) {
        self.events.push(Event::Truncate);
        self.is_touched = true;
    }

    /// Rows have one more column from here on. It must be the next one of the definition.
    pub(super) fn add_column(&mut self, name: &str, after: Option<&str>) -> Result<(), End> {
        match self.definition.columns.get(self.token.columns.saturating_sub(1)..) {
            Some([last, next, ..]) if next.name == name && after.is_none_or(|after| after == last.name) => {
                self.token.columns += 1;
                self.is_touched = true;
                Ok(())
            }
            _ => Err(End::Outdated(format!("column {name} is new"))),
        }
    }

    /// Rows have these declarations from here on.
    pub(super) fn redeclare(&mut self, columns: &[Redeclared]) -> Result<(), End> {
        for column in columns {
            if !self.definition.widen(column) {
                return Err(End::Outdated(format!("column {} was altered", column.name)));
            }
        }
        self.token.definition = self.definition.hash();
        self.is_touched = true;
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        if !self.operations.is_empty() {
            let arrays = self.columns.iter_mut().map(|column| column.builder.finish()).collect::<Result<_>>()?;
            let rows = RecordBatch::try_new(Arc::clone(&self.schema), arrays)?;
            self.events.push(Event::Changes(Changes {
                rows,
                operations: mem::take(&mut self.operations),
                unchanged: Vec::new(),
                cascades: mem::take(&mut self.cascades),
            }));
        }
        Ok(())
    }

    pub(super) fn commit(&mut self, executed: &GtidSet, prepared: &GtidSet, source_time_ms: Option<i64>) -> Result<()> {
        self.flush()?;
        self.move_to(executed, prepared, source_time_ms);
        Ok(())
    }

    /// Reports how far the log has come, unless it has changes of the open transaction.
    pub(super) fn advance(&mut self, executed: &GtidSet, prepared: &GtidSet) {
        if !self.is_touched && !self.token.executed.contains(executed) {
            self.move_to(executed, prepared, None);
        }
    }

    fn move_to(&mut self, executed: &GtidSet, prepared: &GtidSet, source_time_ms: Option<i64>) {
        // Another server may have the transactions in another order, so the table can be ahead in part.
        self.token.prepared = self.token.prepared.without(executed);
        self.token.prepared.add(prepared);
        self.token.executed.add(executed);
        self.is_touched = false;
        self.events.push(Event::Commit { position: self.token.position(), source_time_ms });
    }
}
