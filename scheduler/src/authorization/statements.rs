//! What each kind of statement needs. The matches have no wildcard, so a new kind does not compile without a rule.
use std::collections::BTreeSet;

use ancho_control::state::{ClusterState, CommentTarget, ObjectChange, Privilege, TableName, is_internal_schema};
use ancho_core::{
    error::{Error, Result},
    identity::Role,
};
use ancho_planner::catalog::{
    DEFAULT_SCHEMA, ROWS_SCHEMA, SYSTEM_SCHEMA, guard::role_for_system_table, object_name, system, table_name,
};
use ancho_sql::ast::row_locks;
use datafusion::{
    logical_expr::sqlparser::ast::{
        CreateTable, CreateTableLikeKind, Insert, MergeAction, ObjectName, Query, ShowCreateObject, Statement as Sql,
        TableObject,
    },
    sql::{
        parser::Statement as DfStatement, planner::object_name_to_table_reference, resolve::resolve_table_references,
    },
};

use super::columns;
use crate::{
    permit::{Need, Written},
    statements::{
        catalog::CatalogStatement,
        dml::{Change, insert::updates_rows},
        functions::FunctionStatement,
        indexes::IndexStatement,
        materialized::Materialized,
        roles::RoleStatement,
        statement::Statement,
        workload_classes,
    },
};

/// The audit event of changes to tables, views and schemas.
pub(super) const DDL: &str = "ddl";

pub(super) fn needs(statement: &Statement, state: &ClusterState) -> Result<Vec<Need>> {
    Ok(match statement {
        Statement::Query(query) => of_query(query)?,
        // The plan of a write names all columns of its table.
        Statement::Explain { inner, .. } => {
            needs(inner, state)?.into_iter().chain(target(inner)?.map(Need::WholeDefinition)).collect()
        }
        Statement::Insert(statement) => of_insert(statement)?,
        Statement::Change(change) => of_change(change)?,
        Statement::CreateTable(create) => of_create_table(create)?,
        Statement::Copy(copy) => match copy.loaded_table() {
            Some(name) => to_append(&object_name(name)?, copy.loaded_columns()),
            // That role reads every table.
            None => vec![Need::Role(Role::Write, "COPY … TO")],
        },
        Statement::DropTable { names, .. } => {
            names.iter().map(|name| on(Privilege::Drop, name)).collect::<Result<_>>()?
        }
        Statement::Index(statement) => of_index(statement, state),
        Statement::AlterTable(alter) => match alter.new_name() {
            Some(to) => to_rename(&alter.target()?, &object_name(to)?),
            None => {
                let name = alter.target()?;
                let read = alter.adds_constraint().then(|| Need::Table(Privilege::Select, name.clone()));
                [Need::Table(Privilege::Alter, name.clone()), Need::Redefine(name)].into_iter().chain(read).collect()
            }
        },
        Statement::Optimize { name } | Statement::Analyze { name: Some(name) } => vec![on(Privilege::Alter, name)?],
        Statement::DiscardPending(name) => vec![on(Privilege::Alter, name)?, on(Privilege::Delete, name)?],
        Statement::Analyze { name: None } => vec![Need::Role(Role::Write, "ANALYZE of all tables")],
        Statement::Snapshot(statement) => statement.needs(of_catalog)?,
        Statement::Catalog(statement) => of_catalog(statement)?,
        Statement::Function(statement) => of_function(statement, state),
        Statement::Object(statement) => statement.needs(),
        Statement::Grant(statement) => statement.needs(state)?,
        Statement::Role(statement) => statement.needs(),
        Statement::Policy(statement) => vec![Need::Policies(statement.table.clone())],
        Statement::Workload(_) => vec![Need::Role(Role::Admin, workload_classes::NAME)],
        // `UserStatement::authorize` has their rules; here they stand only inside another statement.
        Statement::User(statement) => vec![Need::Role(Role::Admin, statement.name())],
        // One of several privileges will do, which `lock_tables` checks.
        Statement::Lock(_) => Vec::new(),
        // The registry lets users kill only their own statements.
        Statement::Setting(_) | Statement::Kill(_) => Vec::new(),
    })
}

fn of_index(statement: &IndexStatement, state: &ClusterState) -> Vec<Need> {
    let mut needs = Vec::new();
    for table in statement.targets(state) {
        needs.push(Need::Table(Privilege::Alter, table.clone()));
        needs.extend(statement.reads_rows().then_some(Need::Table(Privilege::Select, table)));
    }
    if needs.is_empty() {
        needs.push(Need::Role(Role::Write, "an index that does not exist"));
    }
    needs
}

/// The event under which a statement is audited, if it is.
pub(super) fn event(statement: &Statement) -> Option<&'static str> {
    match statement {
        Statement::Query(_)
        | Statement::Explain { .. }
        | Statement::Insert(_)
        | Statement::Change(_)
        | Statement::Setting(_)
        | Statement::Lock(_)
        | Statement::Optimize { .. }
        | Statement::Analyze { .. } => None,
        Statement::Copy(copy) => copy.loaded_table().is_none().then_some("export"),
        Statement::CreateTable(_)
        | Statement::DropTable { .. }
        | Statement::AlterTable(_)
        | Statement::Index(_)
        | Statement::Catalog(_) => Some(DDL),
        Statement::DiscardPending(_) | Statement::Function(_) | Statement::Object(_) | Statement::Policy(_) => {
            Some(DDL)
        }
        Statement::Snapshot(statement) => Some(if statement.is_ddl() { DDL } else { "snapshot" }),
        Statement::Grant(_) => Some("grant"),
        Statement::Role(statement) if matches!(**statement, RoleStatement::Owner(_)) => Some(DDL),
        Statement::User(_) | Statement::Role(_) => Some("user"),
        Statement::Workload(_) => Some("workload_class"),
        Statement::Kill(_) => Some("kill"),
    }
}

/// Whether all that a statement does happens in attempts, or it needs nothing.
pub(super) fn is_checked_by_attempts(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Query(_)
            | Statement::Explain { .. }
            | Statement::Insert(_)
            | Statement::Change(_)
            | Statement::Setting(_)
    )
}

/// The table whose stored rows a statement's plan finds by their row IDs.
pub(super) fn target(statement: &Statement) -> Result<Option<TableName>> {
    match statement {
        Statement::Explain { inner, .. } => target(inner),
        Statement::Change(change) => change.table().map(Some),
        Statement::Insert(statement) => inserted(statement).map(|(_, name)| Some(name)),
        _ => Ok(None),
    }
}

pub(super) fn to_create(name: &TableName, may_replace: bool) -> Vec<Need> {
    let replace = may_replace.then(|| Need::Table(Privilege::Drop, name.clone()));
    [Need::Create(name.clone())].into_iter().chain(replace).collect()
}

pub(super) fn to_append(name: &TableName, columns: Written) -> Vec<Need> {
    vec![Need::Write(Privilege::Insert, name.clone(), columns), Need::Upsert(name.clone())]
}

/// In another schema a table comes under that schema's grants, so moving it needs every privilege.
fn to_rename(name: &TableName, to: &TableName) -> Vec<Need> {
    let privileges: &[Privilege] = if name.schema == to.schema { &[Privilege::Alter] } else { &Privilege::OF_TABLES };
    let on_table = privileges.iter().map(|privilege| Need::Table(*privilege, name.clone()));
    on_table.chain([Need::Create(to.clone()), Need::Redefine(name.clone())]).collect()
}

fn on(privilege: Privilege, name: &ObjectName) -> Result<Need> {
    Ok(Need::Table(privilege, object_name(name)?))
}

/// A name as DataFusion resolves it, which folds only ASCII letters.
fn planned_name(name: &ObjectName) -> Result<TableName> {
    table_name(&object_name_to_table_reference(name.clone(), true)?)
}

/// The names that the planner will look up for a statement: this is the walk that it uses itself.
fn references(statement: &DfStatement) -> Result<Vec<TableName>> {
    let (tables, _) = resolve_table_references(statement, true)?;
    let names = tables.iter().map(|reference| TableName {
        schema: reference.schema().unwrap_or(DEFAULT_SCHEMA).to_owned(),
        table: reference.table().to_owned(),
    });
    Ok(names.collect())
}

fn to_read(name: TableName) -> Need {
    if name.schema == SYSTEM_SCHEMA
        && system::names().any(|table| table == name.table)
        && let Some(role) = role_for_system_table(&name.table)
    {
        return Need::Role(role, "this system table");
    }
    match is_internal_schema(&name.schema) {
        true => Need::Role(Role::Read, "internal schemas"),
        false => Need::Read(name),
    }
}

/// To read all that a statement names, apart from the table that it writes. The planner's guard covers that one.
fn reads(statement: &DfStatement, written: Option<&TableName>) -> Result<Vec<Need>> {
    let names = references(statement)?;
    // There, a subquery of a write would read the target by the rules of the write.
    let with_row_ids = names.iter().filter(|name| name.schema == ROWS_SCHEMA);
    let whole = Vec::from_iter(with_row_ids.map(|name| Need::AllRows(TableName::public(&name.table), "its row IDs")));
    let locked = row_locks::tables(statement).into_iter().filter_map(|name| table_name(&name).ok()).map(Need::LockRows);
    Ok(names.into_iter().filter(|name| Some(name) != written).map(to_read).chain(whole).chain(locked).collect())
}

fn statement_of(sql: Sql) -> DfStatement {
    DfStatement::Statement(Box::new(sql))
}

fn reads_of_query(query: &Query) -> Result<Vec<Need>> {
    reads(&statement_of(Sql::Query(Box::new(query.clone()))), None)
}

fn of_query(statement: &DfStatement) -> Result<Vec<Need>> {
    let DfStatement::Statement(sql) = statement else { return reads(statement, None) };
    match sql.as_ref() {
        // Every user may call every function.
        Sql::ShowCreate { obj_type: ShowCreateObject::Function, .. } => Ok(Vec::new()),
        Sql::ShowCreate { obj_name, .. } => Ok(vec![Need::WholeDefinition(object_name(obj_name)?)]),
        Sql::ExplainTable { .. } | Sql::ShowColumns { .. } => {
            Ok(references(statement)?.into_iter().map(Need::Definition).collect())
        }
        _ => reads(statement, None),
    }
}

fn inserted(statement: &DfStatement) -> Result<(&Insert, TableName)> {
    if let DfStatement::Statement(sql) = statement
        && let Sql::Insert(insert) = sql.as_ref()
        && let TableObject::TableName(name) = &insert.table
    {
        return Ok((insert, planned_name(name)?));
    }
    Err(Error::unsupported("INSERT needs the name of a table"))
}

fn of_insert(statement: &DfStatement) -> Result<Vec<Need>> {
    let (insert, name) = inserted(statement)?;
    let updates = updates_rows(insert);
    let mut names = BTreeSet::from([name.clone()]);
    if let TableObject::TableName(written) = &insert.table {
        names.insert(object_name(written)?);
    }
    let mut needs = Vec::new();
    for name in &names {
        needs.push(Need::Write(Privilege::Insert, name.clone(), columns::inserted(insert)));
        needs.extend(insert.overwrite.then(|| Need::Table(Privilege::Delete, name.clone())));
        needs.extend(updates.then(|| Need::Write(Privilege::Update, name.clone(), columns::upserted(insert))));
        if insert.returning.is_some() || (updates && insert.on.is_some()) {
            needs
                .extend([Need::Read(name.clone()), Need::Columns(name.clone(), columns::read_by_insert(insert, name))]);
        }
    }
    // The other forms say what becomes of stored rows, and need the privilege for that.
    if insert.on.is_none() && insert.or.is_none() && !insert.ignore && !insert.overwrite {
        needs.extend(names.into_iter().map(Need::Upsert));
    }
    needs.extend(reads(statement, Some(&name))?);
    Ok(needs)
}

fn of_change(change: &Change) -> Result<Vec<Need>> {
    let to_truncate =
        |name: TableName| [Need::Table(Privilege::Truncate, name.clone()), Need::AllRows(name, "TRUNCATE")];
    if let Some(each) = change.truncations() {
        let names = each.iter().map(Change::table).collect::<Result<Vec<_>>>()?;
        return Ok(names.into_iter().flat_map(to_truncate).collect());
    }
    let name = change.table()?;
    let Some(sql) = change.statement() else { return Ok(to_truncate(name).into()) };
    let returns = |has_returning: bool| has_returning.then(|| Need::Read(name.clone()));
    let delete = || Need::Table(Privilege::Delete, name.clone());
    let write = |privilege, columns| Need::Write(privilege, name.clone(), columns);
    let mut needs: Vec<Need> = match &sql {
        Sql::Delete(own) => [delete()].into_iter().chain(returns(own.returning.is_some())).collect(),
        Sql::Update(update) => {
            let set = write(Privilege::Update, columns::assigned(&update.assignments));
            [set].into_iter().chain(returns(update.returning.is_some())).collect()
        }
        Sql::Merge(merge) => {
            let actions = merge.clauses.iter().map(|clause| match &clause.action {
                MergeAction::Insert(insert) => write(Privilege::Insert, columns::merged(insert)),
                MergeAction::Update(update) => write(Privilege::Update, columns::assigned(&update.assignments)),
                MergeAction::Delete { .. } => delete(),
            });
            actions.chain(returns(true)).collect()
        }
        _ => Privilege::OF_TABLES.map(|privilege| Need::Table(privilege, name.clone())).into(),
    };
    let whole = change.with_definitions(sql.clone())?;
    needs.push(Need::Columns(name.clone(), columns::read_by_change(&sql, &whole, &name)));
    needs.extend(reads(&statement_of(whole), Some(&name))?);
    Ok(needs)
}

fn of_create_table(create: &CreateTable) -> Result<Vec<Need>> {
    let mut needs = to_create(&planned_name(&create.name)?, create.or_replace);
    if let Some(CreateTableLikeKind::Parenthesized(like) | CreateTableLikeKind::Plain(like)) = &create.like {
        needs.push(on(Privilege::Select, &like.name)?);
    }
    if let Some(query) = &create.query {
        needs.extend(reads_of_query(query)?);
    }
    Ok(needs)
}

/// A body reads no table, so it needs nothing.
fn of_function(statement: &FunctionStatement, state: &ClusterState) -> Vec<Need> {
    let mut needs = Vec::new();
    if let FunctionStatement::Create { function, .. } = statement {
        needs.push(Need::Create(function.name.clone()));
        // A policy may still call a function that went with its schema or its owner.
        needs.extend(Some(function.signature()).filter(|own| state.function(own).is_none()).map(Need::Function));
    }
    needs.extend(statement.displaced(state).into_iter().map(Need::Function));
    needs
}

fn of_catalog(statement: &CatalogStatement) -> Result<Vec<Need>> {
    let to_drop = |names: &[TableName]| -> Vec<Need> {
        names.iter().map(|name| Need::Table(Privilege::Drop, name.clone())).collect()
    };
    Ok(match statement {
        CatalogStatement::CreateView(create)
        | CatalogStatement::Materialized(Materialized::Create { view: create, .. }) => {
            let mut needs = to_create(&create.name, create.or_replace);
            needs.extend(create.query.reads.iter().cloned().map(to_read));
            needs.extend(reads(&create.query.statement, None)?);
            needs
        }
        CatalogStatement::Materialized(Materialized::Refresh { name, .. }) => {
            vec![Need::Table(Privilege::Alter, name.clone())]
        }
        CatalogStatement::Materialized(Materialized::Rename { name, to, .. }) => to_rename(name, to),
        CatalogStatement::DropTables { names, .. }
        | CatalogStatement::Materialized(Materialized::Drop { names, .. }) => to_drop(names),
        CatalogStatement::Change(change) => match change.as_ref() {
            ObjectChange::CreateSchema { .. } => vec![Need::Role(Role::Write, statement.name())],
            ObjectChange::DropSchemas { names, .. } => names.iter().cloned().map(Need::DropSchema).collect(),
            ObjectChange::DropViews { names, .. } => to_drop(names),
            ObjectChange::RenameView { name, to, .. } => to_rename(name, to),
            // Each name loses all its rows, which come under the grants of the other.
            ObjectChange::ExchangeTables { name, other, .. } => [name, other]
                .into_iter()
                .flat_map(|name| Privilege::OF_TABLES.map(|privilege| Need::Table(privilege, name.clone())))
                .collect(),
            ObjectChange::Comment { target, .. } => vec![match target {
                CommentTarget::Schema(schema) => Need::Schema(Privilege::Alter, schema.clone()),
                CommentTarget::Table(name) | CommentTarget::View(name) | CommentTarget::Column(name, _) => {
                    Need::Table(Privilege::Alter, name.clone())
                }
            }],
            // No statement is parsed into these.
            ObjectChange::CreateView { .. }
            | ObjectChange::CreateTemporarySchema { .. }
            | ObjectChange::RenewTemporarySchemas { .. } => vec![Need::Role(Role::Admin, statement.name())],
        },
    })
}
