//! Released items that the product no longer uses.
use datafusion::logical_expr::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value, ValueWithSpan,
};

use crate::values::limits::chain_sql::{Link, NAME};

/// The operands of a chain that are, or are in a sum or product that is, an operand of a division. `divided`: the whole
/// chain is one. Empty for other expressions.
pub fn divided_operands(expr: &mut Expr, mut divided: bool) -> Vec<&mut Expr> {
    let Expr::Function(function) = expr else { return Vec::new() };
    let is_chain = function.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| name.value == NAME);
    let (true, FunctionArguments::List(list)) = (is_chain, &mut function.args) else { return Vec::new() };
    let mut arguments = list.args.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    let Some(Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(letters), .. })) = arguments.next() else {
        return Vec::new();
    };
    let mut links = Link::decode(letters).unwrap_or_default();
    let mut found = Vec::new();
    for operand in arguments.rev() {
        divided = match links.pop() {
            Some(Link::Divide) => true,
            Some(Link::Add | Link::Subtract | Link::Multiply) | None => divided,
            Some(_) => false,
        };
        if divided {
            found.push(operand);
        }
    }
    found
}
