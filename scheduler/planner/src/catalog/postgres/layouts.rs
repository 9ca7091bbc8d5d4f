//! The columns of the catalog's tables, which are those of PostgreSQL 15.
use std::sync::{Arc, LazyLock};

use ancho_core::postgres::{Base, PgType};
use ancho_sql::ast::catalog_forms::TABLE_OID;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};

/// For each table: schema, name, OID, `relkind`, and its columns as `name:type`, with `!` if they are never NULL.
const LAYOUTS: &str = include_str!("layouts.txt");

#[derive(Debug)]
pub(super) struct Layout {
    pub schema: &'static str,
    pub name: &'static str,
    pub oid: u32,
    pub is_view: bool,
    pub columns: SchemaRef,
    /// For each column, whether it is zero, false or empty rather than NULL where a row does not state it.
    pub required: Vec<bool>,
}

impl Layout {
    /// The same with `tableoid` as its last column. A view has none.
    pub fn with_table_oid(&'static self) -> &'static Self {
        static ALL: LazyLock<Vec<Layout>> = LazyLock::new(|| {
            let tables = all().iter().filter(|layout| !layout.is_view).map(|layout| {
                let mut fields = layout.columns.fields().to_vec();
                fields.push(Arc::new(field(TABLE_OID, Base::Oid.into())));
                let required = layout.required.iter().copied().chain([true]).collect();
                Layout { columns: Arc::new(Schema::new(fields)), required, ..*layout }
            });
            tables.collect()
        });
        ALL.iter().find(|layout| layout.oid == self.oid).unwrap_or(self)
    }
}

pub(super) fn all() -> &'static [Layout] {
    static ALL: LazyLock<Vec<Layout>> = LazyLock::new(|| LAYOUTS.split(';').filter_map(parse).collect());
    &ALL
}

pub(super) fn find(schema: &str, name: &str) -> Option<&'static Layout> {
    all().iter().find(|layout| layout.name == name && layout.schema == schema)
}

pub(super) fn field(name: &str, pg_type: PgType) -> Field {
    let field = Field::new(name, pg_type.data_type().unwrap_or(DataType::Utf8), true);
    // Clients treat `name` and `varchar` like text, and a mark would outlast casts.
    let is_plain = PgType::of(&field) == pg_type || matches!(pg_type.base, Base::Name | Base::VarChar);
    if is_plain { field } else { pg_type.mark(field) }
}

fn parse(text: &'static str) -> Option<Layout> {
    let mut words = text.split_whitespace();
    let (schema, name, oid, kind) = (words.next()?, words.next()?, words.next()?.parse().ok()?, words.next()?);
    let (mut fields, mut required) = (Vec::new(), Vec::new());
    for word in words {
        let (column, type_name) = word.trim_end_matches('!').split_once(':')?;
        fields.push(field(column, PgType::from_name(type_name)?));
        required.push(word.ends_with('!'));
    }
    Some(Layout { schema, name, oid, is_view: kind == "v", columns: Arc::new(Schema::new(fields)), required })
}
