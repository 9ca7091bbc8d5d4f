//! Turns batches into the `CopyData` messages of `COPY TO`, one for each row.
use ancho_core::{error::Result, postgres::Encoder};
use arrow::{array::RecordBatch, datatypes::Schema};

use super::{
    options::{Header, Layout, Options},
    split::{CONTROLS, SIGNATURE},
};
use crate::postgres::rows::{RowEncoder, message, tuple};

const COPY_DATA: u8 = b'd';

pub(super) struct Writer {
    options: Options,
    encoder: RowEncoder,
    force_quote: Vec<bool>,
    /// Empty once it is sent.
    header: Vec<u8>,
    scratch: Vec<u8>,
}

impl Writer {
    pub(super) fn new(options: &Options, schema: &Schema, zone: Option<&str>) -> Result<Self> {
        let mut writer = Self {
            options: options.clone(),
            encoder: RowEncoder::new(schema, &vec![options.format(); schema.fields().len()], zone),
            force_quote: options.listed("force_quote", schema)?,
            header: Vec::new(),
            scratch: Vec::new(),
        };
        let mut header = Vec::new();
        if options.layout == Layout::Binary {
            // No flags and no extension.
            header.extend(SIGNATURE.iter().chain(&[0_u8; 8]));
        } else if options.header != Header::Absent {
            for (index, field) in schema.fields().iter().enumerate() {
                header.extend((index > 0).then_some(options.delimiter));
                let start = header.len();
                header.extend_from_slice(field.name().as_bytes());
                if writer.needs_escape(&header[start..], true) {
                    writer.escape(&mut header, start);
                }
            }
            header.push(b'\n');
        }
        Ok(Self { header, ..writer })
    }

    pub(super) fn write(&mut self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let columns = self.encoder.columns(batch)?;
        if self.options.layout != Layout::Binary {
            self.flush_header(out)?;
            let searched: Vec<bool> =
                columns.iter().map(|column| column.may_have(|bytes| self.has_special(bytes))).collect();
            return (0..batch.num_rows())
                .try_for_each(|row| message(COPY_DATA, out, |out| self.line(&columns, &searched, row, out)));
        }
        (0..batch.num_rows()).try_for_each(|row| {
            message(COPY_DATA, out, |out| {
                // Drivers expect it in the message of the first row.
                if row == 0 {
                    out.append(&mut self.header);
                }
                tuple(&columns, row, out)
            })
        })
    }

    pub(super) fn finish(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.options.layout == Layout::Binary {
            self.header.extend_from_slice(&(-1_i16).to_be_bytes());
        }
        self.flush_header(out)
    }

    fn flush_header(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.header.is_empty() {
            return Ok(());
        }
        message(COPY_DATA, out, |out| {
            out.append(&mut self.header);
            Ok(())
        })
    }

    /// Only the `searched` columns may have special bytes.
    fn line(&mut self, columns: &[Encoder], searched: &[bool], row: usize, out: &mut Vec<u8>) -> Result<()> {
        for (index, column) in columns.iter().enumerate() {
            if index > 0 {
                out.push(self.options.delimiter);
            }
            if column.is_null(row) {
                out.extend_from_slice(&self.options.null);
            } else {
                let start = out.len();
                column.write(row, out)?;
                if self.force_quote[index] || self.needs_escape(&out[start..], searched[index]) {
                    self.escape(out, start);
                }
            }
        }
        out.push(b'\n');
        Ok(())
    }

    #[inline]
    fn needs_escape(&self, value: &[u8], is_searched: bool) -> bool {
        let looks_special =
            || value == self.options.null.as_slice() || (self.force_quote.len() == 1 && value == b"\\.");
        (self.options.layout == Layout::Csv && looks_special()) || (is_searched && self.has_special(value))
    }

    fn has_special(&self, bytes: &[u8]) -> bool {
        let Options { layout, delimiter, quote, .. } = self.options;
        if layout == Layout::Csv {
            has(bytes, |byte| (byte == delimiter) | (byte == quote) | (byte == b'\n') | (byte == b'\r'))
        } else {
            has(bytes, |byte| (byte == delimiter) | (byte == b'\\') | (byte.wrapping_sub(8) < CONTROLS.len() as u8))
        }
    }

    /// Quotes or escapes the value that begins at `start`.
    fn escape(&mut self, out: &mut Vec<u8>, start: usize) {
        let Options { layout, delimiter, quote, escape, .. } = self.options;
        let is_csv = layout == Layout::Csv;
        self.scratch.clear();
        self.scratch.extend(out.drain(start..));
        out.extend(is_csv.then_some(quote));
        for &byte in &self.scratch {
            match (is_csv, byte) {
                (true, _) if byte == quote || byte == escape => out.extend([escape, byte]),
                (false, 8..=13) => out.extend([b'\\', CONTROLS[usize::from(byte - 8)]]),
                (false, _) if byte == b'\\' || byte == delimiter => out.extend([b'\\', byte]),
                _ => out.push(byte),
            }
        }
        out.extend(is_csv.then_some(quote));
    }
}

/// Without an early exit, so that it is vectorized.
fn has(value: &[u8], is_special: impl Fn(u8) -> bool) -> bool {
    value.iter().fold(false, |found, byte| found | is_special(*byte))
}
