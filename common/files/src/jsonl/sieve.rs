//! Checks the objects of a JSON file as its reader would.
use ancho_core::{
    convert::{TextRules, find_name},
    error::Result,
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::datatypes::FieldRef;

use super::{
    HEAD_BYTES, column,
    records::{self, Records},
    rules,
    value::{self, Invalid},
};
use crate::text::{
    Chunks,
    sift::{OnBadRow, Siftable, Sifted, sift},
};

pub(crate) async fn run(
    file: &SourceFile,
    options: &ReadOptions,
    fields: &[FieldRef],
    on_bad_row: &mut OnBadRow<'_>,
) -> Result<Sifted> {
    let (mut chunks, rules) = (Chunks::open(file, options).await?, rules(options));
    let head = chunks.window(HEAD_BYTES).await?.0;
    let records = Records::new(head.trim_ascii_start().starts_with(b"["), records::is_multiline(head));
    // A key that the first rows never have may be that of a column with a default, or of a directory.
    let start = String::from_utf8_lossy(head).to_lowercase();
    let is_present = |field: &FieldRef| start.contains(&format!("\"{}\"", field.name().to_lowercase()));
    let relaxed =
        |field: &FieldRef| field.as_ref().clone().with_nullable(field.is_nullable() || !is_present(field)).into();
    let fields: Vec<FieldRef> = fields.iter().map(relaxed).collect();
    let checked = |records: &Records, text: &str, _: usize| {
        check(records, text, &fields, &rules).map_err(|invalid| invalid.locate(text))
    };
    sift(chunks, records, checked, on_bad_row).await
}

fn check<'a>(records: &Records, text: &'a str, fields: &[FieldRef], rules: &TextRules) -> Result<(), Invalid<'a>> {
    let mut values = vec![Vec::new(); fields.len()];
    for (row, record) in records.found.iter().enumerate() {
        let members = value::members(&text[record.clone()])?;
        for (field, values) in fields.iter().zip(&mut values) {
            let found = find_name(members.iter().map(|(key, _)| &**key), field.name());
            values.extend(found.map(|index| (row, members[index].1)));
        }
    }
    fields.iter().zip(&values).try_for_each(|(field, values)| column(field, values, (records, text), rules).map(drop))
}

impl Siftable for Records {
    const RESUMES: bool = false;

    fn first(&self, bytes: &[u8]) -> (usize, Option<usize>) {
        let start = self.found.first().map_or(bytes.len(), |record| record.start);
        (start, memchr::memchr(b',', &bytes[..start]))
    }
}
