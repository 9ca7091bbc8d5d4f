//! Takes defaults and constraints out of a statement, and checks them against the table.
use std::{borrow::Cow, mem, ops::ControlFlow, sync::Arc};

use ancho_control::state::{
    Constraint, ConstraintKind, Constraints, GeneratedColumn, Generation, Identity, MAX_NAME_BYTES, NewTable, Table,
    TableName,
};
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    storable::is_key_type,
    text_types::MarkedType,
    tree::Tree,
    walk::{walk_expressions, walk_expressions_mut},
};
use ancho_planner::{catalog::session_functions, distribute::topology::Topology};
use ancho_sql::passes::{in_dialect, locate_in_row};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
    util::display::array_value_to_string,
};
use datafusion::{
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, Projection,
        sqlparser::ast::{
            CheckConstraint, CreateTable, DataType as SqlType, Expr as SqlExpr, Ident, IndexColumn,
            NullsDistinctOption, OrderByOptions, Spanned, TableConstraint, TimezoneInfo, UniqueConstraint, Value,
        },
    },
};

use super::{
    defaults, identity, serial,
    text::{each_column, to_sql},
};
use crate::{
    statements::{alter::is_immediate, show_create::identifier, stored_sql::Place},
    write::{
        computed_keys::ComputedKeys,
        expressions::{CLOCKS, Evaluator, nullable, of_one_row},
        generated,
    },
};

/// Most `CHECK` and `UNIQUE` constraints of a table.
const MAX_CONSTRAINTS: usize = 200;

/// What a declaration is checked against.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape<'a> {
    name: &'a TableName,
    schema: &'a SchemaRef,
}

impl<'a> Shape<'a> {
    pub(crate) fn of(table: &'a Table) -> Self {
        Self { name: &table.name, schema: &table.schema.0 }
    }

    pub(crate) fn with_columns(self, schema: &'a SchemaRef) -> Self {
        Self { schema, ..self }
    }

    pub(crate) fn column(self, name: &str) -> Result<&'a FieldRef> {
        self.schema.fields().find(name).map(|(_, field)| field).ok_or_else(|| {
            Error::invalid(format!("table {} has no column {name}", self.name)).with(Condition::UnknownColumn)
        })
    }

    /// The error of an expression over a row, after `context` and with its position.
    fn locate(self, session: &SessionState, error: Error, context: &str, written: &SqlExpr) -> Error {
        locate_in_row(session, error.context(context), written, &self.name.table, self.schema)
    }
}

/// A constraint as a statement has it.
#[derive(Debug, Clone)]
pub(crate) struct Declared {
    pub(crate) name: Option<String>,
    pub(crate) rule: Rule,
}

#[derive(Debug, Clone)]
pub(crate) enum Rule {
    Check(Box<SqlExpr>),
    Unique(Vec<String>),
    /// The keys of a unique index with an expression or a condition.
    Computed(Vec<SqlExpr>),
}

/// The defaults and constraints of a statement.
#[derive(Debug, Default)]
pub(crate) struct Declarations {
    pub(crate) defaults: Vec<(String, SqlExpr)>,
    pub(crate) identities: Vec<(String, Identity)>,
    /// The names that `SEQUENCE NAME` gives, by column.
    pub(crate) sequence_names: Vec<(String, String)>,
    pub(crate) not_null: Vec<String>,
    /// Of generated columns.
    pub(crate) expressions: Vec<(String, SqlExpr)>,
    pub(crate) constraints: Vec<Declared>,
}

impl Declarations {
    /// Leaves a statement that DataFusion can plan.
    pub(crate) fn take(create: &mut CreateTable) -> Result<Self> {
        let mut all = Self::default();
        create.columns.iter_mut().try_for_each(|column| all.take_from(column))?;
        for constraint in mem::take(&mut create.constraints) {
            match Declared::of(&constraint)? {
                Some(declared) => all.constraints.push(declared),
                None => create.constraints.push(constraint),
            }
        }
        Ok(all)
    }

    /// The columns with their declared `NOT NULL`, which planning drops if the table has a query.
    pub(crate) fn with_not_null(&self, columns: &Schema) -> Schema {
        let allows_null = |field: &Field| field.is_nullable() && !self.not_null.contains(field.name());
        let fields = columns.fields().iter().map(|field| Field::clone(field).with_nullable(allows_null(field)));
        Schema::new_with_metadata(fields.collect::<Vec<_>>(), columns.metadata().clone())
    }

    /// Stores them in a new table.
    pub(crate) async fn add_to(mut self, session: &SessionState, table: &mut NewTable) -> Result<()> {
        let shape = Shape { name: &table.name, schema: &table.schema.0 };
        let mut all = Constraints::default();
        for (column, value) in &self.defaults {
            all.defaults.insert(column.clone(), default_sql(session, shape.column(column)?, value).await?);
        }
        // Generated names avoid the given ones.
        self.constraints.sort_by_key(|declared| declared.name.is_none());
        for declared in &self.constraints {
            let (name, constraint) = declared.resolve(session, shape, &all).await?;
            if all.named.insert(name.clone(), Constraint { validated: true, ..constraint }).is_some() {
                return Err(name_taken(shape.name, &name));
            }
        }
        let mut generation = Generation::default();
        for (column, declared) in &self.identities {
            identity::checked(declared, shape.column(column)?, &table.primary_key)?;
            generation.identities.insert(column.clone(), *declared);
        }
        let names: Vec<String> = self.expressions.iter().map(|(column, _)| column.clone()).collect();
        for (column, value) in &self.expressions {
            let generated = Box::pin(generated_column(session, shape, (column, value), &names)).await?;
            generation.expressions.insert(column.clone(), generated);
        }
        self.name_sequences(&mut generation);
        let topology = session.config().get_extension::<Topology>();
        serial::complete_new(topology.as_ref().map(|topology| topology.state.as_ref()), table, (all, generation))
    }

    pub(crate) fn name_sequences(&self, generation: &mut Generation) {
        for (column, name) in &self.sequence_names {
            generation.sequences.entry(column.clone()).or_default().push(serial::requested(name.clone()));
        }
    }
}

impl Declared {
    /// `None` for a constraint of another kind.
    pub(crate) fn of(constraint: &TableConstraint) -> Result<Option<Self>> {
        let (name, rule) = match constraint {
            TableConstraint::Check(check) => (check.name.as_ref(), Rule::of_check(check)?),
            TableConstraint::Unique(unique) => {
                let columns = plain_columns(&unique.columns)
                    .ok_or_else(|| Error::unsupported("UNIQUE takes the names of columns, without an order"))?;
                (unique.name.as_ref().or(unique.index_name.as_ref()), Rule::of_unique(unique, columns)?)
            }
            _ => return Ok(None),
        };
        Ok(Some(Self { name: name.map(folded), rule }))
    }

    /// The `CHECK` that stands for `NOT NULL` on a column whose earlier versions may hold NULL.
    pub(crate) fn not_null(table: &Table, existing: &Constraints, column: &str) -> Result<Self> {
        let stem = format!("{}_{column}", table.name.table);
        let stem = &stem[..stem.floor_char_boundary(MAX_NAME_BYTES - 16)];
        // A column that was renamed leaves its check with the old name.
        let stem = free_name(stem, |stem| {
            existing.named.get(&format!("{stem}_not_null")).is_some_and(|other| other.columns != [column])
        });
        let condition = super::text::parse(&format!("{} IS NOT NULL", identifier(column)))?;
        Ok(Self { name: Some(format!("{stem}_not_null")), rule: Rule::Check(Box::new(condition)) })
    }

    /// Its name, given or generated, and its stored form, not yet validated.
    pub(crate) async fn resolve(
        &self,
        session: &SessionState,
        table: Shape<'_>,
        existing: &Constraints,
    ) -> Result<(String, Constraint)> {
        if existing.named.len() >= MAX_CONSTRAINTS {
            return Err(Error::invalid(format!("a table may have {MAX_CONSTRAINTS} constraints")));
        }
        let (constraint, suffix) = match &self.rule {
            Rule::Check(condition) => {
                let check = Box::pin(check(session, table, condition)).await;
                (
                    check.map_err(|error| table.locate(session, error, &format!("CHECK ({condition})"), condition))?,
                    "check",
                )
            }
            Rule::Unique(columns) => (unique(table, columns)?, "key"),
            Rule::Computed(keys) => (Box::pin(computed(session, table, keys)).await?, "idx"),
        };
        if let Some(name) = &self.name {
            check_name(name)?;
            return Ok((name.clone(), constraint));
        }
        // As PostgreSQL names them.
        let mut parts = vec![table.name.table.as_str()];
        if constraint.kind() == ConstraintKind::Unique || constraint.columns.len() == 1 {
            parts.extend(constraint.columns.iter().map(String::as_str));
        }
        let stem: String = parts.join("_").chars().take(MAX_NAME_BYTES / 5).collect();
        Ok((free_name(&format!("{stem}_{suffix}"), |name| existing.named.contains_key(name)), constraint))
    }
}

impl Rule {
    pub(super) fn of_check(check: &CheckConstraint) -> Result<Self> {
        match check.enforced {
            Some(false) => Err(Error::unsupported("a CHECK that is NOT ENFORCED is not supported")),
            _ => Ok(Self::Check(check.expr.clone())),
        }
    }

    pub(super) fn of_unique(unique: &UniqueConstraint, columns: Vec<String>) -> Result<Self> {
        if unique.nulls_distinct == NullsDistinctOption::NotDistinct {
            return Err(Error::unsupported("UNIQUE NULLS NOT DISTINCT is not supported"));
        }
        if !is_immediate(unique.characteristics) || unique.index_type.is_some() || !unique.index_options.is_empty() {
            return Err(Error::unsupported("options of UNIQUE, such as DEFERRABLE, are not supported"));
        }
        Ok(Self::Unique(columns))
    }
}

/// The names, if each entry is nothing but a column.
pub(crate) fn plain_columns(columns: &[IndexColumn]) -> Option<Vec<String>> {
    let name = |column: &IndexColumn| match &column.column.expr {
        SqlExpr::Identifier(name)
            if column.operator_class.is_none()
                && column.column.options == OrderByOptions::default()
                && column.column.with_fill.is_none() =>
        {
            Some(folded(name))
        }
        _ => None,
    };
    columns.iter().map(name).collect()
}

/// The name, with the first number after it that makes it free.
pub(crate) fn free_name(wanted: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let (mut name, mut number) = (wanted.to_owned(), 0);
    while is_taken(&name) {
        number += 1;
        name = format!("{wanted}{number}");
    }
    name
}

/// Checks the name of a constraint or an index.
pub(crate) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return Err(Error::invalid(format!("the name of a constraint or index needs 1 to {MAX_NAME_BYTES} bytes")));
    }
    Ok(())
}

pub(super) fn name_taken(table: &TableName, name: &str) -> Error {
    Error::already_exists(format!("constraint {name} of table {table} already exists"))
        .naming(&name)
        .with(Condition::DuplicateObject)
}

/// The stored form of a column's default.
pub(crate) async fn default_sql(session: &SessionState, column: &FieldRef, value: &SqlExpr) -> Result<String> {
    let sql = stored(session, &*of_column_type(column, value)?)?;
    let verified = match check_closed(value) {
        Ok(()) => Box::pin(defaults::constant(session, column, &sql)).await,
        Err(refused) => Err(refused),
    };
    let fixed = |constant: Option<ArrayRef>| match constant.and_then(|own| as_instant(session, value, &own)) {
        Some(instant) => stored(session, &instant),
        None => Ok(sql),
    };
    let sql = verified.and_then(fixed).map_err(|mut error| {
        if error.has_condition(Condition::UnknownColumn) {
            error.reword("it cannot refer to a column; write a string in single quotes");
        }
        let error = error.context(&format!("DEFAULT of column {}", column.name()));
        locate_in_row(session, error, value, "", &Schema::empty())
    })?;
    let row = Schema::new(vec![Arc::clone(column)]);
    Place::Value(&row, column).storable(session, sql).await
}

/// A literal for a `TIMESTAMPTZ` with its offset, so that it does not depend on the time zone of each writer.
fn as_instant(session: &SessionState, written: &SqlExpr, constant: &ArrayRef) -> Option<SqlExpr> {
    if !SqlDialect::of(session.config()).is_postgresql()
        || !matches!(constant.data_type(), DataType::Timestamp(_, Some(_)))
    {
        return None;
    }
    let mut fixed = written.clone();
    let literal = match &mut fixed {
        SqlExpr::Cast {
            expr, data_type: SqlType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone), ..
        } => expr.as_mut(),
        other => other,
    };
    let SqlExpr::Value(literal) = literal else { return None };
    let Value::SingleQuotedString(text) = &mut literal.value else { return None };
    // Such as `infinity`, and years that have another form.
    let utc = array_value_to_string(constant, 0).ok()?;
    if ![text.as_str(), utc.as_str()].iter().all(|own| own.starts_with(['1', '2'])) {
        return None;
    }
    *text = format!("{}+00", utc.strip_suffix('Z')?.replace('T', " "));
    Some(fixed)
}

/// A string for an enum column as a cast to its type, which checks it.
fn of_column_type<'a>(column: &Field, value: &'a SqlExpr) -> Result<Cow<'a, SqlExpr>> {
    let is_string = matches!(value, SqlExpr::Value(own) if matches!(own.value, Value::SingleQuotedString(_)));
    match MarkedType::of(column).filter(|_| is_string && MarkedType::enum_of(column).is_some()) {
        Some(own) => super::text::parse(&format!("{}::{own}", to_sql(value))).map(Cow::Owned),
        None => Ok(Cow::Borrowed(value)),
    }
}

/// The text that keeps the meaning which an expression has in the session's dialect, or in the one that it names.
fn stored(session: &SessionState, expr: &SqlExpr) -> Result<String> {
    let (own, expr) = (SqlDialect::of(session.config()), ancho_planner::catalog::object_ids::with_ids(session, expr)?);
    let (dialect, expr) = in_dialect(&expr, own).unwrap_or((own, expr));
    Ok(dialect.stored_expression(&to_sql(&expr)))
}

/// A stored expression runs for every writer, so it reads no table and has no parameter.
fn check_closed(expr: &SqlExpr) -> Result<()> {
    let found = walk_expressions(expr, |part| {
        let what = match part {
            SqlExpr::Subquery(_) | SqlExpr::InSubquery { .. } | SqlExpr::Exists { .. } => "a subquery",
            SqlExpr::Value(value) if matches!(value.value, Value::Placeholder(_)) => "a parameter",
            _ => return ControlFlow::Continue(()),
        };
        ControlFlow::Break(Error::invalid(format!("{what} is not allowed here")).at(part.span()))
    });
    found.break_value().map_or(Ok(()), Err)
}

/// The stored form of an expression over one row, the columns that it reads, and its plan.
async fn over_row(
    session: &SessionState,
    table: Shape<'_>,
    expr: &SqlExpr,
) -> Result<(String, Vec<String>, Projection)> {
    check_closed(expr)?;
    let is_column = |name: &Ident| table.column(&folded(name)).is_ok();
    let mut expr = expr.clone();
    // Without the table's name, which may change.
    let _: ControlFlow<()> = walk_expressions_mut(&mut expr, |part| {
        if let SqlExpr::CompoundIdentifier(names) = part
            && let [qualifier, column] = names.as_slice()
            && folded(qualifier) == table.name.table
            && !is_column(qualifier)
        {
            *part = SqlExpr::Identifier(column.clone());
        }
        ControlFlow::Continue(())
    });
    let mut columns = Vec::new();
    each_column(&mut expr, |name| {
        if is_column(name) && !columns.contains(&folded(name)) {
            columns.push(folded(name));
        }
    });
    let sql = stored(session, &expr)?;
    let planned = of_one_row(session, table.schema, &[sql.as_str()]).await?;
    if planned.expr.iter().any(Expr::is_volatile) {
        return Err(Error::invalid("a volatile function such as random() is not allowed here"));
    }
    if session_functions::are_called(&LogicalPlan::Projection(planned.clone())) {
        return Err(Error::invalid("a function of the session such as current_user is not allowed here"));
    }
    Ok((sql, columns, planned))
}

/// The stored form of a generated column. `others` are the table's generated columns.
pub(crate) async fn generated_column(
    session: &SessionState,
    table: Shape<'_>,
    (column, value): (&str, &SqlExpr),
    others: &[String],
) -> Result<GeneratedColumn> {
    let named = |error: Error| table.locate(session, error, &format!("generated column {column}"), value);
    let (sql, columns, _) = Box::pin(over_row(session, table, value)).await.map_err(named)?;
    if let Some(other) = columns.iter().find(|name| *name == column || others.contains(name)) {
        return Err(named(Error::invalid(format!("it cannot read the generated column {other}"))));
    }
    let index = table.schema.index_of(column).map_err(|error| Error::internal(error.to_string()))?;
    let planned = Box::pin(generated::planned(session, table.schema, &[(index, sql.clone())])).await.map_err(named)?;
    if reads_clock(&planned) {
        return Err(named(Error::invalid("the current time is not allowed here; use a DEFAULT")));
    }
    let none = RecordBatch::new_empty(nullable(table.schema.fields()));
    Evaluator::new(session, planned).and_then(|values| values.evaluate(&none)).map_err(named)?;
    let sql = Place::Value(table.schema, table.schema.field(index)).storable(session, sql).await.map_err(named)?;
    Ok(GeneratedColumn { sql, columns })
}

fn reads_clock(planned: &Projection) -> bool {
    let is_clock = |part: &Expr| Ok(matches!(part, Expr::ScalarFunction(call) if CLOCKS.contains(&call.name())));
    planned.expr.iter().any(|value| value.exists(is_clock).unwrap_or(true))
}

async fn computed(session: &SessionState, table: Shape<'_>, keys: &[SqlExpr]) -> Result<Constraint> {
    let (mut texts, mut columns) = (Vec::new(), Vec::new());
    let refused = |why: String| Error::unsupported(format!("a unique index {why} is not supported"));
    for key in keys {
        let (sql, read, planned) = Box::pin(over_row(session, table, key)).await?;
        if reads_clock(&planned) {
            return Err(Error::invalid("the current time is not allowed in a unique index"));
        }
        texts.push(Place::Row(table.schema).storable(session, sql).await?);
        columns.extend(read);
    }
    columns.sort();
    columns.dedup();
    if columns.is_empty() {
        return Err(refused("that reads no column".to_owned()));
    }
    let constraint = Constraint::computed(columns, &texts);
    let planned = Box::pin(ComputedKeys::of(session, table.schema, &constraint)).await?;
    match planned.iter().flat_map(|keys| keys.schema.fields()).find(|key| !is_key_type(key.data_type())) {
        Some(key) => Err(refused(format!("over {}, which has type {},", key.name(), key.data_type()))),
        None => Ok(constraint),
    }
}

async fn check(session: &SessionState, table: Shape<'_>, condition: &SqlExpr) -> Result<Constraint> {
    let (sql, columns, planned) = Box::pin(over_row(session, table, condition)).await?;
    let values =
        Evaluator::new(session, planned)?.evaluate(&RecordBatch::new_empty(nullable(table.schema.fields())))?;
    if let Some(other) = values.iter().map(|array| array.data_type()).find(|found| **found != DataType::Boolean) {
        return Err(Error::invalid(format!("the condition must be Boolean, not {other}")).with(Condition::TypeMismatch));
    }
    let sql = Place::Row(table.schema).storable(session, sql).await?;
    Ok(Constraint { columns, check: Some(sql), validated: false })
}

fn unique(table: Shape<'_>, columns: &[String]) -> Result<Constraint> {
    let what = format!("UNIQUE ({}) of table {}", columns.join(", "), table.name);
    for (position, name) in columns.iter().enumerate() {
        let data_type = table.column(name)?.data_type();
        if columns[..position].contains(name) {
            return Err(Error::invalid(format!("{what} names column {name} twice")).with(Condition::DuplicateColumn));
        }
        if !is_key_type(data_type) {
            return Err(Error::unsupported(format!(
                "{what}: column {name} has type {data_type}; a key may have booleans, integers, decimals, strings, \
                 binaries, dates, times and timestamps"
            )));
        }
    }
    Ok(Constraint { columns: columns.to_vec(), check: None, validated: false })
}
