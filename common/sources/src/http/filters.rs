//! Which requests the filters of a scan choose. The filters are applied to the rows again.
use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, Result},
    source::remote::http::Request,
};
use datafusion::logical_expr::{
    BinaryExpr, Expr, Operator,
    utils::{split_binary, split_conjunction},
};

use super::rows::REQUEST_COLUMNS;

/// Most pairs of alternatives that one AND may combine.
const MAX_PAIRS: usize = 1_000_000;

/// One alternative of the filters in disjunctive normal form, by request column.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Choice<'a> {
    values: [Option<&'a str>; 3],
    /// The column is in a condition that gives it no value.
    tested: [bool; 3],
}

type Choices<'a> = BTreeSet<Choice<'a>>;

impl Choice<'_> {
    /// `None` if they contradict each other.
    fn and(mut self, other: &Self) -> Option<Self> {
        for (ours, theirs) in self.values.iter_mut().zip(other.values) {
            if ours.zip(theirs).is_some_and(|(ours, theirs)| ours != theirs) {
                return None;
            }
            *ours = ours.or(theirs);
        }
        Some(Self { tested: [0, 1, 2].map(|column| self.tested[column] || other.tested[column]), ..self })
    }
}

pub(super) fn uses_request_column(filter: &Expr) -> bool {
    tested_columns(filter).contains(&true)
}

/// Each once. A column without a filter is empty.
///
/// # Errors
/// `Invalid` if a column is filtered in a way that names no values, which would otherwise quietly find no rows.
pub(super) fn requests(filters: &[Expr]) -> Result<Vec<Request>> {
    let mut requests = BTreeSet::new();
    for Choice { values, tested } in all_of(filters.iter().collect())? {
        if let Some(column) = (0..3).find(|column| tested[*column] && values[*column].is_none()) {
            let name = REQUEST_COLUMNS[column];
            return Err(Error::invalid(format!("{name} chooses requests: compare it with constants, by = or IN")));
        }
        let [path, query, body] = values.map(|value| value.unwrap_or_default().to_owned());
        requests.insert(Request { path, query, body });
    }
    Ok(requests.into_iter().collect())
}

fn all_of(conditions: Vec<&Expr>) -> Result<Choices<'_>> {
    let mut all = Choices::from([Choice::default()]);
    for condition in conditions {
        let next = choices(condition)?;
        if all.len().saturating_mul(next.len()) > MAX_PAIRS {
            return Err(Error::invalid("the filters choose more requests than `max_requests_per_scan`"));
        }
        all = all.iter().flat_map(|choice| next.iter().filter_map(move |other| choice.and(other))).collect();
    }
    Ok(all)
}

fn choices(condition: &Expr) -> Result<Choices<'_>> {
    let named = match condition {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => return all_of(split_conjunction(condition)),
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
            let mut any = Choices::new();
            for alternative in split_binary(condition, Operator::Or) {
                any.extend(choices(alternative)?);
            }
            return Ok(any);
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
            one_of(left, std::slice::from_ref(right.as_ref()))
                .or_else(|| one_of(right, std::slice::from_ref(left.as_ref())))
        }
        Expr::InList(list) if !list.negated => one_of(&list.expr, &list.list),
        // What the optimizer leaves of a comparison with NULL.
        Expr::Literal(value, _) if value.is_null() => Some(Choices::new()),
        _ => None,
    };
    Ok(named.unwrap_or_else(|| Choices::from([Choice { tested: tested_columns(condition), ..Choice::default() }])))
}

/// `None` unless a request column is compared with strings.
fn one_of<'a>(column: &Expr, constants: &'a [Expr]) -> Option<Choices<'a>> {
    let name = column.try_as_col()?.name.as_str();
    let index = REQUEST_COLUMNS.iter().position(|known| *known == name)?;
    let mut choices = Choices::new();
    for constant in constants {
        let Expr::Literal(value, _) = constant else { return None };
        if !value.is_null() {
            let mut choice = Choice::default();
            choice.values[index] = Some(value.try_as_str()??);
            choices.insert(choice);
        }
    }
    Some(choices)
}

fn tested_columns(condition: &Expr) -> [bool; 3] {
    let columns = condition.column_refs();
    REQUEST_COLUMNS.map(|name| columns.iter().any(|column| column.name == name))
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::{col, lit};

    use super::*;

    fn chosen(filters: &[Expr]) -> Result<Vec<String>> {
        Ok(requests(filters)?.iter().map(|request| format!("{}?{}", request.path, request.query)).collect())
    }

    #[test]
    fn equality_and_lists_choose_requests() {
        let (path, query) = (|| col("request_path"), || col("request_query"));
        let both = || path().in_list(vec![lit("/a"), lit("/b"), lit("/a")], false);
        let pair = |p: &str, q: &str| path().eq(lit(p)).and(lit(q).eq(query()));
        let cases: [(Vec<Expr>, &[&str]); 6] = [
            (vec![], &["?"]),
            (vec![both(), query().eq(lit("1")).or(query().eq(lit("2")))], &["/a?1", "/a?2", "/b?1", "/b?2"]),
            (vec![pair("/a", "1").or(pair("/b", "2"))], &["/a?1", "/b?2"]),
            (vec![both(), path().eq(lit("/b")), col("content").eq(lit("x"))], &["/b?"]),
            (vec![both(), path().eq(lit("/c"))], &[]),
            (vec![both(), path().like(lit("/%"))], &["/a?", "/b?"]),
        ];
        for (filters, expected) in cases {
            assert_eq!(chosen(&filters).unwrap(), expected, "{filters:?}");
        }
        for filter in [path().like(lit("/%")), path().in_list(vec![lit("/a")], true), both().or(query().gt(lit("1")))] {
            assert!(chosen(&[filter]).unwrap_err().message.contains("by = or IN"));
        }
    }
}
