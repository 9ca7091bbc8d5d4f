//! `--add-columns`: the columns and struct fields that the files have and the table lacks.
use std::sync::Arc;

use ancho_connectors::file::{SplitReader, Splits};
use ancho_core::{
    convert::{match_names, type_name},
    error::{Error, Result},
    source::FileFormat,
    sql_text::quoted_identifier,
};
use ancho_files::{Columns, made_up_for};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema, TimeUnit};
use futures::TryStreamExt;

use super::{Args, Target, appended, paths::Sources, read, table};
use crate::{connection::Connection, progress::Progress};

/// How a table grows, if it does.
pub(super) struct Additions {
    /// Its columns afterwards.
    schema: Schema,
    steps: Vec<Step>,
    /// On the inferred types.
    notes: Vec<String>,
}

/// One `ALTER TABLE`, which adds one column or one field.
struct Step {
    path: String,
    clause: String,
}

impl Additions {
    /// What `--add-columns` adds to an existing table. The target then needs those columns of the files too.
    pub(super) async fn plan(args: &Args, sources: &Sources, target: &mut Target) -> anyhow::Result<Self> {
        let Some(stored) = target.existing.as_ref().filter(|_| args.add_columns) else {
            return Ok(Self::of(&Schema::empty(), &[]));
        };
        let additions = Box::pin(Self::find(sources, stored, &target.declared)).await?;
        if !additions.steps.is_empty() {
            target.columns = appended(args, target.name.table(), &additions.schema, &target.declared)?;
        }
        Ok(additions)
    }

    async fn find(sources: &Sources, stored: &Schema, declared: &[FieldRef]) -> Result<Self> {
        let (mut spec, locations) = (sources.spec.clone(), sources.locations.as_slice());
        // An append ignores the directories that the table has no column for.
        if let Some(mut options) = spec.read_options() {
            options.hive_partitioning = false;
            spec.format = FileFormat::Files(Box::new(options));
        }
        let given = |schema: &Schema, strict: bool| Columns::Given {
            fields: schema.fields().to_vec(),
            strict,
            is_copy: false,
            exact: Some(Vec::new()),
        };
        let shared = Splits::open(&spec, locations, given(stored, false)).await?.schema;
        if shared.fields().is_empty() {
            return Err(Error::invalid("--add-columns: the files have none of the table's columns; check --table"));
        }
        // Inference can refuse values that the table's type reads, so it gets only what may be new.
        let mut typed = shared.fields().to_vec();
        typed.retain(|field| !has_struct(field.data_type()));
        typed.extend(new_columns(stored, declared));
        let inferred = Columns::Inferred { declared: typed, stored: Some(Arc::new(stored.clone())) };
        let (Splits { schema, .. }, notes) = Splits::open_with_notes(&spec, locations, inferred, &[]).await?;
        let mut additions = Self::of(stored, schema.fields());
        // An append also ignores the empty columns without a name that delimiters at the ends of lines make.
        let mut named = schema.fields().to_vec();
        named.retain(|field| stored.index_of(field.name()).is_ok() || made_up_for(field.name()).is_none());
        if named.len() < schema.fields().len() {
            let fewer = Self::of(stored, &named);
            let columns = given(&fewer.schema, true);
            if Splits::open(&spec, locations, columns).await.is_ok() {
                additions = fewer;
            }
        }
        Ok(if additions.steps.is_empty() { additions } else { Self { notes, ..additions } })
    }

    /// `found` spells the names of stored columns as the table does.
    fn of(stored: &Schema, found: &[FieldRef]) -> Self {
        let (mut fields, mut steps) = (stored.fields().to_vec(), Vec::new());
        // Structs come first: a server is more likely to refuse them.
        for field in &mut fields {
            let Some(other) = found.iter().find(|other| other.name() == field.name()) else { continue };
            while let Some((wider, path)) = with_next_field(field, other) {
                let clause =
                    format!("ALTER COLUMN {} TYPE {}", quoted_identifier(wider.name()), sql(wider.data_type()));
                steps.push(Step { path: format!("{}{path}", wider.name()), clause });
                *field = wider;
            }
        }
        for new in found.iter().filter(|field| stored.index_of(field.name()).is_err()) {
            let written = table::written_type(new).unwrap_or_else(|| sql(new.data_type()));
            let clause = format!("ADD COLUMN {} {written}", quoted_identifier(new.name()));
            steps.push(Step { path: new.name().clone(), clause });
            fields.push(nullable(new));
        }
        Self { schema: Schema::new(fields), steps, notes: Vec::new() }
    }

    /// Appends its notes to those of the files, unless they are there.
    pub(super) fn add_notes(&self, found: &mut Vec<String>) {
        for note in &self.notes {
            if !found.contains(note) {
                found.push(note.clone());
            }
        }
    }

    /// The note on what is added.
    pub(super) fn summary(&self, is_dry_run: bool) -> Option<String> {
        let done = if is_dry_run { "would add" } else { "added" };
        (!self.steps.is_empty()).then(|| format!("{done} {}", names(&self.steps)))
    }

    /// The error of the write that follows [`Self::apply`].
    pub(super) fn kept_after(&self, error: Error) -> Error {
        with_kept(error, &self.steps)
    }

    /// Alters the table. No transaction can hold these statements, so an error says which have taken effect.
    pub(super) async fn apply(
        &self,
        connection: &mut Connection,
        target: &Target,
        splits: &[SplitReader],
        progress: &Progress,
    ) -> Result<()> {
        if self.steps.is_empty() {
            return Ok(());
        }
        // The change is not part of the write, so a fault in the files has to show first.
        let again = splits.iter().map(SplitReader::duplicate).collect();
        let mut rows = read::in_order(again, target.required().into(), target.name.table(), progress.clone());
        while rows.try_next().await?.is_some() {}
        for (done, Step { path, clause }) in self.steps.iter().enumerate() {
            let statement = format!("ALTER TABLE {} {clause}", table::in_sql(&target.name));
            if let Err(mut error) = connection.run(&statement).await {
                error.message += "; skip the column with --columns, or load all files anew with --replace";
                return Err(with_kept(error, &self.steps[..done]).context(&format!("adding `{path}`")));
            }
        }
        Ok(())
    }
}

/// The declared columns that the table lacks.
pub(super) fn new_columns(stored: &Schema, declared: &[FieldRef]) -> Vec<FieldRef> {
    declared.iter().filter(|field| table::column(stored, field.name()).is_none()).cloned().collect()
}

fn names(steps: &[Step]) -> String {
    table::listed(&steps.iter().map(|step| step.path.as_str()).collect::<Vec<_>>())
}

fn with_kept(mut error: Error, done: &[Step]) -> Error {
    if !done.is_empty() {
        error.message += &format!("; the table keeps the added {}", names(done));
    }
    error
}

fn has_struct(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => has_struct(item.data_type()),
        other => matches!(other, DataType::Struct(_)),
    }
}

fn nullable(field: &Field) -> FieldRef {
    Arc::new(field.clone().with_nullable(true))
}

fn field_names(fields: &Fields) -> Vec<&str> {
    fields.iter().map(|field| field.name().as_str()).collect()
}

/// `stored` with the first struct field that only `found` has, and the path to that field, such as `.a.b`.
fn with_next_field(stored: &Field, found: &Field) -> Option<(FieldRef, String)> {
    let (data_type, path) = match (stored.data_type(), found.data_type()) {
        (DataType::List(item), DataType::List(other) | DataType::FixedSizeList(other, _)) => {
            let (item, path) = with_next_field(item, other)?;
            (DataType::List(item), path)
        }
        (DataType::Struct(own), DataType::Struct(others)) => {
            let places = match_names(&field_names(own), &field_names(others));
            let (at, field, path) = others.iter().zip(places).find_map(|(other, place)| match place {
                Some(at) => with_next_field(&own[at], other).map(|(field, path)| (at, field, path)),
                // A name that a file has twice is added once.
                None if own.find(other.name()).is_some() => None,
                None => Some((own.len(), nullable(other), String::new())),
            })?;
            let (path, mut fields) = (format!(".{}{path}", field.name()), own.to_vec());
            if at < fields.len() {
                fields[at] = field;
            } else {
                fields.push(field);
            }
            (DataType::Struct(fields.into()), path)
        }
        _ => return None,
    };
    Some((Arc::new(stored.clone().with_data_type(data_type)), path))
}

/// A type as a statement takes it.
fn sql(data_type: &DataType) -> String {
    match data_type {
        DataType::Struct(fields) => {
            let fields =
                fields.iter().map(|field| format!("{} {}", quoted_identifier(field.name()), sql(field.data_type())));
            // Without the space, two brackets would be one token.
            format!("STRUCT<{} >", fields.collect::<Vec<_>>().join(", "))
        }
        DataType::List(item) | DataType::LargeList(item) => format!("{}[]", sql(item.data_type())),
        DataType::FixedSizeList(item, length) => format!("{}[{length}]", sql(item.data_type())),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => format!("{}(9)", type_name(data_type)),
        DataType::Float16 => type_name(&DataType::Float32),
        other => type_name(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(of_struct: &str) -> Fields {
        let Ok(DataType::Struct(fields)) = of_struct.parse::<DataType>() else { panic!("{of_struct} is no struct") };
        fields
    }

    #[test]
    fn each_step_adds_one_field_or_column() {
        let stored =
            Schema::new(columns(r#"Struct("id": Int32, "o": Struct("a": Int32, "l": List(Struct("x": Utf8))))"#));
        let found = columns(
            r#"Struct("At": Timestamp(ns), "id": Utf8, "o": Struct("b": Date32, "A": Int64, "l": List(Struct("y": Boolean))))"#,
        );
        let additions = Additions::of(&stored, &found);
        assert_eq!(names(&additions.steps), "`o.b`, `o.l.y`, `At`");
        assert_eq!(
            additions.steps.iter().map(|step| step.clause.as_str()).collect::<Vec<_>>(),
            [
                r#"ALTER COLUMN "o" TYPE STRUCT<"a" INT, "l" STRUCT<"x" VARCHAR >[], "b" DATE >"#,
                r#"ALTER COLUMN "o" TYPE STRUCT<"a" INT, "l" STRUCT<"x" VARCHAR, "y" BOOLEAN >[], "b" DATE >"#,
                r#"ADD COLUMN "At" TIMESTAMP(9)"#,
            ]
        );
        assert!(Additions::of(&additions.schema, &found).steps.is_empty());
    }
}
