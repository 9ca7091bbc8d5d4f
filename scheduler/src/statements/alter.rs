//! `ALTER TABLE`. Each change is one entry of the log and rewrites no row, except for a new
//! constraint, a new column whose values differ by row, `CLUSTER BY` and `PARTITION BY`.
use std::sync::Arc;

use ancho_common::{
    alter::ColumnChange,
    dialect::folded,
    error::{Error, ErrorKind, Refinement, Result},
    partition::Partitioner,
    sql_text::Text,
    table_options::{Alter, OptionSpec, check_table_option},
};
use ancho_control::state::{ClusterState, Command, ObjectChange, Table, TableName, alter::adjusted, definitions::Step};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{
    aggregates::check_filters, definition::stored_type, federation::check_stores_rows, names::Names, object_name,
};
use ancho_sql::parse::identity::ALTERATION;
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{
        self, AlterColumnOperation, AlterTableOperation, ColumnDef, ColumnOption, Ident, ObjectName,
        RenameTableNameKind, Spanned, SqlOption, TableConstraint,
    },
};
use futures::FutureExt;

use super::{
    cluster_by::cluster_by,
    constraints::{
        alter::{Edit, column_command},
        declare::{Declared, plain_columns},
        identity::{self, Alteration},
        options,
    },
    ddl,
    indexes::IndexStatement,
    partition_by::PartitionBy,
    positions,
};
use crate::{context::StatementContext, files::planned_column, write::routes};

/// An `ALTER TABLE` of one operation.
#[derive(Debug, Clone)]
pub struct AlterTable {
    name: ObjectName,
    /// A missing table is fine.
    if_exists: bool,
    operation: Operation,
    /// The columns that it expects the table to have, as they are written.
    columns: Vec<Ident>,
}

#[derive(Debug, Clone)]
enum Operation {
    RenameTable(ObjectName),
    AddColumn {
        column: ColumnDef,
        /// A column of that name is fine and stays.
        if_not_exists: bool,
    },
    DropColumn {
        name: String,
        /// A missing column is fine.
        if_exists: bool,
    },
    RenameColumn {
        name: String,
        to: String,
    },
    ChangeType(ColumnDef),
    SetOptions(Vec<SqlOption>),
    ClusterBy(Vec<ast::Expr>),
    PartitionBy(PartitionBy),
    /// A statement about indexes, which `indexes` runs. Released programs know those as an [`AlterTable`].
    Index(Box<IndexStatement>),
    /// A change of defaults, constraints or index names in one step.
    Edit(Edit),
    AddConstraint(Declared),
    SetNotNull(String),
    AddPrimaryKey(Vec<String>),
    AddForeignKey(Box<ast::ForeignKeyConstraint>),
}

impl AlterTable {
    /// Sorts out what is offered.
    ///
    /// # Errors
    /// `Unsupported`, with the forms that are offered.
    pub fn parse(alter: ast::AlterTable) -> Result<Self> {
        let (name, if_exists) = (alter.name, alter.if_exists);
        let plain = alter.on_cluster.is_none() && alter.location.is_none() && alter.table_type.is_none();
        let Ok([operation]) = <[AlterTableOperation; 1]>::try_from(alter.operations) else {
            return Err(Error::unsupported("ALTER TABLE takes one change at a time; write one statement for each"));
        };
        let columns = match &operation {
            AlterTableOperation::AddConstraint { constraint, .. } => positions::key_columns(constraint),
            AlterTableOperation::ClusterBy { exprs } => positions::names(exprs),
            AlterTableOperation::DropColumn { column_names, .. } => column_names.clone(),
            AlterTableOperation::RenameColumn { old_column_name: name, .. }
            | AlterTableOperation::AlterColumn { column_name: name, .. } => vec![name.clone()],
            _ => Vec::new(),
        };
        let operation = if plain { Operation::of(operation)? } else { None };
        if let Some(Operation::AddColumn { column, .. }) = &operation {
            options::check(std::slice::from_ref(column))?;
        }
        let operation = operation.ok_or_else(|| {
            Error::unsupported(
                "of ALTER TABLE these forms are offered: RENAME TO …, ADD COLUMN …, DROP COLUMN …, RENAME COLUMN … TO …, \
                 ALTER COLUMN … TYPE …, ALTER COLUMN … SET or DROP DEFAULT or NOT NULL, \
                 ADD CHECK, UNIQUE, PRIMARY KEY or FOREIGN KEY, DROP CONSTRAINT …, \
                 ALTER COLUMN … ADD, SET, RESTART or DROP of an identity, ALTER COLUMN … DROP EXPRESSION, \
                 PARTITION BY (…), CLUSTER BY (…), SET (option = value)",
            )
        })?;
        Ok(Self { name, if_exists, operation, columns })
    }

    /// Sorts out what is supported of `CREATE [UNIQUE] INDEX [name] ON t (a, b)`.
    ///
    /// # Errors
    /// `Unsupported`, saying what is supported instead.
    pub fn create_index(index: ast::CreateIndex) -> Result<Self> {
        IndexStatement::create(&index).map(Self::of_index)
    }

    pub(super) fn of_index(statement: IndexStatement) -> Self {
        let operation = Operation::Index(Box::new(statement));
        Self { name: ObjectName(Vec::new()), if_exists: false, operation, columns: Vec::new() }
    }

    /// The statement about indexes that it stands for. No other method but `run` applies to one.
    pub(crate) fn index(&self) -> Option<&IndexStatement> {
        if let Operation::Index(statement) = &self.operation { Some(statement) } else { None }
    }

    /// The forms with `PARTITION BY`, which sqlparser does not read.
    pub(super) fn partition_by(text: &Text, names: &Names<'_>) -> Result<Option<Self>> {
        let Some((mut name, if_exists, change)) = PartitionBy::parse(text)? else { return Ok(None) };
        names.existing(&mut name)?;
        Ok(Some(Self { name, if_exists, operation: Operation::PartitionBy(change), columns: Vec::new() }))
    }

    /// Its error at a column that the table lacks in `state`, or that it names twice.
    pub(super) fn locate(&self, error: Error, state: &ClusterState) -> Error {
        let table = self.table(state).ok().flatten().filter(|_| error.kind != ErrorKind::Unsupported);
        match table.and_then(|table| positions::wrong_column(&self.columns, &table.schema.0)) {
            Some(span) => error.at(span),
            None => error,
        }
    }

    /// The name of the table that it changes.
    pub(crate) fn target(&self) -> Result<TableName> {
        object_name(&self.name)
    }

    /// The table that it changes; none if that is missing and may be.
    fn table<'a>(&self, state: &'a ClusterState) -> Result<Option<&'a Arc<Table>>> {
        let name = self.target()?;
        match state.table(&name) {
            None if !self.if_exists => Err(Error::not_found(format!("table {name} does not exist"))),
            table => Ok(table),
        }
    }

    /// Whether it adds a `CHECK` or `UNIQUE` constraint or a generated column, whose errors reveal stored values.
    pub(crate) fn adds_constraint(&self) -> bool {
        match &self.operation {
            Operation::AddConstraint(_) | Operation::SetNotNull(_) | Operation::AddPrimaryKey(_) => true,
            // The keys of partitions are stored values too.
            Operation::PartitionBy(PartitionBy::Set(_)) => true,
            Operation::AddColumn { column, .. } => column.options.iter().any(|option| {
                matches!(
                    option.option,
                    ColumnOption::Check(_)
                        | ColumnOption::Unique(_)
                        | ColumnOption::Generated { generation_expr: Some(_), .. }
                )
            }),
            _ => false,
        }
    }

    /// The new name, if it renames the table.
    pub(crate) fn new_name(&self) -> Option<&ObjectName> {
        if let Operation::RenameTable(to) = &self.operation { Some(to) } else { None }
    }

    /// Carries it out, again if the columns of the table are changed meanwhile.
    ///
    /// # Errors
    /// `NotFound`, `AlreadyExists` or `Invalid`, naming table and column; `Unavailable` while a partition has no serving owner.
    pub async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        if let Some(statement) = self.index() {
            return statement.run(engine, caller).boxed().await;
        }
        if let Operation::RenameTable(to) = &self.operation {
            let (name, to) = (object_name(&self.name)?, object_name(to)?);
            let if_exists = self.if_exists;
            let command = match engine.state().await?.view(&name) {
                Some(_) => Command::ChangeObjects(Box::new(ObjectChange::RenameView { name, to, if_exists })),
                None => Command::RenameTable { name, to, if_exists },
            };
            return engine.define(command, caller).await;
        }
        self.check_for_view(&*engine.state().await?)?;
        if self.concerns_key(engine).await? {
            let change =
                |engine: StatementContext| async move { self.change_key(&engine, &caller.unnamed()).await }.boxed();
            return engine.atomically(caller, change).await;
        }
        if self.operation.has_steps() {
            return Box::pin(self.run_steps(engine, caller)).await;
        }
        engine
            .write_attempts(|state, attempt| async move {
                let command = match self.table(&state)? {
                    Some(table) => self.command(attempt.session(), &state, table).await?,
                    None => None,
                };
                match command {
                    Some(command) => Ok(engine.define(command, caller).await?),
                    None => Ok(0),
                }
            })
            .await
    }

    /// Of a materialized view, only the indexes can change.
    fn check_for_view(&self, state: &ClusterState) -> Result<()> {
        match self.target()? {
            name if state.is_materialized_view(&name) => {
                let text = format!("{name} is a materialized view; change it with CREATE OR REPLACE MATERIALIZED VIEW");
                Err(Error::unsupported(text).in_postgresql(Refinement::WrongObjectType))
            }
            _ => Ok(()),
        }
    }

    /// Whether it adds a primary key, or adds or drops a foreign key.
    async fn concerns_key(&self, engine: &StatementContext) -> Result<bool> {
        let Operation::Edit(Edit::DropConstraint { name, .. }) = &self.operation else {
            return Ok(matches!(self.operation, Operation::AddPrimaryKey(_) | Operation::AddForeignKey(_)));
        };
        let state = engine.state().await?;
        Ok(self.table(&state)?.is_some_and(|table| state.foreign_keys(table.id).any(|(other, ..)| other == name)))
    }

    async fn change_key(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let state = engine.state().await?;
        let Some(table) = self.table(&state)? else { return Ok(0) };
        match &self.operation {
            Operation::AddPrimaryKey(columns) => engine.add_primary_key(&table.name, columns, caller).await,
            Operation::AddForeignKey(key) => engine.add_foreign_key(&table.name, key).await.map(|()| 0),
            Operation::Edit(Edit::DropConstraint { name, .. }) => {
                engine.defer(Step::ForeignKey { table: table.id, name: name.clone(), key: None }).await.map(|()| 0)
            }
            _ => Err(Error::internal("this change of a table concerns no key")),
        }
    }

    /// Runs a change that concerns the stored rows. The request's ID is recorded after its last step.
    async fn run_steps(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let state = engine.state().await?;
        let Some(table) = self.table(&state)? else { return Ok(0) };
        check_stores_rows(table)?;
        let moves_rows = matches!(self.operation, Operation::PartitionBy(_) | Operation::ClusterBy(_));
        if engine.transaction().is_some_and(|transaction| moves_rows || !transaction.may_alter(table.id)) {
            return Err(super::transactional::not_undoable());
        }
        match &self.operation {
            Operation::SetNotNull(column) => engine.set_not_null(table, column).boxed().await?,
            Operation::AddConstraint(constraint) => {
                Box::pin(engine.add_constraint(table.id, constraint, false)).await?
            }
            Operation::AddColumn { column, if_not_exists } => {
                if Box::pin(engine.add_column((table.id, &table.name), column, *if_not_exists, caller)).await? {
                    return Ok(0);
                }
            }
            Operation::PartitionBy(change) => Box::pin(change.run(engine, table, caller)).await?,
            Operation::ClusterBy(columns) => Box::pin(cluster_by(engine, &table.name, columns, caller)).await?,
            _ => return Err(Error::internal("this change of a table has one step")),
        }
        let state = engine.node().linearizable().await?;
        match state.tables.get(&table.id) {
            Some(table) => engine.writer().nothing(table, caller).await,
            None => Ok(0),
        }
    }

    /// What to propose; nothing if everything is as it is wanted.
    async fn command(&self, session: &SessionState, state: &ClusterState, table: &Table) -> Result<Option<Command>> {
        check_stores_rows(table)?;
        let exists = |name: &str| table.schema.0.column_with_name(name).is_some();
        let change = match &self.operation {
            Operation::Edit(edit) => return Box::pin(edit.command(session, state, table)).await,
            Operation::SetOptions(options) => {
                return positions::checked(options, Spanned::span, |some| set_options(session, table, some));
            }
            Operation::DropColumn { name, if_exists } => {
                if *if_exists && !exists(name) {
                    return Ok(None);
                }
                ColumnChange::Drop { name: name.clone() }
            }
            Operation::RenameColumn { name, to } => ColumnChange::Rename { name: name.clone(), to: to.clone() },
            Operation::ChangeType(column) => {
                super::text_columns::check_new_type(column)?;
                let column = planned(session, column).await?;
                super::text_columns::check_same_length(&table.schema.0, &column)?;
                ColumnChange::Widen { column: super::struct_types::with_stored_fields(&table.schema.0, column) }
            }
            _ => return Err(Error::internal("this change of a table is not one step on its columns or options")),
        };
        check_change(state, table, &change)?;
        column_command(state, table, change).map(Some)
    }
}

impl Operation {
    fn has_steps(&self) -> bool {
        matches!(
            self,
            Self::AddConstraint(_)
                | Self::SetNotNull(_)
                | Self::ClusterBy(_)
                | Self::PartitionBy(_)
                | Self::AddColumn { .. }
        )
    }

    /// `None` for a form that is not supported.
    fn of(operation: AlterTableOperation) -> Result<Option<Self>> {
        Ok(Some(match operation {
            AlterTableOperation::AddConstraint { constraint: TableConstraint::ForeignKey(key), .. } => {
                Self::AddForeignKey(Box::new(key))
            }
            AlterTableOperation::AddConstraint { constraint: TableConstraint::PrimaryKey(key), not_valid: false } => {
                let is_plain =
                    key.characteristics.is_none() && key.index_type.is_none() && key.index_options.is_empty();
                return Ok(plain_columns(&key.columns).filter(|_| is_plain).map(Self::AddPrimaryKey));
            }
            AlterTableOperation::AddConstraint { constraint, not_valid: false } => {
                return Ok(Declared::of(&constraint)?.map(Self::AddConstraint));
            }
            AlterTableOperation::RenameTable { table_name: RenameTableNameKind::To(to) } => Self::RenameTable(to),
            AlterTableOperation::AddColumn { if_not_exists, column_def, column_position: None, .. } => {
                Self::AddColumn { column: column_def, if_not_exists }
            }
            AlterTableOperation::DropColumn { column_names, if_exists, drop_behavior: None, .. } => {
                let [name] = column_names.as_slice() else { return Ok(None) };
                Self::DropColumn { name: folded(name), if_exists }
            }
            AlterTableOperation::RenameColumn { old_column_name, new_column_name } => {
                Self::RenameColumn { name: folded(&old_column_name), to: folded(&new_column_name) }
            }
            AlterTableOperation::AlterColumn { column_name, op } => return Self::of_column(column_name, op),
            AlterTableOperation::DropConstraint { if_exists, name, .. } => {
                Self::Edit(Edit::DropConstraint { name: folded(&name), if_exists })
            }
            AlterTableOperation::ClusterBy { exprs } => Self::ClusterBy(exprs),
            AlterTableOperation::SetOptionsParens { options } => Self::SetOptions(options),
            AlterTableOperation::SetTblProperties { table_properties } => Self::SetOptions(table_properties),
            _ => return Ok(None),
        }))
    }

    /// The same for `ALTER COLUMN`.
    fn of_column(name: Ident, operation: AlterColumnOperation) -> Result<Option<Self>> {
        let column = folded(&name);
        if let Some(alteration) = generation_change(&operation)? {
            return Ok(Some(Self::Edit(Edit::Generation { column, alteration })));
        }
        Ok(Some(match operation {
            AlterColumnOperation::SetDataType { data_type, using: None, .. } => {
                Self::ChangeType(ColumnDef { name, data_type, options: Vec::new() })
            }
            AlterColumnOperation::SetDefault { value } => {
                Self::Edit(Edit::Default { column, value: Some(Box::new(value)) })
            }
            AlterColumnOperation::DropDefault => Self::Edit(Edit::Default { column, value: None }),
            AlterColumnOperation::SetNotNull => Self::SetNotNull(column),
            AlterColumnOperation::DropNotNull => Self::Edit(Edit::DropNotNull(column)),
            _ => return Ok(None),
        }))
    }
}

/// What an `ALTER COLUMN` does to an identity or generated column, if it is of that kind.
fn generation_change(operation: &AlterColumnOperation) -> Result<Option<Alteration>> {
    match operation {
        AlterColumnOperation::AddGenerated { generated_as: Some(kind), sequence_options } => {
            Ok(Some(Alteration::Add(identity::declared(kind, sequence_options.as_deref())?)))
        }
        AlterColumnOperation::SetDefault { value: ast::Expr::Identifier(marked) } => {
            marked.value.strip_prefix(ALTERATION).map(Alteration::parse).transpose()
        }
        _ => Ok(None),
    }
}

/// A column as it would be in a table that is created with it.
pub(super) async fn planned(session: &SessionState, column: &ColumnDef) -> Result<arrow::datatypes::Field> {
    let (written, span, mut column) = (&column.data_type, positions::of_type(column), column.clone());
    super::text_columns::replace_type(&mut column);
    let columns = planned_column(session, column).await.map_err(|error| error.at(span))?;
    let columns = ancho_planner::catalog::time_zone::stored(&columns, session);
    let field = columns.field(0);
    let field = arrow::datatypes::Field::new(field.name(), stored_type(field.data_type()), field.is_nullable());
    super::text_columns::declared(session, field, written).map_err(|error| error.at(span))
}

/// The checks that the state does not make itself.
pub(super) fn check_change(state: &ClusterState, table: &Table, change: &ColumnChange) -> Result<()> {
    table.altered(change)?;
    let partitioner = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)?;
    let is_declared = table.partition_spec.auto_layout().is_none();
    if is_declared && partitioner.source_columns().iter().any(|column| column == change.name()) {
        return Err(Error::invalid(format!(
            "table {} is partitioned by column {}, which stays as it is",
            table.name,
            change.name()
        )));
    }
    // Owners that are away could fall behind by more than the state remembers.
    if table.partitions.values().any(|partition| partition.version > 0) {
        routes(state, table)?;
    }
    Ok(())
}

fn set_options(session: &SessionState, table: &Table, options: &[SqlOption]) -> Result<Option<Command>> {
    if table.dataset.is_some() {
        return Err(Error::unsupported(format!(
            "the parameters of table {} are those of its spec; apply that",
            table.name
        )));
    }
    let mut params = table.params.clone();
    for (name, value) in ddl::options(options.to_vec())? {
        // The other spelling says the same.
        if let Some(option) = OptionSpec::find(&name).filter(|option| option.alter == Alter::Allowed) {
            params.retain(|stored, _| !option.names.contains(&stored.as_str()));
        }
        if value.eq_ignore_ascii_case("default") {
            params.remove(&name);
        } else {
            check_table_option(&name, &value)
                .map_err(|problem| Error::invalid(format!("table option {name}: {problem}")))?;
            params.insert(name, value);
        }
    }
    check_filters(session, &table.schema.0, &params)?;
    adjusted(table, params, None)
}

#[cfg(test)]
mod tests {
    use super::super::statement::Statement;

    #[test]
    fn the_forms_of_alter_table() {
        for sql in [
            "alter table t rename to u",
            "alter table t add column c bigint",
            "alter table if exists t add c decimal(10, 2) null",
            "alter table t add column if not exists c bigint",
            "alter table t drop column c",
            "alter table t drop column if exists c",
            "alter table t rename column a to \"B\"",
            "alter table t alter column a type bigint",
            "alter table t alter column a set data type bigint",
            "alter table t set (sort_columns = 'a', cayenne_compaction_max_levels = 2)",
            "alter table t alter column a set default 1",
            "alter table t alter a drop default",
            "alter table t add constraint c check (a > 0)",
            "alter table t add unique (a, b)",
            "alter table t alter column a set not null",
            "alter table only t add constraint k primary key (a)",
            "alter table t drop constraint if exists c",
        ] {
            assert!(matches!(Statement::parse(sql), Ok(Statement::AlterTable(_))), "{sql}");
        }
        for sql in [
            "alter table t add column a int, add column b int",
            "alter table t drop column c cascade",
            "alter table t alter column a type bigint using a + 1",
            "alter table t add primary key (a) deferrable",
            "alter table t add column c int first",
            "alter table t add unique nulls not distinct (a)",
            "alter table t add check (a > 0) not valid",
        ] {
            assert!(Statement::parse(sql).is_err(), "{sql}");
        }
    }
}
