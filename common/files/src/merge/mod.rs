//! Merges the columns of files into the schema of their source. Files are added one by one, so only the result is kept.
mod column;
mod digits;
mod exact;
mod names;
mod remarks;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_core::{
    convert::{find_name, match_names},
    error::{Error, Result},
    parameters::CSV_HAS_HEADER,
};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};

pub(super) use self::column::Detail;
use self::column::Merged;
pub(super) use self::digits::check_digits;
pub use self::digits::first_changed;
pub(super) use self::names::match_columns;
use super::hive::Directory;
use crate::{Column, Columns, Inspect, Values, scan::ColumnMapping, text::made_up_for};

/// Most columns of all files together.
const MAX_COLUMNS: usize = 100_000;

/// Where one file has the merged columns.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Placement {
    /// Columns that later files add are beyond its end.
    pub(super) mapping: ColumnMapping,
    /// Values of Hive directories, for columns that the file does not store.
    pub(super) constants: Vec<(usize, String)>,
}

/// The columns of the files so far.
#[derive(Debug)]
pub(super) struct Merger {
    wanted: Columns,
    /// The names in `wanted`, if any.
    names: Option<Arc<HashSet<String>>>,
    /// The files have no header.
    by_position: bool,
    columns: Vec<Merged>,
    /// For [`Columns::Given`]: whether a file or directory has the field.
    present: Vec<bool>,
    files: usize,
    /// The first file and its number of columns.
    first: Option<(String, usize)>,
    /// The error for the first of the `exact` columns of [`Columns::Given`] that does not keep its values.
    inexact: Option<Error>,
}

impl Merger {
    pub(super) fn new(wanted: Columns, by_position: bool) -> Self {
        let columns: Vec<Merged> = match &wanted {
            Columns::Inferred { .. } => Vec::new(),
            Columns::Given { fields, .. } => fields.iter().map(|field| Merged::named(field.name())).collect(),
        };
        let names: HashSet<String> = match &wanted {
            Columns::Inferred { declared, stored } => {
                let stored = stored.iter().flat_map(|schema| schema.fields().iter());
                declared.iter().chain(stored).map(|field| field.name().clone()).collect()
            }
            Columns::Given { fields, .. } => fields.iter().map(|field| field.name().clone()).collect(),
        };
        let names = (!names.is_empty()).then(|| Arc::new(names));
        let present = vec![false; columns.len()];
        Self { wanted, names, by_position, present, columns, files: 0, first: None, inexact: None }
    }

    /// What has to be found out about a file below these directories.
    pub(super) fn inspect(&self, directories: &[Directory]) -> Inspect {
        let names = self.names.clone();
        match &self.wanted {
            Columns::Inferred { .. } => Inspect { types: true, is_copy: false, columns: None, names },
            Columns::Given { is_copy, exact, .. } => {
                let columns = self.by_position.then(|| self.not_in(directories).len());
                Inspect { types: exact.is_some(), is_copy: *is_copy, columns, names }
            }
        }
    }

    pub(super) fn find(&self, name: &str) -> Option<usize> {
        find_name(self.columns.iter().map(|column| column.name.as_str()), name)
    }

    /// The columns that no directory names.
    fn not_in(&self, directories: &[Directory]) -> Vec<usize> {
        let named: Vec<usize> = directories.iter().filter_map(|directory| self.find(&directory.key)).collect();
        (0..self.columns.len()).filter(|index| !named.contains(index)).collect()
    }

    /// Adds a file. `details` is empty, or has one for each column.
    pub(super) fn add(
        &mut self,
        file: &str,
        columns: &[Column],
        details: Vec<Detail>,
        directories: &[Directory],
    ) -> Result<Placement> {
        self.files += 1;
        let inferred = matches!(self.wanted, Columns::Inferred { .. });
        let mapping = if inferred {
            self.add_inferred(file, columns, details)?
        } else {
            self.add_given(file, columns, directories)?
        };
        let mut constants: Vec<(usize, String)> = Vec::new();
        for Directory { key, value } in directories {
            let index = match self.find(key) {
                Some(index) => index,
                None if inferred => {
                    self.columns.push(Merged::named(key));
                    self.columns.len() - 1
                }
                None => continue,
            };
            if mapping.get(index).is_some_and(Option::is_some) {
                continue;
            }
            constants.retain(|(other, _)| *other != index);
            constants.extend(value.clone().map(|value| (index, value)));
            match value {
                _ if !inferred => self.present[index] = true,
                Some(value) => {
                    self.columns[index].add_directory(file, value);
                    // Only a string can be empty. A table that has numbers there keeps reading it as NULL.
                    if value.is_empty() && matches!(self.wanted, Columns::Inferred { stored: None, .. }) {
                        self.columns[index].keep_text();
                    }
                }
                None => {}
            }
        }
        let placement = Placement { mapping, constants };
        if self.inexact.is_none() {
            self.inexact = self.first_inexact(file, columns, &placement);
        }
        Ok(placement)
    }

    /// Matches by name, and returns the file's other columns too.
    fn by_name(&self, columns: &[Column]) -> (ColumnMapping, Vec<usize>) {
        let given: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        let known: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let mapping = match self.wanted {
            Columns::Inferred { .. } => match_names(&given, &known),
            Columns::Given { .. } => match_columns(&given, &known),
        };
        let mut used = vec![false; columns.len()];
        for index in mapping.iter().flatten() {
            used[*index] = true;
        }
        (mapping, (0..columns.len()).filter(|index| !used[*index]).collect())
    }

    /// Makes a column of text files a string, unless its type is given.
    pub(super) fn keep_text(&mut self, column: usize) {
        self.columns[column].keep_text();
    }

    /// Makes all columns of text files strings, unless their types are given, and returns their names.
    pub(super) fn keep_all_text(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        for column in self.columns.iter_mut().filter(|column| column.in_files) {
            column.force_text();
            names.push(column.name.clone());
        }
        names
    }

    /// Whether any of these columns is known already.
    pub(super) fn knows_any(&self, columns: &[Column]) -> bool {
        self.by_name(columns).1.len() < columns.len()
    }

    fn add_inferred(&mut self, file: &str, columns: &[Column], mut details: Vec<Detail>) -> Result<ColumnMapping> {
        let (first, count) = self.first.get_or_insert_with(|| (file.to_owned(), columns.len()));
        if self.by_position && *count != columns.len() {
            return Err(Error::invalid(format!(
                "file {file} has {} columns and file {first} has {count}; without a header they must have the same",
                columns.len()
            )));
        }
        let (mut mapping, new) = self.by_name(columns);
        if self.columns.len() + new.len() > MAX_COLUMNS {
            return Err(Error::invalid(format!("with file {file} the source has more than {MAX_COLUMNS} columns")));
        }
        for index in new {
            self.columns.push(Merged::named(&columns[index].name));
            mapping.push(Some(index));
        }
        for (merged, index) in self.columns.iter_mut().zip(&mapping) {
            if let Some(index) = index {
                merged.add(
                    file,
                    &columns[*index].values,
                    details.get_mut(*index).map(std::mem::take).unwrap_or_default(),
                );
            }
        }
        Ok(mapping)
    }

    /// Whether the files are read as an import into an existing table reads them.
    fn is_import(&self) -> bool {
        matches!(self.wanted, Columns::Given { exact: Some(_), .. })
    }

    fn add_given(&mut self, file: &str, columns: &[Column], directories: &[Directory]) -> Result<ColumnMapping> {
        let mapping = if self.by_position {
            self.positional(file, columns.len(), directories)?
        } else {
            let (mapping, mut others) = self.by_name(columns);
            if self.is_import() {
                others.retain(|index| !is_padding(&columns[*index], *index));
            }
            if let (Columns::Given { strict: true, .. }, Some(other)) = (&self.wanted, others.first()) {
                if others.len() == columns.len() && made_up_for(&columns[*other].name) == Some(0) {
                    return Err(Error::invalid(format!(
                        "file {file} names no column of the table; if it has no header, set {CSV_HAS_HEADER} to false"
                    )));
                }
                let advice = match self.is_import() && !self.wanted.is_copy() {
                    true => "name the columns to load with --columns, or add it with --add-columns",
                    false => "name the columns to load, as in COPY t (a, b)",
                };
                return Err(Error::invalid(format!(
                    "file {file} has a column `{}`, which the table does not have; {advice}",
                    columns[*other].name
                )));
            }
            mapping
        };
        for (present, index) in self.present.iter_mut().zip(&mapping) {
            *present |= index.is_some();
        }
        if self.is_import() {
            for (merged, index) in self.columns.iter_mut().zip(&mapping) {
                if let Some(index) = index {
                    merged.add(file, &columns[*index].values, Detail::None);
                }
            }
        }
        Ok(mapping)
    }

    fn first_inexact(&self, file: &str, columns: &[Column], placement: &Placement) -> Option<Error> {
        let Columns::Given { exact: Some(fields), .. } = &self.wanted else { return None };
        fields.iter().find_map(|field| {
            let index = self.find(field.name())?;
            let checked = match placement.mapping[index] {
                Some(column) => exact::check_column(file, field, &columns[column].values),
                None => {
                    let (_, value) = placement.constants.iter().find(|(at, _)| *at == index)?;
                    exact::check_directory(file, field, value)
                }
            };
            checked.err()
        })
    }

    /// The `exact` fields of [`Columns::Given`] that a file has, each with its index there. None once one is inexact.
    pub(super) fn exact_in(&self, mapping: &ColumnMapping) -> Vec<(usize, FieldRef)> {
        let (Columns::Given { exact: Some(fields), .. }, None) = (&self.wanted, &self.inexact) else {
            return Vec::new();
        };
        fields.iter().filter_map(|field| Some((mapping[self.find(field.name())?]?, Arc::clone(field)))).collect()
    }

    /// Fails if one of the `exact` columns of [`Columns::Given`] would change a value of the files so far.
    pub(super) fn check_exact(&self) -> Result<()> {
        self.inexact.clone().map_or(Ok(()), Err)
    }

    /// A file without a header has all given columns, or all but those of its directories.
    fn positional(&self, file: &str, count: usize, directories: &[Directory]) -> Result<ColumnMapping> {
        if count == self.columns.len() {
            return Ok((0..count).map(Some).collect());
        }
        let expected = self.not_in(directories);
        if count != expected.len() {
            let how =
                if self.is_import() && !self.wanted.is_copy() { " with --columns" } else { ", as in COPY t (a, b)" };
            return Err(Error::invalid(format!(
                "file {file} has {count} columns, and {} are expected; name those that it has{how}",
                expected.len()
            )));
        }
        Ok((0..self.columns.len()).map(|index| expected.binary_search(&index).ok()).collect())
    }

    /// The schema, and for each of its fields the index that [`Placement`]s use for it.
    pub(super) fn finish(&self, source: &str) -> Result<(SchemaRef, Vec<usize>)> {
        let fields: Vec<(usize, Field)> = match &self.wanted {
            Columns::Inferred { declared, stored } => self.inferred(source, declared, stored.as_deref())?,
            Columns::Given { fields, .. } => {
                let present = fields.iter().enumerate().filter(|(index, _)| self.present[*index]);
                present.map(|(index, field)| (index, field.as_ref().clone().with_nullable(true))).collect()
            }
        };
        let (order, fields): (Vec<usize>, Vec<Field>) = fields.into_iter().unzip();
        Ok((Arc::new(Schema::new(fields)), order))
    }

    /// The files' own types where `unsupported_type_action` applies, by the names in what [`Self::finish`] returned.
    /// It does not apply to a column whose type is declared.
    pub(super) fn unsupported(&self, schema: &Schema, order: &[usize]) -> HashMap<String, DataType> {
        let Columns::Inferred { declared, .. } = &self.wanted else { return HashMap::new() };
        let names: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let declared = match_columns(&names, &declared.iter().map(|field| field.name().as_str()).collect::<Vec<_>>());
        let marked = schema.fields().iter().zip(order).filter_map(|(field, index)| {
            let data_type = self.columns[*index].unsupported.as_ref().filter(|_| !declared.contains(&Some(*index)))?;
            Some((field.name().clone(), data_type.clone()))
        });
        marked.collect()
    }

    fn inferred(&self, source: &str, declared: &[FieldRef], stored: Option<&Schema>) -> Result<Vec<(usize, Field)>> {
        let names: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let locate = |fields: &[FieldRef]| {
            match_columns(&names, &fields.iter().map(|field| field.name().as_str()).collect::<Vec<_>>())
        };
        let mut declared_as: Vec<Option<&FieldRef>> = vec![None; names.len()];
        for (field, index) in declared.iter().zip(locate(declared)) {
            let index = index.ok_or_else(|| {
                let shown = names[..names.len().min(50)].join(", ");
                Error::invalid(format!("column `{}` is declared, but {source} has only: {shown}", field.name()))
            })?;
            declared_as[index] = Some(field);
        }
        let stored: &[FieldRef] = stored.map_or(&[], |schema| &schema.fields()[..]);
        let mut position = vec![None; names.len()];
        for (at, index) in locate(stored).into_iter().enumerate() {
            if let Some(index) = index {
                position[index] = Some(at);
            }
        }
        let mut order: Vec<usize> = (0..names.len()).collect();
        order.sort_by_key(|index| (position[*index].unwrap_or(usize::MAX), !self.columns[*index].in_files));
        let field = |index: usize| -> Result<(usize, Field)> {
            let (column, stored) = (&self.columns[index], position[index].map(|at| &stored[at]));
            let typed = match declared_as[index] {
                Some(declared) => Field::clone(declared),
                None => column.field(stored.map(AsRef::as_ref))?,
            };
            let padded = declared_as[index].filter(|field| field.name().trim() != field.name());
            let name = stored.or(padded).map_or(&column.name, |field| field.name());
            Ok((index, typed.with_name(name).with_nullable(column.required_in < self.files)))
        };
        order.into_iter().map(field).collect()
    }
}

/// A column without a name or a value, as a delimiter at the end of each line makes.
fn is_padding(column: &Column, index: usize) -> bool {
    made_up_for(&column.name) == Some(index)
        && matches!(&column.values, Values::Text(guess) if matches!(guess.data_type(), Ok(DataType::Null)))
}
