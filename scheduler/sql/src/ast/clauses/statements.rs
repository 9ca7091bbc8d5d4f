//! Clauses of DDL, DML and `SHOW` that the code which runs these statements does not read.
use std::mem;

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
};
use datafusion::{
    logical_expr::sqlparser::ast::{
        AlterColumnOperation, AlterTableOperation, Assignment, AssignmentTarget, ColumnOption,
        ConstraintCharacteristics, DeferrableInitial, FromTable, Ident, IndexColumn, MergeAction, ObjectName,
        ObjectNamePart, ObjectType, OnConflictAction, OnInsert, OrderByOptions, PrimaryKeyConstraint,
        ShowStatementFilter, Spanned, Statement, TableConstraint, TableFactor, TableObject,
    },
    sql::parser::Statement as DfStatement,
};

use super::{OPTIMIZER_HINT, ignore, refuse, types::note_modifiers};

/// The names of a session's temporary schema.
const TEMPORARY_SCHEMAS: [&str; 2] = ["pg_temp", "temp"];

/// Handles the clauses of `DROP`, some forms of which go through no pass. `TEMPORARY` becomes the schema of each name.
///
/// # Errors
/// `Unsupported` names the clause.
pub fn resolve_drop(statement: &mut DfStatement) -> Result<()> {
    let DfStatement::Statement(sql) = statement else { return Ok(()) };
    let Statement::Drop { object_type, names, purge, temporary, table, .. } = sql.as_mut() else { return Ok(()) };
    refuse(&[
        (table.is_some(), "ON after DROP (leave it out)"),
        (
            *object_type == ObjectType::Schema && *temporary,
            "DROP TEMPORARY SCHEMA (write DISCARD TEMP, or DROP SCHEMA)",
        ),
    ])?;
    ignore(&[(*purge && matches!(object_type, ObjectType::View | ObjectType::Index), "PURGE")]);
    if !mem::take(temporary) {
        return Ok(());
    }
    for name in names {
        match qualifier(name) {
            None => name.0.insert(0, ObjectNamePart::Identifier(Ident::new(TEMPORARY_SCHEMAS[0]))),
            Some(schema) => {
                refuse(&[(!TEMPORARY_SCHEMAS.contains(&schema.as_str()), "DROP TEMPORARY with a schema")])?;
            }
        }
    }
    Ok(())
}

pub(super) fn of_statement(statement: &mut Statement) -> Result<()> {
    match statement {
        Statement::CreateTable(create) => {
            create.columns.iter().for_each(|column| note_modifiers(&column.data_type));
            for option in create.columns.iter().flat_map(|column| &column.options) {
                if let ColumnOption::PrimaryKey(key) = &option.option {
                    of_primary_key(key);
                }
            }
            for constraint in &create.constraints {
                if let TableConstraint::PrimaryKey(key) = constraint {
                    of_primary_key(key);
                }
            }
        }
        Statement::AlterTable(alter) => alter.operations.iter().for_each(|operation| match operation {
            AlterTableOperation::AddColumn { column_def, .. } => note_modifiers(&column_def.data_type),
            AlterTableOperation::AlterColumn { op: AlterColumnOperation::SetDataType { data_type, .. }, .. } => {
                note_modifiers(data_type);
            }
            _ => {}
        }),
        Statement::Insert(insert) => {
            // The planner would refuse them.
            ignore(&[(!mem::take(&mut insert.optimizer_hints).is_empty(), OPTIMIZER_HINT)]);
            if let (TableObject::TableName(name), Some(OnInsert::OnConflict(on))) = (&insert.table, &insert.on)
                && let OnConflictAction::DoUpdate(update) = &on.action
            {
                let target = names_of(name, insert.table_alias.as_ref().map(|alias| &alias.alias));
                of_assignments(&update.assignments, &target)?;
            }
        }
        Statement::Update(update) => {
            ignore(&[(!update.optimizer_hints.is_empty(), OPTIMIZER_HINT)]);
            of_assignments(&update.assignments, &of_target(&update.table.relation)?)?;
        }
        Statement::Delete(delete) => {
            ignore(&[(!delete.optimizer_hints.is_empty(), OPTIMIZER_HINT)]);
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
            from.iter().try_for_each(|from| of_target(&from.relation).map(drop))?;
        }
        Statement::Merge(merge) => {
            ignore(&[(!merge.optimizer_hints.is_empty(), OPTIMIZER_HINT)]);
            let target = of_target(&merge.table)?;
            for clause in &merge.clauses {
                match &clause.action {
                    MergeAction::Update(update) => of_assignments(&update.assignments, &target)?,
                    MergeAction::Insert(insert) => {
                        insert.columns.iter().try_for_each(|column| of_column(column, &target))?;
                    }
                    MergeAction::Delete { .. } => {}
                }
            }
        }
        Statement::ExplainTable { hive_format, .. } => {
            ignore(&[(hive_format.is_some(), "EXTENDED or FORMATTED")]);
        }
        Statement::ShowSchemas { history, .. } | Statement::ShowDatabases { history, .. } => {
            ignore(&[(*history, "HISTORY")]);
        }
        // The planner pastes the pattern into the text of a query.
        Statement::ShowFunctions { filter: Some(ShowStatementFilter::Like(pattern)) } => {
            *pattern = pattern.replace('\'', "''");
        }
        _ => {}
    }
    Ok(())
}

fn of_primary_key(key: &PrimaryKeyConstraint) {
    let PrimaryKeyConstraint { name: _, index_name, index_type, columns, index_options, characteristics } = key;
    if let Some(ConstraintCharacteristics { deferrable, initially, enforced }) = characteristics {
        ignore(&[
            (*deferrable == Some(true), "DEFERRABLE"),
            (*initially == Some(DeferrableInitial::Deferred), "INITIALLY DEFERRED"),
            (*enforced == Some(false), "a primary key is always enforced; NOT ENFORCED"),
        ]);
    }
    let has_options = |key: &IndexColumn| {
        key.operator_class.is_some()
            || key.column.options != OrderByOptions::default()
            || key.column.with_fill.is_some()
    };
    ignore(&[
        (index_name.is_some(), "the name of the index of a primary key"),
        (index_type.is_some() || !index_options.is_empty(), "an index option of a primary key"),
        (columns.iter().any(has_options), "an order or operator class in a primary key"),
    ]);
}

/// Returns the names that the changed table goes by.
fn of_target(target: &TableFactor) -> Result<Vec<String>> {
    let TableFactor::Table { name, alias, args, .. } = target else { return Ok(Vec::new()) };
    refuse(&[(args.is_some(), "changing the rows of a table function or of an earlier version")])
        .map_err(|error| error.at(name.span()))?;
    Ok(names_of(name, alias.as_ref().map(|alias| &alias.name)))
}

fn names_of(table: &ObjectName, alias: Option<&Ident>) -> Vec<String> {
    table.0.last().and_then(ObjectNamePart::as_ident).into_iter().chain(alias).map(folded).collect()
}

fn of_assignments(assignments: &[Assignment], target: &[String]) -> Result<()> {
    assignments.iter().try_for_each(|assignment| match &assignment.target {
        AssignmentTarget::ColumnName(column) => of_column(column, target),
        AssignmentTarget::Tuple(columns) => columns.iter().try_for_each(|column| of_column(column, target)),
    })
}

/// Only the last part of the name is looked up, so `SET address.city` would set a column `city`.
fn of_column(column: &ObjectName, target: &[String]) -> Result<()> {
    if qualifier(column).is_none_or(|table| target.contains(&table)) {
        return Ok(());
    }
    let text = format!("setting {column} is not supported; name a whole column of the changed table");
    Err(Error::unsupported(text).at(column.span()))
}

/// The part of a name before the last.
fn qualifier(name: &ObjectName) -> Option<String> {
    name.0.iter().nth_back(1)?.as_ident().map(folded)
}
