//! Which numbers of a statement are decimals.
//!
//! A number with a decimal point, or beyond 64 bits, is a DECIMAL of its own digits, as in PostgreSQL and DuckDB:
//! `0.1 + 0.2` is 0.3, and a DECIMAL column is compared digit by digit. These stay DOUBLE:
//!
//! * numbers with an exponent, and those of more than 38 digits;
//! * numbers that a `/` divides or divides by: a quotient of decimals has only four digits more than the dividend, too
//!   few for `1 / 3.0` (DuckDB, too, divides decimals as doubles);
//! * arguments of functions that approximate anyway, several of which take no decimals;
//! * numbers in a column of `VALUES` that also has a float, which would otherwise become a decimal.
//!
//! A `GROUP BY` key must read alike wherever it is repeated, so its numbers do not depend on what surrounds it.
use std::ops::ControlFlow;

use ancho_core::{
    limits::chain_sql::divided_operands,
    walk::{Walk, walk_any_mut},
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, GroupByExpr, Query, SetExpr, Value, ValueWithSpan,
    VisitMut, VisitorMut,
};

/// Digits that a decimal holds.
const MAX_DIGITS: usize = 38;

/// Functions whose numbers are DOUBLE.
const APPROXIMATE: &[&str] = &[
    "approx_percentile_cont",
    "approx_percentile_cont_with_weight",
    "exp",
    "ln",
    "log",
    "log10",
    "log2",
    "percentile_cont",
    "pow",
    "power",
    "quantile_cont",
    "sqrt",
];

/// Marks the numbers of a query or statement that are DOUBLE, for a planner that takes all others for decimals.
pub fn mark_doubles(query: &mut impl VisitMut) {
    // Nothing breaks off the walk.
    let _: ControlFlow<()> = walk_any_mut(query, &mut MarkDoubles::default());
}

/// Marks the numbers in those columns of a `VALUES` list that also have a float. [`mark_doubles`] does so for all but the
/// outermost query, which may be the rows of an `INSERT` and then has the types of the table.
pub fn mark_double_columns(query: &mut Query) {
    let SetExpr::Values(values) = query.body.as_mut() else { return };
    let width = values.rows.first().map_or(0, |row| row.content.len());
    for column in 0..width {
        if values.rows.iter().filter_map(|row| row.content.get(column)).any(is_float) {
            let cells = values.rows.iter_mut().filter_map(|row| row.content.get_mut(column));
            cells.for_each(|cell| make_operand_double(cell, &[]));
        }
    }
}

/// Whether an expression is a float by how it is written.
fn is_float(expr: &Expr) -> bool {
    use DataType::{Double, DoublePrecision, Float, Float4, Float8, Real};
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_float(inner),
        Expr::Cast { data_type, .. } => {
            matches!(data_type, Double(_) | DoublePrecision | Float(_) | Float4 | Float8 | Real)
        }
        _ => number(expr).is_some_and(|digits| !fits_decimal(digits)),
    }
}

#[derive(Default)]
struct MarkDoubles {
    is_nested: bool,
    /// The computed `GROUP BY` keys of each enclosing query.
    keys: Vec<Vec<Expr>>,
}

impl VisitorMut for MarkDoubles {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if std::mem::replace(&mut self.is_nested, true) {
            mark_double_columns(query);
        }
        self.keys.push(computed_keys(&query.body));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.keys.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let keys = self.keys.last().map_or(&[][..], Vec::as_slice);
        match expr {
            Expr::BinaryOp { left, op: BinaryOperator::Divide, right } => {
                make_operand_double(left, keys);
                make_operand_double(right, keys);
            }
            Expr::Function(function) if is_approximate(&function.name.to_string()) => {
                let _: ControlFlow<()> = function.args.walk_mut(&mut AllDoubles { keys, depth_in_key: 0 });
            }
            Expr::Function(_) => divided_operands(expr, false).into_iter().for_each(|e| make_operand_double(e, keys)),
            _ if number(expr).is_some_and(|digits| !fits_decimal(digits)) => make_double(expr),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn computed_keys(body: &SetExpr) -> Vec<Expr> {
    let (mut bodies, mut pending, mut keys) = (vec![body], Vec::new(), Vec::new());
    while let Some(body) = bodies.pop() {
        match body {
            SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_ref(), right.as_ref()]),
            SetExpr::Select(select) => {
                if let GroupByExpr::Expressions(listed, _) = &select.group_by {
                    pending.extend(listed);
                }
            }
            _ => {}
        }
    }
    while let Some(key) = pending.pop() {
        match key {
            Expr::Nested(inner) => pending.push(inner),
            Expr::Tuple(listed) => pending.extend(listed),
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => pending.extend(sets.iter().flatten()),
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_) => {}
            _ => keys.push(key.clone()),
        }
    }
    keys
}

/// For arguments, where every number that is no integer is DOUBLE.
struct AllDoubles<'a> {
    keys: &'a [Expr],
    depth_in_key: usize,
}

impl VisitorMut for AllDoubles<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.depth_in_key > 0 || self.keys.contains(expr) {
            self.depth_in_key += 1;
        } else if number(expr).is_some_and(|digits| !is_integer(digits)) {
            make_double(expr);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<()> {
        self.depth_in_key = self.depth_in_key.saturating_sub(1);
        ControlFlow::Continue(())
    }
}

fn is_approximate(name: &str) -> bool {
    APPROXIMATE.iter().any(|function| function.eq_ignore_ascii_case(name))
}

/// Numbers in the sums and products that an operand of a division consists of. One of the `keys` is cast as a whole.
fn make_operand_double(operand: &mut Expr, keys: &[Expr]) {
    if keys.contains(operand) {
        let mut marked = operand.clone();
        make_operand_double(&mut marked, &[]);
        if marked != *operand {
            *operand = as_double(operand.clone());
        }
        return;
    }
    match operand {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => make_operand_double(inner, keys),
        Expr::BinaryOp { left, op: BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply, right } => {
            make_operand_double(left, keys);
            make_operand_double(right, keys);
        }
        Expr::Function(_) => divided_operands(operand, true).into_iter().for_each(|e| make_operand_double(e, keys)),
        _ if number(operand).is_some_and(|digits| !is_integer(digits)) => make_double(operand),
        _ => {}
    }
}

fn number(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => Some(digits),
        _ => None,
    }
}

fn is_integer(number: &str) -> bool {
    number.bytes().all(|b| b.is_ascii_digit() || b == b'_')
}

fn fits_decimal(number: &str) -> bool {
    let digits = number.bytes().filter(u8::is_ascii_digit).count();
    let leading = number.bytes().take_while(|b| *b == b'0').count();
    !number.contains(['e', 'E']) && digits - leading <= MAX_DIGITS
}

fn make_double(expr: &mut Expr) {
    let Expr::Value(value) = expr else { return };
    let Value::Number(digits, _) = &value.value else { return };
    let text = Value::SingleQuotedString(digits.replace('_', ""));
    *expr = as_double(Expr::Value(ValueWithSpan { value: text, span: value.span }));
}

fn as_double(expr: Expr) -> Expr {
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(expr),
        data_type: DataType::Double(ExactNumberInfo::None),
        array: false,
        format: None,
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::sqlparser::{dialect::GenericDialect, parser::Parser};

    use super::*;

    #[test]
    fn numbers_are_double_only_where_decimals_would_not_do() {
        let double = |digits: &str| format!("CAST('{digits}' AS DOUBLE)");
        let (long, fits) = (format!("1.{}", "1".repeat(38)), format!("0.{}", "1".repeat(38)));
        for (sql, expected) in [
            ("0.1 + 0.2 = 0.3".to_owned(), "0.1 + 0.2 = 0.3".to_owned()),
            ("x * 1.5 - 2".to_owned(), "x * 1.5 - 2".to_owned()),
            ("1e300 + 1.5E-3".to_owned(), format!("{} + {}", double("1e300"), double("1.5E-3"))),
            ("1 / 3.0".to_owned(), format!("1 / {}", double("3.0"))),
            ("100.00 * a / -(b + 1.5)".to_owned(), format!("{} * a / -(b + {})", double("100.00"), double("1.5"))),
            ("round(a, 2) / 3".to_owned(), "round(a, 2) / 3".to_owned()),
            ("round(a * 1.5, 2) / 3".to_owned(), "round(a * 1.5, 2) / 3".to_owned()),
            ("power(2.5, 2) + 2.5".to_owned(), format!("power({}, 2) + 2.5", double("2.5"))),
            (format!("{long} + {fits}"), format!("{} + {fits}", double(&long))),
            ("123456789012345678901234567890".to_owned(), "123456789012345678901234567890".to_owned()),
        ] {
            let mut expr = Parser::new(&GenericDialect {}).try_with_sql(&sql).unwrap().parse_expr().unwrap();
            mark_doubles(&mut expr);
            assert_eq!(expr.to_string(), expected);
        }
    }

    #[test]
    fn a_group_key_reads_alike_wherever_it_is_repeated() {
        let sql = "SELECT (k * 1.5) / 2.0, sqrt(k * 1.5 + 0.5), (k + 1) / 2 FROM t GROUP BY ROLLUP ((k * 1.5), k + 1)";
        let mut query = Parser::new(&GenericDialect {}).try_with_sql(sql).unwrap().parse_query().unwrap();
        mark_doubles(&mut query);
        assert_eq!(
            query.to_string(),
            "SELECT (CAST(k * 1.5 AS DOUBLE)) / CAST('2.0' AS DOUBLE), sqrt(k * 1.5 + CAST('0.5' AS DOUBLE)), \
             (k + 1) / 2 FROM t GROUP BY ROLLUP (k * 1.5, k + 1)"
        );
    }
}
