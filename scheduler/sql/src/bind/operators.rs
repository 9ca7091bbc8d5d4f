//! Operators, patterns, subscripts, and comparisons with the elements of an array.
use std::sync::{Arc, LazyLock};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error},
    limits::chain_sql::Link,
    literals::elements,
    schema::item_of,
};
use ancho_semantics::{dialect::time, functions::json};
use arrow::datatypes::DataType;
use datafusion::{
    common::ScalarValue,
    functions_nested::{
        expr_fn::{array_has, array_position, cardinality},
        planner::{FieldAccessPlanner, NestedFunctionPlanner},
    },
    logical_expr::{
        Expr, ExprSchemable, GetFieldAccess, Like, Operator, binary_expr, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr},
        sqlparser::ast::{self, AccessExpr, BinaryOperator, Subscript, UnaryOperator, Value},
        type_coercion::binary::comparison_coercion,
        when,
    },
};

use super::{
    Binder,
    error::{Result, invalid, unsupported},
    expr::unnested,
    literals::{Numbers, digits_of},
    scope::Scope,
    types::SqlType,
};
use crate::dialect::operators::type_parameter;
use crate::{
    ast::{array_strings, booleans, calls, shorthands, typed_operators},
    dialect::{arrays::list_of, assigned, numbers},
    syntax::{self, function},
};

const LETTERS: &str = "ancho_pg_letters";

/// The rules for operators in both dialects, in order. Each takes an operator over, or prepares its operands.
static RULES: LazyLock<[Arc<dyn ExprPlanner>; 6]> = LazyLock::new(|| {
    [
        typed_operators::expr_planner(),
        array_strings::expr_planner(),
        Arc::new(NestedFunctionPlanner),
        Arc::new(FieldAccessPlanner),
        time::expr_planner(),
        booleans::expr_planner(),
    ]
});

pub(super) fn operator(op: &BinaryOperator) -> Result<Operator> {
    use BinaryOperator as Sql;
    Ok(match op {
        Sql::Eq => Operator::Eq,
        Sql::NotEq => Operator::NotEq,
        Sql::Lt => Operator::Lt,
        Sql::LtEq => Operator::LtEq,
        Sql::Gt => Operator::Gt,
        Sql::GtEq => Operator::GtEq,
        Sql::Spaceship => Operator::IsNotDistinctFrom,
        Sql::And => Operator::And,
        Sql::Or => Operator::Or,
        Sql::Plus => Operator::Plus,
        Sql::Minus => Operator::Minus,
        Sql::Multiply => Operator::Multiply,
        Sql::Divide => Operator::Divide,
        Sql::Modulo => Operator::Modulo,
        Sql::DuckIntegerDivide | Sql::MyIntegerDivide => Operator::IntegerDivide,
        Sql::StringConcat => Operator::StringConcat,
        Sql::BitwiseAnd => Operator::BitwiseAnd,
        Sql::BitwiseOr => Operator::BitwiseOr,
        Sql::Xor | Sql::BitwiseXor | Sql::PGBitwiseXor => Operator::BitwiseXor,
        Sql::PGBitwiseShiftLeft => Operator::BitwiseShiftLeft,
        Sql::PGBitwiseShiftRight => Operator::BitwiseShiftRight,
        Sql::PGRegexMatch => Operator::RegexMatch,
        Sql::PGRegexIMatch => Operator::RegexIMatch,
        Sql::PGRegexNotMatch => Operator::RegexNotMatch,
        Sql::PGRegexNotIMatch => Operator::RegexNotIMatch,
        Sql::PGLikeMatch => Operator::LikeMatch,
        Sql::PGILikeMatch => Operator::ILikeMatch,
        Sql::PGNotLikeMatch => Operator::NotLikeMatch,
        Sql::PGNotILikeMatch => Operator::NotILikeMatch,
        Sql::AtArrow => Operator::AtArrow,
        Sql::ArrowAt => Operator::ArrowAt,
        Sql::AtAt => Operator::AtAt,
        other => return unsupported(format!("the operator {other}")),
    })
}

/// The lower and the upper bound of a dimension, where they are written.
type Bounds<'a> = (Option<&'a ast::Expr>, Option<&'a ast::Expr>);

/// Beside a slice, PostgreSQL reads the subscript `n` as `1:n`.
fn bounds_of(step: &AccessExpr) -> Option<Bounds<'_>> {
    match step {
        AccessExpr::Subscript(Subscript::Index { index }) if shorthands::literal(index).is_none() => {
            Some((None, Some(index)))
        }
        AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) => {
            Some((lower_bound.as_ref(), upper_bound.as_ref()))
        }
        _ => None,
    }
}

impl Binder<'_> {
    pub(super) fn binary(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        if *op == BinaryOperator::Overlaps {
            return self.overlaps(left, right, scope);
        }
        if *op == BinaryOperator::BitwiseXor {
            self.check_caret()?;
        }
        let numbers = if *op == BinaryOperator::Divide { Numbers::Terms } else { Numbers::Exact };
        // A string is read as a value of the other operand's type.
        let has_string = syntax::is_string(left) || syntax::is_string(right);
        let is_typed = has_string && Link::of(op).is_some();
        let mut operand = |written: &ast::Expr| {
            self.with_doubles(numbers, |binder| match is_typed {
                true => binder.output_value(written, scope),
                false if matches!(op, BinaryOperator::And | BinaryOperator::Or) => binder.condition(written, scope),
                false => binder.expr(written, scope),
            })
        };
        let (left, right) = (operand(left)?, operand(right)?);
        self.operation(left, op, right, scope)
    }

    /// `^` is a power in PostgreSQL and DuckDB, and an exclusive or in other systems and in SQL that 0.3.0 stored.
    pub(super) fn check_caret(&self) -> Result<()> {
        match self.dialect.is_former() {
            true => Ok(()),
            false => invalid(Condition::UnknownFunction, "^ is ambiguous; write power(x, y) for a power, or x XOR y"),
        }
    }

    /// An operator over bound operands.
    pub(super) fn operation(
        &mut self,
        mut left: Expr,
        op: &BinaryOperator,
        mut right: Expr,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        // A parameter beside an array is an array, and not an element. Beside a number or a time it is a string.
        if *op == BinaryOperator::StringConcat && self.is_postgresql() {
            let beside = |other: &Expr| match other.get_type(scope.schema).ok()? {
                list @ DataType::List(_) => Some(list),
                own => {
                    (own.is_numeric() || own.is_temporal() || own == DataType::Boolean).then_some(DataType::Utf8View)
                }
            };
            type_parameter(&mut left, || beside(&right));
            type_parameter(&mut right, || beside(&left));
        }
        let mut raw = RawBinaryExpr { op: op.clone(), left, right };
        for rule in RULES.iter() {
            match rule.plan_binary_op(raw, scope.schema)? {
                PlannerResult::Planned(bound) => return self.adapted(bound, scope),
                PlannerResult::Original(operands) => raw = operands,
            }
        }
        self.adapted(binary_expr(raw.left, operator(&raw.op)?, raw.right), scope)
    }

    pub(super) fn unary(&mut self, op: UnaryOperator, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let operand = match (op, digits_of(written), written) {
            (UnaryOperator::Minus, Some(digits), _) => return self.number(digits, true),
            (UnaryOperator::Minus, _, ast::Expr::Interval(_)) => return self.interval(written, true, scope),
            (UnaryOperator::Not, ..) => self.condition(written, scope)?,
            (UnaryOperator::Minus | UnaryOperator::Plus, ..) => self.expr(written, scope)?,
            _ => return unsupported(format!("the operator {op}")),
        };
        let own = operand.get_type(scope.schema)?;
        let is_time = matches!(own, DataType::Interval(_) | DataType::Timestamp(..));
        match op {
            UnaryOperator::Not if comparison_coercion(&own, &DataType::Boolean).is_some() => Ok(not(operand)),
            UnaryOperator::Not => invalid(Condition::TypeMismatch, format!("NOT takes a boolean, not {own}")),
            UnaryOperator::Plus if own.is_numeric() || is_time => Ok(operand),
            UnaryOperator::Minus
                if self.is_postgresql() && matches!(own, DataType::Duration(_)) && is_difference(written) =>
            {
                Ok(numbers::negated(operand, scope.schema))
            }
            UnaryOperator::Minus if own.is_null() || is_time || (own.is_numeric() && !own.is_unsigned_integer()) => {
                Ok(-operand)
            }
            UnaryOperator::Minus => invalid(
                Condition::UnknownFunction,
                format!("the sign - takes a signed number, an interval or a timestamp, not {own}"),
            ),
            _ => {
                Err(Error::invalid(format!("the sign + takes a number, an interval or a timestamp, not {own}")).into())
            }
        }
    }

    pub(super) fn like(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let (ast::Expr::Like { negated, expr, pattern, escape_char, any: false }
        | ast::Expr::ILike { negated, expr, pattern, escape_char, any: false }
        | ast::Expr::SimilarTo { negated, expr, pattern, escape_char }) = written
        else {
            return unsupported("this form of LIKE ANY");
        };
        let is_similar = matches!(written, ast::Expr::SimilarTo { .. });
        let (mut respelled, mut escape) = (None, None);
        let mut value = self.expr(expr, scope)?;
        // Bytes are matched as a character each.
        if self.is_postgresql()
            && matches!(written, ast::Expr::Like { .. })
            && numbers::type_of(&value, scope.schema).is_binary()
        {
            let mut bytes = ast::Expr::clone(pattern);
            if syntax::is_string(&bytes) {
                bytes = shorthands::cast(bytes, ast::DataType::Bytea);
            }
            value = self.function(LETTERS)?.call(vec![value]);
            respelled = Some(Box::new(function(LETTERS, vec![bytes])));
        }
        match escape_char.as_ref().map(|escape| &escape.value) {
            None => {}
            Some(Value::SingleQuotedString(text)) if !is_similar => {
                self.naming.is_as_written = true;
                calls::with_backslashes(respelled.get_or_insert_with(|| pattern.clone()), text)?;
            }
            // No escape character: the default one stands for itself.
            Some(Value::SingleQuotedString(text)) if text.is_empty() => {
                let arguments = vec![ast::Expr::clone(pattern), syntax::string("\\"), syntax::string("\\\\")];
                respelled = Some(Box::new(function("replace", arguments)));
            }
            Some(Value::SingleQuotedString(text)) if text.len() == 1 => escape = text.chars().next(),
            Some(other) => {
                let error = Error::invalid(format!("ESCAPE takes one character, or '' for none; it is {other}"));
                return Err(if is_similar { error } else { error.with(Condition::BadArgument) }.into());
            }
        }
        let pattern = self.expr(respelled.as_ref().unwrap_or(pattern), scope)?;
        let ignores_case = matches!(written, ast::Expr::ILike { .. });
        let test = Like::new(*negated, Box::new(value), Box::new(pattern), escape, ignores_case);
        self.adapted(if is_similar { Expr::SimilarTo(test) } else { Expr::Like(test) }, scope)
    }

    /// Subscripts and fields.
    pub(super) fn access(&mut self, root: &ast::Expr, mut chain: &[AccessExpr], scope: &Scope<'_>) -> Result<Expr> {
        let mut value = match root {
            ast::Expr::Identifier(first) => {
                let mut parts = vec![folded(first)];
                while let [AccessExpr::Dot(ast::Expr::Identifier(part)), rest @ ..] = chain {
                    parts.push(folded(part));
                    chain = rest;
                }
                self.name(&parts, scope)?
            }
            other => self.expr(other, scope)?,
        };
        while let [step, rest @ ..] = chain {
            let bounds = Vec::from_iter(chain.iter().map_while(bounds_of));
            let is_slice = |own: &AccessExpr| matches!(own, AccessExpr::Subscript(Subscript::Slice { .. }));
            if self.is_postgresql()
                && bounds.len() > 1
                && chain[..bounds.len()].iter().any(is_slice)
                && item_of(&numbers::type_of(&value, scope.schema)).is_some()
            {
                value = self.sliced(value, &bounds, scope)?;
                chain = &chain[bounds.len()..];
                continue;
            }
            chain = rest;
            let mut field_access = self.step_of(step, scope)?;
            if let GetFieldAccess::NamedStructField { name: ScalarValue::Utf8(Some(name)) } = &mut field_access {
                *name = self.field_name(&value, name, scope.schema);
            }
            // The typed rules see a `JSONB` only in a call that returns one.
            let is_jsonb = matches!(field_access, GetFieldAccess::ListIndex { .. })
                && self.is_postgresql()
                && self.type_of(&value, scope).element() == SqlType::Jsonb;
            value = self.part_of(value, field_access, scope)?;
            if is_jsonb {
                value = json::call(json::CANONICAL, vec![value])?;
            }
        }
        self.adapted(value, scope)
    }

    /// A slice of several dimensions.
    fn sliced(&mut self, array: Expr, bounds: &[Bounds<'_>], scope: &Scope<'_>) -> Result<Expr> {
        let mut arguments = vec![array];
        for &(lower, upper) in bounds {
            for (written, default) in [(lower, 1), (upper, i64::MAX)] {
                let bound = written.map_or_else(|| Ok(lit(default)), |written| self.expr(written, scope))?;
                arguments.push(assigned(self.dialect, bound, &DataType::Int64, scope.schema)?);
            }
        }
        Ok(self.function("ancho_pg_slice")?.call(arguments))
    }

    fn step_of(&mut self, step: &AccessExpr, scope: &Scope<'_>) -> Result<GetFieldAccess> {
        let field = |name: &str| GetFieldAccess::NamedStructField { name: name.into() };
        let mut part = |written: &ast::Expr| self.expr(written, scope).map(Box::new);
        Ok(match step {
            AccessExpr::Dot(ast::Expr::Identifier(name)) => field(&folded(name)),
            AccessExpr::Dot(key) | AccessExpr::Subscript(Subscript::Index { index: key }) => {
                match (shorthands::literal(key), step) {
                    (Some(name), _) => field(name),
                    (None, AccessExpr::Dot(_)) => return unsupported(format!("the field {key}")),
                    (None, _) => GetFieldAccess::ListIndex { key: part(key)? },
                }
            }
            AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride }) => {
                let stride = stride.as_ref().map(part).transpose()?.unwrap_or_else(|| Box::new(lit(1_i64)));
                let start = Box::new(self.slice_bound(lower_bound.as_ref(), 1, scope)?);
                let stop = Box::new(self.slice_bound(upper_bound.as_ref(), i32::MAX.into(), scope)?);
                GetFieldAccess::ListRange { start, stop, stride }
            }
        })
    }

    /// In PostgreSQL, a negative bound lies before the array, and does not count from its end.
    fn slice_bound(&mut self, written: Option<&ast::Expr>, default: i64, scope: &Scope<'_>) -> Result<Expr> {
        let Some(written) = written else { return Ok(lit(default)) };
        let bound = self.expr(written, scope)?;
        if !self.is_postgresql() || matches!(written, ast::Expr::Value(_)) {
            return Ok(bound);
        }
        self.template("CASE WHEN _1 < 0 THEN 0 ELSE _1 END", vec![bound], scope)
    }

    pub(super) fn part_of(&self, expr: Expr, field_access: GetFieldAccess, scope: &Scope<'_>) -> Result<Expr> {
        let mut raw = RawFieldAccessExpr { expr, field_access };
        for rule in RULES.iter() {
            match rule.plan_field_access(raw, scope.schema)? {
                PlannerResult::Planned(part) => return Ok(part),
                PlannerResult::Original(operands) => raw = operands,
            }
        }
        unsupported("this subscript")
    }

    /// `left op ANY (right)` or `ALL`.
    pub(super) fn quantified(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
        is_all: bool,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        if let ast::Expr::Subquery(query)
        | ast::Expr::Function(ast::Function { args: ast::FunctionArguments::Subquery(query), .. }) = right
        {
            self.naming.is_as_written |= matches!(right, ast::Expr::Function(_));
            return self.compared_with_rows(left, operator(op)?, query, is_all, scope);
        }
        let is_membership = *op == if is_all { BinaryOperator::NotEq } else { BinaryOperator::Eq };
        let text = array_strings::array_text(right);
        if let Some(text) =
            text.filter(|text| is_membership && self.budget.listed + text.len() <= array_strings::LISTED_BYTES)
        {
            self.budget.listed += text.len();
            return self.among_listed(left, text, is_all, scope);
        }
        let mut value = self.expr(left, scope)?;
        let mut list = match text {
            Some(text) => {
                let mut list = cast(lit(text), list_of(&value.get_type(scope.schema)?));
                self.adapt_times(&mut list, scope.schema);
                list
            }
            None => self.expr(right, scope)?,
        };
        self.check_meeting([&value, &list].map(|own| numbers::type_of(own, scope.schema)), Condition::UnknownFunction)?;
        if is_membership && self.row_fields(&value, scope.schema).is_some() {
            if let DataType::List(item) = list.get_type(scope.schema)?
                && let Some(common) = comparison_coercion(&value.get_type(scope.schema)?, item.data_type())
            {
                (value, list) = (cast(value, common.clone()), cast(list, DataType::new_list(common, true)));
            }
            // The usual search for a NULL element cannot compare structs.
            let test = "CASE WHEN empty(_2) THEN FALSE \
                        ELSE array_has(_2, _1) OR (cardinality(array_compact(_2)) < cardinality(_2) AND NULL) END";
            let is_found = self.template(test, vec![value, list], scope)?;
            return Ok(if is_all { not(is_found) } else { is_found });
        }
        if !is_membership {
            type_parameter(&mut list, || Some(DataType::new_list(value.get_type(scope.schema).ok()?, true)));
        } else if let Some(common) = typed_operators::common_decimal(&value, &list, scope.schema) {
            value = cast(value, common);
        }
        match (is_all, operator(op)?) {
            (false, Operator::Eq) => Ok(array_has(list, value)),
            (true, op) => self.holds_for_all(value, op, list),
            (false, op) => Ok(not(self.holds_for_all(value, op.negate().unwrap_or(op), list)?)),
        }
    }

    /// As `IN`, which can prune a scan.
    fn among_listed(&mut self, left: &ast::Expr, text: &str, is_all: bool, scope: &Scope<'_>) -> Result<Expr> {
        let mut list = Vec::new();
        array_strings::flatten(elements(text)?, &mut list);
        if list.is_empty() {
            // The value stays, since it may have a parameter or an aggregate.
            let is_null = self.expr(left, scope)?.is_null();
            return Ok(if is_all { is_null.or(lit(true)) } else { is_null.and(lit(false)) });
        }
        self.expr(&ast::Expr::InList { expr: Box::new(left.clone()), list, negated: is_all }, scope)
    }

    fn holds_for_all(&mut self, value: Expr, op: Operator, list: Expr) -> Result<Expr> {
        for _ in 0..4 {
            self.copy(&value).and_then(|_| self.copy(&list))?;
        }
        let least = self.function("array_min")?.call(vec![list.clone()]);
        let greatest = self.function("array_max")?.call(vec![list.clone()]);
        let fails = match op {
            Operator::NotEq => array_has(list.clone(), value.clone()),
            Operator::Eq => !least.eq(value.clone()).and(greatest.eq(value.clone())),
            Operator::Gt | Operator::GtEq => !binary_expr(value.clone(), op, greatest),
            Operator::Lt | Operator::LtEq => !binary_expr(value.clone(), op, least),
            other => return Err(Error::invalid(format!("ANY and ALL take a comparison, not {other}")).into()),
        };
        let unknown = || lit(ScalarValue::Boolean(None));
        let has_null = array_position(list.clone(), lit(ScalarValue::Null), lit(1_i64)).is_not_null();
        let mut case = when(list.clone().is_null(), unknown());
        for (condition, result) in [
            (cardinality(list).eq(lit(0_u64)), lit(true)),
            (value.is_null(), unknown()),
            (fails, lit(false)),
            (has_null, unknown()),
        ] {
            case = case.when(condition, result);
        }
        Ok(case.otherwise(lit(true))?)
    }
}

/// Unlike `!`, it leaves its operand as it is, and so its name.
pub(super) fn not(operand: Expr) -> Expr {
    Expr::Not(Box::new(operand))
}

fn is_difference(written: &ast::Expr) -> bool {
    matches!(unnested(written), ast::Expr::BinaryOp { op: BinaryOperator::Minus, .. })
}
