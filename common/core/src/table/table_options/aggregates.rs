//! The `maintained_aggregates` option: `count(*), sum(amount) WHERE paid GROUP BY region; max(amount)`.
use std::{
    fmt::{self, Display, Formatter},
    ops::ControlFlow,
};

use ancho_types::{is_index_type, measure::Measure};
use arrow::datatypes::Schema;
use datafusion::sql::sqlparser::{
    ast::{Expr, Ident, Value},
    keywords::Keyword,
    parser::{Parser, ParserError},
    tokenizer::{Token, TokenWithSpan},
};

use crate::values::{
    dialect::{folded, quoted, tokens, with_dialect},
    sql_text::quoted_identifier,
    walk::{walk_expressions, walk_expressions_mut},
};

/// The option's name.
pub const MAINTAINED_AGGREGATES: &str = "maintained_aggregates";

const MAX_BYTES: usize = 64 << 10;
const MAX_VIEWS: usize = 16;
const MAX_KEYS: usize = 16;
const MAX_CALLS: usize = 64;
/// Of one view. A chain of operators is printed and dropped recursively.
const MAX_TOKENS: usize = 2048;

/// An aggregate function that can be maintained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Function {
    /// `count`, of rows or of values.
    Count,
    /// `sum`.
    Sum,
    /// `avg`.
    Avg,
    /// `min`.
    Min,
    /// `max`.
    Max,
}

impl Function {
    /// Their names, in the order of the variants.
    pub const NAMES: [&'static str; 5] = ["count", "sum", "avg", "min", "max"];

    /// The function of this lowercase name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Count, Self::Sum, Self::Avg, Self::Min, Self::Max].into_iter();
        all.find(|function| Self::NAMES[*function as usize] == name)
    }

    /// The columns of its partial state, over a column or all rows.
    #[must_use]
    pub fn measures(self, column: Option<usize>) -> Vec<Measure> {
        let Some(column) = column else { return vec![Measure::Rows] };
        match self {
            Self::Count => vec![Measure::Count(column)],
            Self::Sum => vec![Measure::Sum(column)],
            Self::Avg => vec![Measure::Count(column), Measure::Sum(column)],
            Self::Min => vec![Measure::Min(column)],
            Self::Max => vec![Measure::Max(column)],
        }
    }
}

/// One aggregate of a view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// Its function.
    pub function: Function,
    /// `None` for `count(*)`.
    pub column: Option<String>,
}

/// One maintained `GROUP BY`. It is displayed in the option's syntax.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AggregateView {
    /// At least one.
    pub calls: Vec<Call>,
    /// One SQL expression, as [`parse_filter`] returns it.
    pub filter: Option<String>,
    /// Empty for a grand total.
    pub group_by: Vec<String>,
}

/// A view with the columns of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundView {
    /// The columns that it groups by.
    pub group_by: Vec<usize>,
    /// Its calls, with their columns.
    pub calls: Vec<(Function, Option<usize>)>,
    /// What they need, each once.
    pub measures: Vec<Measure>,
}

impl AggregateView {
    /// Looks up its columns, except those of the filter.
    ///
    /// # Errors
    /// A column does not exist, or its type is not supported.
    pub fn bind(&self, schema: &Schema) -> Result<BoundView, String> {
        let find = |name: &String| schema.index_of(name).map_err(|_| format!("column {name:?} does not exist"));
        let group_by = self.group_by.iter().map(find).collect::<Result<Vec<usize>, String>>()?;
        let mut keys = group_by.iter().map(|column| schema.field(*column));
        if let Some(key) = keys.find(|key| !is_index_type(key.data_type())) {
            return Err(format!("grouping by column {:?} of type {} is not supported", key.name(), key.data_type()));
        }
        let mut bound = BoundView { group_by, calls: Vec::new(), measures: Vec::new() };
        for call in &self.calls {
            let column = call.column.as_ref().map(find).transpose()?;
            for measure in call.function.measures(column) {
                let data_type = column.map(|column| schema.field(column).data_type());
                if let Some(data_type) = data_type.filter(|data_type| !measure.accepts(data_type)) {
                    let others = if matches!(measure, Measure::Sum(_)) { "floats" } else { "dates, timestamps" };
                    return Err(format!(
                        "{call} is not supported for type {data_type}, only for integers, {others} and decimals of up \
                         to 38 digits"
                    ));
                }
                if !bound.measures.contains(&measure) {
                    bound.measures.push(measure);
                }
            }
            bound.calls.push((call.function, column));
        }
        Ok(bound)
    }

    /// Whether it names a column, also in its filter.
    #[must_use]
    pub fn uses(&self, column: &str) -> bool {
        let mut found = false;
        self.clone().each_column(|name| found |= name.as_str() == column);
        found
    }

    /// Gives a column another name.
    pub fn rename(&mut self, from: &str, to: &str) {
        self.each_column(|name| {
            if name.as_str() == from {
                to.clone_into(name);
            }
        });
    }

    fn each_column(&mut self, mut each: impl FnMut(&mut String)) {
        self.group_by.iter_mut().for_each(&mut each);
        self.calls.iter_mut().filter_map(|call| call.column.as_mut()).for_each(&mut each);
        let Some(mut filter) = self.filter.as_deref().and_then(|sql| filter_of(sql).ok()) else { return };
        let _: ControlFlow<()> = walk_expressions_mut(&mut filter, |part| {
            let column: Option<&mut Ident> = match part {
                Expr::Identifier(name) => Some(name),
                Expr::CompoundIdentifier(names) => names.first_mut(),
                _ => None,
            };
            if let Some(column) = column {
                let mut name = folded(column);
                each(&mut name);
                if name != folded(column) {
                    *column = quoted(&name);
                }
            }
            ControlFlow::Continue(())
        });
        self.filter = Some(to_sql(filter));
    }
}

fn identifier(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if is_plain { name.to_owned() } else { quoted_identifier(name) }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let column = self.column.as_deref().map_or_else(|| "*".to_owned(), identifier);
        write!(f, "{}({column})", Function::NAMES[self.function as usize])
    }
}

impl Display for AggregateView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.calls.iter().map(Call::to_string).collect::<Vec<_>>().join(", "))?;
        if let Some(filter) = &self.filter {
            write!(f, " WHERE {filter}")?;
        }
        if !self.group_by.is_empty() {
            write!(
                f,
                " GROUP BY {}",
                self.group_by.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ")
            )?;
        }
        Ok(())
    }
}

/// Views as the option has them.
#[must_use]
pub fn view_list(views: &[AggregateView]) -> String {
    views.iter().map(AggregateView::to_string).collect::<Vec<_>>().join("; ")
}

/// Reads the option.
///
/// # Errors
/// Says what is wrong, and what to write.
pub fn parse_views(text: &str) -> Result<Vec<AggregateView>, String> {
    let example = "count(*), sum(amount) WHERE amount > 0 GROUP BY region";
    let views = parse_each(text, view).map_err(|problem| format!("{problem}; write for example `{example}`"))?;
    if views.is_empty() || views.len() > MAX_VIEWS {
        return Err(format!("declare 1 to {MAX_VIEWS} views, separated by `;`, such as `{example}`"));
    }
    for view in &views {
        if view.calls.len() > MAX_CALLS || view.group_by.len() > MAX_KEYS {
            return Err(format!("a view has at most {MAX_CALLS} aggregates and {MAX_KEYS} grouping columns"));
        }
        if let Some((_, name)) = view.group_by.iter().enumerate().find(|(at, name)| view.group_by[..*at].contains(name))
        {
            return Err(format!("a view groups by column {name:?} twice"));
        }
    }
    Ok(views)
}

/// A filter as a view has it: without comments, so that other text can follow it.
///
/// # Errors
/// It is not one expression over the columns of a row.
pub fn parse_filter(sql: &str) -> Result<String, String> {
    filter_of(sql).map(to_sql)
}

fn filter_of(sql: &str) -> Result<Expr, String> {
    let filters = <[Expr; 1]>::try_from(parse_each(sql, filter)?);
    filters.map(|[filter]| filter).map_err(|_| "write one expression".to_owned())
}

/// Parses each part between semicolons.
fn parse_each<T>(text: &str, parse: fn(&mut Parser<'_>) -> Result<T, ParserError>) -> Result<Vec<T>, String> {
    if text.len() > MAX_BYTES {
        return Err(format!("the text has {} bytes, and the limit is {MAX_BYTES}", text.len()));
    }
    let parsed = with_dialect(text.len(), |dialect| {
        let mut all = tokens(dialect, text)?;
        all.retain(|token| !matches!(token.token, Token::Whitespace(_)));
        let parse_part = |part: &[TokenWithSpan]| -> Result<T, ParserError> {
            if part.len() > MAX_TOKENS {
                return Err(wrong(format!("a view has more than {MAX_TOKENS} words and symbols")));
            }
            let mut parser = Parser::new(dialect).with_tokens_with_locations(part.to_vec());
            let parsed = parse(&mut parser)?;
            match parser.peek_token().token {
                Token::EOF => Ok(parsed),
                other => Err(wrong(format!("`{other}` is not expected here"))),
            }
        };
        let parts = all.split(|token| token.token == Token::SemiColon).filter(|part| !part.is_empty());
        Ok(parts.map(parse_part).collect::<Result<Vec<T>, ParserError>>())
    });
    parsed.map_err(|error| error.message)?.map_err(|error| match error {
        ParserError::ParserError(problem) => problem,
        other => other.to_string(),
    })
}

fn wrong(problem: String) -> ParserError {
    ParserError::ParserError(problem)
}

fn view(parser: &mut Parser<'_>) -> Result<AggregateView, ParserError> {
    let calls = list(parser, call)?;
    let condition = if parser.parse_keyword(Keyword::WHERE) { Some(to_sql(filter(parser)?)) } else { None };
    let is_grouped = parser.parse_keywords(&[Keyword::GROUP, Keyword::BY]);
    let group_by = if is_grouped { list(parser, name)? } else { Vec::new() };
    Ok(AggregateView { calls, filter: condition, group_by })
}

/// The parser's own lists end before a name that is a keyword.
fn list<T>(
    parser: &mut Parser<'_>,
    item: fn(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<Vec<T>, ParserError> {
    let mut items = vec![item(parser)?];
    while parser.consume_token(&Token::Comma) {
        items.push(item(parser)?);
    }
    Ok(items)
}

fn name(parser: &mut Parser<'_>) -> Result<String, ParserError> {
    Ok(folded(&parser.parse_identifier()?))
}

fn call(parser: &mut Parser<'_>) -> Result<Call, ParserError> {
    let word = name(parser)?;
    let unknown = || wrong(format!("`{word}` cannot be maintained, only {}", Function::NAMES.join(", ")));
    let function = Function::named(&word).ok_or_else(unknown)?;
    parser.expect_token(&Token::LParen)?;
    let counts_rows = function == Function::Count && parser.consume_token(&Token::Mul);
    let column = if counts_rows { None } else { Some(name(parser)?) };
    if !parser.consume_token(&Token::RParen) {
        return Err(wrong(format!("the argument of `{word}` must be one column")));
    }
    Ok(Call { function, column })
}

fn filter(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let filter = parser.parse_expr()?;
    let found = walk_expressions(&filter, |part| match part {
        Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => ControlFlow::Break("a subquery"),
        Expr::Value(literal) if matches!(literal.value, Value::Placeholder(_)) => ControlFlow::Break("a parameter"),
        _ => ControlFlow::Continue(()),
    });
    match found {
        ControlFlow::Break(what) => Err(wrong(format!("a filter cannot have {what}"))),
        ControlFlow::Continue(()) => Ok(filter),
    }
}

/// Text that parses as the same expression.
#[must_use]
pub fn to_sql(mut expr: Expr) -> String {
    let _: ControlFlow<()> = walk_expressions_mut(&mut expr, |part| {
        // The printer takes two quotes in a row, and one after a backslash, for escaped already.
        if let Expr::Value(literal) = part
            && let Value::SingleQuotedString(text) = &mut literal.value
        {
            *text = text.replace('\'', "''");
        }
        ControlFlow::Continue(())
    });
    expr.to_string()
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field};

    use super::*;

    #[test]
    fn views_are_printed_as_they_are_read() {
        let text = r#"count(*), avg("A b") WHERE s <> 'it''s; GROUP BY ''''' AND v > 1 GROUP BY g, order; max(v)"#;
        assert_eq!(view_list(&parse_views(text).unwrap()), text);
        assert_eq!(view_list(&parse_views("SUM( V ) group by G;").unwrap()), "sum(v) GROUP BY g");
        assert_eq!(parse_filter("v > 1 -- positive").unwrap(), "v > 1");
    }

    #[test]
    fn mistakes_are_named() {
        let (many, long) = (["count(*)"; 17].join(";"), format!("count(*) WHERE {}", ["v"; 2000].join("+")));
        for (text, told) in [
            ("", "1 to 16 views"),
            (many.as_str(), "1 to 16 views"),
            (long.as_str(), "more than 2048"),
            ("median(v)", "`median` cannot be maintained"),
            ("sum(v * 2)", "must be one column"),
            ("count(DISTINCT v)", "must be one column"),
            ("sum(v) GROUP BY g, g", "twice"),
            ("sum(v) GROUP BY g HAVING true", "`HAVING` is not expected"),
            ("sum(v) WHERE v IN (SELECT 1)", "a subquery"),
        ] {
            let problem = parse_views(text).unwrap_err();
            assert!(problem.contains(told), "{problem}");
        }
        assert!(parse_filter("true; false").is_err() && parse_filter("true GROUP BY g").is_err());
    }

    #[test]
    fn a_renamed_column_is_renamed_everywhere() {
        let mut view = parse_views("sum(v) WHERE V > 0 AND s <> 'v' GROUP BY v").unwrap().remove(0);
        assert!(view.uses("s") && !view.uses("w"));
        view.rename("v", "W");
        assert_eq!(view.to_string(), r#"sum("W") WHERE "W" > 0 AND s <> 'v' GROUP BY "W""#);
    }

    #[test]
    fn columns_must_exist_and_have_a_supported_type() {
        let types = [("i", DataType::Int8), ("f", DataType::Float64), ("d", DataType::Decimal256(50, 0))];
        let schema = Schema::new(types.map(|(name, data_type)| Field::new(name, data_type, true)).to_vec());
        let bind = |text: &str| parse_views(text).unwrap()[0].bind(&schema);
        let measures = bind("avg(f), sum(f), count(d), min(i)").unwrap().measures;
        assert_eq!(measures, [Measure::Count(1), Measure::Sum(1), Measure::Count(2), Measure::Min(0)]);
        for (text, told) in [("min(f)", "not supported"), ("avg(d)", "not supported"), ("sum(i) GROUP BY x", "exist")] {
            assert!(bind(text).unwrap_err().contains(told), "{text}");
        }
    }
}
