//! Rows as an `.xlsx` workbook of one sheet: a ZIP archive that is written as a stream.
use std::{
    fmt::Display,
    io::{self, Write},
    sync::mpsc::{Receiver, Sender, channel},
};

use ancho_core::error::{Error, Result};
use arrow::{array::RecordBatch, datatypes::Schema};
use zip::{
    CompressionMethod, ZipWriter,
    write::{SimpleFileOptions, StreamWriter},
};

use super::sheet::{self, Sheet};

/// More needs ZIP64, which some spreadsheets refuse in a stream.
const MAX_SHEET_BYTES: u64 = 4_000_000_000;

const CONTENT_TYPES: &str = r#"<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">
<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>
<Default Extension="xml" ContentType="application/xml"/>
<Override PartName="/xl/workbook.xml"
 ContentType="application/vnd.openxmlformats-officedocument.spreadsheetml.sheet.main+xml"/>
<Override PartName="/xl/styles.xml"
 ContentType="application/vnd.openxmlformats-officedocument.spreadsheetml.styles+xml"/>
<Override PartName="/xl/worksheets/sheet1.xml"
 ContentType="application/vnd.openxmlformats-officedocument.spreadsheetml.worksheet+xml"/></Types>"#;

const PACKAGE_LINKS: &str = r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">
<Relationship Id="rId1" Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/officeDocument"
 Target="xl/workbook.xml"/></Relationships>"#;

const WORKBOOK: &str = r#"<workbook xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"
 xmlns:r="http://schemas.openxmlformats.org/officeDocument/2006/relationships">
<sheets><sheet name="Sheet1" sheetId="1" r:id="rId1"/></sheets></workbook>"#;

const WORKBOOK_LINKS: &str = r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">
<Relationship Id="rId1" Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/worksheet"
 Target="worksheets/sheet1.xml"/>
<Relationship Id="rId2" Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/styles"
 Target="styles.xml"/></Relationships>"#;

/// Those before the sheet.
const PARTS: [(&str, &str); 5] = [
    ("[Content_Types].xml", CONTENT_TYPES),
    ("_rels/.rels", PACKAGE_LINKS),
    ("xl/workbook.xml", WORKBOOK),
    ("xl/_rels/workbook.xml.rels", WORKBOOK_LINKS),
    ("xl/styles.xml", sheet::STYLES),
];

/// The archive does not lend out its writer, so its bytes leave by a channel, which each batch empties.
struct Outlet(Sender<Vec<u8>>);

impl Write for Outlet {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Without a receiver, the write was aborted.
        let _ = self.0.send(bytes.to_vec());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) struct Workbook {
    /// `None` once it is finished.
    archive: Option<ZipWriter<StreamWriter<Outlet>>>,
    packed: Receiver<Vec<u8>>,
    sheet: Sheet,
    sheet_bytes: u64,
}

impl Workbook {
    /// # Errors
    /// As [`Sheet::new`].
    pub(super) fn new(schema: &Schema, has_header: bool) -> Result<Self> {
        let mut start = String::new();
        let sheet = Sheet::new(schema, has_header, &mut start)?;
        let (sender, packed) = channel();
        let mut archive = ZipWriter::new_stream(Outlet(sender));
        for (name, xml) in PARTS.into_iter().chain([("xl/worksheets/sheet1.xml", start.as_str())]) {
            let options = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
            archive.start_file(name, options).map_err(failed)?;
            archive.write_all(xml.as_bytes()).map_err(failed)?;
        }
        Ok(Self { archive: Some(archive), packed, sheet, sheet_bytes: start.len() as u64 })
    }

    /// Takes rows, and appends the bytes that are ready.
    pub(super) fn rows(&mut self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let mut xml = String::new();
        self.sheet.rows(batch, &mut xml)?;
        self.sheet_bytes += xml.len() as u64;
        if self.sheet_bytes > MAX_SHEET_BYTES {
            return Err(Error::out_of_range("a sheet holds at most 4 GB before compression; write CSV or Parquet"));
        }
        let archive = self.archive.as_mut().ok_or_else(|| failed("it has ended"))?;
        archive.write_all(xml.as_bytes()).map_err(failed)?;
        out.extend(self.packed.try_iter().flatten());
        Ok(())
    }

    /// Appends the last bytes.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let mut archive = self.archive.take().ok_or_else(|| failed("it has ended"))?;
        archive.write_all(sheet::END.as_bytes()).map_err(failed)?;
        archive.finish().map_err(failed)?;
        out.extend(self.packed.try_iter().flatten());
        Ok(())
    }
}

fn failed(cause: impl Display) -> Error {
    Error::internal(format!("a workbook cannot be written: {cause}"))
}
