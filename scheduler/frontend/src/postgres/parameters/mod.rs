//! The types of a statement's parameters, and their values.
//!
//! A type is the one that the client declared, or else the one that a cast names, the one that the plan suggests, or `text`.
mod text;

use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    error::{Condition, Error, Result},
    postgres::{Base, Decoder, Format, PgType},
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use bytes::Bytes;

use crate::{
    binding::{bound_field, fit, is_exact, suggested_type},
    edge::keeping_origins,
    handle::StatementHandle,
    service::StatementKind,
    statements::{Prepared, Statements},
};

/// What the protocol can count.
const MAX_PARAMETERS: usize = u16::MAX as usize;

/// The types in which the client sends the values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Parameters {
    types: Vec<PgType>,
    /// The schema of a bound row in the wanted types. `None` if even such a row needs fitting, to the session's time zone.
    exact: Option<SchemaRef>,
}

/// Plans a statement for the declared OIDs, of which 0 leaves the type open.
pub(crate) async fn prepare(
    statements: &Statements,
    sql: &str,
    declared: &[u32],
    transaction: Option<String>,
) -> Result<(Prepared, Parameters)> {
    let declared =
        declared.iter().enumerate().map(|(index, oid)| declared_type(index, *oid)).collect::<Result<Vec<_>>>()?;
    let cast = text::with_casts(sql, &declared);
    let mut prepared =
        statements.prepare(&cast, transaction).await.map_err(|error| text::relocated(error, sql, &cast))?;
    if declared.is_empty() && prepared.handle.wanted.fields().is_empty() {
        return Ok((prepared, Parameters::default()));
    }
    let (wanted, written) = (by_position(&prepared.handle.wanted)?, text::written_types(sql));
    let type_of = |index: usize| {
        let stated = declared.get(index).copied().flatten().or_else(|| written.get(&index).copied());
        stated.or_else(|| wanted.get(index).map(suggested_type)).unwrap_or(PgType::from(Base::Text))
    };
    let types = (0..wanted.len().max(declared.len())).map(type_of).collect();
    let parameters = Parameters { types, exact: exact_schema(&wanted) };
    let has_untyped = wanted.iter().any(|field| field.data_type().is_null());
    prepared.handle.wanted = Arc::new(Schema::new(wanted));
    if has_untyped && prepared.handle.kind == StatementKind::Query {
        // The columns may depend on the types, as in `SELECT $1`.
        let mut typed =
            parameters.bind(statements, prepared.handle.clone(), &[], &vec![None; parameters.types.len()])?;
        typed.parameters = typed.parameters.map(|nulls| nulls.slice(0, 0));
        prepared.schema = keeping_origins(statements.announced(&typed).await?, &prepared.schema);
    }
    Ok((prepared, parameters))
}

fn declared_type(index: usize, oid: u32) -> Result<Option<PgType>> {
    match PgType::from_oid(oid) {
        None if oid != 0 => {
            Err(Error::unsupported(format!("parameter ${}: the type with OID {oid} is not supported", index + 1)))
        }
        known => Ok(known.filter(|known| known.base != Base::Unknown)),
    }
}

/// One field for each number up to the highest, though the statement may skip some.
fn by_position(wanted: &Schema) -> Result<Vec<Field>> {
    let mut fields = Vec::new();
    for field in wanted.fields() {
        let number = field.name().trim_start_matches('$').parse::<usize>().unwrap_or(0);
        if number > MAX_PARAMETERS {
            let message = format!("a statement may have at most {MAX_PARAMETERS} parameters");
            return Err(Error::invalid(message).with(Condition::LimitExceeded));
        }
        let skipped = fields.len() + 1..number;
        fields.extend(skipped.map(|number| Field::new(format!("${number}"), DataType::Null, true)));
        fields.push(field.as_ref().clone());
    }
    Ok(fields)
}

fn exact_schema(wanted: &[Field]) -> Option<SchemaRef> {
    let has_zone = wanted.iter().any(|field| matches!(field.data_type(), DataType::Timestamp(_, Some(_))));
    let fields = wanted.iter().enumerate().map(|(index, field)| bound_field(index, field.data_type()));
    (!has_zone).then(|| Arc::new(Schema::new(fields.collect::<Vec<_>>())))
}

impl Parameters {
    pub(crate) fn oids(&self) -> Vec<u32> {
        self.types.iter().map(|pg_type| pg_type.oid()).collect()
    }

    /// Binds the values of a `Bind` message, which has these format codes.
    pub(crate) fn bind(
        &self,
        statements: &Statements,
        mut handle: StatementHandle,
        codes: &[i16],
        values: &[Option<Bytes>],
    ) -> Result<StatementHandle> {
        if values.len() != self.types.len() {
            let message = format!("the statement has {} parameters, {} were bound", self.types.len(), values.len());
            return Err(Error::invalid(message).with(Condition::ProtocolViolation));
        }
        let formats = Format::of_codes(codes, values.len())?;
        let zone = statements.context().settings.time_zone.as_deref();
        let mut columns: Vec<ArrayRef> = Vec::with_capacity(values.len());
        for (index, value) in values.iter().take(handle.wanted.fields().len()).enumerate() {
            let decoder = Decoder { pg_type: self.types[index], format: formats[index], to: None, zone };
            let value = decoder.decode(&[value.as_deref().map(Cow::Borrowed)]);
            columns.push(value.map_err(|error| error.context(&format!("parameter ${}", index + 1)))?);
        }
        if columns.is_empty() {
            return Ok(handle);
        }
        if let Some(exact) = &self.exact
            && columns.iter().zip(exact.fields().iter()).all(|(value, field)| value.data_type() == field.data_type())
        {
            handle.parameters = Some(RecordBatch::try_new(Arc::clone(exact), columns)?);
            return Ok(handle);
        }
        let mut wanted = handle.wanted.fields().to_vec();
        for (field, value) in wanted.iter_mut().zip(&columns) {
            if is_left_to_plan(value, field.data_type()) {
                *field = Arc::new(Field::new(field.name(), DataType::Null, true));
            }
        }
        handle.wanted = Arc::new(Schema::new(wanted));
        let columns = columns.into_iter().map(|value| ("", value, true));
        statements.bind_in_session(handle, &RecordBatch::try_from_iter_with_nullable(columns)?)
    }
}

/// Binding refuses an update's value that its column would change, and rounds a double to a `real`. The plan rounds or
/// compares such a value, as PostgreSQL does.
fn is_left_to_plan(value: &ArrayRef, wanted: &DataType) -> bool {
    let (given, of_column) = (PgType::of_type(value.data_type()).category(), PgType::of_type(wanted).category());
    let is_whole =
        || if value.data_type().is_floating() { is_exact(value, wanted) } else { fit(value, wanted).is_ok() };
    value.data_type() != wanted && given == of_column && given != 'S' && !is_whole()
}
