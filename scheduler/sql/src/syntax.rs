//! Builds nodes of syntax trees.
use std::{collections::HashSet, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::Result,
    limits::too_complex,
    walk::{Walk, walk_expressions},
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident,
    JoinConstraint, JoinOperator, ObjectName, Select, Statement, Value, Visitor,
};

pub(crate) fn argument(expr: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(expr))
}

pub(crate) fn function(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: arguments.into_iter().map(argument).collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// The name of a call, if it has one part.
pub(crate) fn function_name(call: &Function) -> Option<String> {
    let [name] = call.name.0.as_slice() else { return None };
    name.as_ident().map(folded)
}

/// Copies of the arguments of a call, if all are expressions without names.
pub(crate) fn plain_arguments(call: &Function) -> Option<Vec<Expr>> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let plain = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    };
    list.args.iter().map(plain).collect()
}

pub(crate) fn string(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

/// The operation and its operands in parentheses.
pub(crate) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let nested = |expr: Expr| Box::new(Expr::Nested(Box::new(expr)));
    Expr::Nested(Box::new(Expr::BinaryOp { left: nested(left), op, right: nested(right) }))
}

pub(crate) fn contains(node: &impl Walk, is_wanted: impl Fn(&Expr) -> bool) -> bool {
    walk_expressions(node, |part| if is_wanted(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        .is_break()
}

/// Those of the names that the statement uses for a column.
pub(crate) fn used_as_columns(statement: &Statement, names: HashSet<String>) -> HashSet<String> {
    let mut uses = Uses { unused: names, used: HashSet::new() };
    if !uses.unused.is_empty() {
        let _ = statement.walk(&mut uses);
    }
    uses.used
}

struct Uses {
    unused: HashSet<String>,
    used: HashSet<String>,
}

impl Uses {
    fn add(&mut self, name: Option<&Ident>) {
        self.used.extend(name.and_then(|name| self.unused.take(&folded(name))));
    }
}

impl Visitor for Uses {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
        for join in select.from.iter().flat_map(|from| &from.joins) {
            if let Join(by) | Inner(by) | Left(by) | LeftOuter(by) | Right(by) | RightOuter(by) | FullOuter(by) =
                &join.join_operator
                && let JoinConstraint::Using(keys) = by
            {
                keys.iter().flat_map(|key| &key.0).for_each(|part| self.add(part.as_ident()));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(name) => self.add(Some(name)),
            Expr::CompoundIdentifier(names) => self.add(names.last()),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Refuses to repeat a long expression, which nesting would double at each level.
pub(crate) fn check_copy(expr: &Expr) -> Result<()> {
    const MAX_BYTES: usize = 4096;
    if expr.to_string().len() > MAX_BYTES {
        return Err(too_complex(format!(
            "an argument that is evaluated several times has over {MAX_BYTES} bytes; compute it in a subquery"
        )));
    }
    Ok(())
}
