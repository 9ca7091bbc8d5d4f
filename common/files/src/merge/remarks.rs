//! Ends the inference, and says which columns have a type that their values do not suggest.
use ancho_core::{parameters::TypeFlag, text_types::MarkedType};
use arrow::datatypes::{Field, FieldRef};

use super::Merger;
use crate::{Columns, columns::named, text::made_up_for};

/// Most sentences on JSON files, and most names in one.
const MAX_REMARKS: usize = 50;
const MAX_NAMES: usize = 20;

impl Merger {
    /// To be called once, after the last file. `key` names the columns of the primary key.
    pub(crate) fn settle(&mut self, key: &[String], infers_only_strings: bool) -> Vec<String> {
        if let Columns::Given { exact, .. } = &self.wanted {
            return self.stored_as_text(exact.as_deref().unwrap_or_default()).into_iter().collect();
        }
        let (known, key) = (self.wanted.known(), Vec::from_iter(key.iter().filter_map(|name| self.find(name))));
        let (mut remarks, mut empty) = (Vec::new(), Vec::new());
        for (index, column) in self.columns.iter_mut().enumerate() {
            let stored = named(&known.stored, &column.name).map(Field::data_type);
            let notes = column.settle(stored, key.contains(&index), self.files > 1);
            if known.field(&column.name).is_none() {
                remarks.extend(notes);
                let is_untold = column.in_files && column.is_empty() && made_up_for(&column.name).is_none();
                empty.extend((is_untold && !infers_only_strings).then(|| column.name.clone()));
            }
        }
        if remarks.len() > MAX_REMARKS {
            let more = remarks.drain(MAX_REMARKS..).count();
            remarks.push(format!("{more} more notes on types are left out"));
        }
        if !empty.is_empty() {
            remarks.push(format!(
                "{} no value, so later numbers or dates would be stored as text; declare a type{TypeFlag}",
                subject(&empty)
            ));
        }
        remarks
    }

    /// On those columns of an existing table that are strings, although the files have numbers or dates in them.
    fn stored_as_text(&self, unconfirmed: &[FieldRef]) -> Option<String> {
        let is_plain = |field: &&FieldRef| {
            field.data_type().is_string() && matches!(MarkedType::of(field), None | Some(MarkedType::Declared(_)))
        };
        let has_type = |field: &&FieldRef| {
            let found = self.find(field.name()).and_then(|index| self.columns[index].data_type(None).ok());
            found.is_some_and(|found| found.is_numeric() || found.is_temporal())
        };
        let names =
            Vec::from_iter(unconfirmed.iter().filter(is_plain).filter(has_type).map(|field| field.name().clone()));
        (!names.is_empty() && !self.wanted.is_copy()).then(|| {
            format!(
                "{} only numbers or dates in the files, but the table stores text, in which 10 is less than 9; change \
                 the type with ALTER TABLE, or confirm VARCHAR{TypeFlag}",
                subject(&names)
            )
        })
    }
}

/// "column `a` has", or the same of several.
fn subject(names: &[String]) -> String {
    let listed = Vec::from_iter(names.iter().take(MAX_NAMES).map(|name| format!("`{name}`"))).join(", ");
    match names.len() {
        1 => format!("column {listed} has"),
        count if count > MAX_NAMES => format!("columns {listed} and {} more have", count - MAX_NAMES),
        _ => format!("columns {listed} have"),
    }
}
