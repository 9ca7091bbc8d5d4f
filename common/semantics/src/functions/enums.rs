//! Checks the labels of an enum type, and converts between labels and positions.
//!
//! Executors know no types, so each call has the type as its second argument.
use std::{collections::HashMap, sync::Arc};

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

use super::scalar::{Scalar, Takes, bad_argument, list_of_texts, text_at, texts};

const CHECKED: &str = "ancho_enum";
const CHECKED_LIST: &str = "ancho_enum_list";
const POSITION: &str = "ancho_enum_position";
const POSITIONS: &str = "ancho_enum_positions";
const LABEL: &str = "ancho_enum_label";
const LABELS: &str = "ancho_enum_labels";
const RANGE: &str = "ancho_enum_range";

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

    /// Reads what [`Self::call`] wrote.
    fn of(argument: &ArrayRef) -> Result<Self> {
        let text = texts(argument)?.iter().next().flatten().unwrap_or("0 [\"\", []]");
        let read = text.split_once(' ').and_then(|(id, json)| {
            let (name, labels) = serde_json::from_str(json).ok()?;
            Some(Self { id: id.parse().ok()?, name, labels })
        });
        read.ok_or_else(|| bad_argument("the second argument is no enum type".to_owned()))
    }

    fn positions_of(&self, values: &ArrayRef) -> Result<Int64Array> {
        let known: HashMap<&str, i64> = self.labels.iter().map(String::as_str).zip(0..).collect();
        let position = |text: &str| known.get(text).copied().ok_or_else(|| DataFusionError::from(self.unknown(text)));
        texts(values)?.iter().map(|text| text.map(position).transpose()).collect()
    }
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
    Ok(Arc::new(Labels::of(&arguments[1])?.positions_of(&arguments[0])?))
}

fn positions(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let labels = Labels::of(&arguments[1])?;
    // List by list: a slice keeps the elements of other rows.
    let each = arguments[0]
        .as_list::<i32>()
        .iter()
        .map(|list| list.map(|list| Ok(labels.positions_of(&list)?.iter().collect::<Vec<Option<i64>>>())).transpose());
    let lists = each.collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists)))
}

fn label(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let all = Labels::of(&arguments[1])?.labels;
    let at = |position: Option<i64>| all.get(usize::try_from(position?).ok()?).map(String::as_str);
    Ok(Arc::new(arguments[0].as_primitive::<Int64Type>().iter().map(at).collect::<StringViewArray>()))
}

fn labels_at(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let all = Labels::of(&arguments[1])?.labels;
    let lists = arrow::compute::cast(&arguments[0], &DataType::new_list(DataType::Int64, true))?;
    super::scalar::list_column(rows, &mut |row, push| {
        if lists.is_null(row) {
            return Ok(false);
        }
        let positions = lists.as_list::<i32>().value(row);
        for position in positions.as_primitive::<Int64Type>() {
            push(position.and_then(|at| all.get(usize::try_from(at).ok()?)).map(String::as_str))?;
        }
        Ok(true)
    })
}

fn range(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (labels, from, to) = (Labels::of(&arguments[1])?, texts(&arguments[0])?, texts(&arguments[2])?);
    let place = |text: Option<&str>| -> Result<Option<usize>> {
        let found =
            text.map(|text| labels.labels.iter().position(|own| own == text).ok_or_else(|| labels.unknown(text)));
        Ok(found.transpose()?)
    };
    super::scalar::list_column(rows, &mut |row, push| {
        let (first, last) = (place(text_at(from, row))?, place(text_at(to, row))?);
        for own in labels.labels.iter().take(last.map_or(usize::MAX, |last| last + 1)).skip(first.unwrap_or(0)) {
            push(Some(own.as_str()))?;
        }
        Ok(true)
    })
}
