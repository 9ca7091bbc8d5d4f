//! The usual checks and generated columns in PostgreSQL's words: with its parentheses, and the casts that it adds.
//!
//! Every function gives `None` for what it does not know, and then the whole expression is shown as it was written.
use ancho_core::{
    dialect::{SqlDialect, folded},
    postgres::{Base, PgType},
};
use ancho_sql::parse::parse_query;
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator as Op, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, SetExpr,
    UnaryOperator, Value,
};

use super::model::{Catalog, Relation, quote_ident};

/// A longer one may be too deep for a thread's own stack.
const MAX_BYTES: usize = 1000;
const TEXT: Type = Type::BuiltIn(Base::Text);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    /// A string that takes the type of what it meets.
    Unknown,
    BuiltIn(Base),
    Enum(u32),
    /// Only its being NULL can be asked.
    Array,
}

/// The outermost operation, which decides on parentheses. The first three are ordered by precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Or,
    And,
    Not,
    /// A comparison or another operator.
    Operator,
    /// `= ANY` or `<> ALL`.
    Quantified,
    Sum,
    Product,
    Atom,
}

#[derive(Debug, Clone)]
struct Part {
    /// Without parentheses around it.
    text: String,
    own: Type,
    form: Form,
}

fn atom(text: String, own: Type) -> Part {
    Part { text, own, form: Form::Atom }
}

fn condition(text: String, form: Form) -> Part {
    Part { text, own: Type::BuiltIn(Base::Bool), form }
}

impl Part {
    fn wrapped(&self, unless: bool) -> String {
        if unless || self.form == Form::Atom { self.text.clone() } else { format!("({})", self.text) }
    }
}

impl Catalog {
    /// An expression over a row of `table`. Unless it `is_pretty`, each operation has parentheses.
    pub fn deparsed(&self, table: &Relation, sql: &str, is_pretty: bool) -> Option<String> {
        if sql.len() > MAX_BYTES {
            return None;
        }
        let query = SqlDialect::PostgreSql.parse(|| parse_query(&format!("SELECT 1 WHERE {sql}"))).ok()?;
        let SetExpr::Select(select) = query.body.as_ref() else { return None };
        let whole = Deparser { catalog: self, table, is_pretty }.part(select.selection.as_ref()?)?;
        (whole.own != Type::Unknown).then(|| whole.wrapped(is_pretty))
    }
}

struct Deparser<'a> {
    catalog: &'a Catalog,
    table: &'a Relation,
    is_pretty: bool,
}

impl Deparser<'_> {
    fn part(&self, expr: &Expr) -> Option<Part> {
        match expr {
            Expr::Nested(inner) => self.part(inner),
            Expr::Identifier(name) => self.column(&folded(name)),
            Expr::Value(value) => literal(&value.value, false),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
                if let Expr::Value(value) = &**expr {
                    literal(&value.value, true)
                } else {
                    None
                }
            }
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
                Some(condition(format!("NOT {}", self.below(&self.part(expr)?, Form::Not)), Form::Not))
            }
            Expr::IsNull(inner) => self.null_test(inner, "IS NULL"),
            Expr::IsNotNull(inner) => self.null_test(inner, "IS NOT NULL"),
            Expr::BinaryOp { left, op: op @ (Op::And | Op::Or), right } => {
                let mut first = &**left;
                while let Expr::Nested(inner) = first {
                    first = inner;
                }
                let continues = matches!(first, Expr::BinaryOp { op: own, .. } if own == op);
                let form = if *op == Op::And { Form::And } else { Form::Or };
                Some(self.connected(&self.part(left)?, form, &self.part(right)?, continues))
            }
            Expr::BinaryOp { left, op, right } => self.binary(self.part(left)?, op, self.part(right)?),
            Expr::Between { expr, negated, low, high } => {
                let (ops, form) =
                    if *negated { ([Op::Lt, Op::Gt], Form::Or) } else { ([Op::GtEq, Op::LtEq], Form::And) };
                let value = self.part(expr)?;
                let low = self.binary(value.clone(), &ops[0], self.part(low)?)?;
                Some(self.connected(&low, form, &self.binary(value, &ops[1], self.part(high)?)?, false))
            }
            Expr::InList { expr, list, negated } => self.listed(self.part(expr)?, list, *negated),
            Expr::Like { negated, any: false, expr, pattern, escape_char: None } => {
                let op = if *negated { Op::PGNotLikeMatch } else { Op::PGLikeMatch };
                self.binary(self.part(expr)?, &op, self.part(pattern)?)
            }
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, .. } => {
                self.cast(self.part(expr)?, self.named(data_type)?)
            }
            Expr::Function(call) => self.call(call),
            _ => None,
        }
    }

    fn column(&self, name: &str) -> Option<Part> {
        let column = self.table.columns.iter().find(|column| column.name == name)?;
        let own = match column.enum_type {
            _ if column.pg_type.array => Type::Array,
            Some(id) => Type::Enum(id),
            None => Type::BuiltIn(column.pg_type.base),
        };
        Some(atom(quote_ident(name), own))
    }

    /// A type without a length or precision, which `char` has.
    fn named(&self, written: &DataType) -> Option<Type> {
        let name = written.to_string();
        match PgType::from_name(&name.to_ascii_lowercase()) {
            Some(PgType { base: Base::BpChar | Base::Char, .. }) if !name.eq_ignore_ascii_case("bpchar") => None,
            Some(own) => (!own.array).then_some(Type::BuiltIn(own.base)),
            None => self.catalog.find_enum(&name).filter(|_| !name.ends_with("[]")).map(Type::Enum),
        }
    }

    fn name_of(&self, own: Type) -> Option<String> {
        match own {
            Type::BuiltIn(Base::BpChar) => Some("bpchar".to_owned()),
            Type::BuiltIn(base) => Some(PgType::from(base).sql_name(-1)),
            Type::Enum(id) => self.catalog.enum_name(id),
            Type::Unknown | Type::Array => None,
        }
    }

    fn cast(&self, value: Part, to: Type) -> Option<Part> {
        if value.own == to {
            return Some(value);
        }
        let is_bare = value.own == Type::Unknown || (self.is_pretty && value.form == Form::Atom);
        let text = if is_bare { value.text } else { format!("({})", value.wrapped(self.is_pretty)) };
        Some(atom(format!("{text}::{}", self.name_of(to)?), to))
    }

    /// An operand of `AND`, `OR` or `NOT`.
    fn below(&self, operand: &Part, parent: Form) -> String {
        operand.wrapped(self.is_pretty && operand.form >= parent && operand.form != Form::Quantified)
    }

    fn connected(&self, left: &Part, form: Form, right: &Part, continues: bool) -> Part {
        let left = if continues { left.text.clone() } else { self.below(left, form) };
        condition(format!("{left} {} {}", if form == Form::And { "AND" } else { "OR" }, self.below(right, form)), form)
    }

    fn null_test(&self, value: &Expr, test: &str) -> Option<Part> {
        let value = self.part(value).filter(|value| value.own != Type::Unknown)?;
        Some(condition(format!("{} {test}", value.wrapped(false)), Form::Operator))
    }

    fn binary(&self, left: Part, op: &Op, right: Part) -> Option<Part> {
        let (for_left, for_right) = operand_types(left.own, right.own)?;
        let (left, right) = (self.cast(left, for_left)?, self.cast(right, for_right)?);
        let boolean = Type::BuiltIn(Base::Bool);
        let (form, own) = match op {
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => (Form::Operator, boolean),
            Op::PGLikeMatch | Op::PGNotLikeMatch | Op::PGRegexMatch | Op::PGRegexIMatch if for_left == TEXT => {
                (Form::Operator, boolean)
            }
            Op::StringConcat if for_left == TEXT => (Form::Operator, TEXT),
            Op::Plus | Op::Minus => (Form::Sum, wider(for_left, for_right)?),
            Op::Multiply | Op::Divide | Op::Modulo => (Form::Product, wider(for_left, for_right)?),
            _ => return None,
        };
        let is_minimal = self.is_pretty && form >= Form::Sum;
        let (left, right) =
            (left.wrapped(is_minimal && left.form >= form), right.wrapped(is_minimal && right.form > form));
        Some(Part { text: format!("{left} {op} {right}"), own, form })
    }

    /// `IN` with constants.
    fn listed(&self, value: Part, list: &[Expr], is_negated: bool) -> Option<Part> {
        let op = if is_negated { Op::NotEq } else { Op::Eq };
        if let [only] = list {
            return self.binary(value, &op, self.part(only)?);
        }
        let mut items = Vec::new();
        for item in list.iter().map(|item| matches!(item, Expr::Value(_)).then(|| self.part(item)).flatten()) {
            let item = item?;
            items.push(match item.own {
                Type::Unknown if rank(value.own).is_none() => self.cast(item, value.own)?.text,
                Type::BuiltIn(Base::Int4) if matches!(rank(value.own), Some(0 | 1)) => item.text,
                _ => return None,
            });
        }
        let mut array = atom(format!("ARRAY[{}]", items.join(", ")), Type::Array);
        let value = if value.own == Type::BuiltIn(Base::VarChar) {
            array.text =
                if self.is_pretty { format!("{}::text[]", array.text) } else { format!("({})::text[]", array.text) };
            self.cast(value, TEXT)?
        } else {
            value
        };
        let quantifier = if is_negated { "ALL" } else { "ANY" };
        Some(condition(format!("{} {op} {quantifier} ({})", value.wrapped(false), array.text), Form::Quantified))
    }

    fn call(&self, call: &Function) -> Option<Part> {
        let FunctionArguments::List(list) = &call.args else { return None };
        let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_slice() else { return None };
        let (name, argument) = (call.name.to_string().to_ascii_lowercase(), self.part(argument)?);
        let is_string = matches!(argument.own, Type::BuiltIn(Base::Text | Base::VarChar));
        let (argument, own) = match name.as_str() {
            "length" | "char_length" if is_string => (self.cast(argument, TEXT)?, Type::BuiltIn(Base::Int4)),
            "lower" | "upper" | "btrim" if is_string => (self.cast(argument, TEXT)?, TEXT),
            "abs" if rank(argument.own).is_some() => (argument.clone(), argument.own),
            _ => return None,
        };
        Some(atom(format!("{name}({})", argument.wrapped(self.is_pretty)), own))
    }
}

fn literal(value: &Value, is_negative: bool) -> Option<Part> {
    match value {
        Value::Number(digits, false) if digits.chars().all(|own| own.is_ascii_digit() || own == '.') => {
            let text = if is_negative { format!("-{digits}") } else { digits.clone() };
            let base = match (text.parse::<i32>(), text.parse::<i64>()) {
                (Ok(_), _) => Base::Int4,
                (_, Ok(_)) => Base::Int8,
                _ => Base::Numeric,
            };
            let is_bare = !is_negative && (base == Base::Int4 || text.contains('.'));
            let text = if is_bare { text } else { format!("'{text}'::{}", PgType::from(base).sql_name(-1)) };
            Some(atom(text, Type::BuiltIn(base)))
        }
        _ if is_negative => None,
        Value::SingleQuotedString(text) => Some(atom(format!("'{}'", text.replace('\'', "''")), Type::Unknown)),
        Value::Boolean(truth) => Some(atom(truth.to_string(), Type::BuiltIn(Base::Bool))),
        _ => None,
    }
}

/// Numbers in the order in which they are widened.
const NUMBERS: [Base; 6] = [Base::Int2, Base::Int4, Base::Int8, Base::Numeric, Base::Float4, Base::Float8];

fn rank(own: Type) -> Option<usize> {
    NUMBERS.iter().position(|base| own == Type::BuiltIn(*base))
}

fn wider(left: Type, right: Type) -> Option<Type> {
    Some(Type::BuiltIn(NUMBERS[rank(left)?.max(rank(right)?)]))
}

/// What the operands of an operator are cast to.
fn operand_types(left: Type, right: Type) -> Option<(Type, Type)> {
    if let (Some(one), Some(other)) = (rank(left), rank(right)) {
        // There are operators for any two integers, and for any two floats.
        let to = |own: Type, rank: usize| match one.max(other) {
            0..=2 => own,
            3 => Type::BuiltIn(Base::Numeric),
            _ if rank > 3 => own,
            _ => Type::BuiltIn(Base::Float8),
        };
        return Some((to(left, one), to(right, other)));
    }
    let plain = |own: Type| if own == Type::BuiltIn(Base::VarChar) { TEXT } else { own };
    match (plain(left), plain(right)) {
        (Type::Unknown, Type::Unknown) | (Type::Array, _) | (_, Type::Array) => None,
        (Type::Unknown, own) | (own, Type::Unknown) => Some((own, own)),
        (one, other) => (one == other).then_some((one, one)),
    }
}
