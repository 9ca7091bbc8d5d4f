//! `CREATE INDEX` and `DROP INDEX`.
use ancho_common::{
    dialect::folded,
    error::{Error, Refinement, Result},
    table_options::{INDEXES, TableOptions, check_table_option, index_list},
};
use ancho_control::state::{ClusterState, Command, Table, TableName, alter::adjusted};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{federation::check_stores_rows, object_name};
use datafusion::logical_expr::sqlparser::ast::{self, ObjectName, Spanned};

use super::constraints::{
    alter::Edit,
    declare::{Declared, Rule, plain_columns},
};
use crate::context::StatementContext;

/// A statement about indexes.
#[derive(Debug, Clone)]
pub(crate) enum IndexStatement {
    Create { table: ObjectName, name: Option<String>, columns: Vec<String>, unique: bool, if_not_exists: bool },
    Drop { name: ObjectName, if_exists: bool },
}

impl IndexStatement {
    pub(super) fn create(index: ast::CreateIndex) -> Result<Self> {
        let supported =
            "write CREATE [UNIQUE] INDEX [name] ON t (a, b): an index is over columns and finds exact values";
        // Where a clause has no span, the table's name stands for it.
        let table = index.table_name.span();
        let refused = |what: &str, span| Err(Error::unsupported(format!("{what}; {supported}")).at(span).at(table));
        let plain =
            index.using.is_none() && index.include.is_empty() && index.predicate.is_none() && index.with.is_empty();
        let options = index.index_options.is_empty() && index.alter_options.is_empty();
        if !plain || !options || index.nulls_distinct == Some(false) || index.concurrently {
            let clause = index.with.iter().chain(&index.predicate).map(Spanned::span);
            let span = index.include.iter().map(|column| column.span).chain(clause).next();
            return refused("this form of CREATE INDEX is not supported", span.unwrap_or(table));
        }
        let Some(columns) = plain_columns(&index.columns) else {
            let key = index.columns.iter().find(|&key| plain_columns(std::slice::from_ref(key)).is_none());
            return refused(
                "an index is over columns, without an order",
                key.map_or(table, |key| key.column.expr.span()),
            );
        };
        let name = match index.name.as_ref().map(|name| name.0.as_slice()) {
            None | Some([]) => None,
            Some([only]) => only.as_ident().map(folded),
            Some([.., last]) => {
                return refused("an index is in the schema of its table, so its name has none", last.span());
            }
        };
        Ok(Self::Create {
            table: index.table_name,
            name,
            columns,
            unique: index.unique,
            if_not_exists: index.if_not_exists,
        })
    }

    pub(super) fn drop(names: Vec<ObjectName>, if_exists: bool) -> Result<Self> {
        let Ok([name]) = <[ObjectName; 1]>::try_from(names) else {
            return Err(Error::unsupported("DROP INDEX takes one index at a time"));
        };
        Ok(Self::Drop { name, if_exists })
    }

    /// The tables that it changes.
    pub(crate) fn targets(&self, state: &ClusterState) -> Result<Vec<TableName>> {
        Ok(match self {
            Self::Create { table, .. } => vec![object_name(table)?],
            Self::Drop { name, .. } => {
                let name = object_name(name)?;
                state.table_of_index(&name.schema, &name.table).map(|table| table.name.clone()).into_iter().collect()
            }
        })
    }

    /// Whether its errors may reveal stored values.
    pub(crate) fn reads_rows(&self) -> bool {
        matches!(self, Self::Create { unique: true, .. })
    }

    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let state = engine.state().await?;
        let target = self.targets(&state)?.pop();
        let table = match (target.and_then(|name| state.table(&name)), self) {
            (Some(table), _) => table,
            (None, Self::Drop { if_exists: true, .. }) => return Ok(0),
            (None, Self::Drop { name, .. }) => {
                let error = Error::not_found(format!("index {} does not exist", object_name(name)?));
                return Err(error.in_postgresql(Refinement::UnknownObject));
            }
            (None, Self::Create { table, .. }) => {
                return Err(Error::not_found(format!("table {} does not exist", object_name(table)?)));
            }
        };
        check_stores_rows(table)?;
        let id = table.id;
        if let Self::Create { name, columns, unique: true, if_not_exists, .. } = self {
            if !if_not_exists
                || name.as_ref().is_none_or(|name| state.table_of_index(&table.name.schema, name).is_none())
            {
                let constraint = Declared { name: name.clone(), rule: Rule::Unique(columns.clone()) };
                Box::pin(engine.add_constraint(id, &constraint, true)).await?;
            }
            return engine.writer().nothing(table, caller).await;
        }
        engine
            .write_attempts(|state, attempt| async move {
                let table = state.tables.get(&id).ok_or_else(|| Error::not_found("the table was dropped"))?;
                let edit = match self {
                    Self::Drop { name, .. } => Edit::DropIndex(object_name(name)?.table),
                    Self::Create { name: Some(name), columns, if_not_exists, .. } => {
                        Edit::AddIndex { name: name.clone(), columns: columns.clone(), if_not_exists: *if_not_exists }
                    }
                    Self::Create { columns, .. } if engine.transaction().is_some() || table.is_materialized_view() => {
                        Edit::named_index(&state, table, columns)
                    }
                    Self::Create { columns, .. } => {
                        let Some(command) = add_index(table, columns)? else { return Ok(0) };
                        return Ok(engine.define(command, caller).await?);
                    }
                };
                match Box::pin(edit.command(attempt.session(), &state, table)).await? {
                    Some(command) => Ok(engine.define(command, caller).await?),
                    None => Ok(0),
                }
            })
            .await
    }
}

fn add_index(table: &Table, columns: &[String]) -> Result<Option<Command>> {
    if table.dataset.is_some() {
        return Err(Error::unsupported(format!(
            "the indexes of table {} are those of its spec; apply that",
            table.name
        )));
    }
    let mut indexes = TableOptions::parse(&table.params).indexes;
    if indexes.iter().any(|known| known == columns) {
        let text = format!("table {} has an index over ({}) already", table.name, columns.join(", "));
        return Err(Error::already_exists(text));
    }
    indexes.push(columns.to_vec());
    let mut params = table.params.clone();
    let list = index_list(&indexes);
    check_table_option(INDEXES, &list).map_err(Error::invalid)?;
    params.insert(INDEXES.to_owned(), list);
    adjusted(table, params, None)
}
