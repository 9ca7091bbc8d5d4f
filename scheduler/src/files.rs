//! Files that SQL names, in `COPY` and in calls like `read_csv`: their source, and which local ones may be used.
mod announced;
mod call_options;
mod declared;
mod guard;
mod locations;
mod stored;

use std::sync::Arc;

use ancho_connectors::file::{notes, with_file_names};
use ancho_core::{
    error::{Error, Result},
    notice::Notices,
    source::{Format, SourceSpec, long_option_name},
};
use ancho_files::Columns;
use ancho_planner::catalog::files::FileOpener;
use ancho_sql::ast::file_calls::FileCall;
use datafusion::{catalog::TableProvider, execution::SessionState};
use futures::future::BoxFuture;

use self::call_options::CallOptions;
pub(crate) use self::{
    announced::AnnouncedFiles,
    declared::{declared_field, declared_fields, invalid_type, parse as parse_type, planned_column},
    guard::FileGuard,
    locations::{LocalFiles, Use},
};

const FILE_FORMAT: &str = "file_format";

/// The source of a URL or an absolute path, with options by their short or long names.
///
/// # Errors
/// `Invalid`, naming what is wrong with the location or an option.
pub(crate) fn source(location: &str, options: Vec<(String, String)>) -> Result<SourceSpec> {
    let url = if location.starts_with('/') { format!("file://{location}") } else { location.to_owned() };
    let options = options.into_iter().map(|(name, value)| {
        let name = long_option_name(&name).to_owned();
        let value = if name == FILE_FORMAT { value.to_lowercase() } else { value };
        (name, value)
    });
    SourceSpec::of(&url, options)
}

/// As [`source`], for reading: the header of CSV files is detected unless an option states it.
pub(crate) fn source_to_read(location: &str, options: Vec<(String, String)>) -> Result<SourceSpec> {
    let states_header = options.iter().any(|(name, _)| SourceSpec::HEADER_PARAMS.contains(&long_option_name(name)));
    let mut source = source(location, options)?;
    if !states_header {
        source.detect_header();
    }
    Ok(source)
}

/// Opens calls through the connectors.
#[derive(Debug)]
pub(crate) struct CallOpener {
    pub(crate) guard: FileGuard,
    pub(crate) announced: Arc<AnnouncedFiles>,
    pub(crate) purpose: Purpose,
    pub(crate) notices: Notices,
}

/// Why a statement is planned.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose {
    /// To tell a client its columns and parameters.
    Announce,
    Run,
}

impl FileOpener for CallOpener {
    fn open<'a>(
        &'a self,
        session: &'a SessionState,
        call: &'a FileCall,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            let named = |error: Error| error.context(call.function);
            let (own, rest) = CallOptions::of(call).map_err(named)?;
            let declared = Box::pin(declared_fields(session, &own.types)).await.map_err(named)?;
            let source = own.applied(source_of_call(&rest).map_err(named)?, &declared);
            let files = self.guard.read(call.function, &source).await?;
            let inspect = Box::pin(files.open(session, Columns::Inferred { declared, stored: None }));
            let table = match self.purpose {
                Purpose::Announce => self.announced.keep(&source, inspect).await,
                Purpose::Run => match self.announced.take(&source).await {
                    Some(table) => Ok(table),
                    None => inspect.await,
                },
            }?;
            self.notices.add_all(notes(table.as_ref()));
            match &own.filename {
                Some(column) => with_file_names(table.as_ref(), column).map_err(named),
                None => Ok(table),
            }
        })
    }
}

fn source_of_call(call: &FileCall) -> Result<SourceSpec> {
    let mut options = call.options.clone();
    // An extension may say more than the function does: `.tsv` also gives the delimiter.
    if Format::of_path(&call.location) != Some(call.format) && options.iter().all(|(name, _)| name != FILE_FORMAT) {
        let format = match call.format {
            Format::Parquet => "parquet",
            Format::Csv => "csv",
            Format::Jsonl => "jsonl",
            Format::Vortex => "vortex",
        };
        options.push((FILE_FORMAT.to_owned(), format.to_owned()));
    }
    let source = source_to_read(&call.location, options)?;
    if source.read_options().is_none_or(|options| options.format != call.format) {
        return Err(Error::invalid(format!("it reads {} only; remove the option format", call.format)));
    }
    Ok(source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_function_decides_the_format() {
        let read = |location: &str, format: Option<&str>| {
            let options = format.map(|format| (FILE_FORMAT.to_owned(), format.to_owned())).into_iter().collect();
            let call = FileCall { function: "read_csv", format: Format::Csv, location: location.to_owned(), options };
            source_of_call(&call).map(|source| source.read_options().unwrap())
        };
        assert_eq!(read("/d/a.parquet", None).unwrap().format, Format::Csv);
        assert_eq!(read("/d/a.tsv", None).unwrap().csv.delimiter, Some(b'\t'));
        assert_eq!(read("/d/", Some("tsv")).unwrap().csv.delimiter, Some(b'\t'));
        assert!(read("/d/a.csv", Some("parquet")).unwrap_err().message.contains("reads CSV only"));
    }
}
