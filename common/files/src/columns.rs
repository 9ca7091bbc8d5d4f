//! Which columns a caller wants of a source.
use ancho_core::convert::find_name;
use arrow::datatypes::{Field, FieldRef, SchemaRef};

/// The columns that a source is read with.
#[derive(Debug, Clone)]
pub enum Columns {
    /// Those of the source.
    Inferred {
        /// These names get these types. A name that the source lacks is an error.
        declared: Vec<FieldRef>,
        /// A table that exists. Those of its columns that the source has keep their order and spelling, and their type
        /// where it holds the values. New columns follow at the end.
        stored: Option<SchemaRef>,
    },
    /// Exactly those of these fields that the source has, with these names and types, and nullable. Files without a
    /// header are matched by position.
    Given {
        fields: Vec<FieldRef>,
        /// A column that is not among the fields is an error. Those of Hive directories never are.
        strict: bool,
        /// They are those of `COPY`, for which only the stated text is NULL, and no word such as `NA`.
        is_copy: bool,
        /// If set, the values are inspected as for inferred columns, and it is an error if the type of one of these
        /// fields would not keep them as they are written.
        exact: Option<Vec<FieldRef>>,
    },
}

/// The columns whose types a caller knows before the files are inspected.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// Declared or given.
    pub typed: Vec<FieldRef>,
    pub stored: Vec<FieldRef>,
}

impl Known {
    pub(crate) fn field(&self, name: &str) -> Option<&Field> {
        named(&self.typed, name).or_else(|| named(&self.stored, name))
    }
}

pub(crate) fn named<'f>(fields: &'f [FieldRef], name: &str) -> Option<&'f Field> {
    Some(fields[find_name(fields.iter().map(|field| field.name().as_str()), name)?].as_ref())
}

impl Columns {
    pub(crate) fn known(&self) -> Known {
        match self {
            Self::Inferred { declared, stored } => Known {
                typed: declared.clone(),
                stored: stored.as_ref().map(|schema| schema.fields().to_vec()).unwrap_or_default(),
            },
            Self::Given { fields, .. } => Known { typed: fields.clone(), stored: Vec::new() },
        }
    }

    /// Given columns as `COPY` loads them: values are converted.
    #[must_use]
    pub fn copied(fields: Vec<FieldRef>, strict: bool) -> Self {
        Self::Given { fields, strict, is_copy: true, exact: None }
    }

    pub(crate) fn is_copy(&self) -> bool {
        matches!(self, Self::Given { is_copy: true, .. })
    }
}
