//! Turns the data of `COPY FROM` into batches. It may be cut at any byte.
use std::{mem, slice, sync::Arc};

use ancho_core::{
    dialect::Declared,
    error::{Condition, Error, Result},
    postgres::{Decoder, PgType, Value, binary::take},
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{Field, SchemaRef},
};

use super::{
    CopyStatement,
    options::{Header, Layout, Options},
    split::{Cell, LineSearch, after_header, binary_cell, cell, malformed},
};

const MAX_ROW_BYTES: usize = 64 << 20;

/// Reads one `COPY`. After an error it must not be used.
#[derive(Debug)]
pub struct Reader {
    options: Options,
    schema: SchemaRef,
    zone: Option<String>,
    force_null: Vec<bool>,
    force_not_null: Vec<bool>,
    /// The beginning of the next row.
    pending: Vec<u8>,
    search: LineSearch,
    /// The line on which that begins; in the binary format, its number.
    line: u64,
    awaits_header: bool,
    /// The mark of the end was read.
    has_ended: bool,
    /// Enough for a batch like the last one.
    capacity: usize,
}

/// The fields of whole rows, by column, and the line of each row.
struct Cells<'a> {
    columns: Vec<Vec<Value<'a>>>,
    lines: Vec<u64>,
}

impl Reader {
    /// For rows with these columns, in the session's time zone.
    pub fn new(statement: &CopyStatement, schema: SchemaRef, zone: Option<&str>) -> Result<Self> {
        let options = statement.options.clone();
        Ok(Self {
            force_null: options.listed("force_null", &schema)?,
            force_not_null: options.listed("force_not_null", &schema)?,
            awaits_header: options.layout == Layout::Binary || options.header != Header::Absent,
            options,
            schema,
            zone: zone.map(str::to_owned),
            pending: Vec::new(),
            search: LineSearch::default(),
            line: 1,
            has_ended: false,
            capacity: 0,
        })
    }

    /// The rows that `data` completes. An error names the line, and the column of a bad value.
    pub fn read(&mut self, data: &[u8], is_last: bool) -> Result<RecordBatch> {
        let mut pending = mem::take(&mut self.pending);
        pending.extend_from_slice(data);
        let (batch, left) = self.batch(&pending, is_last)?;
        pending.drain(..pending.len() - left);
        self.pending = pending;
        Ok(batch)
    }

    /// Also returns how many bytes are left over.
    fn batch(&mut self, data: &[u8], is_last: bool) -> Result<(RecordBatch, usize)> {
        let columns = self.schema.fields().iter().map(|_| Vec::with_capacity(self.capacity)).collect();
        let mut cells = Cells { columns, lines: Vec::with_capacity(self.capacity) };
        let left = match self.options.layout {
            Layout::Binary => self.tuples(data, &mut cells),
            Layout::Text | Layout::Csv => self.lines(data, is_last, &mut cells),
        };
        self.capacity = cells.lines.len() * 9 / 8;
        let left = left.and_then(|left| match left {
            MAX_ROW_BYTES.. => Err(Error::invalid("a row exceeds the limit of 64 MiB").with(Condition::LimitExceeded)),
            _ if is_last && (left > 0 || (self.awaits_header && self.options.layout == Layout::Binary)) => {
                Err(malformed("the data ends too early"))
            }
            _ => Ok(left),
        });
        // A bad value comes before the malformed row.
        let columns = self.schema.fields().iter().zip(&cells.columns);
        let columns = columns.map(|(field, values)| self.column(field, &values[..cells.lines.len()], &cells.lines));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let left = left.map_err(|error| error.context(&format!("COPY, line {}", self.line)))?;
        Ok((RecordBatch::try_new(Arc::clone(&self.schema), columns)?, left))
    }

    fn lines<'a>(&mut self, mut data: &'a [u8], is_last: bool, cells: &mut Cells<'a>) -> Result<usize> {
        while !data.is_empty() && !self.has_ended {
            let Some(end) = self.search.find(data, &self.options).or(is_last.then_some(data.len())) else {
                return Ok(data.len());
            };
            match &data[..end] {
                b"\\." | b"\\.\r" => self.has_ended = true,
                line if self.awaits_header => self.header(line)?,
                line => self.fields(line, cells)?,
            }
            self.line += 1 + mem::take(&mut self.search).breaks;
            data = data.get(end + 1..).unwrap_or_default();
        }
        nothing_after_end(data.trim_ascii())
    }

    fn header(&mut self, line: &[u8]) -> Result<()> {
        self.awaits_header = false;
        if self.options.header != Header::Match {
            return Ok(());
        }
        self.each_cell(line, |index, cell| {
            let name = self.schema.field(index).name();
            let differs = *cell.value != *name.as_bytes();
            if differs { Err(malformed(format!("field {} of the header is not {name}", index + 1))) } else { Ok(()) }
        })
    }

    fn fields<'a>(&self, line: &'a [u8], cells: &mut Cells<'a>) -> Result<()> {
        let null = self.options.null.as_slice();
        self.each_cell(line, |index, cell| {
            let is_null = if cell.raw == null {
                !self.force_not_null[index]
            } else {
                self.force_null[index] && *cell.value == *null
            };
            cells.columns[index].push((!is_null).then_some(cell.value));
            Ok(())
        })?;
        cells.lines.push(self.line);
        Ok(())
    }

    fn each_cell<'a>(&self, line: &'a [u8], mut visit: impl FnMut(usize, Cell<'a>) -> Result<()>) -> Result<()> {
        let mut rest = Some(line);
        for (index, field) in self.schema.fields().iter().enumerate() {
            let line = rest.ok_or_else(|| malformed(format!("column {} has no value", field.name())))?;
            let next = cell(line, &self.options)?;
            rest = next.rest;
            visit(index, next)?;
        }
        if rest.is_some() { Err(malformed("the row has more values than columns")) } else { Ok(()) }
    }

    fn tuples<'a>(&mut self, mut data: &'a [u8], cells: &mut Cells<'a>) -> Result<usize> {
        if self.awaits_header {
            let Some(rest) = after_header(data)? else { return Ok(data.len()) };
            (data, self.awaits_header) = (rest, false);
        }
        while !self.has_ended {
            let (left, columns) = (data.len(), cells.columns.len());
            match take(&mut data).map(i16::from_be_bytes) {
                Err(_) => return Ok(left),
                Ok(-1) => self.has_ended = true,
                Ok(count) if usize::try_from(count) != Ok(columns) => {
                    return Err(malformed(format!("the row has {count} values for {columns} columns")));
                }
                Ok(_) => {
                    for column in &mut cells.columns {
                        let Some(value) = binary_cell(&mut data)? else { return Ok(left) };
                        column.push(value);
                    }
                    cells.lines.push(self.line);
                    self.line += 1;
                }
            }
        }
        nothing_after_end(data)
    }

    fn column(&self, field: &Field, values: &[Value<'_>], lines: &[u64]) -> Result<ArrayRef> {
        let (format, to, zone) = (self.options.format(), Some(field.data_type()), self.zone.as_deref());
        let decoder = Decoder { pg_type: PgType::of(field), format, to, zone };
        let decode = |values: &[Value<'_>]| {
            if !field.is_nullable() && values.iter().any(Option::is_none) {
                return Err(Error::invalid("NULL is not allowed").with(Condition::NotNull));
            }
            // The write checks lengths too, but cannot name the line.
            if let Some((declared, length)) =
                Declared::of(field).and_then(|declared| Some((declared, declared.length()?)))
            {
                let mut long = values.iter().flatten().filter(|value| value.len() > length as usize);
                long.try_for_each(|value| declared.parse(&String::from_utf8_lossy(value)).map(drop))?;
            }
            decoder.decode(values)
        };
        decode(values).map_err(|error| {
            let mut alone = values.iter().zip(lines);
            match alone.find_map(|(value, line)| Some((decode(slice::from_ref(value)).err()?, line))) {
                Some((error, line)) => error.context(&format!("COPY, line {line}, column {}", field.name())),
                None => error.context(&format!("COPY, column {}", field.name())),
            }
        })
    }
}

/// PostgreSQL silently drops the lines after `\.`.
fn nothing_after_end(data: &[u8]) -> Result<usize> {
    if data.is_empty() { Ok(0) } else { Err(malformed("there is data after the mark of the end")) }
}
