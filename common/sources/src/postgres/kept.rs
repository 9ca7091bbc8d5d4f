//! The log messages for delivered rows that the source had already. Such rows cause no change that the stream could show.
//!
//! A message has an entry of the receipt in eight big-endian bytes, and then the rows as `record_send` encodes them, with the
//! columns of the dataset in their order.
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::SchemaRef,
};
use tokio_postgres::types::Type;

use super::{
    column::ColumnBuilder,
    types::PgType,
    values::{take, take_value},
};
use crate::changes::{Changes, Operation};

/// A message of this size takes no more rows.
const MESSAGE_BYTES: usize = 1 << 20;

/// Of a subscriber's messages.
pub(super) fn prefix(subscriber: &str) -> String {
    format!("{subscriber}/kept")
}

/// The messages for some records.
pub(super) fn encode(entry: i64, records: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut messages: Vec<Vec<u8>> = Vec::new();
    for record in records {
        match messages.last_mut() {
            Some(message) if message.len() < MESSAGE_BYTES => message.extend_from_slice(record),
            _ => messages.push([entry.to_be_bytes().as_slice(), record.as_slice()].concat()),
        }
    }
    messages
}

pub(super) struct Decoder {
    pub(super) schema: SchemaRef,
    /// The OID and the format of each column's type.
    pub(super) types: Vec<(u32, PgType)>,
}

impl Decoder {
    /// The entry and the rows of a message. Anyone can emit one, so one that does not fit is no error.
    pub(super) fn decode(&self, mut message: &[u8]) -> Option<(i64, Changes)> {
        let entry = i64::from_be_bytes(take(&mut message).ok()?);
        let mut builders: Vec<ColumnBuilder> =
            self.types.iter().map(|(_, pg_type)| ColumnBuilder::new("", pg_type)).collect();
        while !message.is_empty() {
            if u32::from_be_bytes(take(&mut message).ok()?) as usize != self.types.len() {
                return None;
            }
            for (builder, (oid, pg_type)) in builders.iter_mut().zip(&self.types) {
                let oid = if *pg_type == PgType::Printed { Type::TEXT.oid() } else { *oid };
                if u32::from_be_bytes(take(&mut message).ok()?) != oid {
                    return None;
                }
                builder.append(take_value(&mut message).ok()?).ok()?;
            }
        }
        let columns: Option<Vec<ArrayRef>> = builders.iter_mut().map(|builder| builder.finish().ok()).collect();
        let rows = RecordBatch::try_new(self.schema.clone(), columns?).ok()?;
        let operations = vec![Operation::Upsert; rows.num_rows()];
        Some((entry, Changes::new(rows, operations)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::{
        array::AsArray,
        datatypes::{DataType, Field, Schema},
    };

    use super::*;

    #[test]
    fn a_message_keeps_its_stored_form_and_others_are_ignored() {
        let records = ["00000001000000190000000161", "0000000100000019ffffffff"].map(|text| hex::decode(text).unwrap());
        let messages = encode(-2, &records);
        assert_eq!(
            hex::encode(messages.concat()),
            "fffffffffffffffe000000010000001900000001610000000100000019ffffffff"
        );

        let schema = Arc::new(Schema::new(vec![Field::new("id", DataType::Utf8, true)]));
        let decoder = |oid: u32| Decoder { schema: Arc::clone(&schema), types: vec![(oid, PgType::Text)] };
        let (entry, changes) = decoder(25).decode(&messages[0]).unwrap();
        let values: Vec<Option<&str>> = changes.rows.column(0).as_string::<i32>().iter().collect();
        assert_eq!((entry, values), (-2, vec![Some("a"), None]));
        assert!(decoder(1043).decode(&messages[0]).is_none());
        assert!(decoder(25).decode(&messages[0][..20]).is_none());
    }
}
