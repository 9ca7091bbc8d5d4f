//! `CREATE TABLE c (LIKE u [INCLUDING …])`, and the definitions of columns and constraints as text.
use ancho_control::state::{ClusterState, ConstraintKind, Table, lookup::existing};
use ancho_core::{
    alter::visible,
    dialect::SqlDialect,
    error::{Error, Result},
    table_options::{INDEXES, TableOptions, index_list},
};
use ancho_planner::catalog::{collations, object_name};
use ancho_sql::parse::{
    like::{ALL, CHECKS, DEFAULTS, GENERATED, IDENTITY, KEYS, MARKER, STORAGE},
    parse_unlocated,
};
use datafusion::{
    logical_expr::sqlparser::ast::{
        ColumnOption, CreateTable, CreateTableLikeKind, CreateTableOptions, SqlOption, Statement as Sql,
        TableConstraint,
    },
    sql::parser::Statement as DfStatement,
};

use super::identity;
use crate::statements::show_create::{column, identifier, identifiers, literal};

/// The columns and constraints of a table as `CREATE TABLE` lists them, with the parts of [`ALL`] that are `included`.
pub(crate) fn elements(table: &Table, included: &[&str]) -> Result<Vec<String>> {
    let (constraints, generation) = (table.constraints()?, table.generation()?);
    let (collations, mut lines) = (collations::declared(table), Vec::new());
    for field in visible(&table.schema.0).fields() {
        // A `SERIAL` gets a sequence of its own, so that the new table does not depend on this one.
        let own = super::serial::as_identity(&generation, field).or(generation.identities.get(field.name()).copied());
        let shared = own.and_then(|own| own.serial).map(ancho_control::state::NamedSequence::call);
        let default =
            constraints.defaults.get(field.name()).or(shared.as_ref()).filter(|_| included.contains(&DEFAULTS));
        let is_serial = generation.identities.get(field.name()).is_some_and(|identity| identity.serial.is_some());
        let is_included = included.contains(&IDENTITY) || (is_serial && included.contains(&DEFAULTS));
        let counted = own.as_ref().filter(|own| own.serial.is_none() && is_included);
        let generated = generation.expressions.get(field.name()).filter(|_| included.contains(&GENERATED));
        let mut parts = vec![column(&field.as_ref().clone().with_nullable(field.is_nullable() && counted.is_none()))];
        let collation = collations.iter().find(|(column, _)| column == field.name());
        parts.extend(collation.map(|(_, name)| format!("COLLATE {}", identifier(name))));
        parts.extend(default.map(|sql| format!("DEFAULT {sql}")));
        parts.extend(counted.map(identity::to_sql));
        parts.extend(generated.map(|generated| format!("GENERATED ALWAYS AS ({}) STORED", generated.sql)));
        lines.push(parts.join(" "));
    }
    if included.contains(&KEYS) && !table.primary_key.is_empty() {
        lines.push(format!("PRIMARY KEY ({})", identifiers(&table.primary_key)));
    }
    for (name, constraint) in &constraints.named {
        let rule = match constraint.kind() {
            ConstraintKind::Check(condition) if included.contains(&CHECKS) => format!("CHECK ({condition})"),
            ConstraintKind::Unique if included.contains(&KEYS) => {
                format!("UNIQUE ({})", identifiers(&constraint.columns))
            }
            _ => continue,
        };
        let remark = if constraint.validated { "" } else { " /* not validated */" };
        lines.push(format!("CONSTRAINT {} {rule}{remark}", identifier(name)));
    }
    Ok(lines)
}

/// The statement with what its `LIKE` clause stands for. `CREATE TABLE c LIKE u` includes everything.
pub(crate) fn expanded(mut create: CreateTable, state: &ClusterState) -> Result<CreateTable> {
    let Some(CreateTableLikeKind::Plain(like) | CreateTableLikeKind::Parenthesized(like)) = create.like.take() else {
        return Ok(create);
    };
    if create.query.is_some() {
        return Err(Error::unsupported("CREATE TABLE with both LIKE and AS is not supported"));
    }
    let marker = create.columns.iter().position(|column| column.name.value == MARKER);
    let listed = match marker.and_then(|at| create.columns.remove(at).options.pop()).map(|option| option.option) {
        Some(ColumnOption::Comment(listed)) => listed,
        _ => ALL.join(" "),
    };
    let included: Vec<&str> = listed.split(' ').collect();
    let mut copied = definition(&*existing(state, &object_name(&like.name)?)?, &included)?;
    let after = create.columns.split_off(marker.unwrap_or(0));
    create.columns.append(&mut copied.columns);
    create.columns.extend(after);
    create.constraints.append(&mut copied.constraints);
    create.partition_by = create.partition_by.take().or(copied.partition_by);
    let sets_indexes = |option: &SqlOption| matches!(option, SqlOption::KeyValue { key, .. } if key.value.eq_ignore_ascii_case(INDEXES));
    match (&mut create.table_options, copied.table_options) {
        (CreateTableOptions::With(own), CreateTableOptions::With(indexes)) if !own.iter().any(sets_indexes) => {
            own.extend(indexes);
        }
        (own @ CreateTableOptions::None, options) => *own = options,
        _ => {}
    }
    Ok(create)
}

/// A stored expression that names its dialect and release.
fn explicit(stored: &str) -> String {
    let (dialect, text) = SqlDialect::of_stored(stored);
    dialect.expression(text)
}

/// Keeps the session's dialect from applying to the copied expressions.
fn keep_meanings(create: &mut CreateTable) -> Result<()> {
    let options = create.columns.iter_mut().flat_map(|column| &mut column.options);
    let values = options.filter_map(|option| match &mut option.option {
        ColumnOption::Default(value) | ColumnOption::Generated { generation_expr: Some(value), .. } => Some(value),
        _ => None,
    });
    let conditions = create.constraints.iter_mut().filter_map(|constraint| match constraint {
        TableConstraint::Check(check) => Some(check.expr.as_mut()),
        _ => None,
    });
    for expr in values.chain(conditions) {
        *expr = super::text::parse(&explicit(&super::text::to_sql(expr)))?;
    }
    Ok(())
}

fn definition(table: &Table, included: &[&str]) -> Result<CreateTable> {
    let constraints = table.constraints()?;
    if let Some((name, _)) =
        constraints.unique().find(|(_, own)| own.kind() != ConstraintKind::Unique && included.contains(&KEYS))
    {
        return Err(Error::unsupported(format!(
            "LIKE cannot copy the unique index {name}, which has an expression or WHERE; write EXCLUDING INDEXES"
        )));
    }
    let mut sql = format!("CREATE TABLE t ({})", elements(table, included)?.join(", "));
    let indexes = TableOptions::parse(&table.params).indexes;
    if included.contains(&KEYS) && !indexes.is_empty() {
        sql += &format!(" WITH ({INDEXES} = {})", literal(&index_list(&indexes)));
    }
    if included.contains(&STORAGE) && !table.partition_spec.declared().is_empty() {
        sql += &format!(" PARTITION BY ({})", table.partition_spec.printed(&table.schema.0).join(", "));
    }
    if let DfStatement::Statement(parsed) = parse_unlocated(&sql, |parser| Ok(parser.parse_statement()?))?
        && let Sql::CreateTable(mut create) = *parsed
    {
        keep_meanings(&mut create)?;
        return Ok(create);
    }
    Err(Error::internal(format!("the definition of table {} cannot be read", table.name)))
}
