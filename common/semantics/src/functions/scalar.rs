//! Scalar functions that are a name, the kinds of their arguments and a function of arrays.
use std::{
    borrow::Cow,
    hash::{Hash, Hasher},
    sync::Arc,
};

use ancho_core::{
    convert::type_name,
    error::{Condition, Error},
    limits::memory,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, ListBuilder, StringViewArray, StringViewBuilder},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, IntervalUnit, TimeUnit},
};
use datafusion::{
    common::{Result, ScalarValue, internal_datafusion_err, plan_err},
    error::DataFusionError,
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
};

/// What an argument may be, and the type that it arrives in.
#[derive(Debug, Clone, Copy)]
pub(super) enum Takes {
    /// `Utf8View`.
    Text,
    /// `Int64`.
    Integer,
    /// One of those two.
    TextOrInteger,
    /// `Float64`.
    Double,
    Boolean,
    /// A list of `Utf8View`; a string is read as one.
    Texts,
    /// A date or a timestamp; a string is read as a timestamp.
    Time,
    /// An interval or a duration; a string is read as an interval.
    Interval,
    /// `Binary`; a string is its UTF-8.
    Bytes,
    /// A signed integer in its own type, any other as `Int64`.
    Signed,
    /// The first of these that fits, and what an error calls them.
    OneOf(&'static [Takes], &'static str),
    /// Any type, and an untyped NULL stays one.
    AsGiven,
    /// Any type; strings as `Utf8View`.
    Any,
}

impl Takes {
    fn coerce(self, given: &DataType) -> Option<DataType> {
        let is_text = given.is_string() || given.is_null();
        match (self, given) {
            (_, DataType::Dictionary(_, values)) => self.coerce(values),
            (Self::Text | Self::TextOrInteger | Self::Any, _) if is_text => Some(DataType::Utf8View),
            (Self::Integer | Self::TextOrInteger, _) if given.is_integer() || given.is_null() => Some(DataType::Int64),
            (Self::Double, _) if is_text || given.is_numeric() => Some(DataType::Float64),
            (Self::Boolean, _) if is_text || *given == DataType::Boolean => Some(DataType::Boolean),
            (Self::Texts, _) if is_text => Some(list_of_texts()),
            (Self::Texts, DataType::List(item)) => Self::Text.coerce(item.data_type()).map(|_| list_of_texts()),
            (Self::Time, _) if is_text => Some(DataType::Timestamp(TimeUnit::Microsecond, None)),
            (Self::Interval, DataType::Duration(_)) => Some(given.clone()),
            (Self::Interval, _) if is_text || matches!(given, DataType::Interval(_)) => {
                Some(DataType::Interval(IntervalUnit::MonthDayNano))
            }
            (Self::Bytes, _) if is_text || given.is_binary() => Some(DataType::Binary),
            (Self::Signed, _) if given.is_signed_integer() => Some(given.clone()),
            (Self::Signed, _) => Self::Integer.coerce(given),
            (Self::OneOf(kinds, _), _) => kinds.iter().find_map(|kind| kind.coerce(given)),
            (Self::Time, DataType::Date32 | DataType::Date64 | DataType::Timestamp(..))
            | (Self::Any | Self::AsGiven, _) => Some(given.clone()),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Text => "a string",
            Self::Integer | Self::Signed => "an integer",
            Self::TextOrInteger => "a string or an integer",
            Self::Double => "a number",
            Self::Boolean => "a boolean",
            Self::Texts => "an array of strings",
            Self::Time => "a date or timestamp",
            Self::Interval => "an interval",
            Self::Bytes => "a binary string",
            Self::OneOf(_, name) => name,
            Self::Any | Self::AsGiven => "a value",
        }
    }
}

/// Computes the result from the arguments and their number of rows.
pub(super) type Run = fn(&[ArrayRef], usize) -> Result<ArrayRef>;

#[derive(Debug)]
pub(super) struct Scalar {
    name: &'static str,
    takes: &'static [Takes],
    fewest: usize,
    most: usize,
    returns: DataType,
    returns_for: Option<fn(&[DataType]) -> Result<DataType>>,
    run: Run,
    signature: Signature,
}

impl Scalar {
    pub(super) fn new(name: &'static str, takes: &'static [Takes], returns: DataType, run: Run) -> Self {
        let signature = Signature::user_defined(Volatility::Immutable);
        Self { name, takes, fewest: takes.len(), most: takes.len(), returns, returns_for: None, run, signature }
    }

    /// Its last `count` arguments may be left out.
    pub(super) fn optional(self, count: usize) -> Self {
        Self { fewest: self.fewest - count, ..self }
    }

    /// Its type depends on those of the arguments.
    pub(super) fn returning(self, returns_for: fn(&[DataType]) -> Result<DataType>) -> Self {
        Self { returns_for: Some(returns_for), ..self }
    }

    /// Its last argument may be repeated.
    pub(super) fn variadic(self) -> Self {
        Self { most: usize::MAX, ..self }
    }

    pub(super) fn volatile(self) -> Self {
        Self { signature: Signature::user_defined(Volatility::Volatile), ..self }
    }

    pub(super) fn function(self) -> Arc<ScalarUDF> {
        Arc::new(ScalarUDF::from(self))
    }
}

impl PartialEq for Scalar {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Scalar {}

impl Hash for Scalar {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        let (name, fewest, most) = (self.name, self.fewest, self.most);
        if !(fewest..=most).contains(&given.len()) {
            let wanted = match most {
                usize::MAX => format!("at least {fewest}"),
                _ if most == fewest => most.to_string(),
                _ => format!("{fewest} to {most}"),
            };
            return plan_err!("{name} takes {wanted} argument(s), not {}", given.len());
        }
        let coerce = |(at, given): (usize, &DataType)| {
            let takes = self.takes[at.min(self.takes.len() - 1)];
            match takes.coerce(given) {
                Some(coerced) => Ok(coerced),
                None => plan_err!("argument {} of {name} must be {}, not {}", at + 1, takes.name(), type_name(given)),
            }
        };
        given.iter().enumerate().map(coerce).collect()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.returns_for.map_or_else(|| Ok(self.returns.clone()), |returns_for| returns_for(given))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = self.signature.volatility != Volatility::Volatile
            && call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { call.number_rows };
        let arrays = call.args.iter().map(|argument| argument.to_array(rows)).collect::<Result<Vec<_>>>()?;
        let result = (self.run)(&arrays, rows)?;
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?),
            false => ColumnarValue::Array(result),
        })
    }
}

pub(super) fn bad_argument(message: String) -> DataFusionError {
    Error::invalid(message).with(Condition::BadArgument).into()
}

/// A cast that fails where a value does not fit.
pub(super) fn strict_cast(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// An argument that takes [`Takes::Text`].
pub(super) fn texts(argument: &ArrayRef) -> Result<&StringViewArray> {
    argument.as_string_view_opt().ok_or_else(|| internal_datafusion_err!("{} is not Utf8View", argument.data_type()))
}

pub(super) fn text_at(texts: &StringViewArray, row: usize) -> Option<&str> {
    texts.is_valid(row).then(|| texts.value(row))
}

/// The string of an argument that repeats one, as a constant does.
pub(super) fn constant_text(argument: &ArrayRef) -> Option<&str> {
    let texts = argument.as_string_view_opt().filter(|texts| texts.null_count() == 0)?;
    let (first, rest) = texts.views().split_first()?;
    rest.iter().all(|view| view == first).then(|| texts.value(0))
}

/// What was made of the previous row's argument, which is mostly a constant.
pub(super) struct Previous<K, V>(Option<(K, V)>);

impl<K: PartialEq, V> Previous<K, V> {
    pub(super) fn new() -> Self {
        Self(None)
    }

    pub(super) fn get(&mut self, key: K, make: impl FnOnce() -> Result<V>) -> Result<&mut V> {
        self.0.take_if(|(known, _)| *known != key);
        Ok(match &mut self.0 {
            Some((_, value)) => value,
            empty => &mut empty.insert((key, make()?)).1,
        })
    }
}

/// Bytes that a string takes besides its characters.
const VIEW_BYTES: usize = 16;

/// A `Utf8View` column within the limit on value size.
pub(super) fn text_column<'a>(
    rows: usize,
    value: &mut dyn FnMut(usize) -> Result<Option<Cow<'a, str>>>,
) -> Result<ArrayRef> {
    let (mut column, mut bytes) = (StringViewBuilder::with_capacity(rows), 0);
    for row in 0..rows {
        let text = value(row)?;
        bytes += text.as_ref().map_or(0, |text| text.len());
        memory::check("a function", bytes as u64, rows)?;
        column.append_option(text);
    }
    memory::check_slice("a function", bytes as u64, rows)?;
    Ok(Arc::new(column.finish()))
}

/// As [`text_column`], for strings that are written piece by piece. `write` returns false for NULL.
pub(super) fn written_column(
    rows: usize,
    write: &mut dyn FnMut(usize, &mut String) -> Result<bool>,
) -> Result<ArrayRef> {
    let (mut column, mut text, mut bytes) = (StringViewBuilder::with_capacity(rows), String::new(), 0);
    for row in 0..rows {
        text.clear();
        let is_valid = write(row, &mut text)?;
        bytes += text.len();
        memory::check("a function", bytes as u64, rows)?;
        column.append_option(is_valid.then_some(&text));
    }
    memory::check_slice("a function", bytes as u64, rows)?;
    Ok(Arc::new(column.finish()))
}

/// The type of a [`list_column`].
pub(super) fn list_of_texts() -> DataType {
    DataType::new_list(DataType::Utf8View, true)
}

/// Adds an element to the list of the current row.
pub(super) type Push<'a> = &'a mut dyn FnMut(Option<&str>) -> Result<()>;

/// Lists of strings within the limit on value size. `fill` returns false for NULL.
pub(super) fn list_column(rows: usize, fill: &mut dyn FnMut(usize, Push<'_>) -> Result<bool>) -> Result<ArrayRef> {
    let (mut column, mut bytes) = (ListBuilder::new(StringViewBuilder::new()), 0);
    for row in 0..rows {
        let mut push = |text: Option<&str>| -> Result<()> {
            bytes += VIEW_BYTES + text.map_or(0, str::len);
            memory::check("a function", bytes as u64, rows)?;
            column.values().append_option(text);
            Ok(())
        };
        let is_valid = fill(row, &mut push)?;
        column.append(is_valid);
    }
    memory::check_slice("a function", bytes as u64, rows)?;
    Ok(Arc::new(column.finish()))
}
