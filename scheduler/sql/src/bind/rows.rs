//! Rows as values, in PostgreSQL's dialect: `ROW(…)`, and the name of a table. They are structs with a text of their own.
use std::{collections::HashSet, mem::take, ops::ControlFlow};

use ancho_core::{dialect::folded, error::Condition, tree::Tree, walk::walk_expressions};
use ancho_semantics::functions::json;
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema, TableReference,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{
        BinaryExpr, Cast, Expr, LogicalPlan, Operator, TryCast, lit,
        sqlparser::ast::{self, FunctionArg, FunctionArgExpr},
        when,
    },
};

use super::{
    Binder,
    calls::arguments_of,
    error::{Result, invalid},
    expr::{has, unnested},
    scope::{Relation, Scope, ScopeColumn, columns_of, project, table_name},
};
use crate::{
    dialect::numbers::type_of,
    syntax::{function_name, plain_arguments},
};

const ROW_TEXT: &str = "ancho_pg_row_text";
/// Functions that take the text of their arguments.
const OF_TEXTS: [&str; 6] = ["array_to_string", "concat", "concat_ws", "format", "quote_literal", "quote_nullable"];

fn element(own: &DataType) -> &DataType {
    if let DataType::List(item) = own { element(item.data_type()) } else { own }
}

/// `ROW(a, b)` as `(a, b)`, which is compared field by field.
pub(super) fn as_tuple(written: &ast::Expr) -> Option<ast::Expr> {
    match unnested(written) {
        ast::Expr::Function(call) if function_name(call).as_deref() == Some("row") => {
            plain_arguments(call).map(ast::Expr::Tuple)
        }
        tuple @ ast::Expr::Tuple(_) => Some(tuple.clone()),
        _ => None,
    }
}

impl Binder<'_> {
    /// The names by which a query may mean the rows of its tables.
    pub(super) fn row_names(&self, select: &ast::Select, keys: &[ast::OrderByExpr]) -> HashSet<String> {
        let mut names = HashSet::new();
        let mut note = |part: &ast::Expr| {
            match part {
                ast::Expr::Identifier(name) if self.is_postgresql() => names.extend([folded(name)]),
                ast::Expr::Function(call) => {
                    for argument in arguments_of(call) {
                        if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) = argument {
                            names.extend(table.0.last().and_then(|last| last.as_ident()).map(folded));
                        }
                    }
                }
                _ => {}
            }
            ControlFlow::<()>::Continue(())
        };
        let _ = walk_expressions(select, &mut note);
        for key in keys {
            let _ = walk_expressions(key, &mut note);
        }
        names
    }

    /// Gives a side of an outer join a column that tells a row of NULLs from none, if its rows may be used as values.
    pub(super) fn with_found(&mut self, mut side: Relation) -> Result<Relation> {
        let is_wanted = |own: &ScopeColumn| {
            own.found.is_none() && own.table.as_ref().is_some_and(|table| self.whole_rows.contains(table.table()))
        };
        if side.columns.iter().any(is_wanted) {
            let name = self.hidden_name("found");
            for own in &mut side.columns {
                own.found.get_or_insert_with(|| Column::from_name(&name));
            }
            let values = [columns_of(&side.plan), vec![lit(true).alias(name)]].concat();
            side.plan = project(side.plan, values)?;
        }
        Ok(side)
    }

    /// The row of the innermost table of this name.
    pub(super) fn table_row(&mut self, name: &str, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let table = TableReference::bare(name);
        let innermost = scope.levels().enumerate().find(|(_, level)| level.columns.iter().any(|own| own.is_of(&table)));
        let Some((depth, level)) = innermost else { return Ok(None) };
        self.naming.is_as_written = true;
        let columns = self.columns_of_table(&table, level)?;
        if let Some(only) = columns.first().filter(|first| first.is_scalar) {
            return Ok(Some(if depth == 0 { only.value() } else { self.as_outer(only.value(), level)? }));
        }
        let mut row = self.row_of(columns.iter().map(|own| (own.name.clone(), own.value())).collect())?;
        if let Some(found) = columns[0].found.clone() {
            row = when(Expr::Column(found).is_not_null(), row).end()?;
        }
        Ok(Some(if depth == 0 { row } else { self.as_outer(row, level)? }))
    }

    /// `ROW(…)`. Its fields are `c0`, `c1`, …, which is how tables and views have stored them.
    pub(super) fn written_row(&mut self, fields: &[FunctionArg], scope: &Scope<'_>) -> Result<Expr> {
        let mut values = Vec::new();
        for field in fields {
            match field {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => values.push(self.expr(value, scope)?),
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => {
                    values.extend(self.columns_of_table(&table_name(table)?, scope)?.iter().map(|own| own.value()));
                }
                other => return invalid(Condition::Syntax, format!("a row does not take {other}")),
            }
        }
        self.row_types.insert((0..values.len()).map(|at| format!("c{at}")).collect());
        Ok(self.function("struct")?.call(values))
    }

    /// The name that a field has in the struct. PostgreSQL calls those of a row `f1`, `f2`, ….
    pub(super) fn field_name(&self, value: &Expr, name: &str, schema: &DFSchema) -> String {
        if self.is_postgresql()
            && let Some(at) = name.strip_prefix('f').and_then(|number| number.parse::<usize>().ok()?.checked_sub(1))
            && let DataType::Struct(fields) = type_of(value, schema)
            && at < fields.len()
            && fields.iter().enumerate().all(|(index, field)| *field.name() == format!("c{index}"))
        {
            return format!("c{at}");
        }
        name.to_owned()
    }

    /// A member of a JSON value. Rows that are not written out in it are marked, so that their fields become `f1`, `f2`, ….
    pub(super) fn json_member(&self, value: Expr, schema: &DFSchema) -> Result<Expr> {
        if !self.is_postgresql() || self.row_types.is_empty() || !self.holds_rows(&type_of(&value, schema)) {
            return Ok(value);
        }
        if !has(&value, |part| matches!(part, Expr::ScalarFunction(call) if call.name() == "struct")) {
            return Ok(json::with_rows(value));
        }
        let marked = value.transform_down(|mut part| {
            match &mut part {
                Expr::ScalarFunction(row) if row.name() == "struct" => {
                    for field in &mut row.args {
                        *field = self.json_member(take(field), schema).map_err(|located| located.error)?;
                    }
                }
                Expr::ScalarFunction(text) if text.name() == ROW_TEXT => {}
                _ => return Ok(Transformed::no(part)),
            }
            Ok(Transformed::new(part, true, TreeNodeRecursion::Jump))
        });
        Ok(marked?.data)
    }

    /// Whether values of this type have a row at any depth.
    fn holds_rows(&self, own: &DataType) -> bool {
        let DataType::Struct(fields) = element(own) else { return false };
        self.fields_of(element(own)).is_some() || fields.iter().any(|field| self.holds_rows(field.data_type()))
    }

    fn row_of(&mut self, fields: Vec<(String, Expr)>) -> Result<Expr> {
        self.row_types.insert(fields.iter().map(|(name, _)| name.clone()).collect());
        let members = fields.into_iter().flat_map(|(name, value)| [lit(name), value]);
        Ok(self.function("named_struct")?.call(members.collect()))
    }

    /// The names of the fields, if the statement makes rows of this type.
    fn fields_of(&self, own: &DataType) -> Option<Vec<String>> {
        let DataType::Struct(fields) = own else { return None };
        let names = Vec::from_iter(fields.iter().map(|field| field.name().clone()));
        self.row_types.contains(&names).then_some(names)
    }

    pub(super) fn row_fields(&self, value: &Expr, schema: &DFSchema) -> Option<Vec<String>> {
        if self.row_types.is_empty() { None } else { self.fields_of(&type_of(value, schema)) }
    }

    /// A row is NULL if all its fields are, and not NULL if none is.
    pub(super) fn null_test(&mut self, written: &ast::Expr, is_negated: bool, scope: &Scope<'_>) -> Result<Expr> {
        let value = self.expr(written, scope)?;
        let Some(fields) = self.row_fields(&value, scope.schema) else {
            return Ok(if is_negated { value.is_not_null() } else { value.is_null() });
        };
        let mut tests = Vec::new();
        for name in fields {
            let field = self.function("get_field")?.call(vec![self.copy(&value)?, lit(name)]);
            tests.push(if is_negated { field.is_not_null() } else { field.is_null() });
        }
        let all = crate::limits::balanced(tests, Expr::and).unwrap_or_else(|| lit(true));
        Ok(if is_negated { value.is_not_null().and(all) } else { value.is_null().or(all) })
    }

    /// Whether it is a row, or an array of them.
    fn has_rows(&self, value: &Expr, schema: &DFSchema) -> bool {
        !self.row_types.is_empty() && self.fields_of(element(&type_of(value, schema))).is_some()
    }

    /// Gives a node the text of those rows that it would convert itself.
    pub(super) fn show_operands(&self, node: &mut Expr, schema: &DFSchema) -> Result<()> {
        let operands: Vec<&mut Expr> = match node {
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
                if element(field.data_type()).is_string() =>
            {
                vec![expr.as_mut()]
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::StringConcat, right }) => {
                vec![left.as_mut(), right.as_mut()]
            }
            Expr::ScalarFunction(call) if OF_TEXTS.contains(&call.name()) => call.args.iter_mut().collect(),
            _ => Vec::new(),
        };
        for operand in operands {
            if self.has_rows(operand, schema) {
                *operand = self.function(ROW_TEXT)?.call(vec![take(operand)]);
            }
        }
        Ok(())
    }

    /// A client gets the text of the rows in a result.
    pub(super) fn shown(&self, result: LogicalPlan) -> Result<LogicalPlan> {
        let (mut values, mut has_rows) = (columns_of(&result), false);
        for (value, (table, field)) in values.iter_mut().zip(result.schema().iter()) {
            if self.has_rows(value, result.schema()) {
                let text = self.function(ROW_TEXT)?.call(vec![take(value)]);
                *value = text.alias_qualified(table.cloned(), field.name());
                has_rows = true;
            }
        }
        if has_rows { project(result, values) } else { Ok(result) }
    }
}
