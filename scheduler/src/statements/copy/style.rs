//! The options and formats that only `COPY … TO` has.
use ancho_core::{
    error::{Error, Result},
    source::{Format, SourceSpec, long_option_name},
};
use ancho_files::write::{Framing, Style};

use crate::files;

const SWITCHES: [&str; 3] = ["escape_formulas", "bom", "array"];

/// The files that a statement names, and how they are written. It `reads` them instead for `COPY … FROM`.
///
/// # Errors
/// `Invalid`, naming what is wrong with the location or an option.
pub(super) fn files_and_style(
    location: &str,
    mut options: Vec<(String, String)>,
    reads: bool,
) -> Result<(SourceSpec, Style)> {
    if !reads && names_workbook(location, &options) {
        return Ok((workbook(location, options)?, Style { escapes_formulas: false, framing: Framing::Workbook }));
    }
    let switches: Vec<(String, String)> =
        options.extract_if(.., |(name, _)| SWITCHES.contains(&name.as_str())).collect();
    let states_header =
        options.iter().any(|(name, value)| long_option_name(name) == "csv_has_header" && value != "auto");
    let files = if reads { files::source_to_read(location, options) } else { files::source(location, options) }?;
    let written = files.read_options().filter(|_| !reads).map(|options| options.format);
    if states_header && written == Some(Format::Jsonl) {
        return Err(Error::invalid("csv_has_header (header) is an option for writing CSV; remove it"));
    }
    let switch = |wanted: &str, format: Format| -> Result<bool> {
        match switches.iter().rfind(|(name, _)| name == wanted) {
            None => Ok(false),
            Some(_) if written != Some(format) => {
                Err(Error::invalid(format!("{wanted} is an option for writing {format}; remove it")))
            }
            Some((_, value)) => {
                value.to_lowercase().parse().map_err(|_| Error::invalid(format!("{wanted}: expected true or false")))
            }
        }
    };
    let escapes_formulas = switch("escape_formulas", Format::Csv)?;
    let framing = match (switch("bom", Format::Csv)?, switch("array", Format::Jsonl)?) {
        (true, _) => Framing::Bom,
        (_, true) => Framing::Array,
        _ => Framing::Plain,
    };
    Ok((files, Style { escapes_formulas, framing }))
}

fn is_format(option: &str) -> bool {
    long_option_name(option) == "file_format"
}

fn names_workbook(location: &str, options: &[(String, String)]) -> bool {
    match options.iter().rfind(|(name, _)| is_format(name)) {
        Some((_, format)) => format.eq_ignore_ascii_case("xlsx"),
        None => location.to_ascii_lowercase().ends_with(".xlsx"),
    }
}

/// No source has this format, so the file stands for uncompressed CSV, of whose options it has only the header.
fn workbook(location: &str, mut options: Vec<(String, String)>) -> Result<SourceSpec> {
    options.retain(|(name, _)| !is_format(name));
    let is_of_text = |name: &str| {
        SWITCHES.contains(&name)
            || (name != "csv_has_header" && ["csv_", "tsv_", "file_"].iter().any(|start| name.starts_with(start)))
    };
    if let Some((name, _)) = options.iter().find(|(name, _)| is_of_text(long_option_name(name))) {
        return Err(Error::invalid(format!("{name} is not an option for writing a workbook; remove it")));
    }
    options
        .extend([("format", "csv"), ("compression", "none")].map(|(name, value)| (name.to_owned(), value.to_owned())));
    files::source(location, options)
}

/// Fails unless the files of a directory can have this style.
pub(super) fn check_for_directory(style: Style) -> Result<()> {
    let option = match style.framing {
        Framing::Plain => return Ok(()),
        Framing::Bom => "bom",
        Framing::Array => "array",
        Framing::Workbook => "the format xlsx",
    };
    Err(Error::unsupported(format!("{option} is not supported for a directory; name one file, or remove it")))
}
