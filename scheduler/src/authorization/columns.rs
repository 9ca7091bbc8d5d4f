//! The columns that a write sets in its table, and those that it reads from that table.
//!
//! Its plan scans whole rows, so this is read off the syntax tree. In doubt, a name counts as a column.
use std::{fmt::Display, ops::ControlFlow};

use ancho_common::{
    sql_text::{Token, significant},
    walk::{Walk, walk_expressions},
};
use ancho_control::state::TableName;
use datafusion::logical_expr::sqlparser::ast::{
    Assignment, AssignmentTarget, ConflictTarget, Expr, FromTable, Ident, Insert, MergeInsertExpr, MergeInsertKind,
    ObjectName, OnConflictAction, OnInsert, OutputClause, Query, SelectItem, SetExpr, Statement as Sql, TableFactor,
    Values,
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
    found: Mentions,
}

impl Reader {
    fn new(table: &TableName, aliases: impl Iterator<Item = String>) -> Self {
        let rows = aliases.chain([table.table.to_lowercase()]).collect();
        Self { found: Mentions { rows, ..Mentions::default() } }
    }

    fn add_names(&mut self, node: &impl Walk) {
        let _: ControlFlow<()> = walk_expressions(node, |expr| {
            match expr {
                Expr::Identifier(name) => self.found.names.extend([lower(name)]),
                Expr::CompoundIdentifier(parts) => self.add_path(parts),
                _ => {}
            }
            ControlFlow::Continue(())
        });
    }

    /// The first part may be a struct column, a schema, another table or this one.
    fn add_path(&mut self, parts: &[Ident]) {
        let names: Vec<String> = parts.iter().map(lower).collect();
        self.found.qualifiers.extend(names.first().cloned());
        let after_table = names.windows(2).filter(|pair| self.found.rows.contains(&pair[0])).map(|pair| &pair[1]);
        let whole_row = names.last().filter(|last| self.found.rows.contains(*last));
        self.found.names.extend(after_table.chain(whole_row).cloned().collect::<Vec<_>>());
    }

    fn add_returned(&mut self, item: &SelectItem) {
        self.found.is_whole |= matches!(item, SelectItem::Wildcard(_));
        self.add_wildcards(item);
    }

    /// The walk over expressions does not reach `t.*` and `f(*)`, so they are found among the tokens.
    fn add_wildcards(&mut self, node: &dyn Display) {
        let text = node.to_string();
        let tokens: Vec<_> = significant(&text).collect();
        self.found.is_whole |= tokens.windows(3).any(|three| {
            let [first, second, third] = three else { return false };
            let name = || first.text.trim_matches(['"', '`']).replace("\"\"", "\"").to_lowercase();
            let is_star = third.text.starts_with('*');
            (is_star && second.is(".") && (first.is(")") || self.found.rows.contains(&name())))
                || (is_star
                    && (second.is("(") || second.is(","))
                    && !first.is("count")
                    && !is_in_select(&tokens, third.start))
                || (first.is("columns") && second.is("("))
        });
    }
}

/// Whether the innermost parentheses around a position hold a query, whose `*` means its own `FROM`.
fn is_in_select(tokens: &[Token<'_>], position: usize) -> bool {
    let mut depth = 0;
    for token in tokens.iter().rev().skip_while(|token| token.start >= position) {
        depth += i32::from(token.is(")")) - i32::from(token.is("("));
        if depth < 0 || (depth == 0 && token.is("select")) {
            return depth == 0;
        }
    }
    false
}
