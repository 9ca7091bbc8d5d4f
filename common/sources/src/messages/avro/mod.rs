//! Avro's binary encoding, read into Arrow.
//!
//! * `schema` – the types of a schema; `input` – the encoding of plain values
//! * `arrays` – values that go directly into an array; `json` – the others, as JSON text
//! * `records` – which field takes which way; `defaults` – those that a message lacks
//! * `promoted` – floats that became doubles
mod arrays;
mod defaults;
mod input;
mod json;
mod promoted;
mod records;
mod schema;
#[cfg(test)]
mod tests;

pub(super) use self::{
    defaults::{lacks_columns, with_defaults},
    json::to_json,
    promoted::read,
    records::add_columns,
    schema::Schema,
};
