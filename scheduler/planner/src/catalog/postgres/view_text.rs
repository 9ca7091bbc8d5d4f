//! The query of a view as `pg_get_viewdef` gives it: as written, but so that it means the same in the asking session.
use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use ancho_control::state::{
    Comments, EnumType, NamedSequence, Schema, TableName, View,
    functions::{Bindings, bound_function},
};
use ancho_core::{
    dialect::{SqlDialect, folded},
    walk::{walk_expressions, walk_relations},
};
use ancho_sql::{
    ast::{catalog_forms::output_names, sequence_calls},
    parse::parse_with,
    passes::reference_of,
};
use datafusion::{
    logical_expr::sqlparser::{
        ast::{Expr, Function, FunctionArguments, Ident, ObjectName, ObjectNamePart, Query, Spanned, Statement as Sql},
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
        let text = edited(sql, self.changed_names(query, &reads, &bindings)?);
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

    /// What the names need that the session's search path would not find, or whose objects were renamed.
    fn changed_names(&self, query: &mut Query, reads: &[TableName], bindings: &Bindings) -> Option<Edits> {
        let mut missing = BTreeMap::new();
        let functions = Vec::from_iter(bindings.iter().filter_map(|(key, schema)| bound_function(key, schema)));
        let _: ControlFlow<()> = walk_expressions(&*query, |part| {
            if let Expr::Function(call) = part
                && let [ObjectNamePart::Identifier(name)] = call.name.0.as_slice()
                && let Some(called) = functions.iter().find(|called| called.name.table == folded(name))
                && !self.search_path(false).contains(&called.name.schema.as_str())
            {
                missing.insert(name.span.start, prefix(name, &called.name.schema));
            }
            if let Expr::Cast { data_type, .. } = part
                && let Some(name) = crate::catalog::object_ids::custom_name(&mut data_type.clone())
                && let Some(written) = reference_of(name)
                && let Some(id) = bindings.get(&EnumType::binding(written.schema(), written.table()))
                && let Some(own) = id.parse().ok().and_then(|id| self.state.enum_type(id))
            {
                missing.insert(name.span().start, (name.span().end, self.type_name(&own.name)));
            }
            if let Expr::Function(call) = part {
                missing.extend(self.sequence_named_in(call, bindings));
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
                    missing.insert(name.span.start, prefix(name, schema));
                }
            }
            ControlFlow::Continue(())
        });
        Some(missing)
    }

    fn sequence_named_in(&self, call: &Function, bindings: &Bindings) -> Option<(Location, (Location, String))> {
        NamedSequence::bound(bindings).next()?;
        let mut call = call.clone();
        let id = bindings.get(&NamedSequence::binding(sequence_calls::name_in(&mut call)?))?.parse::<u32>().ok()?;
        let FunctionArguments::List(list) = &call.args else { return None };
        let (span, name) = (list.args.first()?.span(), self.short_name(self.relations.get(&id)?));
        Some((span.start, (span.end, format!("'{}'", name.replace('\'', "''")))))
    }
}

/// By the start of a part of a text: its end, and what takes its place.
type Edits = BTreeMap<Location, (Location, String)>;

fn prefix(name: &Ident, schema: &str) -> (Location, String) {
    (name.span.start, format!("{}.", quote_ident(schema)))
}

fn edited(sql: &str, mut edits: Edits) -> String {
    let (mut text, mut at, mut resumes) = (String::new(), Location::new(1, 1), Location::new(1, 1));
    for letter in sql.chars() {
        if let Some((end, new)) = edits.remove(&at) {
            text += &new;
            resumes = end;
        }
        text.extend((at >= resumes).then_some(letter));
        at = if letter == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
    }
    text
}
