//! Finds the rows of a text file that would fail a load.
use std::sync::Arc;

use ancho_core::{
    convert::find_name,
    error::Result,
    object_stores::SourceFile,
    source::{Format, ReadOptions},
};
use arrow::datatypes::{DataType, Field, FieldRef};

use crate::{
    Columns, csv,
    jsonl::{self, sieve::Others},
    lacks_header,
    merge::{Merger, match_columns},
    text::{
        fill_names,
        sift::{OnBadRow, Sifted},
    },
};

/// What a good row is.
#[derive(Debug)]
pub struct Sieve {
    pub columns: Columns,
    /// The columns that take no NULL.
    pub required: Vec<String>,
    /// Columns and struct fields beyond the given ones will be loaded too.
    pub adds_columns: bool,
}

impl Sieve {
    /// # Errors
    /// What concerns the whole file, such as its dialect or its encoding.
    pub async fn run(&self, file: &SourceFile, options: &ReadOptions, on_bad_row: &mut OnBadRow<'_>) -> Result<Sifted> {
        let fields = self.fields();
        let wanted = Merger::new(self.columns.clone(), lacks_header(options)).inspect(&[]);
        let exact: &[FieldRef] = match &self.columns {
            Columns::Given { exact: Some(exact), .. } => exact,
            _ => &[],
        };
        let by_position = lacks_header(options) && matches!(self.columns, Columns::Given { .. });
        if options.format != Format::Csv {
            let names = fill_names(vec![String::new(); fields.len()]);
            let renamed = |field: &FieldRef| match fields.iter().position(|other| other.name() == field.name()) {
                Some(at) if by_position => Arc::new(field.as_ref().clone().with_name(&names[at])),
                _ => Arc::clone(field),
            };
            let (exact, fields) =
                (Vec::from_iter(exact.iter().map(renamed)), Vec::from_iter(fields.iter().map(renamed)));
            let others = match self.columns {
                Columns::Inferred { .. } => Others::Inferred,
                Columns::Given { .. } if self.adds_columns => Others::Added,
                Columns::Given { .. } => Others::Skipped,
            };
            let known = self.columns.known();
            let sifting = jsonl::sieve::run(file, options, (&wanted, &known), &fields, &exact, others, on_bad_row);
            return Box::pin(sifting).await;
        }
        let place = |names: &[String]| -> Vec<(usize, FieldRef)> {
            if by_position {
                return fields.iter().cloned().enumerate().take(names.len()).collect();
            }
            let given: Vec<&str> = names.iter().map(String::as_str).collect();
            let found = match_columns(&given, &fields.iter().map(|field| field.name().as_str()).collect::<Vec<_>>());
            found.into_iter().zip(&fields).filter_map(|(index, field)| Some((index?, Arc::clone(field)))).collect()
        };
        Box::pin(csv::sieve::run(file, options, &wanted, &place, exact, on_bad_row)).await
    }

    /// The columns whose values can be bad. An inferred type holds any value that is well-formed.
    fn fields(&self) -> Vec<FieldRef> {
        let (Columns::Given { fields: typed, .. } | Columns::Inferred { declared: typed, .. }) = &self.columns;
        let mut fields: Vec<Field> = typed.iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        for name in &self.required {
            match find_name(fields.iter().map(|field| field.name().as_str()), name) {
                Some(index) => fields[index].set_nullable(false),
                None if matches!(self.columns, Columns::Given { .. }) => {}
                None => fields.push(Field::new(name, DataType::Utf8, false)),
            }
        }
        fields.into_iter().map(Arc::new).collect()
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{source::Format, text_types::TextType};

    use super::*;
    use crate::{BadRow, text::testing::file};

    /// The line and the column of each.
    async fn bad_rows(format: Format, columns: Columns, text: &str) -> Vec<String> {
        let sieve = Sieve { columns, required: Vec::new(), adds_columns: false };
        let (file, mut found) = (file(text.as_bytes()).await, Vec::new());
        let mut record = |row: BadRow| -> Result<()> {
            found.push(format!("{} {}", row.line, row.column.unwrap_or_default()));
            Ok(())
        };
        sieve.run(&file, &ReadOptions::new(format), &mut record).await.unwrap();
        found
    }

    fn given(field: Field) -> Columns {
        Columns::Given { fields: vec![Arc::new(field)], strict: false, is_copy: false, exact: Some(Vec::new()) }
    }

    #[tokio::test]
    async fn json_is_bad_wherever_a_load_would_fail() {
        let deep = format!("{{\"d\":{}{}}}", "[".repeat(30), "]".repeat(30));
        let lines = [
            r#"{"t":"whole \ud83d\ude00, \\ud83d and \"","l":["\\","\u00e4"]}"#,
            r#"{"t":"cut \ud83d"}"#,
            r#"{"l":["\"","\ude00"]}"#,
            r#"{"o":{"a":1,"a":2}}"#,
            deep.as_str(),
            r#"{"o":{"a":1}}"#,
        ];
        let text = lines.join("\n");
        let inferred = Columns::Inferred { declared: Vec::new(), stored: None };
        assert_eq!(bad_rows(Format::Jsonl, inferred, &text).await, ["2 t", "3 l", "4 o", "5 d"]);
        // Skipped columns are inspected but not decoded, and a string takes any depth.
        let only_d = given(Field::new("d", DataType::Utf8, true));
        assert_eq!(bad_rows(Format::Jsonl, only_d, &text).await, ["4 o"]);
    }

    #[tokio::test]
    async fn a_value_that_would_change_is_bad_unless_its_conversion_is_confirmed() {
        let field = Field::new("p", DataType::Decimal128(10, 2), true);
        let fields = vec![Arc::new(field.clone())];
        let exact = Columns::Given { exact: Some(fields.clone()), fields, strict: false, is_copy: false };
        for (format, text, line) in [
            (Format::Csv, "p,n\n1.25,1\n1.005,2\n2.50,3\n", "3 p"),
            (Format::Jsonl, "{\"p\":1.25}\n{\"p\":1.005}\n{\"p\":2.50}\n", "2 p"),
        ] {
            assert_eq!(bad_rows(format, exact.clone(), text).await, [line]);
            assert!(bad_rows(format, given(field.clone()), text).await.is_empty());
        }
    }

    #[tokio::test]
    async fn strings_are_checked_as_the_table_will() {
        let id = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
        let columns = given(TextType::Uuid.mark(Field::new("id", DataType::Utf8, true)));
        let json = format!("{{\"id\":\"{id}\"}}\n{{\"id\":\"no\"}}\n{{}}\n");
        assert_eq!(bad_rows(Format::Jsonl, columns.clone(), &json).await, ["2 id"]);
        assert_eq!(bad_rows(Format::Csv, columns, &format!("id,n\n{id},1\nno,2\n,3\n")).await, ["3 id"]);
    }
}
