//! The SQL form of a chain of operators: its name and how it writes its operators.
use datafusion::logical_expr::sqlparser::ast::BinaryOperator;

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
