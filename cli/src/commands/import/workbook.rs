//! Writes a sheet of an `.xlsx` workbook as CSV, so that titles, headers and types are found as in any other file.
use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufReader, Write},
    path::{Path, PathBuf},
};

use ancho_core::convert::spelling;
use anyhow::{Context, bail, ensure};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use calamine::{DataRef, ExcelDateTime, Reader, SheetType, SheetVisible, Xlsx};

use super::scratch::Scratch;
use crate::output::counted;

/// Excel's limits.
const MAX_ROWS: u32 = 1 << 20;
const MAX_DAYS: f64 = 2_958_466.0;
/// The year 1. Other programs than Excel write dates before 1900 as negative days.
const MIN_DAYS: f64 = -693_593.0;
/// Day 0 of the two date systems, 1899-12-30 and 1904-01-01, in milliseconds since 1970.
const EPOCHS: [i64; 2] = [-2_209_161_600_000, -2_082_844_800_000];

type Workbook = Xlsx<BufReader<File>>;

/// The file options that apply while a sheet is written.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SheetOptions {
    /// Numbers are written as the text cells are said to have them.
    pub(super) decimal_comma: bool,
    /// These are written without their values, so that each is one line for `csv_skip_rows`.
    pub(super) skipped_rows: u32,
    pub(super) footer_rows: u32,
}

/// What a first pass over a sheet finds.
#[derive(Default)]
struct Survey {
    /// Those that have a value, with the row of the first.
    columns: BTreeMap<u32, u32>,
    /// Up to the last one with a value.
    rows: u32,
    /// Cells with an error, or with a formula whose result was not saved: their number, and the row of the first.
    without_value: Option<(u64, u32)>,
    /// The first text cell that a number would not give back, such as `1.10`, or that has two readings, and its row.
    numeric_text: Option<(String, u32)>,
}

/// Returns the path of the CSV file. It has a line for each row, unless cells have line breaks.
pub(super) fn to_csv(
    path: &Path,
    shown: &str,
    wanted: Option<&str>,
    options: SheetOptions,
    scratch: &mut Scratch,
    notes: &mut Vec<String>,
) -> anyhow::Result<PathBuf> {
    let mut workbook = Workbook::new(BufReader::new(File::open(path)?))?;
    let sheets: Vec<_> =
        workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet).cloned().collect();
    let names = sheets.iter().map(|sheet| format!("`{}`", sheet.name)).collect::<Vec<_>>().join(", ");
    for sheet in &sheets {
        let name = &sheet.name;
        if !wanted
            .map_or(sheet.visible == SheetVisible::Visible, |wanted| wanted.trim().eq_ignore_ascii_case(name.trim()))
        {
            continue;
        }
        let Survey { mut columns, rows, without_value, numeric_text } =
            survey(&mut workbook, name, options.skipped_rows)?;
        if rows == 0 {
            continue;
        }
        ensure!(!columns.is_empty(), "--skip leaves no row of the sheet `{name}`");
        let rows = rows.saturating_sub(options.footer_rows);
        columns.retain(|_, first| *first < rows);
        ensure!(!columns.is_empty(), "--skip-footer leaves no row of the sheet `{name}`");
        if wanted.is_none() && sheets.len() > 1 {
            notes.push(format!("of {shown}, it reads the sheet `{name}`; --sheet chooses among {names}"));
        }
        let shown = format!("{shown} (sheet {name})");
        notes.extend(without_value.map(|(count, row)| {
            let cells = counted(count, "cell");
            format!("{shown}: an error such as #N/A, or a formula without a saved result, is NULL in {cells}, first in row {row}")
        }));
        notes.extend(numeric_text.map(|(text, row)| {
            let grouped = spelling::number(&text, true).filter(|_| !options.decimal_comma);
            let grouped = grouped.map(|number| format!(", and `--decimal-separator ,` reads that as {number}")).unwrap_or_default();
            format!("{shown}: text cells such as `{text}` in row {row} count as numbers; --type COLUMN=TEXT keeps them{grouped}")
        }));
        let csv = scratch.path(Path::new("sheet.csv"), &shown)?;
        let columns = Vec::from_iter(columns.into_keys());
        write(&mut workbook, name, &columns, rows, options, scratch.create(&csv)?)?;
        return Ok(csv);
    }
    bail!("it has no {} sheet with a value; its sheets are {names}", if wanted.is_some() { "such" } else { "visible" })
}

fn survey(workbook: &mut Workbook, sheet: &str, skipped_rows: u32) -> anyhow::Result<Survey> {
    let (mut cells, mut survey, mut last) = (workbook.worksheet_cells_reader(sheet)?, Survey::default(), None);
    while let Some(cell) = cells.next_cell_with_formula_metadata()? {
        ensure!(last < Some(cell.pos) && cell.pos.0 < MAX_ROWS, "its cells are out of order; save it again");
        last = Some(cell.pos);
        if matches!((&cell.value, &cell.formula), (DataRef::Error(_), _) | (DataRef::Empty, Some(_))) {
            survey.without_value.get_or_insert((0, cell.pos.0 + 1)).0 += 1;
        } else if (survey.rows <= cell.pos.0 || !survey.columns.contains_key(&cell.pos.1))
            && field(&cell.value).is_some()
        {
            if cell.pos.0 >= skipped_rows {
                survey.columns.entry(cell.pos.1).or_insert(cell.pos.0);
            }
            survey.rows = cell.pos.0 + 1;
        }
        if survey.numeric_text.is_none() {
            let text = match &cell.value {
                DataRef::String(text) => text.as_str(),
                DataRef::SharedString(text) => text,
                _ => "",
            };
            let changes = text.contains(['.', 'e'])
                && text
                    .parse()
                    .is_ok_and(|number| shown_digits(number) != text || spelling::number(text, true).is_some());
            survey.numeric_text = changes.then(|| (text.to_owned(), cell.pos.0 + 1));
        }
    }
    Ok(survey)
}

fn write(
    workbook: &mut Workbook,
    sheet: &str,
    columns: &[u32],
    rows: u32,
    options: SheetOptions,
    mut out: impl Write,
) -> anyhow::Result<()> {
    let mut cells = workbook.worksheet_cells_reader(sheet)?;
    let (mut line, mut fields) = (0, vec![String::new(); columns.len()]);
    while let Some(cell) = cells.next_cell()?.filter(|cell| cell.get_position().0 < rows) {
        let ((row, column), Some(text)) = (cell.get_position(), field(cell.get_value())) else { continue };
        for _ in line..row {
            writeln!(out, "{}", fields.join(","))?;
            fields.iter_mut().for_each(String::clear);
        }
        line = row;
        if row < options.skipped_rows {
            continue;
        }
        let text = match cell.get_value() {
            DataRef::Float(_) if options.decimal_comma && text.contains('.') => {
                format!("\"{}\"", text.replace('.', ","))
            }
            _ => text,
        };
        fields[columns.binary_search(&column).ok().context("it changed while it was read")?] = text;
    }
    writeln!(out, "{}", fields.join(","))?;
    Ok(out.flush()?)
}

/// `None` for NULL.
fn field(value: &DataRef<'_>) -> Option<String> {
    let text = match value {
        DataRef::Int(number) => return Some(number.to_string()),
        DataRef::Float(number) => return Some(shown_digits(*number)),
        DataRef::Bool(value) => return Some(value.to_string()),
        DataRef::DateTime(value) => return Some(time(value).unwrap_or_else(|| value.as_f64().to_string())),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => text.as_str(),
        DataRef::SharedString(text) => text,
        DataRef::Error(_) | DataRef::Empty => "",
    };
    // Others stay bare, so that they can be the text for NULL.
    let needs_quotes = text.contains([',', '"', '\n', '\r']) || text.starts_with(' ');
    (!text.is_empty())
        .then(|| if needs_quotes { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.to_owned() })
}

/// The shortest text that reads as the same number.
fn shown_digits(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < 1e16 { format!("{number}") } else { format!("{number:?}") }
}

fn time(value: &ExcelDateTime) -> Option<String> {
    let days = Some(value.as_f64()).filter(|days| (MIN_DAYS..MAX_DAYS).contains(days))?;
    let span = value.as_duration()?;
    if value.is_duration() || days.abs() < 1.0 {
        let (sign, span) = (if days < 0.0 { "-" } else { "" }, span.abs());
        return Some(format!(
            "{sign}{:02}{}",
            span.num_hours(),
            timestamp_ms_to_datetime(span.num_milliseconds())?.format(":%M:%S%.f")
        ));
    }
    let mut moment = value.as_datetime()?;
    // Before March 1900, calamine moves the epoch by a day for Excel's 29 February. Negative days are counted without it.
    if days < 0.0 {
        let moved = (moment - span).and_utc().timestamp_millis();
        moment = timestamp_ms_to_datetime(EPOCHS.into_iter().min_by_key(|epoch| epoch.abs_diff(moved))?)? + span;
    }
    Some(if days.fract() == 0.0 { moment.date().to_string() } else { moment.to_string() })
}
