//! The query of a view as `pg_get_viewdef` gives it: as written, but so that it means the same in the asking session.
use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use ancho_common::{
    dialect::{SqlDialect, folded},
    walk::{walk_expressions, walk_relations},
};
use ancho_control::state::{
    Comments, Schema, TableName, View,
    functions::{Bindings, bound_function},
};
use ancho_sql::{ast::catalog_forms::output_names, parse::parse_with};
use datafusion::{
    logical_expr::sqlparser::{
        ast::{Expr, ObjectName, ObjectNamePart, Query, Statement as Sql},
        tokenizer::Location,
    },
    sql::parser::Statement,
};

use super::{
    dependencies,
    model::{Catalog, Relation, quote_ident},
};
use crate::catalog::{DEFAULT_SCHEMA, names::Names};

/// A longer query is shown as written, since it may be too deep for a thread's own stack.
const MAX_BYTES: usize = 64 << 10;
/// Stands for the schema of each table that is named without one.
const UNQUALIFIED: &str = "__ancho_unqualified";

impl Catalog {
    pub fn view_definition(&self, view: &Relation) -> Option<String> {
        let sql = view.query()?;
        Some(format!(" {};", self.adapted(view, sql).as_ref().unwrap_or(sql)))
    }

    fn adapted(&self, view: &Relation, sql: &str) -> Option<String> {
        let (reads, bindings) = dependencies::of_view(self, view).filter(|_| sql.len() <= MAX_BYTES)?;
        let parsed = SqlDialect::PostgreSql.parse(|| parse_with(sql, |parser| Ok(parser.parse_statement()?)));
        let Statement::Statement(mut statement) = parsed.ok()? else { return None };
        let Sql::Query(query) = statement.as_mut() else { return None };
        ancho_sql::limits::admit_parsed(query).ok()?;
        let text = with_schemas(sql, self.missing_schemas(query, &reads, &bindings)?);
        let wanted = Vec::from_iter(view.columns.iter().map(|column| column.name.clone()));
        let outputs = || match self.state.view(&view.name) {
            Some(view) => Some(view.outputs.clone()),
            None => Some(self.state.table(&view.name)?.query()?.outputs),
        };
        if output_names(query).or_else(outputs)? == wanted {
            return Some(text);
        }
        // A dump gives a view no list of columns.
        let names = Vec::from_iter(wanted.iter().map(|name| quote_ident(name))).join(", ");
        Some(format!("SELECT {names} FROM ({text}) AS {} ({names})", quote_ident(&view.name.table)))
    }

    /// Where a name starts that the session's search path would not find, and its schema.
    fn missing_schemas(
        &self,
        query: &mut Query,
        reads: &[TableName],
        bindings: &Bindings,
    ) -> Option<BTreeMap<Location, String>> {
        let mut missing = BTreeMap::new();
        let functions = Vec::from_iter(bindings.iter().filter_map(|(key, schema)| bound_function(key, schema)));
        let _: ControlFlow<()> = walk_expressions(&*query, |part| {
            if let Expr::Function(call) = part
                && let [ObjectNamePart::Identifier(name)] = call.name.0.as_slice()
                && let Some(called) = functions.iter().find(|called| called.name.table == folded(name))
                && !self.search_path(false).contains(&called.name.schema.as_str())
            {
                missing.insert(name.span.start, called.name.schema.clone());
            }
            if let Expr::Cast { data_type, .. } = part
                && let Some(ObjectName(parts)) = crate::catalog::object_ids::custom_name(&mut data_type.clone())
                && let [ObjectNamePart::Identifier(name)] = parts.as_slice()
                && let Some(id) = bindings.get(&ancho_control::state::EnumType::binding(None, &folded(name)))
                && let Some(own) = id.parse().ok().and_then(|id| self.state.enum_type(id))
                && !self.is_type_in_path(&own.name)
            {
                missing.insert(name.span.start, own.name.schema.clone());
            }
            ControlFlow::Continue(())
        });
        // Qualifying tells tables from common table expressions.
        let marking = View {
            name: TableName::public(UNQUALIFIED),
            sql: String::new(),
            columns: Schema(Arc::new(arrow::datatypes::Schema::empty())),
            outputs: Vec::new(),
            bindings: reads.iter().map(|read| (read.table.clone(), UNQUALIFIED.to_owned())).collect(),
            reads: reads.iter().cloned().collect(),
            comments: Comments::default(),
        };
        Names::View(&marking).qualify(query).ok()?;
        let _: ControlFlow<()> = walk_relations(&*query, |ObjectName(parts): &ObjectName| {
            if let [ObjectNamePart::Identifier(mark), ObjectNamePart::Identifier(name)] = parts.as_slice()
                && mark.value == UNQUALIFIED
            {
                let table = folded(name);
                let schema = bindings.get(&table).map_or(DEFAULT_SCHEMA, String::as_str);
                let found = self.find(schema, &table).and_then(|oid| self.relations.get(&oid));
                if found.is_none_or(|found| !self.is_in_path(found)) {
                    missing.insert(name.span.start, schema.to_owned());
                }
            }
            ControlFlow::Continue(())
        });
        Some(missing)
    }
}

fn with_schemas(sql: &str, mut schemas: BTreeMap<Location, String>) -> String {
    let (mut text, mut at) = (String::new(), Location::new(1, 1));
    for letter in sql.chars() {
        if let Some(schema) = schemas.remove(&at) {
            text += &format!("{}.", quote_ident(&schema));
        }
        text.push(letter);
        at = if letter == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
    }
    text
}
