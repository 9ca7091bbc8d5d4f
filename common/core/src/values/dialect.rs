//! The generic SQL dialect, with PostgreSQL's `1_000`, `||` and `MATERIALIZED`, and a bound on the parser's backtracking.
//!
//! When `CAST(…)`, `NOT (…)` and the like fail to parse, the parser reads them again as function calls. A mistake or the
//! recursion limit inside of thirty such levels would cost a billion attempts.
mod choice;
mod declared;
mod fractions;
mod jsonb;
mod numeral;

use std::{any::TypeId, cell::Cell, ops::ControlFlow};

use datafusion::{
    error::DataFusionError,
    logical_expr::sqlparser::{
        ast::{
            CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments,
            Ident, ObjectName, Statement,
        },
        dialect::{Dialect, GenericDialect, Precedence},
        keywords::Keyword,
        parser::{Parser, ParserError},
        tokenizer::{Token, TokenWithSpan, Tokenizer, Whitespace},
    },
};

pub use self::{
    choice::SqlDialect,
    declared::{Declared, NUMERIC, NUMERIC_SCALE, QUOTIENT, quotient_scale},
    fractions::round_fraction,
    jsonb::jsonb,
    numeral::Numeral,
};
use crate::{runtime::error::Result, values::limits::too_complex};

/// Operands that the parser may begin to read in any statement, and for each byte of it.
const ATTEMPTS: usize = 20_000;
const ATTEMPTS_PER_BYTE: usize = 4;

const QUERY_STARTS: [Keyword; 5] = [Keyword::SELECT, Keyword::WITH, Keyword::VALUES, Keyword::FROM, Keyword::TABLE];

/// Runs `parse` with the dialect for a text of `length` bytes or tokens.
///
/// # Errors
/// Those of `parse`; the bound was reached.
pub fn with_dialect<T>(length: usize, parse: impl FnOnce(&dyn Dialect) -> Result<T>) -> Result<T> {
    let dialect =
        Bounded { attempts_left: Cell::new(ATTEMPTS + ATTEMPTS_PER_BYTE * length), insert_alias: Cell::new(false) };
    let parsed = parse(&dialect);
    if dialect.attempts_left.get() > 0 {
        return parsed;
    }
    Err(too_complex(
        "the parser reached its limit on backtracking: expressions are nested too deep, or there is a syntax error \
         inside of deeply nested ones",
    ))
}

/// The tokens of a statement, without the `_` in numbers and the hint `[NOT] MATERIALIZED` of a `WITH` query.
///
/// # Errors
/// The text has a malformed token.
pub fn tokens(dialect: &dyn Dialect, sql: &str) -> Result<Vec<TokenWithSpan>> {
    let tokens = Tokenizer::new(dialect, sql).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| DataFusionError::from(ParserError::from(error)))?;
    for at in 0..tokens.len() {
        match &mut tokens[at].token {
            token @ Token::Sharp if SqlDialect::parsing().is_postgresql() => *token = Token::make_keyword("XOR"),
            Token::Number(digits, _) => digits.retain(|digit| digit != '_'),
            Token::Word(word) if word.keyword == Keyword::AS => drop_hint(&mut tokens[at + 1..]),
            _ => {}
        }
        // The parser would read `SELECT top.a` as a limit.
        if let [first, second, ..] = &mut tokens[at..]
            && let (Token::Word(word), Token::Period) = (&mut first.token, &second.token)
            && word.keyword == Keyword::TOP
        {
            word.keyword = Keyword::NoKeyword;
        }
    }
    Ok(tokens)
}

fn is(token: &Token, keywords: &[Keyword]) -> bool {
    matches!(token, Token::Word(word) if keywords.contains(&word.keyword))
}

fn drop_hint(after_as: &mut [TokenWithSpan]) {
    let words = after_as.iter_mut().map(|token| &mut token.token).filter(|t| !matches!(t, Token::Whitespace(_)));
    let mut words: Vec<&mut Token> = words.take(4).collect();
    let length = if words.first().is_some_and(|first| is(first, &[Keyword::NOT])) { 2 } else { 1 };
    // `t AS materialized (a, b)` is an alias.
    if let Some([hint, Token::LParen, first, ..]) = words.get(length - 1..)
        && is(hint, &[Keyword::MATERIALIZED])
        && (is(first, &QUERY_STARTS) || **first == Token::LParen)
    {
        crate::values::ignored::note(if length == 1 { "MATERIALIZED" } else { "NOT MATERIALIZED" });
        words.drain(..length).for_each(|word| *word = Token::Whitespace(Whitespace::Space));
    }
}

/// Whether `INTERVAL (3) DAY` or the like is next. The parser would take the number for a precision.
fn is_at_number_of_units(parser: &Parser) -> bool {
    matches!(after_interval_size(parser), Some(Token::Word(_)))
}

/// The token after `INTERVAL (2)`, if that is next.
fn after_interval_size<'a>(parser: &'a Parser) -> Option<&'a Token> {
    let token = |ahead: usize| &parser.peek_nth_token_ref(ahead).token;
    let is_next = is(token(0), &[Keyword::INTERVAL])
        && matches!([1, 2, 3].map(token), [Token::LParen, Token::Number(..), Token::RParen]);
    is_next.then(|| token(4))
}

/// The parser would drop the precision of `INTERVAL(2) '…'`.
fn literal_as_cast(parser: &mut Parser) -> Result<Expr, ParserError> {
    let (data_type, expr) = (parser.parse_data_type()?, Box::new(Expr::Value(parser.parse_value()?)));
    Ok(Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None })
}

/// Whether `(SELECT …) UNION` or the like is next, inside of parentheses. The parser would stop after the first operand.
fn is_at_set_operation(parser: &Parser) -> bool {
    let significant = |at: usize| Some(&parser.token_at(at).token).filter(|t| !matches!(t, Token::Whitespace(_)));
    let ahead = || (parser.index()..).filter_map(significant).take_while(|token| **token != Token::EOF);
    if parser.peek_token_ref().token != Token::LParen
        || (0..parser.index()).rev().find_map(significant) != Some(&Token::LParen)
        || !ahead().find(|token| **token != Token::LParen).is_some_and(|first| is(first, &QUERY_STARTS))
    {
        return false;
    }
    let mut depth = 0;
    let mut after = ahead().skip_while(|token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth > 0
    });
    after.nth(1).is_some_and(|token| is(token, &[Keyword::UNION, Keyword::EXCEPT, Keyword::INTERSECT]))
}

/// A call without clauses.
#[must_use]
pub fn function(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: arguments.into_iter().map(|value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value))).collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// The function that PostgreSQL's `@`, `|/` or `||/` stands for, if one is next.
fn prefix_operator(parser: &Parser) -> Option<&'static str> {
    let name = match parser.peek_token_ref().token {
        Token::AtSign => "abs",
        Token::PGSquareRoot => "sqrt",
        Token::PGCubeRoot => "cbrt",
        _ => return None,
    };
    SqlDialect::parsing().is_postgresql().then_some(name)
}

/// Unlike such an operator, a call can be stored as text and read in either dialect. The roots are those of doubles.
fn as_call(name: &str, mut operand: Expr) -> Expr {
    if name != "abs" {
        let (expr, data_type) = (Box::new(operand), DataType::DoublePrecision);
        operand = Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None };
    }
    function(name, vec![operand])
}

/// The test that PostgreSQL's `ISNULL` or `NOTNULL` stands for, if one is next. The parser would take it for an alias.
fn null_test(parser: &Parser) -> Option<fn(Box<Expr>) -> Expr> {
    match &parser.peek_token_ref().token {
        Token::Word(word) if word.quote_style.is_some() => None,
        Token::Word(word) if word.value.eq_ignore_ascii_case("isnull") => Some(Expr::IsNull),
        Token::Word(word) if word.keyword == Keyword::NOTNULL => Some(Expr::IsNotNull),
        _ => None,
    }
}

/// A copy of the operand of such a test. Copying recurses, so its size is limited.
fn tested(operand: &Expr) -> Result<Box<Expr>, ParserError> {
    const MAX_PARTS: usize = 500;
    let mut parts = 0;
    let count = |_: &Expr| {
        parts += 1;
        if parts > MAX_PARTS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    if crate::values::walk::walk_expressions(operand, count).is_break() {
        let message = format!("the operand of ISNULL or NOTNULL has over {MAX_PARTS} parts; write IS [NOT] NULL");
        return Err(ParserError::ParserError(message));
    }
    Ok(Box::new(operand.clone()))
}

/// Whether the next statement is an `INSERT` that gives its table an alias.
fn has_insert_alias(parser: &Parser) -> bool {
    if !is(&parser.peek_token_ref().token, &[Keyword::INSERT, Keyword::WITH]) {
        return false;
    }
    let tokens = (parser.index()..).map(|at| &parser.token_at(at).token);
    let tokens = tokens.take_while(|token| !matches!(token, Token::EOF | Token::SemiColon));
    let tokens = tokens.filter(|token| !matches!(token, Token::Whitespace(_)));
    // The tokens that follow the parts of the table's name.
    let mut after_parts = tokens.skip_while(|token| !is(token, &[Keyword::INTO])).skip(2).step_by(2);
    after_parts.find(|token| **token != Token::Period).is_some_and(|token| is(token, &[Keyword::AS]))
}

#[derive(Debug)]
struct Bounded {
    attempts_left: Cell<usize>,
    /// The statement has `INSERT INTO t AS`. Without `AS`, the parser would take a keyword for the alias.
    insert_alias: Cell<bool>,
}

macro_rules! as_generic {
    ($($method:ident)*) => {
        $(fn $method(&self) -> bool {
            GenericDialect.$method()
        })*
    };
}

impl Dialect for Bounded {
    fn dialect(&self) -> TypeId {
        GenericDialect.dialect()
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        self.attempts_left.set(self.attempts_left.get().saturating_sub(1));
        if self.attempts_left.get() == 0 {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        if let Some(name) = prefix_operator(parser) {
            parser.advance_token();
            let operand = parser.parse_subexpr(self.prec_value(Precedence::PlusMinus) - 1);
            return Some(operand.map(|operand| as_call(name, operand)));
        }
        if is_at_set_operation(parser) {
            return Some(parser.parse_query().map(Expr::Subquery));
        }
        if SqlDialect::parsing().is_postgresql()
            && matches!(after_interval_size(parser), Some(Token::SingleQuotedString(_)))
        {
            return Some(literal_as_cast(parser));
        }
        if !is_at_number_of_units(parser) {
            return None;
        }
        parser.advance_token();
        Some(parser.parse_interval())
    }

    /// `||` binds less than arithmetic; the generic dialect puts it beside `*`, and the JSON operators below `=`.
    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        use Token::{Arrow, HashArrow, HashLongArrow, LongArrow, StringConcat};
        if SqlDialect::parsing().is_postgresql() {
            let next = &parser.peek_token_ref().token;
            if *next == Token::Caret {
                return Some(Ok(self.prec_value(Precedence::MulDivModOp) + 1));
            }
            if matches!(next, Token::Pipe | Token::Ampersand | Token::ShiftLeft | Token::ShiftRight)
                || is(next, &[Keyword::XOR])
            {
                return Some(Ok(self.prec_value(Precedence::PlusMinus) - 1));
            }
        }
        if let Token::HashMinus | Token::Question | Token::QuestionAnd | Token::QuestionPipe =
            parser.peek_token_ref().token
        {
            return Some(Ok(self.prec_value(Precedence::PlusMinus) - 1));
        }
        matches!(parser.peek_token_ref().token, StringConcat | Arrow | LongArrow | HashArrow | HashLongArrow)
            .then(|| Ok(self.prec_value(Precedence::PlusMinus) - 1))
            .or_else(|| null_test(parser).map(|_| Ok(self.prec_value(Precedence::Is))))
    }

    fn parse_infix(&self, parser: &mut Parser, operand: &Expr, _: u8) -> Option<Result<Expr, ParserError>> {
        let test = null_test(parser)?;
        parser.advance_token();
        Some(tested(operand).map(test))
    }

    fn parse_statement(&self, parser: &mut Parser) -> Option<Result<Statement, ParserError>> {
        self.insert_alias.set(has_insert_alias(parser));
        None
    }

    /// `TOP` is a keyword only after `SELECT`.
    fn is_table_alias(&self, keyword: &Keyword, parser: &mut Parser) -> bool {
        *keyword == Keyword::TOP || GenericDialect.is_table_alias(keyword, parser)
    }

    fn supports_insert_table_alias(&self) -> bool {
        self.insert_alias.get()
    }

    fn supports_alter_column_type_using(&self) -> bool {
        true
    }

    fn supports_numeric_literal_underscores(&self) -> bool {
        true
    }

    fn is_delimited_identifier_start(&self, letter: char) -> bool {
        GenericDialect.is_delimited_identifier_start(letter)
    }

    fn is_identifier_start(&self, letter: char) -> bool {
        GenericDialect.is_identifier_start(letter) && !(letter == '@' && SqlDialect::parsing().is_postgresql())
    }

    fn is_identifier_part(&self, letter: char) -> bool {
        GenericDialect.is_identifier_part(letter)
    }

    // All other methods that `GenericDialect` overrides.
    as_generic! {
        allow_extract_custom allow_extract_single_quotes support_map_literal_syntax supports_array_join_syntax
        supports_array_typedef_with_brackets supports_asc_desc_in_column_definition
        supports_bitwise_shift_operators supports_comma_separated_set_assignments
        supports_comma_separated_trim supports_comment_on supports_comment_optimizer_hint supports_connect_by
        supports_constraint_keyword_without_name supports_create_index_with_clause
        supports_create_view_comment_syntax supports_cte_without_as supports_data_type_signed_suffix
        supports_detach supports_dictionary_syntax supports_empty_projections
        supports_explain_with_utility_options supports_extract_comma_syntax supports_filter_during_aggregation
        supports_from_first_select supports_group_by_expr supports_group_by_with_modifier supports_install
        supports_interpolate supports_interval_options supports_key_column_option
        supports_left_associative_joins_without_parens supports_limit_by supports_limit_comma
        supports_load_extension supports_match_against supports_match_recognize
        supports_multiline_comment_hints supports_named_fn_args_with_assignment_operator
        supports_nested_comments supports_optimize_table supports_parens_around_table_factor
        supports_parenthesized_set_variables supports_partition_by_after_order_by supports_pipe_operator
        supports_prewhere supports_projection_trailing_commas supports_quote_delimited_string
        supports_select_format supports_select_item_multi_column_alias supports_select_wildcard_except
        supports_select_wildcard_exclude supports_select_wildcard_ilike supports_select_wildcard_rename
        supports_select_wildcard_replace supports_set_names supports_settings
        supports_start_transaction_modifier supports_string_escape_constant supports_struct_literal
        supports_try_convert supports_unicode_string_literal supports_update_order_by
        supports_user_host_grantee supports_values_as_table_factor
        supports_window_clause_named_window_reference supports_window_function_null_treatment_arg
        supports_with_fill supports_xml_expressions
    }
}

/// An identifier as the planner resolves it: in lower case unless it is quoted.
#[must_use]
pub fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() }
}

/// The identifier that resolves to exactly this name. Its `Display` does not escape every quote, so SQL text needs
/// [`quoted_identifier`](crate::values::sql_text::quoted_identifier).
#[must_use]
pub fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

#[cfg(test)]
mod tests {
    use datafusion::sql::parser::DFParserBuilder;

    use super::*;

    #[test]
    fn a_mistake_deep_inside_is_refused_at_once() {
        let nested = |innermost: &str| format!("SELECT {}{innermost}{}", "CAST(".repeat(40), " AS INT)".repeat(40));
        let parse = |sql: String| {
            with_dialect(sql.len(), |dialect| {
                Ok(DFParserBuilder::new(sql.as_str()).with_dialect(dialect).build()?.parse_statement().map(drop)?)
            })
        };
        assert_eq!(parse(nested("1 +")).unwrap_err().sqlstate(), "54001");
        parse(nested("1")).unwrap();
    }

    #[test]
    fn top_can_be_the_alias_of_a_table() {
        let sql = "SELECT top.a FROM t LEFT JOIN t top ON top.a = t.a";
        let parsed = with_dialect(sql.len(), |dialect| {
            let mut parser = Parser::new(dialect).with_tokens_with_locations(tokens(dialect, sql)?);
            Ok(parser.parse_statement().map_err(DataFusionError::from)?.to_string())
        });
        assert!(parsed.unwrap().ends_with(" top ON top.a = t.a"));
    }

    #[test]
    fn the_parser_is_the_release_whose_methods_are_listed() {
        let locked = "name = \"sqlparser\"\nversion = \"0.62.";
        assert!(include_str!("../../../../Cargo.lock").contains(locked), "compare the list with GenericDialect");
    }
}
