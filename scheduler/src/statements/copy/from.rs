//! Rows of files into a table, as one `INSERT`.
use std::sync::Arc;

use ancho_connectors::file::{first_null, notes};
use ancho_control::state::Table;
use ancho_core::{
    alter::visible,
    dialect::folded,
    error::{Condition, Error, ErrorKind, Result},
    ids::TableId,
    source::{Format, SourceSpec},
    spec::Writes,
};
use ancho_files::Columns;
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{federation::writable, object_name};
use arrow::datatypes::FieldRef;
use datafusion::{
    catalog::TableProvider,
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit},
    prelude::ident,
    scalar::ScalarValue,
};
use futures::FutureExt;
use parking_lot::Mutex;

use super::{Copy, What};
use crate::{
    context::StatementContext,
    statements::{constraints::defaults, positions::checked},
    write::{WriteKind, draws::Draws, generated::input_schema},
};

/// The plan of the rows, and the table and version of its columns that it is for.
type Planned = Mutex<Option<((TableId, u64), LogicalPlan)>>;

impl StatementContext {
    /// Adds the rows of the files to the table, and says how many they were.
    ///
    /// To detect how CSV values are written, this scheduler reads them all. So that happens only after a write without it
    /// has failed, as it does for a value that does not parse.
    pub(super) async fn copy_from(&self, copy: &Copy, caller: &Caller) -> Result<u64> {
        let planned = Planned::default();
        let error = match Box::pin(self.copy_rows(copy, &planned, None, caller)).await {
            Err(error) if error.kind == ErrorKind::Invalid && error.condition.is_none() => error,
            ended => return ended,
        };
        let was_planned = planned.lock().take().is_some();
        // PostgreSQL's tools rely on the error.
        let is_strict = caller.context().settings.dialect().is_postgresql();
        if !was_planned || is_strict || copy.files.read_options().is_none_or(|options| options.format != Format::Csv) {
            return Err(error);
        }
        Box::pin(self.copy_rows(copy, &planned, Some(&error), caller)).await
    }

    /// One write. After an earlier one has `failed`, the files are read as an import into the table reads them.
    async fn copy_rows(&self, copy: &Copy, planned: &Planned, failed: Option<&Error>, caller: &Caller) -> Result<u64> {
        let What::Table(name, listed) = &copy.what else {
            return Err(Error::internal("rows are copied into a query"));
        };
        let name = object_name(name)?;
        let columns: Vec<String> = listed.iter().map(folded).collect();
        let (name, columns) = (&name, &columns);
        self.prepare_for_rows(name).await?;
        let draws = &Arc::<Draws>::default();
        self.write_attempts(|state, attempt| async move {
            let attempt = draws.lend(attempt);
            let table = writable(&state, name)?;
            checked(listed, |name| name.span, |some| targets(&table, &Vec::from_iter(some.iter().map(folded))))?;
            self.row_policy(&attempt, &table, WriteKind::Append)?;
            let definition = (table.id, table.schema_version);
            // A retry inspects the files again only if the table was altered by then.
            let known = planned.lock().clone().filter(|(planned_for, _)| *planned_for == definition);
            let writes_through = table.writes() == Writes::Through;
            let plan = match known.filter(|_| !writes_through) {
                Some((_, plan)) => plan,
                None => {
                    let opening = open(self, attempt.session(), &copy.files, &table, columns, failed).boxed();
                    let files = caller.unless_gone(opening).await?;
                    let given: Vec<String> = files.schema().fields().iter().map(|field| field.name().clone()).collect();
                    let plan = rows(files, &copy.files, &table, columns)?;
                    let plan = Box::pin(defaults::complete(attempt.session(), &table, plan, &given)).await?;
                    if writes_through {
                        return Box::pin(self.copy_through(&attempt, &table, (plan, given.as_slice()), caller)).await;
                    }
                    *planned.lock() = Some((definition, plan.clone()));
                    plan
                }
            };
            let written = self.write_rows(&attempt, (&state, &table), plan, WriteKind::Append, caller).await;
            if let Err(failure) = &written
                && failure.error.has_condition(Condition::NotNull)
                && let Ok(files) = caller
                    .unless_gone(open(self, attempt.session(), &copy.files, &table, columns, failed).boxed())
                    .await
                && let Ok(Some(found)) =
                    caller.unless_gone(first_null(files.as_ref(), &required(&table)).map(Ok::<_, Error>).boxed()).await
            {
                return Err(found.context(&format!("copying into table {}", table.name)).into());
            }
            written.map_err(|e| e.context(&format!("copying from {}", copy.files.from)))
        })
        .await
    }
}

/// The files, with the names and types of the table's columns.
async fn open(
    engine: &StatementContext,
    session: &SessionState,
    source: &SourceSpec,
    table: &Table,
    columns: &[String],
    failed: Option<&Error>,
) -> Result<Arc<dyn TableProvider>> {
    let (fields, strict) = (targets(table, columns)?, columns.is_empty());
    let files = Box::pin(engine.file_guard().read("COPY", source)).await?;
    let Some(failed) = failed else { return files.open(session, Columns::copied(fields, strict)).await };
    // A detected spelling must not also cost a value its digits or its unit.
    let exact = Columns::Given { exact: Some(fields.clone()), fields, strict, is_copy: true };
    let opened = match files.open(session, exact).await {
        // All values convert, but one would change. That error advises the flags of an import.
        Err(error) if error.kind == ErrorKind::Unsupported => return Err(failed.clone()),
        opened => opened?,
    };
    let notices = &engine.request.notices;
    notices.add_all(notes(opened.as_ref()));
    // Last, since only the newest of many notices reach the client.
    notices.add(format!("the files are read as an import reads them, after this error: {}", failed.message));
    Ok(opened)
}

/// The columns that take no NULL.
fn required(table: &Table) -> Vec<String> {
    let declared = table.schema.0.fields().iter().filter(|field| !field.is_nullable()).map(|field| field.name());
    declared.chain(&table.primary_key).cloned().collect()
}

/// The columns that the statement names, or else all.
fn targets(table: &Table, columns: &[String]) -> Result<Vec<FieldRef>> {
    let (schema, generated) = (visible(&input_schema(table)?), table.generation()?.expressions);
    let fields = schema.fields();
    if let Some(name) = columns.iter().find(|name| generated.contains_key(*name)) {
        return Err(Error::invalid(format!("column {name} is a generated column; leave it out")));
    }
    if columns.is_empty() {
        return Ok(fields.iter().cloned().collect());
    }
    let mut named: Vec<FieldRef> = Vec::new();
    for name in columns {
        let Some((_, field)) = fields.find(name) else {
            return Err(Error::invalid(format!("table {} has no column {name}", table.name)));
        };
        if named.contains(field) {
            return Err(Error::invalid(format!("column {name} is named twice")).with(Condition::DuplicateColumn));
        }
        named.push(Arc::clone(field));
    }
    Ok(named)
}

/// The rows of the files in all columns of the table, with NULL in those that the files lack.
fn rows(files: Arc<dyn TableProvider>, source: &SourceSpec, table: &Table, columns: &[String]) -> Result<LogicalPlan> {
    let given = files.schema();
    // Empty files name no column, and so lack none.
    let is_empty = given.fields().is_empty();
    if let Some(missing) = columns.iter().find(|name| !is_empty && given.index_of(name).is_err()) {
        return Err(Error::invalid(format!("{} has no column {missing}", source.from)));
    }
    let defaults = table.constraints()?.defaults;
    let value = |field: &FieldRef| -> Result<Expr> {
        match given.index_of(field.name()) {
            Ok(_) => Ok(ident(field.name())),
            Err(_) if is_empty || field.is_nullable() || defaults.contains_key(field.name()) => {
                Ok(lit(ScalarValue::try_from(field.data_type())?).alias(field.name()))
            }
            Err(_) => Err(Error::invalid(format!(
                "column {} of table {} needs a value and is missing from {}",
                field.name(),
                table.name,
                if columns.is_empty() { source.from.to_string() } else { "the statement's column list".to_owned() }
            ))),
        }
    };
    let values = input_schema(table)?.fields().iter().map(value).collect::<Result<Vec<Expr>>>()?;
    Ok(LogicalPlanBuilder::scan("source", provider_as_source(files), None)?.project(values)?.build()?)
}
