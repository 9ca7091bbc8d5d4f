//! Finds the followed columns in the rows of the log, and builds their arrays.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema},
};

use crate::{
    changes::Followed,
    postgres::{
        catalog::Description,
        column::ColumnBuilder,
        kept,
        replication::{
            Stop,
            generated::{Computed, Evaluator, Expression},
            layout::{Extent, FLOAT4},
            pgoutput::{RelationColumn, Value},
        },
    },
    unsupported::UnsupportedValues,
};

/// What the catalog says about a table.
pub(in crate::postgres::replication) struct Source<'a> {
    pub table: &'a Description,
    /// Those of the generated columns that are not sent.
    pub expressions: &'a [Expression],
    /// The columns that were added after the copy, in their order. Each has its value for the changes that lack it.
    pub added: Vec<(String, Option<String>)>,
    pub values: UnsupportedValues,
}

/// A followed column.
struct Output {
    name: String,
    type_oid: u32,
    extent: Extent,
    is_key: bool,
    /// Its index in the rows of the present relation, if they have it; for a computed one, those of its arguments.
    places: Vec<usize>,
    /// The log has it as `real`, whose text is that of another `double precision`.
    was_real: bool,
    /// Its value in rows that lack it.
    filler: Option<String>,
    computed: Option<Computed>,
    builder: ColumnBuilder,
}

pub(in crate::postgres::replication) struct Columns {
    pub table: u32,
    pub is_partitioned: bool,
    pub kept: kept::Decoder,
    has_key: bool,
    /// The table's columns, if a new one changes the schema.
    all: Option<Vec<String>>,
    added: Vec<String>,
    outputs: Vec<Output>,
    relation: Option<Arc<[RelationColumn]>>,
}

impl Columns {
    pub fn new(source: Source<'_>, followed: &Followed) -> Result<Self, Stop> {
        let (table, key) = (source.table, &followed.primary_key);
        if key.iter().any(|name| followed.schema.index_of(name).is_err()) {
            return Err(Error::invalid("`refresh_mode: changes` needs a key among the selected columns").into());
        }
        let (mut outputs, mut fields, mut types) = (Vec::new(), Vec::new(), Vec::new());
        for field in followed.schema.fields() {
            let (name, is_key) = (field.name(), key.contains(field.name()));
            let column = table.columns.iter().find(|column| column.name == *name).ok_or_else(|| dropped(name))?;
            let pg_type = column.pg_type.as_ref().filter(|pg_type| pg_type.data_type() == *field.data_type());
            let pg_type = pg_type.ok_or_else(|| retyped(name))?;
            let expression = source.expressions.iter().find(|expression| expression.column == *name);
            let values = if is_key { source.values.for_key() } else { source.values.clone() };
            types.push((column.type_oid, pg_type.clone()));
            outputs.push(Output {
                name: name.clone(),
                type_oid: column.type_oid,
                extent: Extent::of(column.type_oid, column.type_modifier),
                is_key: is_key || key.is_empty(),
                places: Vec::new(),
                was_real: false,
                filler: source.added.iter().find(|(added, _)| added == name).and_then(|(_, value)| value.clone()),
                computed: expression.map(|expression| Computed::new(expression, table, key)),
                builder: ColumnBuilder::new(name, pg_type).with(values),
            });
            fields.push(Field::new(name, field.data_type().clone(), true));
        }
        Ok(Self {
            table: table.oid,
            is_partitioned: table.kind == 'p',
            kept: kept::Decoder { schema: Arc::new(Schema::new(fields)), types },
            has_key: !key.is_empty(),
            all: followed.all_columns.then(|| table.columns.iter().map(|column| column.name.clone()).collect()),
            added: source.added.into_iter().map(|(name, _)| name).collect(),
            outputs,
            relation: None,
        })
    }

    /// Prepares for rows with these columns.
    pub(super) fn locate(&mut self, relation: &Arc<[RelationColumn]>) -> Result<(), Stop> {
        if self.relation.as_ref().is_some_and(|known| Arc::ptr_eq(known, relation)) {
            return Ok(());
        }
        let place =
            |name: &String| relation.iter().position(|column| column.name == *name).ok_or_else(|| dropped(name));
        // Added columns appear in their order and stay, unless they have traded names.
        let added: Vec<usize> = self.added.iter().map(|name| place(name).unwrap_or(usize::MAX)).collect();
        if !added.is_sorted() {
            return Err(Stop::SchemaChanged("a new column was dropped or renamed".to_owned()));
        }
        for output in &mut self.outputs {
            let name = &output.name;
            if let Some(computed) = &output.computed {
                if place(name).is_ok() {
                    return Err(Stop::SchemaChanged(format!("column `{name}` is no longer generated")));
                }
                output.places = computed.arguments.iter().map(place).collect::<Result<_, _>>()?;
                continue;
            }
            let index = match place(name) {
                Err(_) if output.places.is_empty() && self.added.contains(name) => continue,
                found => found?,
            };
            let column = &relation[index];
            if !Extent::of(column.type_oid, column.type_modifier).fits(output.extent) {
                return Err(retyped(name));
            }
            // What is logged depends on the identities of the partitions, which only the catalog has.
            if output.is_key && !column.identity && !self.is_partitioned {
                return Err(Stop::SchemaChanged(format!("the replica identity no longer covers `{name}`")));
            }
            (output.places, output.was_real) = (vec![index], column.type_oid == FLOAT4 && output.type_oid != FLOAT4);
        }
        if let Some(known) = &self.all
            && let Some(column) = relation.iter().find(|column| !known.contains(&column.name))
        {
            return Err(Stop::SchemaChanged(format!("column `{}` was added", column.name)));
        }
        self.relation = Some(Arc::clone(relation));
        Ok(())
    }

    pub fn has_key(&self) -> bool {
        self.has_key
    }

    /// Without a key, every update replaces its row.
    pub(super) fn key_differs(&self, old: &[Value<'_>], new: &[Value<'_>]) -> bool {
        let mut places = self.outputs.iter().filter(|output| output.is_key).flat_map(|output| &output.places);
        !self.has_key || places.any(|place| new[*place] != Value::Unchanged && new[*place] != old[*place])
    }

    pub(super) fn delete(&mut self, old: &[Value<'_>], xid: u32) -> Result<(), Stop> {
        for output in &mut self.outputs {
            if output.is_key {
                output.append(|place| old[place], xid)?;
            } else if let Some(computed) = &mut output.computed {
                computed.skip();
            } else {
                output.builder.append_text(None)?;
            }
        }
        Ok(())
    }

    /// Returns the columns that keep their values.
    pub(super) fn upsert(
        &mut self,
        old: Option<&[Value<'_>]>,
        new: &[Value<'_>],
        xid: u32,
    ) -> Result<Vec<usize>, Stop> {
        // The old row has the TOASTed values of the replica identity.
        let value = |place: usize| match (new[place], old.map(|old| old[place])) {
            (Value::Unchanged, Some(Value::Text(text))) => Value::Text(text),
            (value, _) => value,
        };
        let mut unchanged = Vec::new();
        for (index, output) in self.outputs.iter_mut().enumerate() {
            if output.append(value, xid)? {
                unchanged.push(index);
            }
        }
        Ok(unchanged)
    }

    /// Fills in the generated columns of the rows so far.
    pub async fn compute(&mut self, evaluator: &mut Evaluator) -> Result<()> {
        for output in &mut self.outputs {
            let Some(computed) = &mut output.computed else { continue };
            let values = Box::pin(evaluator.evaluate(computed)).await;
            for value in values.map_err(|error| error.context(&format!("compute the column `{}`", output.name)))? {
                output.builder.append_text(value.as_deref().map(str::as_bytes))?;
            }
        }
        Ok(())
    }

    /// The first `rows` rows. There are more only after an error.
    pub(super) fn finish(&mut self, rows: usize) -> Result<RecordBatch> {
        let columns = self.outputs.iter_mut().map(|output| Ok(output.builder.finish()?.slice(0, rows)));
        RecordBatch::try_new(Arc::clone(&self.kept.schema), columns.collect::<Result<Vec<_>>>()?)
            .map_err(|error| Error::internal(format!("changed rows do not match their columns: {error}")))
    }

    pub(super) fn clear(&mut self) -> Result<()> {
        self.relation = None;
        for output in &mut self.outputs {
            output.places.clear();
            output.computed.iter_mut().for_each(Computed::clear);
            output.builder.finish()?;
        }
        Ok(())
    }
}

impl Output {
    /// Returns whether the row keeps its value.
    fn append<'a>(&mut self, value: impl Fn(usize) -> Value<'a>, xid: u32) -> Result<bool, Stop> {
        if let Some(computed) = &mut self.computed {
            let arguments: Vec<Value<'a>> = self.places.iter().map(|place| value(*place)).collect();
            return Ok(computed.push(&arguments, xid));
        }
        let Some(value) = self.places.first().map(|place| value(*place)) else {
            self.builder.append_text(self.filler.as_deref().map(str::as_bytes))?;
            return Ok(false);
        };
        match value {
            Value::Text(text) if self.was_real => {
                let real = String::from_utf8_lossy(text).parse::<f32>().ok().filter(|real| real.is_finite());
                let exact = real.map(|real| f64::from(real).to_string());
                self.builder.append_text(Some(exact.as_deref().map_or(text, str::as_bytes)))?;
            }
            Value::Text(text) => self.builder.append_text(Some(text))?,
            Value::Unchanged if self.is_key => {
                let detail = format!("an update lacks its TOASTed key `{}`, as before PostgreSQL 14.2", self.name);
                return Err(Stop::SchemaChanged(detail));
            }
            Value::Null | Value::Unchanged => self.builder.append_text(None)?,
        }
        Ok(value == Value::Unchanged)
    }
}

fn dropped(column: &str) -> Stop {
    Stop::SchemaChanged(format!("column `{column}` was dropped or renamed"))
}

fn retyped(column: &str) -> Stop {
    Stop::SchemaChanged(format!("column `{column}` has another type"))
}
