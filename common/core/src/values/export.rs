//! Changes that make a result safe for other programs to read.
use std::{borrow::Cow, collections::HashSet, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, LargeStringArray, RecordBatch, RecordBatchOptions, make_array},
    compute::cast,
    datatypes::{DataType, Schema, SchemaRef},
};

use super::storable::value_type;
use crate::runtime::error::Result;

/// The columns with distinct names: a second `id` becomes `id_2`.
#[must_use]
pub fn with_distinct_names(schema: &Schema) -> SchemaRef {
    let originals: HashSet<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
    let mut taken = HashSet::new();
    renamed(schema, |name| {
        let (mut unique, mut number) = (name.to_owned(), 2);
        while taken.contains(&unique) || (unique != name && originals.contains(unique.as_str())) {
            unique = format!("{name}_{number}");
            number += 1;
        }
        taken.insert(unique.clone());
        unique
    })
}

/// The columns with names that a spreadsheet does not take for formulas.
#[must_use]
pub fn escape_formula_names(schema: &Schema) -> SchemaRef {
    renamed(schema, |name| escaped(name, false).into_owned())
}

/// The same for strings, also in lists and structs.
pub fn escape_formulas(batch: &RecordBatch) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(|column| escape_strings(column, false)).collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns, &options)?)
}

fn escape_strings(values: &ArrayRef, is_nested: bool) -> Result<ArrayRef> {
    if value_type(values.data_type()).is_string() {
        let strings = cast(values, &DataType::LargeUtf8)?;
        let strings: LargeStringArray =
            strings.as_string::<i64>().iter().map(|value| value.map(|text| escaped(text, is_nested))).collect();
        return Ok(cast(&strings, values.data_type())?);
    }
    if !values.data_type().is_nested() {
        return Ok(Arc::clone(values));
    }
    let (data, mut children) = (values.to_data(), Vec::new());
    for child in data.child_data() {
        children.push(escape_strings(&make_array(child.clone()), true)?.to_data());
    }
    Ok(make_array(data.into_builder().child_data(children).build()?))
}

/// A spreadsheet that splits at `;` or tabs ignores the quotes of a field, so its cells also begin inside of strings.
fn escaped(text: &str, is_nested: bool) -> Cow<'_, str> {
    // A nested string is written as JSON, which escapes the others.
    let separators: &[char] = if is_nested { &[';'] } else { &[';', '\t', '\r', '\n'] };
    let is_formula = |index: usize, cell: &str| {
        // Some spreadsheets skip leading white space, and stray quotes.
        let rest = cell.trim_start_matches(|c: char| c.is_whitespace() || (index > 0 && c == '"'));
        let has_sign = rest.starts_with(['=', '+', '-', '@']);
        if index == 0 { !is_nested && (has_sign || cell.starts_with(['\t', '\r'])) } else { has_sign }
    };
    let cells = || text.split_inclusive(separators).enumerate();
    if !cells().any(|(index, cell)| is_formula(index, cell)) {
        return text.into();
    }
    Cow::Owned(
        cells().flat_map(|(index, cell)| [if is_formula(index, cell) { "'" } else { "" }, cell]).collect::<String>(),
    )
}

fn renamed(schema: &Schema, mut name: impl FnMut(&str) -> String) -> SchemaRef {
    let fields = schema.fields().iter().map(|field| field.as_ref().clone().with_name(name(field.name())));
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}
