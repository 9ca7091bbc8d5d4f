//! The columns that a write sets in its table, and those that it reads from that table.
//!
//! Its plan scans whole rows, so this is read off the syntax tree. In doubt, a name counts as a column.
use std::ops::ControlFlow;

use ancho_control::state::TableName;
use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_expressions},
};
use datafusion::logical_expr::sqlparser::ast::{
    Assignment, AssignmentTarget, ConflictTarget, Expr, FromTable, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, Insert, MergeInsertExpr, MergeInsertKind, ObjectName, ObjectNamePart, OnConflictAction, OnInsert,
    OutputClause, PipeOperator, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement as Sql,
    TableFactor, Values, Visitor,
};

use crate::permit::{Mentions, Written};

fn lower(name: &Ident) -> String {
    name.value.to_lowercase()
}

/// Only a plain name is known to be a column; anything else keeps its dots, and so matches none.
fn column_name(name: &ObjectName) -> String {
    match name.0.as_slice() {
        [only] => only.as_ident().map_or_else(|| name.to_string(), lower),
        _ => name.to_string(),
    }
}

pub(super) fn assigned(assignments: &[Assignment]) -> Written {
    let targets = assignments.iter().flat_map(|assignment| match &assignment.target {
        AssignmentTarget::ColumnName(name) => std::slice::from_ref(name),
        AssignmentTarget::Tuple(names) => names.as_slice(),
    });
    Written::Named(targets.map(column_name).collect())
}

pub(super) fn inserted(insert: &Insert) -> Written {
    match insert.source.as_deref() {
        _ if !insert.columns.is_empty() => Written::Named(insert.columns.iter().map(column_name).collect()),
        None => Written::First(0),
        Some(Query { body, .. }) => match body.as_ref() {
            SetExpr::Values(values) => first_of(values),
            _ => Written::All,
        },
    }
}

pub(super) fn merged(insert: &MergeInsertExpr) -> Written {
    match &insert.kind {
        _ if !insert.columns.is_empty() => Written::Named(insert.columns.iter().map(column_name).collect()),
        MergeInsertKind::Values(values) => first_of(values),
        MergeInsertKind::Row => Written::All,
    }
}

fn first_of(values: &Values) -> Written {
    Written::First(values.rows.iter().map(|row| row.content.len()).max().unwrap_or(0))
}

/// What `ON CONFLICT … DO UPDATE` sets. `INSERT OR REPLACE` sets everything.
pub(super) fn upserted(insert: &Insert) -> Written {
    match &insert.on {
        Some(OnInsert::OnConflict(on)) => match &on.action {
            OnConflictAction::DoUpdate(update) => assigned(&update.assignments),
            OnConflictAction::DoNothing => Written::First(0),
        },
        _ => Written::All,
    }
}

/// What `ON CONFLICT … DO UPDATE` and `RETURNING` read.
pub(super) fn read_by_insert(insert: &Insert, table: &TableName) -> Mentions {
    let alias = insert.table_alias.as_ref().map(|alias| lower(&alias.alias));
    let mut reader = Reader::new(table, alias.into_iter().chain(["excluded".to_owned()]));
    if let Some(OnInsert::OnConflict(on)) = &insert.on
        && let OnConflictAction::DoUpdate(update) = &on.action
    {
        if let Some(ConflictTarget::Columns(names)) = &on.conflict_target {
            reader.found.names.extend(names.iter().map(lower));
        }
        for value in update.assignments.iter().map(|assignment| &assignment.value).chain(&update.selection) {
            reader.add_names(value);
            reader.add_wildcards(value);
        }
    }
    reader.add_names(&insert.returning);
    for item in insert.returning.iter().flatten() {
        reader.add_returned(item);
    }
    reader.found
}

/// What an `UPDATE`, `DELETE` or `MERGE` reads. `whole` is the statement with its `WITH`.
pub(super) fn read_by_change(change: &Sql, whole: &Sql, table: &TableName) -> Mentions {
    let (target, returned) = match change {
        Sql::Update(update) => (Some(&update.table.relation), update.returning.as_ref()),
        Sql::Delete(delete) => {
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
            (from.first().map(|first| &first.relation), delete.returning.as_ref())
        }
        Sql::Merge(merge) => match &merge.output {
            Some(OutputClause::Returning { select_items, .. } | OutputClause::Output { select_items, .. }) => {
                (Some(&merge.table), Some(select_items))
            }
            None => (Some(&merge.table), None),
        },
        _ => (None, None),
    };
    let alias = match target {
        Some(TableFactor::Table { alias: Some(alias), .. }) => Some(lower(&alias.name)),
        _ => None,
    };
    let mut reader = Reader::new(table, alias.into_iter());
    reader.add_names(whole);
    reader.add_wildcards(change);
    for item in returned.into_iter().flatten() {
        reader.add_returned(item);
    }
    reader.found
}

struct Reader {
    /// The table's name and aliases, in lower case.
    tables: Vec<String>,
    found: Mentions,
}

impl Reader {
    fn new(table: &TableName, aliases: impl Iterator<Item = String>) -> Self {
        Self { tables: aliases.chain([table.table.to_lowercase()]).collect(), found: Mentions::default() }
    }

    fn is_table(&self, name: &Ident) -> bool {
        self.tables.contains(&lower(name))
    }

    fn add_names(&mut self, node: &impl Walk) {
        let _: ControlFlow<()> = walk_expressions(node, |expr| {
            match expr {
                Expr::Identifier(name) => self.add_path(&[name]),
                Expr::CompoundIdentifier(parts) => self.add_path(&Vec::from_iter(parts)),
                _ => {}
            }
            ControlFlow::Continue(())
        });
    }

    /// The first part may be a column, a schema, another table or this one.
    fn add_path(&mut self, parts: &[&Ident]) {
        self.found.names.extend(parts.first().copied().map(lower));
        for pair in parts.windows(2) {
            if self.is_table(pair[0]) {
                self.found.names.insert(lower(pair[1]));
            }
        }
        if let Some(last) = parts.last().filter(|last| self.is_table(last)) {
            self.found.rows.insert(folded(last));
        }
    }

    fn add_returned(&mut self, item: &SelectItem) {
        self.found.is_whole |= matches!(item, SelectItem::Wildcard(_));
        self.add_item(item);
        self.add_wildcards(item);
    }

    fn add_wildcards(&mut self, node: &impl Walk) {
        let _ = node.walk(self);
    }

    /// A bare `*` means the `FROM` of its own query.
    fn add_item(&mut self, item: &SelectItem) {
        match item {
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                self.add_all_of(name)
            }
            SelectItem::QualifiedWildcard(..) => self.found.is_whole = true,
            _ => {}
        }
    }

    /// `name.*`.
    fn add_all_of(&mut self, name: &ObjectName) {
        let parts = Vec::from_iter(name.0.iter().filter_map(ObjectNamePart::as_ident));
        self.found.is_whole |= parts.last().is_none_or(|last| self.is_table(last));
        self.add_path(&parts);
    }

    fn add_arguments(&mut self, function: &ObjectName, arguments: &[FunctionArg]) {
        for FunctionArg::Named { arg, .. } | FunctionArg::ExprNamed { arg, .. } | FunctionArg::Unnamed(arg) in arguments
        {
            match arg {
                FunctionArgExpr::Expr(_) => {}
                FunctionArgExpr::QualifiedWildcard(name) => self.add_all_of(name),
                FunctionArgExpr::Wildcard | FunctionArgExpr::WildcardWithOptions(_) => {
                    let name = function.0.last().and_then(ObjectNamePart::as_ident);
                    self.found.is_whole |= name.is_none_or(|name| lower(name) != "count");
                }
            }
        }
    }
}

/// Finds `t.*` and `f(*)`, which are mostly not expressions. Printed SQL would not do: it does not escape every quote.
impl Visitor for Reader {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        for operator in &query.pipe_operators {
            if let PipeOperator::Select { exprs } | PipeOperator::Extend { exprs } = operator {
                for item in exprs {
                    self.add_item(item);
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        for item in &select.projection {
            self.add_item(item);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        match table {
            TableFactor::Table { name, args: Some(list), .. } => self.add_arguments(name, &list.args),
            TableFactor::Function { name, args, .. } => self.add_arguments(name, args),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Wildcard(_) => self.found.is_whole = true,
            Expr::QualifiedWildcard(name, _) => self.add_all_of(name),
            Expr::Function(call) => {
                if let FunctionArguments::List(list) = &call.args {
                    self.add_arguments(&call.name, &list.args);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
