//! The names of types, and casts.
use std::sync::Arc;

use ancho_core::{
    calendar::precision::Precision,
    dialect::{Declared, folded},
    error::{Condition, Error},
    postgres::{Base, PgType},
};
use ancho_semantics::{
    dialect::binary_names::BinaryNames,
    exact::named_cast::named_cast,
    functions::{
        casts::{self, without_rounding},
        dates::rounded_to,
        json,
    },
    workarounds::float_precision::FloatPrecision,
};
use arrow::datatypes::{
    DECIMAL_DEFAULT_SCALE, DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, IntervalUnit,
    TimeUnit,
};
use datafusion::common::{DFSchema, utils::base_type};
use datafusion::logical_expr::{
    Cast, Expr, ExprSchemable, TryCast, cast, lit,
    planner::TypePlanner,
    sqlparser::{
        ast::{self, ArrayElemTypeDef, CastKind, ExactNumberInfo, Spanned, TimezoneInfo},
        tokenizer::Span,
    },
};

use super::{
    Binder,
    error::{At, Result, unsupported},
    expr::argument,
    literals::quoted_long_number,
    scope::Scope,
    types::SqlType,
};
use crate::{
    ast::{catalog_forms::CatalogTypes, shorthands::is_try, time_forms},
    dialect::{
        assigned,
        numbers::{text_of, type_of},
        operators::type_parameter,
        prepared, refusals, spellings,
        time_casts::check_assignment,
    },
    logical::text_types::declared::cast_label,
    syntax,
};

impl Binder<'_> {
    /// A cast or a typed literal.
    pub(super) fn cast(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        if let Some(bound) = self.enum_cast(written, scope)? {
            return Ok(bound);
        }
        if self.is_postgresql() {
            refusals::check_cast(written)?;
        }
        let literal = self.respelled_literal(written);
        match literal.as_deref().unwrap_or(written) {
            ast::Expr::TypedString(literal) => {
                let text = literal.value.value.clone().into_string();
                let text = text.ok_or_else(|| Error::invalid(format!("a string must follow {}", literal.data_type)))?;
                let precision = Precision::from_sql(&literal.data_type);
                let to = self.field(precision.map(Precision::unrounded).as_ref().unwrap_or(&literal.data_type))?;
                let value = self.adapted(Expr::Cast(Cast::new_from_field(Box::new(lit(text)), to)), scope)?;
                Ok(rounded_to(value, precision))
            }
            ast::Expr::Cast { expr, data_type, .. } if self.is_postgresql() && syntax::is_bpchar(data_type) => {
                let value = self.expr(expr, scope)?;
                self.cast_for_function(value, &ast::DataType::Char(None), scope)
            }
            ast::Expr::Cast { kind, expr, data_type, array: false, format: None } => {
                let is_decimal = matches!(data_type, ast::DataType::Numeric(_) | ast::DataType::Decimal(_));
                let quoted = if is_decimal && self.is_postgresql() { quoted_long_number(expr) } else { None };
                let value = self.expr(quoted.as_ref().unwrap_or(expr.as_ref()), scope)?;
                let bound = self.converted(value, data_type, is_try(kind), scope)?;
                // Drivers cast every parameter, also that of a look-up by key.
                let is_parameter = syntax::is_parameter(expr);
                match self.is_postgresql() {
                    true => self.with_length(bound, data_type, is_parameter || is_try(kind)),
                    false => Ok(self.named_cast(bound, written, data_type)),
                }
            }
            _ => unsupported("CAST with FORMAT or ARRAY"),
        }
    }

    /// Casts a bound value as a written cast would.
    pub(super) fn cast_to(&mut self, value: Expr, to: &ast::DataType, scope: &Scope<'_>) -> Result<Expr> {
        let (expr, data_type) = (Box::new(argument(1)), to.clone());
        let written = ast::Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None };
        self.with_arguments(&written, vec![value], scope)
    }

    /// Casts an argument or the result of a SQL function, where PostgreSQL's `CHAR` has no length.
    pub(super) fn cast_for_function(&mut self, value: Expr, to: &ast::DataType, scope: &Scope<'_>) -> Result<Expr> {
        if !self.dialect.is_former()
            && let Ok(field) = self.field(Precision::from_sql(to).map(Precision::unrounded).as_ref().unwrap_or(to))
        {
            check_assignment(&type_of(&value, scope.schema), field.data_type())?;
        }
        if !(self.is_postgresql() && matches!(to, ast::DataType::Char(_))) {
            return self.cast_to(value, to, scope);
        }
        let text = self.template("rtrim(CAST(_1 AS TEXT))", vec![value], scope)?;
        self.has_text_types = true;
        Ok(named_cast().call(vec![text, lit(cast_label(Declared::Char(None)))]))
    }

    /// The type of a timestamp depends on how its literal is spelled.
    fn respelled_literal(&self, written: &ast::Expr) -> Option<Box<ast::Expr>> {
        if matches!(written, ast::Expr::Cast { expr, .. } if !matches!(**expr, ast::Expr::Value(_))) {
            return None;
        }
        let mut literal = Box::new(written.clone());
        time_forms::rewrite_one(&mut literal);
        Some(literal)
    }

    fn converted(&self, mut value: Expr, to: &ast::DataType, is_try: bool, scope: &Scope<'_>) -> Result<Expr> {
        if let Some(precision) = Precision::from_sql(to) {
            return Ok(rounded_to(self.converted(value, &precision.unrounded(), is_try, scope)?, Some(precision)));
        }
        let to = self.field(to)?;
        if is_try {
            // It rounds as a cast does.
            if self.is_postgresql()
                && to.data_type().is_integer()
                && type_of(&value, scope.schema).is_numeric()
                && let Expr::Cast(rounded) = assigned(self.dialect, value.clone(), to.data_type(), scope.schema)?
            {
                value = *rounded.expr;
            }
            let attempt = self.adapted(Expr::TryCast(TryCast::new_from_field(Box::new(value), to)), scope)?;
            return self.as_released(attempt, scope.schema);
        }
        if self.is_postgresql()
            && PgType::of(&to).base == Base::Char
            && (type_of(&value, scope.schema).is_string() || type_of(&value, scope.schema).is_integer())
            && text_of(&value).is_none_or(|text| text.len() > 1)
        {
            value = self.function("ancho_pg_char")?.call(vec![value]);
        }
        // The number in a `JSONB` is rounded.
        if self.is_postgresql() {
            let whole = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0);
            value = match to.data_type() {
                own if own.is_integer() && self.type_of(&value, scope) == SqlType::Jsonb => cast(value, whole),
                DataType::List(item)
                    if item.data_type().is_integer() && self.type_of(&value, scope).is_jsonb_list() =>
                {
                    cast(value, DataType::new_list(whole, true))
                }
                _ => value,
            };
        }
        // An integer counts seconds.
        if let DataType::Timestamp(TimeUnit::Nanosecond, zone) = to.data_type()
            && value.get_type(scope.schema)? == DataType::Int64
        {
            value = cast(value, DataType::Timestamp(TimeUnit::Second, zone.clone()));
        }
        self.as_released(self.adapted(Expr::Cast(Cast::new_from_field(Box::new(value), to)), scope)?, scope.schema)
    }

    /// In SQL that 0.3.0 stored, a cast cuts a fraction off.
    pub(super) fn as_released(&self, cast: Expr, schema: &DFSchema) -> Result<Expr> {
        Ok(if self.dialect.is_former() { without_rounding(cast, schema, self.has_mixed_numbers)? } else { cast })
    }

    /// Takes the types of the branches of a `CASE` or a set operation.
    pub(super) fn note_mixed_numbers(&mut self, types: impl Iterator<Item = DataType>) {
        if self.dialect.is_former() {
            let (integers, others): (Vec<_>, Vec<_>) =
                types.filter(DataType::is_numeric).partition(DataType::is_integer);
            self.has_mixed_numbers |= !integers.is_empty() && !others.is_empty();
        }
    }

    /// `ancho_assign(value, 'Arrow type')`, by which rewritten statements give a value the type of its column.
    pub(super) fn assignment(&mut self, call: &ast::Function, scope: &Scope<'_>) -> Result<Expr> {
        let arrow_cast = self.function("arrow_cast")?;
        let mut values = self.arguments(arrow_cast.name(), arrow_cast.signature(), call, scope)?;
        if let [value, name] = values.as_mut_slice()
            && let Some(to) = text_of(name).and_then(|name| name.parse::<DataType>().ok())
            && !self.dialect.is_former()
        {
            // As in `INSERT`, the value of such a parameter is checked when it is bound.
            let may_round = to.is_integer() || to == DataType::Float32;
            type_parameter(value, || (may_round || to.is_temporal()).then(|| to.clone()));
            let from = type_of(value, scope.schema);
            check_assignment(&from, &to)?;
            *value = prepared(self.dialect, std::mem::take(value), &to, scope.schema)?;
            if may_round && (from.is_numeric() || from.is_null()) {
                *value = casts::converted(std::mem::take(value), &to)?;
            } else if base_type(&from).is_string() && !to.is_string() {
                // The rules that read strings see only a plain cast, which `UPDATE` has too.
                *value = cast(std::mem::take(value), to);
            }
        }
        self.adapted(arrow_cast.call(values), scope)
    }

    /// Cuts a string to the length of its type, and notes the type.
    fn with_length(&mut self, mut text: Expr, to: &ast::DataType, needs_length: bool) -> Result<Expr> {
        let Some(declared) = Declared::from_sql(to)? else { return Ok(text) };
        if let Some(length) = declared.length() {
            text = self.function("left")?.call(vec![text, lit(i64::from(length))]);
        }
        if let Declared::Char(_) = declared {
            text = self.function("rtrim")?.call(vec![text]);
        }
        self.has_text_types = true;
        let is_noted = !needs_length || declared.length().is_some();
        Ok(if is_noted { named_cast().call(vec![text, lit(cast_label(declared))]) } else { text })
    }

    /// A cast to `JSONB` is bound as one to `JSON`, whose value then gets its canonical form.
    pub(super) fn with_declared_type(&mut self, written: &ast::Expr, bound: Expr) -> Result<Expr> {
        let (ast::Expr::Cast { data_type, .. } | ast::Expr::TypedString(ast::TypedString { data_type, .. })) = written
        else {
            return Ok(bound);
        };
        let is_jsonb = |of: &ast::DataType| *of == ast::DataType::JSONB;
        Ok(match (data_type, bound) {
            (_, bound) if !self.is_postgresql() => bound,
            (ast::DataType::Array(ArrayElemTypeDef::SquareBracket(of, _)), Expr::ScalarFunction(call))
                if is_jsonb(of) && call.name() == json::ARRAY_CAST =>
            {
                json::call(json::JSONB_ARRAY_CAST, call.args)?
            }
            (to, bound) if is_jsonb(to) => json::call(json::CANONICAL, vec![bound])?,
            (_, bound) => bound,
        })
    }

    /// The Arrow type of a SQL type in the current dialect.
    pub(super) fn field(&self, written: &ast::DataType) -> Result<FieldRef> {
        if !self.is_postgresql() {
            return self.field_as_named(written);
        }
        let mut respelled = written.clone();
        spellings::of_type(&mut respelled);
        self.field_as_named(&respelled)
    }

    fn field_as_named(&self, written: &ast::DataType) -> Result<FieldRef> {
        use ast::DataType as Sql;
        if let Some(field) = CatalogTypes(BinaryNames(FloatPrecision)).plan_type_field(written)? {
            return Ok(field);
        }
        let element = |of: &Sql| Ok::<_, super::BindError>(Arc::new(named(&self.field_as_named(of)?, "item")));
        let data_type = match written {
            Sql::Boolean | Sql::Bool => DataType::Boolean,
            Sql::TinyInt(_) => DataType::Int8,
            Sql::SmallInt(_) | Sql::Int2(_) => DataType::Int16,
            Sql::Int(_) | Sql::Integer(_) | Sql::Int4(_) => DataType::Int32,
            Sql::BigInt(_) | Sql::Int8(_) => DataType::Int64,
            Sql::TinyIntUnsigned(_) => DataType::UInt8,
            Sql::SmallIntUnsigned(_) | Sql::Int2Unsigned(_) => DataType::UInt16,
            Sql::IntUnsigned(_) | Sql::IntegerUnsigned(_) | Sql::Int4Unsigned(_) => DataType::UInt32,
            Sql::BigIntUnsigned(_) | Sql::Int8Unsigned(_) => DataType::UInt64,
            Sql::Float(_) | Sql::Real | Sql::Float4 => DataType::Float32,
            Sql::Double(ExactNumberInfo::None) | Sql::DoublePrecision | Sql::Float8 => DataType::Float64,
            Sql::Double(_) => return unsupported(format!("the precision of {written}")),
            Sql::Numeric(size) | Sql::Decimal(size) => decimal(size)?,
            Sql::Char(_) | Sql::Varchar(_) | Sql::Text | Sql::String(_) => DataType::Utf8View,
            Sql::Bytea => DataType::Binary,
            Sql::Date => DataType::Date32,
            Sql::Time(None, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
                DataType::Time64(TimeUnit::Nanosecond)
            }
            Sql::Timestamp(digits @ (None | Some(0 | 3 | 6 | 9)), zone) => {
                let units = [TimeUnit::Second, TimeUnit::Millisecond, TimeUnit::Microsecond, TimeUnit::Nanosecond];
                let own = self.session.config_options().execution.time_zone.as_deref();
                let zone = own.filter(|_| matches!(zone, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone));
                DataType::Timestamp(units[digits.unwrap_or(9) as usize / 3], zone.map(Arc::from))
            }
            Sql::Interval { fields: None, precision: None } => DataType::Interval(IntervalUnit::MonthDayNano),
            Sql::Array(ArrayElemTypeDef::AngleBracket(of) | ArrayElemTypeDef::SquareBracket(of, None)) => {
                DataType::List(element(of)?)
            }
            Sql::Array(ArrayElemTypeDef::SquareBracket(of, Some(size))) => {
                let size = i32::try_from(*size).map_err(|_| Error::invalid(format!("{written} is too long")))?;
                DataType::FixedSizeList(element(of)?, size)
            }
            Sql::Struct(fields, _) => {
                let fields = fields.iter().enumerate().map(|(at, field)| {
                    let name = field.field_name.as_ref().map_or_else(|| format!("c{at}"), folded);
                    Ok(named(&self.field_as_named(&field.field_type)?, &name))
                });
                DataType::Struct(fields.collect::<Result<Vec<_>>>()?.into())
            }
            _ => {
                let message = format!("type {written} does not exist, or is not supported");
                let error = match written {
                    Sql::Interval { .. } => Error::invalid(message).with(Condition::NotSupported),
                    _ => Error::invalid(message).with(Condition::UnknownObject).naming(&written),
                };
                return Err(error).at(|| if let Sql::Custom(name, _) = written { name.span() } else { Span::empty() });
            }
        };
        Ok(Arc::new(Field::new("", data_type, true)))
    }
}

fn named(field: &FieldRef, name: &str) -> Field {
    field.as_ref().clone().with_name(name)
}

/// DataFusion keeps only the low byte of a precision or scale, so that `DECIMAL(300)` would have 44 digits.
///
/// # Errors
/// A decimal in the type has a precision or scale that none can have.
pub fn check_decimals(written: &ast::DataType) -> ancho_core::error::Result<()> {
    match written {
        ast::DataType::Numeric(size) | ast::DataType::Decimal(size) => decimal(size).map(drop).map_err(Error::from),
        ast::DataType::Array(ArrayElemTypeDef::AngleBracket(of) | ArrayElemTypeDef::SquareBracket(of, _)) => {
            check_decimals(of)
        }
        ast::DataType::Struct(fields, _) => fields.iter().try_for_each(|field| check_decimals(&field.field_type)),
        _ => Ok(()),
    }
}

fn decimal(size: &ExactNumberInfo) -> Result<DataType> {
    let (precision, scale) = match *size {
        ExactNumberInfo::None => return Ok(DataType::Decimal128(DECIMAL128_MAX_PRECISION, DECIMAL_DEFAULT_SCALE)),
        ExactNumberInfo::Precision(precision) => (precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (precision, scale),
    };
    if !(1..=u64::from(DECIMAL256_MAX_PRECISION)).contains(&precision) || scale.unsigned_abs() > precision {
        let message = format!("DECIMAL{size} needs a precision from 1 to 76, and a scale that is no greater");
        return Err(Error::invalid(message).into());
    }
    let of_width =
        if precision > u64::from(DECIMAL128_MAX_PRECISION) { DataType::Decimal256 } else { DataType::Decimal128 };
    Ok(of_width(precision as u8, scale as i8))
}
