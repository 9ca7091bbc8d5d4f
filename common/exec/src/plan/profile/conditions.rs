//! The join keys and filters of a plan, as short texts.
//!
//! Literals become `?`: they may be parameters or results of subqueries, which the statement's text does not reveal.
use std::{fmt::Write, sync::Arc};

use datafusion::{
    common::JoinType,
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{
            BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr,
            LikeExpr, Literal, NegativeExpr, NotExpr, TryCastExpr,
        },
    },
    physical_plan::{
        ExecutionPlan,
        filter::FilterExec,
        joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec, utils::JoinFilter},
    },
};
use serde::{Deserialize, Serialize};

use crate::plan::{scan::CayenneScanExec, stable_scan::small_table::SmallTableExec};

/// Most conditions of a plan.
pub(super) const MAX_CONDITIONS: usize = 64;
const MAX_BYTES: usize = 256;
const MAX_DEPTH: usize = 16;

type Expr = Arc<dyn PhysicalExpr>;

/// What one operator joins or filters by.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OperatorCondition {
    /// The index of its plan.
    plan: usize,
    stage: usize,
    /// `Inner join`, `Filter`, `Scan of orders`.
    operator: String,
    text: String,
}

impl OperatorCondition {
    pub(super) fn of(node: &Arc<dyn ExecutionPlan>, stage: usize) -> Option<Self> {
        let mut text = Text::default();
        let operator = if let Some(join) = node.downcast_ref::<HashJoinExec>() {
            text.join(*join.join_type(), join.on(), join.filter())
        } else if let Some(join) = node.downcast_ref::<SortMergeJoinExec>() {
            text.join(join.join_type(), join.on(), join.filter().as_ref())
        } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
            text.join(*join.join_type(), &[], join.filter())
        } else if let Some(scan) = node.downcast_ref::<CayenneScanExec>() {
            text.scan(&scan.source().table, scan.predicates())?
        } else if let Some(scan) = node.downcast_ref::<SmallTableExec>() {
            text.scan(scan.table(), scan.predicates())?
        } else {
            text.expr(node.downcast_ref::<FilterExec>()?.predicate(), 0, 0);
            "Filter".to_owned()
        };
        (!text.written.is_empty()).then_some(Self { plan: 0, stage, operator, text: text.written })
    }

    pub(super) fn in_plan(&self, plan: usize) -> Self {
        Self { plan, ..self.clone() }
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.operator.capacity() + self.text.capacity()
    }
}

/// Stops at [`MAX_BYTES`], so a large expression costs no more than a small one.
#[derive(Default)]
struct Text {
    written: String,
    is_cut: bool,
}

impl Text {
    /// Writes the condition, and returns the operator's label.
    fn join(&mut self, kind: JoinType, keys: &[(Expr, Expr)], filter: Option<&JoinFilter>) -> String {
        for (left, right) in keys {
            self.and();
            self.binary(left, Operator::Eq, right, 0);
        }
        if let Some(filter) = filter {
            self.and();
            self.expr(filter.expression(), Operator::And.precedence(), 0);
        }
        format!("{kind} join")
    }

    /// The same, if the scan has a predicate.
    fn scan(&mut self, table: &str, predicates: &[Expr]) -> Option<String> {
        for predicate in predicates.iter().filter(|predicate| !predicate.is::<DynamicFilterPhysicalExpr>()) {
            self.and();
            self.expr(predicate, Operator::And.precedence(), 0);
        }
        (!self.written.is_empty()).then(|| format!("Scan of {table}"))
    }

    fn and(&mut self) {
        if !self.written.is_empty() {
            self.push(" AND ");
        }
    }

    fn push(&mut self, text: &str) {
        if self.is_cut {
            return;
        }
        let end = text.floor_char_boundary(MAX_BYTES.saturating_sub(self.written.len()));
        self.written.push_str(&text[..end]);
        if end < text.len() {
            self.is_cut = true;
            self.written.push('…');
        }
    }

    /// The planner names a computed column by its expression, with literals such as `Int64(40)` and `Utf8("a")`.
    fn name(&mut self, mut name: &str) {
        while let Some((before, after)) = name.split_once('(') {
            let (head, word) = before.split_at(before.trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len());
            if !word.starts_with(char::is_uppercase) || !word.contains(char::is_lowercase) {
                self.push(before);
                self.push("(");
                name = after;
                continue;
            }
            self.push(head);
            self.push("?");
            let is_number = ["Int", "UInt", "Float", "Decimal"].iter().any(|kind| word.starts_with(*kind));
            // Strings are not escaped there, so only a number has a known end.
            name = match after.split_once(')') {
                Some((_, rest)) if rest.is_empty() || (is_number && !word.starts_with("Interval")) => rest,
                _ => return self.push("…"),
            };
        }
        self.push(name);
    }

    /// An operator of less than `precedence` gets parentheses.
    fn expr(&mut self, expr: &Expr, precedence: u8, depth: usize) {
        if self.is_cut || depth > MAX_DEPTH {
            self.push("…");
        } else if let Some(column) = expr.downcast_ref::<Column>() {
            self.name(column.name());
        } else if expr.is::<Literal>() {
            self.push("?");
        } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            let (open, close) = if binary.op().precedence() < precedence { ("(", ")") } else { ("", "") };
            self.push(open);
            self.binary(binary.left(), *binary.op(), binary.right(), depth);
            self.push(close);
        } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
            self.postfix(list.expr(), if list.negated() { " NOT IN (…)" } else { " IN (…)" }, depth);
        } else if let Some(like) = expr.downcast_ref::<LikeExpr>() {
            self.postfix(like.expr(), if like.negated() { " NOT " } else { " " }, depth);
            self.push(if like.case_insensitive() { "ILIKE " } else { "LIKE " });
            self.expr(like.pattern(), u8::MAX, depth + 1);
        } else if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
            self.postfix(test.arg(), " IS NULL", depth);
        } else if let Some(test) = expr.downcast_ref::<IsNotNullExpr>() {
            self.postfix(test.arg(), " IS NOT NULL", depth);
        } else {
            self.call(expr, depth);
        }
    }

    fn binary(&mut self, left: &Expr, operator: Operator, right: &Expr, depth: usize) {
        self.expr(left, operator.precedence(), depth + 1);
        if !self.is_cut {
            let _ = write!(self.written, " {operator} ");
        }
        self.expr(right, operator.precedence() + u8::from(!operator.is_logic_operator()), depth + 1);
    }

    fn postfix(&mut self, operand: &Expr, words: &str, depth: usize) {
        self.expr(operand, u8::MAX, depth + 1);
        self.push(words);
    }

    fn call(&mut self, expr: &Expr, depth: usize) {
        self.push(match expr.downcast_ref::<ScalarFunctionExpr>() {
            Some(function) => function.name(),
            None if expr.is::<NotExpr>() => "NOT ",
            None if expr.is::<NegativeExpr>() => "-",
            None if expr.is::<CastExpr>() || expr.is::<TryCastExpr>() => "CAST",
            None if expr.is::<CaseExpr>() => "CASE",
            None => "…",
        });
        self.push("(");
        for (index, argument) in expr.children().into_iter().enumerate() {
            self.push(if index > 0 { ", " } else { "" });
            self.expr(argument, 0, depth + 1);
        }
        self.push(")");
    }
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use crate::plan::profile::stages::Plan;

    async fn conditions(sql: &str) -> Vec<String> {
        let session = SessionContext::new();
        session.sql("CREATE TABLE t (a BIGINT, b BIGINT, s TEXT) AS VALUES (1, 2, 'x')").await.unwrap();
        let physical = session.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
        Plan::of(&physical).conditions.iter().map(|one| format!("{}: {}", one.operator, one.text)).collect()
    }

    #[test]
    fn the_names_of_computed_columns_have_no_literals() {
        for (name, expected) in [
            ("a.k + Int64(40)", "a.k + ?"),
            ("CAST(abs(k - Int64(1)) * Decimal128(1.5,2,1) AS Int32)", "CAST(abs(k - ?) * ? AS Int32)"),
            (r#"s || Utf8("x")"#, "s || ?"),
            (r#"concat(Utf8("a)secret"),s)"#, "concat(?…"),
        ] {
            let mut text = super::Text::default();
            text.name(name);
            assert_eq!(text.written, expected);
        }
    }

    #[tokio::test]
    async fn conditions_are_short_and_have_no_literals() {
        for (from, expected) in [
            ("t JOIN t u ON t.a = u.a AND t.b < u.b", "Inner join: a = a AND b < b"),
            ("t WHERE (a > 7 OR b IS NULL) AND s NOT LIKE '%secret%'", "Filter: (a > ? OR b IS NULL) AND s NOT LIKE ?"),
            ("t WHERE abs(a - (b - 1)) IN (1, 2, 3, 4, 5)", "Filter: abs(a - (b - ?)) IN (…)"),
        ] {
            assert_eq!(conditions(&format!("SELECT * FROM {from}")).await, [expected]);
        }
        let long = conditions(&format!("SELECT * FROM t WHERE concat({}) = 'x'", ["s"; 200].join(", "))).await;
        assert_eq!(long, [format!("Filter: concat({}…", "s, ".repeat(83))]);
    }
}
