//! Rows as lines of CSV, from which the same rows can be read again: NULL is nothing at all or the string
//! that `csv_null` names, and a value that looks like it is quoted.
use ancho_core::{
    convert::type_name,
    csv::FieldWriter,
    error::{Error, Result},
    source::CsvDialect,
};
use arrow::{
    datatypes::{DataType, Schema},
    error::ArrowError,
    record_batch::RecordBatch,
    util::display::FormatOptions,
};

/// What the characters mean.
pub(super) struct CsvLines {
    fields: FieldWriter,
    comment: Option<u8>,
    /// What stands for NULL.
    null: Vec<u8>,
    /// Whoever reads it takes `""` for NULL.
    quoted_is_null: bool,
    /// The line with the names of the columns; empty if the file has none.
    header: Vec<u8>,
}

impl CsvLines {
    /// # Errors
    /// `Invalid` if the string for NULL would be read as something else.
    pub(super) fn new(dialect: &CsvDialect, schema: &Schema) -> Result<Self> {
        let delimiter = dialect.delimiter.unwrap_or(b',');
        let null = dialect.null.clone().unwrap_or_default().into_bytes();
        if null.contains(&delimiter) || dialect.comment.is_some_and(|comment| null.starts_with(&[comment])) {
            return Err(Error::invalid("csv_null (null) cannot contain the delimiter or start a comment"));
        }
        let lines = Self {
            fields: FieldWriter { delimiter, quote: dialect.quote, escape: dialect.escape },
            comment: dialect.comment,
            null,
            quoted_is_null: dialect.quoted_is_null,
            header: Vec::new(),
        };
        Ok(if dialect.has_header { Self { header: lines.names(schema), ..lines } } else { lines })
    }

    pub(super) fn header(&self) -> &[u8] {
        &self.header
    }

    fn names(&self, schema: &Schema) -> Vec<u8> {
        let mut out = Vec::new();
        for (index, field) in schema.fields().iter().enumerate() {
            if index > 0 {
                out.push(self.fields.delimiter);
            }
            self.value(field.name().as_bytes(), index, &mut out);
        }
        out.push(b'\n');
        out
    }

    /// The rows.
    ///
    /// # Errors
    /// `Unsupported` for a column of lists or structs; `Invalid` for a value that has no text.
    pub(super) fn rows(&self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let schema = batch.schema();
        if let Some(nested) = schema.fields().iter().find(|field| has_no_text(field.data_type())) {
            return Err(Error::unsupported(format!(
                "column {} has the type {}, which CSV cannot hold; write Parquet, or leave the column out",
                nested.name(),
                type_name(nested.data_type())
            )));
        }
        let options = FormatOptions::default().with_display_error(false);
        let columns =
            batch.columns().iter().map(|column| ancho_core::calendar::infinity::formatter(column.as_ref(), &options));
        let columns = columns.collect::<Result<Vec<_>, ArrowError>>()?;
        // Of dictionaries the value counts, and columns of type Null have no bitmap of their own.
        let nulls: Vec<_> = batch.columns().iter().map(|column| column.logical_nulls()).collect();
        let mut text = String::new();
        for row in 0..batch.num_rows() {
            let start = out.len();
            for (index, (column, nulls)) in columns.iter().zip(&nulls).enumerate() {
                if index > 0 {
                    out.push(self.fields.delimiter);
                }
                if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
                    out.extend_from_slice(&self.null);
                    // An empty line is no row for readers of this dialect.
                    if columns.len() == 1 && self.quoted_is_null && self.null.is_empty() {
                        out.extend([self.fields.quote; 2]);
                    }
                    continue;
                }
                text.clear();
                column.value(row).write(&mut text).map_err(|e| {
                    Error::invalid(format!("column {}: a value has no text: {e}", schema.field(index).name()))
                })?;
                self.value(text.as_bytes(), index, out);
            }
            out.push(b'\n');
            // A reader skips a line that repeats the header.
            if columns.len() > 1 && out[start..] == self.header {
                out.truncate(start);
                for field in schema.fields() {
                    self.fields.write(field.name().as_bytes(), true, out);
                    out.push(self.fields.delimiter);
                }
                out.pop();
                out.push(b'\n');
            }
        }
        Ok(())
    }

    /// A value that is not NULL.
    fn value(&self, value: &[u8], index: usize, out: &mut Vec<u8>) {
        let is_comment = index == 0 && value.first().is_some_and(|first| self.comment == Some(*first));
        self.fields.write(value, is_comment || value == self.null.as_slice(), out);
    }
}

pub(super) fn has_no_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::Dictionary(_, values) => has_no_text(values),
        other => other.is_nested(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Int64Array, NullArray, StringArray};

    use super::*;

    fn text(columns: Vec<(&str, ArrayRef)>, options: &CsvDialect) -> String {
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        let lines = CsvLines::new(options, &batch.schema()).unwrap();
        let mut out = lines.header().to_vec();
        lines.rows(&batch, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn null_is_nothing_and_an_empty_text_is_two_quotes() {
        let texts: ArrayRef = Arc::new(StringArray::from(vec![Some(""), None, Some("a,\"b\"\nc"), Some("#x")]));
        let numbers: ArrayRef = Arc::new(Int64Array::from(vec![Some(1), None, Some(-3), None]));
        let nothing: ArrayRef = Arc::new(NullArray::new(4));
        let columns = vec![("s,t", texts), ("n", numbers), ("nothing", nothing)];
        let plain = CsvDialect::default();
        let expected = "\"s,t\",n,nothing\n\"\",1,\n,,\n\"a,\"\"b\"\"\nc\",-3,\n#x,,\n";
        assert_eq!(text(columns.clone(), &plain), expected);
        let other =
            CsvDialect { delimiter: Some(b'|'), escape: Some(b'\\'), comment: Some(b'#'), ..CsvDialect::default() };
        let expected = "s,t|n|nothing\n\"\"|1|\n||\n\"a,\\\"b\\\"\nc\"|-3|\n\"#x\"||\n";
        assert_eq!(text(columns, &other), expected);
    }

    #[test]
    fn a_row_that_equals_the_header_is_quoted() {
        let column = |values: [&str; 2]| -> ArrayRef { Arc::new(StringArray::from(values.to_vec())) };
        let columns = vec![("a", column(["a", "a"])), ("b", column(["b", "c"]))];
        assert_eq!(text(columns, &CsvDialect::default()), "a,b\n\"a\",\"b\"\na,c\n");
    }

    #[test]
    fn one_column_of_nulls_has_a_line_for_each() {
        let column: ArrayRef = Arc::new(StringArray::from(vec![None, Some(""), None]));
        assert_eq!(text(vec![("s", Arc::clone(&column))], &CsvDialect::default()), "s\n\n\"\"\n\n");
        let lenient = CsvDialect { quoted_is_null: true, ..CsvDialect::default() };
        assert_eq!(text(vec![("s", column)], &lenient), "s\n\"\"\n\"\"\n\"\"\n");
    }

    #[test]
    fn a_value_that_equals_the_string_for_null_is_quoted() {
        let column: ArrayRef = Arc::new(StringArray::from(vec![None, Some("NA"), Some("")]));
        let with = |null: &str| CsvDialect { null: Some(null.to_owned()), ..CsvDialect::default() };
        assert_eq!(text(vec![("s", column)], &with("NA")), "s\nNA\n\"NA\"\n\"\"\n");
        assert!(CsvLines::new(&with("n,a"), &Schema::empty()).is_err());
    }
}
