//! The SQL form of a chain of operators: its name and how it writes its operators.
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value, ValueWithSpan,
};

/// The function's name.
pub const NAME: &str = "ancho_chain";

/// An operator that a chain may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Link {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Modulo,
    /// `||`
    Concat,
    /// `&`
    BitAnd,
    /// `|`
    BitOr,
    /// `^`
    BitXor,
}

/// In the order of the enum: each with its letter, its SQL operator and DataFusion's name for it.
static TABLE: [(Link, char, BinaryOperator, &str); 9] = [
    (Link::Add, '+', BinaryOperator::Plus, "+"),
    (Link::Subtract, '-', BinaryOperator::Minus, "-"),
    (Link::Multiply, '*', BinaryOperator::Multiply, "*"),
    (Link::Divide, '/', BinaryOperator::Divide, "/"),
    (Link::Modulo, '%', BinaryOperator::Modulo, "%"),
    (Link::Concat, 'c', BinaryOperator::StringConcat, "||"),
    (Link::BitAnd, '&', BinaryOperator::BitwiseAnd, "&"),
    (Link::BitOr, '|', BinaryOperator::BitwiseOr, "|"),
    (Link::BitXor, '^', BinaryOperator::BitwiseXor, "BIT_XOR"),
];

impl Link {
    /// The link for an operator, if there is one.
    #[must_use]
    pub fn of(operator: &BinaryOperator) -> Option<Self> {
        TABLE.iter().find(|row| row.2 == *operator).map(|row| row.0)
    }

    /// Its letter in the first argument of a call.
    #[must_use]
    pub fn letter(self) -> char {
        TABLE[self as usize].1
    }

    pub fn decode(letters: &str) -> Option<Vec<Self>> {
        letters.chars().map(|letter| TABLE.iter().find(|row| row.1 == letter).map(|row| row.0)).collect()
    }

    pub fn sql(self) -> &'static BinaryOperator {
        &TABLE[self as usize].2
    }

    pub fn name(self) -> &'static str {
        TABLE[self as usize].3
    }
}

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
