//! Turns filters on a table's key into `Query` requests. The engine evaluates the filters again.
use std::collections::BTreeSet;

use arrow::datatypes::{Decimal128Type, DecimalType};
use base64::{Engine, prelude::BASE64_STANDARD};
use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator},
};
use serde_json::{Value, json};

/// With more partition keys, the table is scanned.
const MAX_QUERIES: usize = 1000;
/// DynamoDB refuses a longer or an empty sort key even in a condition.
const MAX_KEY_BYTES: usize = 1024;

#[derive(Debug)]
pub(super) struct Key {
    pub name: String,
    /// `S`, `N` or `B`.
    pub tag: String,
}

/// `key` has the partition key and perhaps a sort key.
pub(super) fn is_usable(key: &[Key], filter: &Expr) -> bool {
    key.first().is_some_and(|partition| partition.values(filter).is_some())
        || key.get(1).is_some_and(|sort| sort.comparison(filter).is_some())
}

/// The parameters of one request for each partition key that the filters allow; `None` if they allow any.
pub(super) fn queries(key: &[Key], filters: &[Expr]) -> Option<Vec<Value>> {
    let partition = key.first()?;
    let values = filters.iter().filter_map(|filter| partition.values(filter)).min_by_key(BTreeSet::len)?;
    let mut shared =
        json!({ "KeyConditionExpression": "#p = :p", "ExpressionAttributeNames": { "#p": partition.name } });
    if let Some(sort) = key.get(1)
        && let Some((condition, bounds)) = sort.range(filters)
    {
        shared["KeyConditionExpression"] = format!("#p = :p AND #s {condition}").into();
        shared["ExpressionAttributeNames"]["#s"] = sort.name.clone().into();
        for (name, bound) in [":a", ":b"].into_iter().zip(bounds) {
            shared["ExpressionAttributeValues"][name][&sort.tag] = sort.literal(bound)?.into();
        }
    }
    let query = |value: String| {
        let mut query = shared.clone();
        query["ExpressionAttributeValues"][":p"][&partition.tag] = value.into();
        query
    };
    Some(values.into_iter().map(query).collect())
}

impl Key {
    /// The only values that pass the filter.
    fn values(&self, filter: &Expr) -> Option<BTreeSet<String>> {
        let values: BTreeSet<String> = match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                &self.values(left)? | &self.values(right)?
            }
            Expr::InList(list) if !list.negated && self.is(&list.expr) => {
                list.list.iter().map(|item| self.literal(item.as_literal()?)).collect::<Option<_>>()?
            }
            _ => [self.literal(self.comparison(filter).filter(|(op, _)| *op == Operator::Eq)?.1)?].into(),
        };
        (values.len() <= MAX_QUERIES).then_some(values)
    }

    /// A request can have only one condition on the sort key.
    fn range<'a>(&self, filters: &'a [Expr]) -> Option<(&'static str, Vec<&'a ScalarValue>)> {
        let bound = |ops: [Operator; 3]| {
            let mut comparisons = filters.iter().filter_map(|filter| self.comparison(filter));
            comparisons.find(|(op, _)| ops.contains(op)).map(|(_, value)| value)
        };
        let lower = bound([Operator::Eq, Operator::Gt, Operator::GtEq]);
        match (lower, bound([Operator::Eq, Operator::Lt, Operator::LtEq])) {
            (Some(lower), Some(upper)) if lower <= upper => Some(("BETWEEN :a AND :b", vec![lower, upper])),
            (Some(lower), _) => Some((">= :a", vec![lower])),
            (None, upper) => Some(("<= :a", vec![upper?])),
        }
    }

    fn comparison<'a>(&self, filter: &'a Expr) -> Option<(Operator, &'a ScalarValue)> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
        let value = right.as_literal().filter(|value| self.is(left) && self.literal(value).is_some())?;
        matches!(op, Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
            .then_some((*op, value))
    }

    fn is(&self, expr: &Expr) -> bool {
        matches!(expr, Expr::Column(column) if column.name == self.name)
    }

    /// `None` unless DynamoDB compares it as Ancho does. Equal values give equal strings.
    fn literal(&self, value: &ScalarValue) -> Option<String> {
        let text = match (self.tag.as_str(), value) {
            _ if value.is_null() => return None,
            ("S", _) => value.try_as_str()??.to_owned(),
            ("N", ScalarValue::Decimal128(Some(units), _, scale)) if *scale >= 0 => {
                let text = Decimal128Type::format_decimal(*units, u8::MAX, *scale);
                if *scale == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
            }
            ("N", _) if value.data_type().is_integer() => value.to_string(),
            ("B", ScalarValue::Binary(Some(bytes)) | ScalarValue::BinaryView(Some(bytes))) => {
                BASE64_STANDARD.encode(bytes)
            }
            _ => return None,
        };
        (1..=MAX_KEY_BYTES).contains(&text.len()).then_some(text)
    }
}
