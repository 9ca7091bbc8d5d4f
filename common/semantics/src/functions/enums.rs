//! Checks the labels of an enum type, and converts between labels and positions.
//!
//! Executors know no types, so each call has the type as its second argument.
use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, ListArray, StringViewArray},
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    common::{Result, ScalarValue},
    error::DataFusionError,
    logical_expr::{Expr, ScalarUDF, expr::ScalarFunction, lit},
};

use super::{
    decoded::Decoded,
    scalar::{Scalar, Takes, bad_argument, list_of_texts, text_at, texts},
};

const CHECKED: &str = "ancho_enum";
const CHECKED_LIST: &str = "ancho_enum_list";
const POSITION: &str = "ancho_enum_position";
const POSITIONS: &str = "ancho_enum_positions";
const LABEL: &str = "ancho_enum_label";
const LABELS: &str = "ancho_enum_labels";
const RANGE: &str = "ancho_enum_range";

/// Most bytes of types that are kept decoded: enough for all labels that a cluster may have.
const CACHED_BYTES: usize = 32 << 20;
/// What a decoded label takes besides its characters.
const LABEL_BYTES: usize = 96;

/// An enum type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Labels {
    pub id: u32,
    /// For errors.
    pub name: String,
    /// In their order.
    pub labels: Vec<String>,
}

impl Labels {
    /// A string, which fails unless it is a label.
    #[must_use]
    pub fn checked(&self, text: Expr) -> Expr {
        self.call(CHECKED, vec![text])
    }

    /// The same for a list of strings.
    #[must_use]
    pub fn checked_list(&self, texts: Expr) -> Expr {
        self.call(CHECKED_LIST, vec![texts])
    }

    /// The position of a label, from 0.
    #[must_use]
    pub fn position(&self, label: Expr) -> Expr {
        self.call(POSITION, vec![label])
    }

    /// The same for a list of labels.
    #[must_use]
    pub fn positions(&self, labels: Expr) -> Expr {
        self.call(POSITIONS, vec![labels])
    }

    /// The label at a position.
    #[must_use]
    pub fn label(&self, position: Expr) -> Expr {
        self.call(LABEL, vec![position])
    }

    /// The same for a list of positions.
    #[must_use]
    pub fn labels_at(&self, positions: Expr) -> Expr {
        self.call(LABELS, vec![positions])
    }

    /// The labels from one to another. NULL stands for the first or the last.
    #[must_use]
    pub fn range(&self, from: Expr, to: Expr) -> Expr {
        self.call(RANGE, vec![from, to])
    }

    /// The error for a string that is no label.
    #[must_use]
    pub fn unknown(&self, text: &str) -> Error {
        Error::invalid(format!("invalid input value for enum {}: {}", self.name, quoted(text))).with(Condition::BadCast)
    }

    fn call(&self, name: &str, mut arguments: Vec<Expr>) -> Expr {
        let json = serde_json::json!([self.name, self.labels]);
        arguments.insert(1, lit(ScalarValue::Utf8View(Some(format!("{} {json}", self.id)))));
        let function = functions().into_iter().find(|function| function.name() == name);
        function.map_or_else(Expr::default, |function| function.call(arguments))
    }
}

/// An enum type with the positions of its labels.
struct Indexed {
    own: Labels,
    positions: HashMap<String, usize>,
}

impl Indexed {
    /// Reads what [`Labels::call`] wrote.
    fn of(argument: &ArrayRef) -> Result<Arc<Self>> {
        static CACHE: LazyLock<Decoded<Indexed>> = LazyLock::new(|| Decoded::new(CACHED_BYTES));
        let text = texts(argument)?.iter().next().flatten().unwrap_or("0 [\"\", []]");
        CACHE.get(text.as_bytes(), || {
            let read = text.split_once(' ').and_then(|(id, json)| {
                let (name, labels) = serde_json::from_str(json).ok()?;
                Some(Labels { id: id.parse().ok()?, name, labels })
            });
            let own = read.ok_or_else(|| bad_argument("the second argument is no enum type".to_owned()))?;
            // The characters are in the cache's key, in the list and in the map.
            let bytes = 3 * text.len() + own.labels.len() * LABEL_BYTES;
            Ok((Self { positions: own.labels.iter().cloned().zip(0..).collect(), own }, bytes))
        })
    }

    fn position(&self, text: &str) -> Result<usize> {
        self.positions.get(text).copied().ok_or_else(|| DataFusionError::from(self.own.unknown(text)))
    }

    fn positions_of(&self, values: &ArrayRef) -> Result<Int64Array> {
        let position = |text: &str| self.position(text).map(|at| at as i64);
        texts(values)?.iter().map(|text| text.map(position).transpose()).collect()
    }

    fn label(&self, position: Option<i64>) -> Option<&str> {
        self.own.labels.get(usize::try_from(position?).ok()?).map(String::as_str)
    }
}

/// Whether it is one of these functions. All rows share their type, however large it is.
pub(super) fn is_call(call: &ScalarFunction) -> bool {
    matches!(call.name(), CHECKED | CHECKED_LIST | POSITION | POSITIONS | LABEL | LABELS | RANGE)
}

/// The ID of the enum type that a call returns, and whether it returns a list of it.
#[must_use]
pub fn returned(call: &ScalarFunction) -> Option<(u32, bool)> {
    let is_list = match call.name() {
        CHECKED | LABEL => false,
        CHECKED_LIST | LABELS | RANGE => true,
        _ => return None,
    };
    let text = call.args.get(1)?.as_literal()?.try_as_str()??;
    Some((text.split_once(' ')?.0.parse().ok()?, is_list))
}

pub(super) fn functions() -> [Arc<ScalarUDF>; 7] {
    let integers = DataType::new_list(DataType::Int64, true);
    [
        Scalar::new(CHECKED, &[Takes::Text, Takes::Text], DataType::Utf8View, checked),
        Scalar::new(CHECKED_LIST, &[Takes::Texts, Takes::Text], list_of_texts(), checked_list),
        Scalar::new(POSITION, &[Takes::Text, Takes::Text], DataType::Int64, position),
        Scalar::new(POSITIONS, &[Takes::Texts, Takes::Text], integers, positions),
        Scalar::new(LABEL, &[Takes::Integer, Takes::Text], DataType::Utf8View, label),
        Scalar::new(LABELS, &[Takes::Any, Takes::Text], list_of_texts(), labels_at),
        Scalar::new(RANGE, &[Takes::Text, Takes::Text, Takes::Text], list_of_texts(), range),
    ]
    .map(Scalar::function)
}

fn checked(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    position(arguments, rows).map(|_| Arc::clone(&arguments[0]))
}

fn checked_list(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    positions(arguments, rows).map(|_| Arc::clone(&arguments[0]))
}

fn position(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    Ok(Arc::new(Indexed::of(&arguments[1])?.positions_of(&arguments[0])?))
}

fn positions(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let labels = Indexed::of(&arguments[1])?;
    // List by list: a slice keeps the elements of other rows.
    let each = arguments[0]
        .as_list::<i32>()
        .iter()
        .map(|list| list.map(|list| Ok(labels.positions_of(&list)?.iter().collect::<Vec<Option<i64>>>())).transpose());
    let lists = each.collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists)))
}

fn label(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let all = Indexed::of(&arguments[1])?;
    let labels: StringViewArray = arguments[0].as_primitive::<Int64Type>().iter().map(|at| all.label(at)).collect();
    Ok(Arc::new(labels))
}

fn labels_at(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let all = Indexed::of(&arguments[1])?;
    let lists = arrow::compute::cast(&arguments[0], &DataType::new_list(DataType::Int64, true))?;
    super::scalar::list_column(rows, &mut |row, push| {
        if lists.is_null(row) {
            return Ok(false);
        }
        let positions = lists.as_list::<i32>().value(row);
        for position in positions.as_primitive::<Int64Type>() {
            push(all.label(position))?;
        }
        Ok(true)
    })
}

fn range(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (all, from, to) = (Indexed::of(&arguments[1])?, texts(&arguments[0])?, texts(&arguments[2])?);
    let place = |text: Option<&str>| text.map(|text| all.position(text)).transpose();
    super::scalar::list_column(rows, &mut |row, push| {
        let (first, last) = (place(text_at(from, row))?, place(text_at(to, row))?);
        for own in all.own.labels.iter().take(last.map_or(usize::MAX, |last| last + 1)).skip(first.unwrap_or(0)) {
            push(Some(own.as_str()))?;
        }
        Ok(true)
    })
}

#[cfg(test)]
mod tests {
    use datafusion::{functions_aggregate::expr_fn::max, logical_expr::col};

    use super::*;
    use crate::functions::broadcast;

    fn numbered(numbers: impl Iterator<Item = usize>) -> Labels {
        Labels { id: 7, name: "many".to_owned(), labels: numbers.map(|number| format!("l{number}")).collect() }
    }

    /// The type as a function gets it for two rows.
    fn argument(labels: &Labels) -> ArrayRef {
        let Expr::ScalarFunction(call) = labels.position(col("a")) else { panic!("it is no call") };
        call.args[1].as_literal().unwrap().to_array_of_size(2).unwrap()
    }

    #[test]
    fn a_type_is_decoded_once_and_anew_when_it_changes() {
        let (rising, falling) = (numbered(0..10_000), numbered((0..10_000).rev()));
        let decoded = || Indexed::of(&argument(&rising)).unwrap();
        assert!(Arc::ptr_eq(&decoded(), &decoded()));
        let values: ArrayRef = Arc::new(StringViewArray::from(vec![Some("l50"), None]));
        for (labels, expected) in [(&rising, 50_i64), (&falling, 9_949)] {
            let found = position(&[Arc::clone(&values), argument(labels)], 2).unwrap();
            assert_eq!(found.as_primitive::<Int64Type>(), &Int64Array::from(vec![Some(expected), None]));
            assert_eq!(label(&[found, argument(labels)], 2).unwrap().to_data(), values.to_data());
        }
        assert!(decoded().position("l10000").is_err());
    }

    #[test]
    fn a_large_type_does_not_count_as_copied_into_each_row() {
        let labels = numbered(0..10_000);
        let calls = [
            labels.checked(col("a")),
            labels.checked_list(col("a")),
            labels.label(max(labels.position(col("a")))),
            labels.labels_at(labels.positions(col("a"))),
            labels.range(col("a"), col("b")),
        ];
        for call in calls {
            assert!(!broadcast::checked(call).unwrap().transformed);
        }
    }
}
