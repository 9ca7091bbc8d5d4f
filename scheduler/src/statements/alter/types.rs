//! Plans `ALTER COLUMN … TYPE`. A type that holds all stored values as they are needs no rewrite.
use std::ops::ControlFlow;

use ancho_control::state::ClusterState;
use ancho_core::{
    alter::{ColumnChange, added_field, widens},
    calendar::precision::Precision,
    convert::type_name,
    dialect::{Declared, SqlDialect, folded},
    error::{Condition, Error, Result},
    table_options::TableOptions,
    text_types::{MarkedType, TextType},
    walk::walk_expressions,
};
use ancho_planner::catalog::definition::stored_type;
use arrow::datatypes::{DataType, Field};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{CastKind, ColumnDef, Expr, Ident, Spanned},
};
use futures::FutureExt;

use super::{
    plan::{Plan, partitions_by},
    rewrite::Value,
    struct_types::with_stored_fields,
};
use crate::{
    files::planned_column,
    statements::{
        constraints::{alter::column_command, declare::Shape, defaults, text},
        positions, text_columns,
    },
    write::expressions::of_one_row,
};

/// A column as it would be in a table that is created with it.
pub(super) async fn planned(session: &SessionState, column: &ColumnDef) -> Result<Field> {
    let (written, span, mut column) = (&column.data_type, positions::of_type(column), column.clone());
    text_columns::replace_type(session, &mut column);
    let columns = planned_column(session, column).await.map_err(|error| error.at(span))?;
    let columns = ancho_planner::catalog::time_zone::stored(&columns, session);
    let field = columns.field(0);
    let field = Field::new(field.name(), stored_type(field.data_type()), field.is_nullable());
    text_columns::declared(session, field, written).map_err(|error| error.at(span))
}

impl Plan {
    pub(super) async fn change_type(
        &mut self,
        session: &SessionState,
        state: &ClusterState,
        column: &ColumnDef,
        using: Option<&Expr>,
    ) -> Result<()> {
        let (name, table) = (folded(&column.name), self.table());
        let Ok(from) = table.schema.0.field_with_name(&name).cloned() else {
            return table.altered(&ColumnChange::Drop { name }).map(drop);
        };
        let to = with_stored_fields(&table.schema.0, planned(session, column).boxed().await?);
        let to = to.with_nullable(from.is_nullable());
        let index = self.rewrite.index_of(&name)?;
        let is_plain = using.is_none_or(|value| is_column(value, column));
        if is_plain
            && holds_all(&from, &to)
            && matches!(self.rewrite.values[index], Value::Stored(_) | Value::Constant(_))
        {
            let Some(part) = in_place(&from, to.clone()) else { return Ok(()) };
            if !self.lays_out_by(&name, &from, &part)? {
                return self.change(state, part);
            }
        }
        if using.is_none() {
            check_assignable(&from, &to, "write USING with a cast")?;
        }
        self.begin_copy()?;
        // Generated columns and identities have their conditions.
        column_command(state, self.table(), ColumnChange::Widen { column: to.clone() })?;
        let value = match (using, &self.rewrite.values[index]) {
            (Some(value), _) => Value::Computed(Box::new(self.over_former_row(value)?)),
            (None, Value::Stored(stored)) => {
                Value::Computed(Box::new(Expr::Identifier(Ident::with_quote('"', stored))))
            }
            (None, _) => return Err(Error::unsupported(format!("column {name} is changed twice by this statement"))),
        };
        self.rewrite.values[index] = value;
        self.rewrite.replace_field(to.clone())?;
        let Some(default) = self.table().constraints()?.defaults.remove(&name) else { return Ok(()) };
        let context = format!("the default of column {name}");
        if let Err(error) = check_assignable(&from, &to, "drop the default first") {
            // A string has the former type of its column, and any other default its own.
            let own = of_one_row(session, &self.table().schema.0, &[default.as_str()]).boxed().await?;
            let fits = own.schema.fields().iter().all(|own| check_result(own.data_type(), &to).is_ok());
            if !fits || SqlDialect::of_stored(&default).1.starts_with('\'') {
                return Err(error.context(&context));
            }
        }
        let field = Shape::of(self.table()).column(&name)?;
        defaults::constant(session, field, &default).boxed().await.map(drop).map_err(|error| error.context(&context))
    }

    /// Whether a change gives another type to a column by which owners find or place rows.
    fn lays_out_by(&self, name: &String, from: &Field, part: &ColumnChange) -> Result<bool> {
        let table = self.table();
        if table.dataset.is_some()
            || matches!(part, ColumnChange::Widen { column } | ColumnChange::Redeclare { column } if column.data_type() == from.data_type())
        {
            return Ok(false);
        }
        let time_column = TableOptions::parse(&table.params).time_column;
        Ok(table.primary_key.contains(name) || time_column.as_ref() == Some(name) || partitions_by(table, name)?)
    }

    /// A `USING` expression with the names that columns had before the statement.
    fn over_former_row(&self, value: &Expr) -> Result<Expr> {
        let nested = walk_expressions(value, |part| match part {
            Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => ControlFlow::Break(part.span()),
            _ => ControlFlow::Continue(()),
        });
        if let ControlFlow::Break(span) = nested {
            return Err(Error::unsupported("a subquery is not allowed in USING").at(span));
        }
        let mut value = value.clone();
        text::each_column(&mut value, |column| {
            let written = folded(column);
            let renames = self.rewrite.parts.iter().rev();
            let former = renames.fold(&written, |known, part| match part {
                ColumnChange::Rename { name, to } if to == known => name,
                _ => known,
            });
            if *former != written {
                *column = Ident::with_quote('"', former);
            }
        });
        Ok(value)
    }
}

/// Whether a `USING` is the column itself, or its cast to the new type.
fn is_column(value: &Expr, column: &ColumnDef) -> bool {
    match value {
        Expr::Identifier(name) => folded(name) == folded(&column.name),
        Expr::Nested(inner) => is_column(inner, column),
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, format: None, .. } => {
            *data_type == column.data_type && is_column(expr, column)
        }
        _ => false,
    }
}

/// Whether every stored value of one column is a value of the other, with the same meaning.
fn holds_all(from: &Field, to: &Field) -> bool {
    let (old, new) = (from.data_type(), to.data_type());
    if old.is_string() && new.is_string() {
        let fits = |length: Option<u32>| length.is_none_or(|most| length_of(from).is_some_and(|own| own <= most));
        return match (MarkedType::of(from), MarkedType::of(to)) {
            (_, None) => true,
            (_, Some(MarkedType::Declared(Declared::VarChar(length)))) => fits(length),
            (Some(MarkedType::Declared(Declared::Char(_))), Some(MarkedType::Declared(Declared::Char(length)))) => {
                fits(length)
            }
            (old, new) => old == new,
        };
    }
    let has_digits = match (Precision::of(from), Precision::of(to)) {
        (Some(old), Some(new)) => old.digits <= new.digits,
        (None, Some(_)) => false,
        (Some(_), None) => true,
        (None, None) => MarkedType::of(from) == MarkedType::of(to),
    };
    has_digits && (old == new || widens(old, new) || added_field(old, new).is_some())
}

fn length_of(column: &Field) -> Option<u32> {
    Declared::of(column).and_then(Declared::length)
}

/// The change to a type that [`holds_all`] values; none if the column has it.
fn in_place(from: &Field, to: Field) -> Option<ColumnChange> {
    let is_wider = widens(from.data_type(), to.data_type()) || added_field(from.data_type(), to.data_type()).is_some();
    if MarkedType::of(from) == MarkedType::of(&to) {
        return is_wider.then_some(ColumnChange::Widen { column: to });
    }
    Some(ColumnChange::Redeclare { column: if is_wider { to } else { to.with_data_type(from.data_type().clone()) } })
}

/// The groups of types within which PostgreSQL converts on assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Family {
    Text,
    Json,
    Uuid,
    Enum(u32),
    Boolean,
    Number,
    Date,
    Timestamp,
    Time,
    Interval,
    Binary,
    List(Box<Self>),
    Other,
}

impl Family {
    fn of(column: &Field) -> Self {
        match MarkedType::of(column) {
            Some(MarkedType::Text(TextType::Json) | MarkedType::Declared(Declared::Jsonb)) => Self::Json,
            Some(MarkedType::Text(TextType::Uuid)) => Self::Uuid,
            Some(MarkedType::JsonList | MarkedType::JsonbList) => Self::List(Box::new(Self::Json)),
            None | Some(MarkedType::Declared(_) | MarkedType::Rounded(_)) => Self::of_values(column.data_type()),
            Some(MarkedType::Enum(id)) => Self::Enum(id),
            Some(MarkedType::EnumList(id)) => Self::List(Box::new(Self::Enum(id))),
        }
    }

    fn of_values(values: &DataType) -> Self {
        use DataType::*;
        match values {
            Dictionary(_, values) => Self::of_values(values),
            List(item) | LargeList(item) | FixedSizeList(item, _) => {
                Self::List(Box::new(Self::of_values(item.data_type())))
            }
            Utf8 | LargeUtf8 | Utf8View => Self::Text,
            Binary | LargeBinary | BinaryView | FixedSizeBinary(_) => Self::Binary,
            Boolean => Self::Boolean,
            Date32 | Date64 => Self::Date,
            Timestamp(..) => Self::Timestamp,
            Time32(_) | Time64(_) => Self::Time,
            Interval(_) | Duration(_) => Self::Interval,
            number if number.is_numeric() => Self::Number,
            _ => Self::Other,
        }
    }

    fn converts_to(&self, to: &Self) -> bool {
        match (self, to) {
            (Self::List(from), Self::List(to)) => from.converts_to(to),
            (_, Self::Text)
            | (Self::Date, Self::Timestamp)
            | (Self::Timestamp, Self::Date | Self::Time)
            | (Self::Time, Self::Interval)
            | (Self::Interval, Self::Time) => true,
            _ => self == to,
        }
    }
}

fn check_assignable(from: &Field, to: &Field, remedy: &str) -> Result<()> {
    if Family::of(from).converts_to(&Family::of(to)) { Ok(()) } else { Err(mismatch(from, to, remedy)) }
}

/// Refuses the result of a `USING` that would need a cast to become a column. A plan does not tell one kind of string from
/// another, so those are left to the writer's checks.
pub(super) fn check_result(values: &DataType, to: &Field) -> Result<()> {
    let from = Family::of_values(values);
    if values.is_null() || from == Family::of_values(to.data_type()) || from.converts_to(&Family::of(to)) {
        return Ok(());
    }
    Err(mismatch(&Field::new("", values.clone(), true), to, "add a cast to USING"))
}

fn mismatch(from: &Field, to: &Field, remedy: &str) -> Error {
    let name = |field: &Field| match MarkedType::of(field) {
        _ if MarkedType::enum_of(field).is_some() => "an enum type".to_owned(),
        own => own.map_or_else(|| type_name(field.data_type()), |own| own.to_string()),
    };
    let text =
        format!("column {} cannot be converted from {} to {} automatically; {remedy}", to.name(), name(from), name(to));
    Error::invalid(text).with(Condition::TypeMismatch)
}
