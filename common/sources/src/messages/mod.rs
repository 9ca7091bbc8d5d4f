//! Turns the messages of a topic into rows. It knows nothing of Kafka, and its only I/O is to fetch schemas.
//!
//! * `formats` – which messages are JSON, and which Avro; `schemas` – the registry; `avro` – its decoder
//! * `columns` – the columns that a topic gets; `decoder` – the rows, and what becomes of bad messages
mod avro;
mod columns;
mod decoder;
mod formats;
mod schemas;

pub(crate) use self::{
    columns::{SAMPLE_BYTES, SAMPLE_MESSAGES, are_declared, columns, error_columns},
    decoder::{BadMessage, Decoder},
    formats::Encoded,
};
