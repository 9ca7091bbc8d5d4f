//! Gives each unqualified table name of a statement its schema.
//!
//! Afterwards a name of one part is a common table expression or a table of `public`, whatever the session's search path.
use std::{collections::BTreeMap, ops::ControlFlow};

use ancho_control::state::{ClusterState, TEMPORARY_SCHEMA, TableName, View, is_temporary_schema};
use ancho_core::{
    dialect::{folded, quoted},
    error::{Error, Result},
    walk::Walk,
};
use ancho_sql::parse::as_of;
use datafusion::{
    common::TableReference,
    logical_expr::sqlparser::ast::{
        AlterTableOperation, ColumnOption, CreateTableLikeKind, Expr, FromTable, FunctionArg, FunctionArgExpr, Ident,
        ObjectName, ObjectNamePart, ObjectType, Query, RenameTableNameKind, ShowCreateObject, Statement as Sql,
        TableAlias, TableConstraint, TableFactor, TableObject, Value, VisitorMut,
    },
};

use super::{CATALOG, DEFAULT_SCHEMA, ROWS_SCHEMA, functions, scope::Scope};

/// What decides the schema of a name.
#[derive(Debug, Clone, Copy)]
pub enum Names<'a> {
    /// Nothing: unqualified names are in `public`.
    Public,
    /// A session.
    Session {
        /// Which tables exist.
        state: &'a ClusterState,
        /// Where it looks for them.
        scope: &'a Scope,
        /// What its temporary schema is or would be called; none without a session.
        temporary: Option<&'a str>,
    },
    /// The definition of a view: names mean what they did when it was created.
    View(&'a View),
}

/// The tables and views that the `FROM` clauses of a statement name.
#[derive(Debug, Default)]
pub struct Relations {
    /// How often each is named.
    pub counts: BTreeMap<TableName, usize>,
    /// The schema that each unqualified name got, unless that is `public`; and the dataset of each catalog's table.
    pub bindings: BTreeMap<String, String>,
}

impl Names<'_> {
    /// Qualifies the names of a statement that has passed the limits on its depth.
    ///
    /// # Errors
    /// As [`Self::existing`] and [`Self::created`].
    pub fn qualify(&self, node: &mut impl Walk) -> Result<Relations> {
        if let Self::View(view) = self {
            functions::qualify(node, &view.bindings, false);
        }
        let mut visitor = Qualify { names: self, queries: Vec::new(), found: Relations::default() };
        match node.walk_mut(&mut visitor) {
            ControlFlow::Continue(()) => Ok(visitor.found),
            ControlFlow::Break(error) => Err(error),
        }
    }

    /// Qualifies the name of a table or view that is expected to exist.
    ///
    /// # Errors
    /// `NotFound` for a temporary schema that is not the session's.
    pub fn existing(&self, name: &mut ObjectName) -> Result<()> {
        let Some(table) = unqualified(name) else { return self.qualified(name) };
        let schema = match self {
            Self::Public => DEFAULT_SCHEMA,
            Self::Session { state, scope, .. } => scope.schema_of(state, &table),
            Self::View(view) => view.bindings.get(&table).map_or(DEFAULT_SCHEMA, String::as_str),
        };
        prepend(name, schema);
        Ok(())
    }

    /// Qualifies the name of an enum type that is expected to exist.
    ///
    /// # Errors
    /// As [`Self::existing`].
    pub fn existing_type(&self, name: &mut ObjectName) -> Result<()> {
        if let (Self::Session { state, scope, .. }, Some(own)) = (self, unqualified(name))
            && let Some(found) = super::object_ids::find_enum(state, scope, &TableReference::bare(own))
        {
            prepend(name, &found.name.schema);
            return Ok(());
        }
        self.created(name, false)
    }

    /// Qualifies the name of a new table or view.
    ///
    /// # Errors
    /// It is temporary, and names another schema or has no session.
    pub fn created(&self, name: &mut ObjectName, is_temporary: bool) -> Result<()> {
        if unqualified(name).is_none() {
            self.qualified(name)?;
            if is_temporary && !full_name(name).is_some_and(|full| full.is_temporary()) {
                return Err(Error::invalid(format!("{name} is temporary and cannot be in that schema; leave it out")));
            }
        } else if is_temporary {
            prepend(name, self.temporary()?);
        } else if let Self::Session { state, scope, .. } = self {
            prepend(name, scope.schema_for_new(state));
        }
        Ok(())
    }

    /// Qualifies the new name of `name`, which is qualified already: without a schema, it stays in its own.
    ///
    /// # Errors
    /// As [`Self::existing`].
    pub fn renamed(&self, name: &ObjectName, to: &mut ObjectName) -> Result<()> {
        match (full_name(name), unqualified(to)) {
            (Some(from), Some(_)) => prepend(to, &from.schema),
            _ => self.qualified(to)?,
        }
        Ok(())
    }

    fn temporary(&self) -> Result<&str> {
        match self {
            Self::Session { temporary: Some(schema), .. } => Ok(*schema),
            Self::View(view) if view.name.is_temporary() => Ok(view.name.schema.as_str()),
            _ => Err(Error::unsupported("temporary tables and views need a session, and this request has none")),
        }
    }

    /// Resolves the aliases of the temporary schema, and refuses those of other sessions.
    fn qualified(&self, name: &mut ObjectName) -> Result<()> {
        let [.., ObjectNamePart::Identifier(part), _] = name.0.as_mut_slice() else { return Ok(()) };
        let schema = folded(part);
        if schema == TEMPORARY_SCHEMA || schema == "temp" {
            *part = quoted(self.temporary()?);
        } else if let Self::Session { temporary, .. } = self {
            let is_foreign = is_temporary_schema(&schema) && *temporary != Some(schema.as_str());
            if is_foreign || (schema.starts_with(ROWS_SCHEMA) && schema != ROWS_SCHEMA) {
                return Err(Error::not_found(format!("schema {schema} does not exist")));
            }
        }
        Ok(())
    }

    /// Qualifies the name of an index.
    ///
    /// # Errors
    /// As [`Self::existing`].
    pub fn index(&self, name: &mut ObjectName) -> Result<()> {
        match (self, unqualified(name)) {
            (Self::Session { state, scope, .. }, Some(index)) => prepend(name, scope.schema_of_index(state, &index)),
            _ => self.qualified(name)?,
        }
        Ok(())
    }

    fn means_pg_catalog(&self, table: &str) -> bool {
        matches!(self, Self::Session { state, scope, .. } if scope.means_pg_catalog(state, table))
    }

    fn written(&self, name: &mut ObjectName) -> Result<()> {
        let is_missing = |full: &TableName| matches!(self, Self::Session { state, .. } if !state.has_relation(full));
        if let Some(full) = full_name(name)
            && (name.0.len() == 1 || (full.schema == super::postgres::PG_CATALOG && is_missing(&full)))
            && self.means_pg_catalog(&full.table)
        {
            return Err(Error::invalid(format!("pg_catalog.{} is a system table and cannot be changed", full.table)));
        }
        self.existing(name)
    }

    /// The table that DML changes, which is never a common table expression.
    fn target(&self, relation: &mut TableFactor) -> Result<()> {
        match relation {
            TableFactor::Table { name, .. } => self.written(name),
            _ => Ok(()),
        }
    }

    /// The table that a foreign key of the `new` table references, which may be that table.
    fn referenced(&self, name: &mut ObjectName, new: &ObjectName, is_temporary: bool) -> Result<()> {
        if *name == *new { self.created(name, is_temporary) } else { self.existing(name) }
    }

    /// The names of a statement that stand outside its `FROM` clauses.
    fn statement(&self, sql: &mut Sql) -> Result<()> {
        match sql {
            Sql::Insert(insert) => match &mut insert.table {
                TableObject::TableName(name) => self.written(name),
                _ => Ok(()),
            },
            Sql::Update(update) => self.target(&mut update.table.relation),
            Sql::Merge(merge) => self.target(&mut merge.table),
            Sql::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &mut delete.from;
                from.iter_mut().try_for_each(|from| self.target(&mut from.relation))
            }
            Sql::Truncate(truncate) => truncate.table_names.iter_mut().try_for_each(|t| self.existing(&mut t.name)),
            Sql::CreateTable(create) => {
                if let Some(CreateTableLikeKind::Parenthesized(like) | CreateTableLikeKind::Plain(like)) =
                    &mut create.like
                {
                    self.existing(&mut like.name)?;
                }
                for option in create.columns.iter_mut().flat_map(|column| &mut column.options) {
                    if let ColumnOption::ForeignKey(key) = &mut option.option {
                        self.referenced(&mut key.foreign_table, &create.name, create.temporary)?;
                    }
                }
                for constraint in &mut create.constraints {
                    if let TableConstraint::ForeignKey(key) = constraint {
                        self.referenced(&mut key.foreign_table, &create.name, create.temporary)?;
                    }
                }
                // From here on its schema says that it is temporary.
                self.created(&mut create.name, std::mem::take(&mut create.temporary))
            }
            Sql::AlterTable(alter) => {
                self.existing(&mut alter.name)?;
                alter.operations.iter_mut().try_for_each(|operation| match operation {
                    AlterTableOperation::RenameTable {
                        table_name: RenameTableNameKind::To(to) | RenameTableNameKind::As(to),
                    } => self.renamed(&alter.name, to),
                    AlterTableOperation::AddConstraint { constraint: TableConstraint::ForeignKey(key), .. } => {
                        self.existing(&mut key.foreign_table)
                    }
                    AlterTableOperation::AddColumn { column_def, .. } => {
                        column_def.options.iter_mut().try_for_each(|given| match &mut given.option {
                            ColumnOption::ForeignKey(key) => self.existing(&mut key.foreign_table),
                            _ => Ok(()),
                        })
                    }
                    _ => Ok(()),
                })
            }
            Sql::Drop { object_type: ObjectType::Index, names, .. } => {
                names.iter_mut().try_for_each(|name| self.index(name))
            }
            Sql::CreateIndex(index) => self.existing(&mut index.table_name),
            Sql::Analyze(analyze) => analyze.table_name.iter_mut().try_for_each(|name| self.existing(name)),
            Sql::Drop { object_type: ObjectType::Table, names, .. } => {
                names.iter_mut().try_for_each(|name| self.existing(name))
            }
            Sql::ShowCreate { obj_type: ShowCreateObject::Function, .. } => Ok(()),
            Sql::OptimizeTable { name, .. }
            | Sql::ShowCreate { obj_name: name, .. }
            | Sql::ExplainTable { table_name: name, .. } => self.existing(name),
            Sql::ShowColumns { show_options, .. } => {
                let Some(name) = show_options.show_in.as_mut().and_then(|of| of.parent_name.as_mut()) else {
                    return Ok(());
                };
                self.existing(name)?;
                // Without a schema, DataFusion lists the tables of that name in all schemas.
                if unqualified(name).is_some() {
                    name.0.insert(0, ObjectNamePart::Identifier(Ident::new(DEFAULT_SCHEMA)));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// A name of exactly these parts.
#[must_use]
pub fn of_parts(parts: &[&str]) -> ObjectName {
    ObjectName::from(parts.iter().copied().map(quoted).collect::<Vec<_>>())
}

fn prepend(name: &mut ObjectName, schema: &str) {
    if schema != DEFAULT_SCHEMA {
        name.0.insert(0, ObjectNamePart::Identifier(quoted(schema)));
    }
}

fn unqualified(name: &ObjectName) -> Option<String> {
    match name.0.as_slice() {
        [ObjectNamePart::Identifier(only)] => Some(folded(only)),
        _ => None,
    }
}

/// The schema and table of a name that was qualified, also of a system table.
fn full_name(name: &ObjectName) -> Option<TableName> {
    let parts: Vec<String> = name.0.iter().map(|part| part.as_ident().map(folded)).collect::<Option<_>>()?;
    match parts.as_slice() {
        [table] => Some(TableName::public(table)),
        [catalog, _, _] if catalog != CATALOG => None,
        [schema, table] | [_, schema, table] => Some(TableName { schema: schema.clone(), table: table.clone() }),
        _ => None,
    }
}

/// The common table expressions of a query that is being visited. Their queries are visited first, in order.
struct Defined {
    names: Vec<String>,
    /// How many of them have been visited.
    visited: usize,
    is_recursive: bool,
}

struct Qualify<'a, 'b> {
    names: &'a Names<'b>,
    queries: Vec<Defined>,
    found: Relations,
}

impl Qualify<'_, '_> {
    fn is_defined(&self, name: &str) -> bool {
        self.queries.iter().any(|query| {
            query.names.iter().take(query.visited + usize::from(query.is_recursive)).any(|defined| defined == name)
        })
    }

    /// The dataset that `catalog.schema.table` means, if that is an entry of the spec's `catalogs`.
    fn of_source_catalog(&mut self, name: &ObjectName) -> Option<TableName> {
        let [catalog, schema, table] = name.0.as_slice() else { return None };
        let parts = [catalog.as_ident()?, schema.as_ident()?, table.as_ident()?].map(folded);
        let dataset = match self.names {
            Names::Session { state, .. } if parts[0] != CATALOG => {
                state.catalog_dataset(&parts[0], &parts[1], &parts[2])?
            }
            Names::View(view) => view.bindings.get(&parts.join("."))?.as_str(),
            _ => return None,
        };
        self.found.bindings.insert(parts.join("."), dataset.to_owned());
        Some(TableName::of_dataset(dataset))
    }

    fn relation(&mut self, name: &mut ObjectName) -> Result<Option<TableName>> {
        if let Some(dataset) = self.of_source_catalog(name) {
            *name = of_parts(&[dataset.schema.as_str(), dataset.table.as_str()]);
        }
        let was_unqualified = name.0.len() == 1;
        if unqualified(name).is_some_and(|table| self.names.means_pg_catalog(&table)) {
            prepend(name, super::postgres::PG_CATALOG);
        }
        self.names.existing(name)?;
        let Some(full) = full_name(name) else { return Ok(None) };
        if was_unqualified && full.schema != DEFAULT_SCHEMA {
            self.found.bindings.insert(full.table.clone(), full.schema.clone());
        }
        *self.found.counts.entry(full.clone()).or_default() += 1;
        Ok(Some(full))
    }

    fn factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        match factor {
            TableFactor::Table { name, args: None, alias, .. } => {
                let is_file = name.0.iter().any(|part| part.as_ident().is_some_and(|i| i.quote_style == Some('\'')));
                if (is_file && name.0.len() == 1) || unqualified(name).is_some_and(|name| self.is_defined(&name)) {
                    return Ok(());
                }
                // The names of result columns must not contain that of the temporary schema.
                if let Some(full) = self.relation(name)?.filter(|full| full.is_temporary() && alias.is_none()) {
                    let name = quoted(&full.table);
                    *alias = Some(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
                }
                Ok(())
            }
            TableFactor::Table { name, args: Some(args), .. } => self.time_travel(name, &mut args.args),
            TableFactor::Function { name, args, .. } => self.time_travel(name, args),
            _ => Ok(()),
        }
    }

    /// The functions behind `AS OF` take the name of the table as a string.
    fn time_travel(&mut self, function: &ObjectName, arguments: &mut [FunctionArg]) -> Result<()> {
        if unqualified(function).is_some_and(|name| as_of::FUNCTIONS.contains(&name.as_str()))
            && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value)))) = arguments.first_mut()
            && let Value::SingleQuotedString(text) = &mut value.value
        {
            let parts = TableReference::from(text.as_str()).to_vec();
            let mut name = of_parts(&parts.iter().map(String::as_str).collect::<Vec<_>>());
            if let Some(full) = self.relation(&mut name)?.filter(|full| full.schema != DEFAULT_SCHEMA) {
                *text = TableReference::partial(full.schema, full.table).to_quoted_string();
            }
        }
        Ok(())
    }
}

impl VisitorMut for Qualify<'_, '_> {
    type Break = Error;

    fn pre_visit_statement(&mut self, sql: &mut Sql) -> ControlFlow<Error> {
        self.names.statement(sql).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let names = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| folded(&cte.alias.name)).collect();
        let is_recursive = query.with.as_ref().is_some_and(|with| with.recursive);
        self.queries.push(Defined { names, visited: 0, is_recursive });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.queries.pop();
        if let Some(outer) = self.queries.last_mut() {
            outer.visited += 1;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        self.factor(factor).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::sqlparser::{dialect::GenericDialect, parser::Parser};

    use super::*;

    fn qualified(sql: &str) -> Result<String> {
        let (state, scope) = (ClusterState::default(), Scope { search_path: vec!["s".into()], ..Scope::default() });
        let mut statement = Parser::parse_sql(&GenericDialect, sql).unwrap().remove(0);
        Names::Session { state: &state, scope: &scope, temporary: Some("pg_temp_1") }.qualify(&mut statement)?;
        Ok(statement.to_string().replace('"', ""))
    }

    #[test]
    fn tables_are_qualified_and_common_table_expressions_are_not() {
        for (sql, expected) in [
            ("SELECT * FROM t, public.u, range(3)", "SELECT * FROM s.t, public.u, range(3)"),
            (
                "WITH t AS (SELECT * FROM t, u), u AS (SELECT * FROM t) SELECT * FROM u, v",
                "WITH t AS (SELECT * FROM s.t, s.u), u AS (SELECT * FROM t) SELECT * FROM u, s.v",
            ),
            (
                "WITH RECURSIVE r AS (SELECT 1 UNION ALL SELECT * FROM r) SELECT * FROM r",
                "WITH RECURSIVE r AS (SELECT 1 UNION ALL SELECT * FROM r) SELECT * FROM r",
            ),
            ("WITH t AS (SELECT 1) DELETE FROM t", "WITH t AS (SELECT 1) DELETE FROM s.t"),
            ("SELECT * FROM table_at_version('t', 1)", "SELECT * FROM table_at_version('s.t', 1)"),
            ("ALTER TABLE o.t RENAME TO u", "ALTER TABLE o.t RENAME TO o.u"),
            ("CREATE TEMP TABLE t (a INT)", "CREATE TABLE pg_temp_1.t (a INT)"),
            ("SELECT * FROM pg_temp.t", "SELECT * FROM pg_temp_1.t AS t"),
        ] {
            assert_eq!(qualified(sql).unwrap(), expected);
        }
    }

    #[test]
    fn the_temporary_schemas_of_other_sessions_cannot_be_named() {
        for sql in [
            "SELECT * FROM pg_temp_2.t",
            "DROP TABLE pg_temp_2.t",
            "SELECT * FROM __ancho_rows_pg_temp_2.t",
            "SELECT * FROM table_at_version('pg_temp_2.t', 1)",
        ] {
            assert!(qualified(sql).unwrap_err().message.ends_with("pg_temp_2 does not exist"), "{sql}");
        }
    }
}
