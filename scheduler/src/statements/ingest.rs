//! Rows that a client sends for a table: brought into the table's columns, and routed to the owners from here.
use std::sync::Arc;

use ancho_control::state::{ClusterState, NewTable, Table, TableName};
use ancho_core::{
    alter::check_visible_names,
    dialect::SqlDialect,
    error::{Error, Result},
    partition::PartitionSpec,
    spec::Writes,
    storable::check_width,
    table_options::ON_CONFLICT,
};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::{
    caller::Caller,
    ingest_options::{SQL_TYPE, TableLayout},
    service::{Ingest, WhereMissing, WhereThere},
};
use ancho_planner::{
    catalog::{
        definition::{new_table, source_schema},
        federation::writable,
    },
    options::PlanOptions,
};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::execution::SendableRecordBatchStream;

use super::{constraints::defaults, text_columns};
use crate::{
    context::StatementContext,
    files::parse_type,
    permit::Written,
    write::{
        WriteKind, claims::Purpose, drafts::Translation, draws::Draws, foreign_keys::checks_of, key_rule, load::Begun,
    },
};

/// The table that an ingestion creates for rows with this schema.
///
/// # Errors
/// A column or the layout is not supported.
pub fn ingested_table(name: TableName, schema: &Schema, layout: TableLayout) -> Result<NewTable> {
    check_visible_names(schema)?;
    laid_out(name, source_schema(schema), layout)
}

fn laid_out(name: TableName, columns: Arc<Schema>, layout: TableLayout) -> Result<NewTable> {
    check_width(columns.fields().len())?;
    let partition_by = layout.partition_by.iter().map(|sql| PartitionSpec::written(sql)).collect();
    new_table(name, columns, partition_by, layout.primary_key, layout.params)
}

impl StatementContext {
    /// Writes the rows as one write.
    pub(crate) async fn ingest_rows(&self, ingest: Ingest, caller: &Caller) -> Result<u64> {
        let state = self.state().await?;
        // Inside a transaction the id is that of the commit.
        let unnamed = self.transaction().map(|_| caller.unnamed());
        let caller = unnamed.as_ref().unwrap_or(caller);
        if caller.may_repeat()
            && let Some(written) = state.written.repeated(caller.request(), caller.statement())?
        {
            self.node().confirm_repeated(written).await?;
            return Ok(written.rows);
        }
        let name = self.named_table(&target_of(&ingest), &state)?;
        match (state.table(&name).is_some(), ingest.there, ingest.missing) {
            (true, WhereThere::Append, _) => {
                let columns = ingest.rows.schema().fields().iter().map(|field| field.name().clone()).collect();
                self.admit_append(&name, Written::Named(columns), &state)?;
                let _layout = match state.table(&name).filter(|_| self.transaction().is_none()) {
                    Some(table) => {
                        Some(caller.unless_gone(Box::pin(self.writer().keep_layout(Purpose::Ingest(table.id)))).await?)
                    }
                    None => None,
                };
                self.append_rows(&name, ingest, caller).await
            }
            (true, WhereThere::Replace, _) | (false, _, WhereMissing::Create) => {
                self.admit_load(&name, ingest.there == WhereThere::Replace).await?;
                Box::pin(self.load_rows(name, ingest, caller)).await
            }
            (true, WhereThere::Fail, _) => {
                Err(Error::already_exists(format!("table {name} already exists")).naming(&name))
            }
            (false, _, WhereMissing::Fail) => Err(Error::unknown_table(&name)),
        }
    }

    async fn append_rows(&self, name: &TableName, ingest: Ingest, caller: &Caller) -> Result<u64> {
        let layout = TableLayout::read(ingest.rows.schema().metadata())?;
        self.prepare_for_rows(name).await?;
        let ready = self.attempts(|state, attempt| async move {
            let table = writable(&state, name)?;
            Ok((state, table, Box::new(attempt)))
        });
        let (state, table, attempt) = ready.await?;
        check_layout(&state, &table, &layout)?;
        self.row_policy(&attempt, &table, WriteKind::Append)?;
        if table.writes() == Writes::Through {
            let written = Box::pin(self.ingest_through(&table, ingest.rows, caller)).await;
            return written.map_err(|error| self.hide_values(error, name, false));
        }
        let rows = Box::pin(defaults::complete_stream(attempt.session(), &table, ingest.rows)).await?;
        let appended = self.ingest_replaying((&state, &table), rows, WriteKind::Append, caller).await;
        appended.map_err(|error| self.write_error(error, (&state, &table), WriteKind::Append, false))
    }

    /// Adds rows as a write of their own, or as a part of the transaction.
    pub(crate) async fn append_stream(
        &self,
        (state, table): (&ClusterState, &Table),
        rows: SendableRecordBatchStream,
        draws: Option<Arc<Draws>>,
        caller: &Caller,
    ) -> Result<u64> {
        if checks_of(state, table, WriteKind::Append).is_empty() {
            return self.append_unchecked((state, table), rows, draws, caller).await;
        }
        self.append_linked((state, table), rows, draws, caller).await
    }

    /// The same without regard to foreign keys.
    pub(super) async fn append_unchecked(
        &self,
        (state, table): (&ClusterState, &Table),
        rows: SendableRecordBatchStream,
        draws: Option<Arc<Draws>>,
        caller: &Caller,
    ) -> Result<u64> {
        let log = self.transaction().and_then(|transaction| transaction.log());
        let view = self.transaction().filter(|own| own.is_defining()).map(|_| Arc::new(state.clone()));
        let writer = self
            .writer()
            .with_log(log)
            .with_draws(draws)
            .with_view(view)
            .with_inserted(self.inserted.clone())
            .with_policy(self.ingestion_policy(state, table)?);
        let Some(transaction) = self.transaction() else {
            return writer.ingest(state, table, rows, WriteKind::Append, caller).await;
        };
        let staged = transaction.staged();
        let write = match Translation::of(state, table, WriteForm::Rows)? {
            Some(translation) => {
                let (stored, rows) = (&translation.stored, translation.stream(rows)?);
                let write =
                    Box::pin(writer.ingest_within((state, stored), rows, WriteKind::Append, caller, &staged)).await;
                write.map_err(|mut error| {
                    translation.reword(&mut error);
                    error
                })?
            }
            None => writer.ingest_within((state, table), rows, WriteKind::Append, caller, &staged).await?,
        };
        Ok(write.map_or(0, |write| transaction.staged_more(write)))
    }

    /// The columns of a table for rows with this schema. Strings and lists of them may state which SQL type they are.
    async fn ingested_columns(&self, given: &Schema) -> Result<SchemaRef> {
        let stored = source_schema(given);
        if given.fields().iter().all(|field| !field.metadata().contains_key(SQL_TYPE)) {
            return Ok(stored);
        }
        let attempt = self.attempt(&self.state().await?, PlanOptions::default())?;
        let typed = given.fields().iter().zip(stored.fields()).map(|(given, stored)| {
            let Some(sql) = given.metadata().get(SQL_TYPE) else { return Ok(Field::clone(stored)) };
            let data_type = match stored.data_type() {
                own if own.is_string() => DataType::Utf8View,
                DataType::List(item) if item.data_type().is_string() => DataType::new_list(DataType::Utf8View, true),
                _ => return Err(Error::invalid(format!("column {}: only strings can have {SQL_TYPE}", given.name()))),
            };
            let field = Field::clone(stored).with_data_type(data_type);
            parse_type(sql)
                .and_then(|written| text_columns::declared(attempt.session(), field, &written))
                .map_err(|error| error.context(&format!("column {}", given.name())))
        });
        Ok(Arc::new(Schema::new(typed.collect::<Result<Vec<_>>>()?)))
    }

    /// A table made for the rows, in place of the former one if there is one.
    async fn load_rows(&self, name: TableName, ingest: Ingest, caller: &Caller) -> Result<u64> {
        Box::pin(self.provide_schema(&name)).await?;
        let schema = ingest.rows.schema();
        let (columns, mut layout) =
            (Box::pin(self.ingested_columns(&schema)).await?, TableLayout::read(schema.metadata())?);
        check_visible_names(&columns)?;
        key_rule::imply(&self.node().state(), &mut layout.params);
        let table = laid_out(name.clone(), columns, layout)?;
        super::stored_sql::check_partitioning(&self.local_state(), &table.partition_spec)?;
        let or_replace = ingest.there == WhereThere::Replace;
        let table = NewTable { or_replace, ..table };
        let Begun::Load(load) = self.begin_table(table).await? else {
            return Err(Error::already_exists(format!("table {name} already exists")).naming(&name));
        };
        let id = load.id();
        let filled = async {
            let ready = self.attempts(|state, _| async move {
                let table = state.tables.get(&id).cloned().ok_or_else(|| crate::write::load::given_up(id))?;
                Ok((state, table))
            });
            let (state, table) = ready.await?;
            let written = self.ingest_replaying((&state, &table), ingest.rows, WriteKind::Fill, caller).await;
            written.map_err(|error| key_rule::with_remedy(error, &state, &table, WriteKind::Fill))
        };
        let rows = load.run(filled).await?;
        self.name_pending(id, name, or_replace).await.map(|()| rows)
    }
}

/// An append may state the layout that the table has, so that one request can both create it and add to it.
fn check_layout(state: &ClusterState, table: &Table, stated: &TableLayout) -> Result<()> {
    for (name, value) in &stated.params {
        let holds = match name.as_str() {
            ON_CONFLICT => table.replaces_rows(state.cluster_version()) == Some(value == "replace"),
            _ => table.params.get(name) == Some(value),
        };
        if !holds {
            return Err(Error::invalid(format!(
                "table {0} lacks the option {name} = '{value}'; add it with ALTER TABLE {0} SET ({name} = '{value}'), or \
                 replace the table",
                table.name
            )));
        }
    }
    let unspaced = |list: &[String]| list.join(",").replace(' ', "");
    let declared =
        Vec::from_iter(table.partition_spec.declared().iter().map(|sql| SqlDialect::shown(sql).into_owned()));
    for (what, stated, actual) in [
        ("partitioning", &stated.partition_by, declared.as_slice()),
        ("primary key", &stated.primary_key, table.primary_key.as_slice()),
    ] {
        if !stated.is_empty() && unspaced(stated) != unspaced(actual) {
            let has =
                if actual.is_empty() { format!("no {what}") } else { format!("the {what} ({})", actual.join(", ")) };
            return Err(Error::invalid(format!(
                "table {} has {has}, not ({}); state none to append, or replace the table",
                table.name,
                stated.join(", ")
            )));
        }
    }
    Ok(())
}

fn target_of(ingest: &Ingest) -> Vec<&str> {
    let catalog = ingest.catalog.as_deref().filter(|_| ingest.schema.is_some());
    catalog.into_iter().chain(ingest.schema.as_deref()).chain([ingest.table.as_str()]).collect()
}
