//! The options that only the `read_*` functions have: they say which columns a call returns.
use ancho_core::{
    error::{Error, Result},
    source::{FileFormat, Format, SourceSpec},
    text_types::MarkedType,
};
use ancho_sql::ast::file_calls::{FileCall, TYPE_OF};
use arrow::datatypes::FieldRef;

#[derive(Debug, Default)]
pub(super) struct CallOptions {
    /// Columns with their SQL types.
    pub(super) types: Vec<(String, String)>,
    /// The name of the column of the files' names.
    pub(super) filename: Option<String>,
    all_varchar: bool,
}

impl CallOptions {
    /// Also returns the call with only its other options.
    pub(super) fn of(call: &FileCall) -> Result<(Self, FileCall)> {
        let (mut own, mut rest) = (Self::default(), call.clone());
        for (name, value) in std::mem::take(&mut rest.options) {
            match (name.as_str(), value.to_lowercase().parse::<bool>().ok()) {
                ("all_varchar", _) if call.format != Format::Csv => {
                    return Err(Error::invalid("all_varchar is an option of read_csv; remove it"));
                }
                ("all_varchar", Some(flag)) => own.all_varchar = flag,
                ("all_varchar", None) => return Err(Error::invalid("all_varchar: write true or false")),
                ("filename", Some(flag)) => own.filename = flag.then(|| "filename".to_owned()),
                ("filename", None) if value.is_empty() => {
                    return Err(Error::invalid("filename: write true, false or the name of a column"));
                }
                ("filename", None) => own.filename = Some(value),
                _ => match name.strip_prefix(TYPE_OF) {
                    Some(column) => own.types.push((column.to_owned(), value)),
                    None => rest.options.push((name.clone(), value)),
                },
            }
        }
        Ok((own, rest))
    }

    /// The source with all that decides its columns, so that no call takes the inspection of a different one.
    pub(super) fn applied(&self, mut source: SourceSpec, declared: &[FieldRef]) -> SourceSpec {
        if let Some(mut options) = source.read_options().filter(|_| self.all_varchar || !declared.is_empty()) {
            let types = declared
                .iter()
                .map(|field| (field.name().clone(), format!("{} {:?}", field.data_type(), MarkedType::of(field))));
            options.column_types.extend(types);
            options.infers_only_strings = self.all_varchar;
            source.format = FileFormat::Files(Box::new(options));
        }
        source
    }
}
