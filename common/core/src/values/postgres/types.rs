//! The mapping between Arrow fields and PostgreSQL's types.
use std::borrow::Cow;

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};

use crate::values::{
    calendar::precision::Precision,
    dialect::{Declared, NUMERIC, QUOTIENT},
    text_types::TextType,
};

/// Holds the OID of a field's type, where the Arrow type does not imply it.
const METADATA_KEY: &str = "ancho.pg_type";

struct Row {
    base: Base,
    oid: u32,
    /// 0 if there are no arrays of it.
    array_oid: u32,
    name: &'static str,
    sql_name: &'static str,
    length: i16,
    category: char,
    /// What precedes `in`, `out`, `recv` and `send` in the names of its functions.
    stem: &'static str,
}

macro_rules! types {
    ($($base:ident $oid:literal $array:literal $name:literal $sql:literal $length:literal $category:literal $stem:literal,)*) => {
        /// A type that is not an array.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Base {
            $(#[doc = $sql] $base,)*
        }

        const TYPES: &[Row] = &[$(Row {
            base: Base::$base, oid: $oid, array_oid: $array, name: $name, sql_name: $sql, length: $length,
            category: $category, stem: $stem,
        }),*];
    };
}

types! {
    Bool 16 1000 "bool" "boolean" 1 'B' "bool",
    Bytea 17 1001 "bytea" "bytea" -1 'U' "bytea",
    Char 18 1002 "char" "\"char\"" 1 'Z' "char",
    Name 19 1003 "name" "name" 64 'S' "name",
    Int8 20 1016 "int8" "bigint" 8 'N' "int8",
    Int2 21 1005 "int2" "smallint" 2 'N' "int2",
    Int2Vector 22 1006 "int2vector" "int2vector" -1 'A' "int2vector",
    Int4 23 1007 "int4" "integer" 4 'N' "int4",
    RegProc 24 1008 "regproc" "regproc" 4 'N' "regproc",
    Text 25 1009 "text" "text" -1 'S' "text",
    Oid 26 1028 "oid" "oid" 4 'N' "oid",
    Xid 28 1011 "xid" "xid" 4 'U' "xid",
    OidVector 30 1013 "oidvector" "oidvector" -1 'A' "oidvector",
    Json 114 199 "json" "json" -1 'U' "json_",
    NodeTree 194 0 "pg_node_tree" "pg_node_tree" -1 'Z' "pg_node_tree_",
    Float4 700 1021 "float4" "real" 4 'N' "float4",
    Float8 701 1022 "float8" "double precision" 8 'N' "float8",
    Unknown 705 0 "unknown" "unknown" -2 'X' "unknown",
    BpChar 1042 1014 "bpchar" "character" -1 'S' "bpchar",
    VarChar 1043 1015 "varchar" "character varying" -1 'S' "varchar",
    Date 1082 1182 "date" "date" 4 'D' "date_",
    Time 1083 1183 "time" "time without time zone" 8 'D' "time_",
    Timestamp 1114 1115 "timestamp" "timestamp without time zone" 8 'D' "timestamp_",
    TimestampTz 1184 1185 "timestamptz" "timestamp with time zone" 8 'D' "timestamptz_",
    Interval 1186 1187 "interval" "interval" 16 'T' "interval_",
    Numeric 1700 1231 "numeric" "numeric" -1 'N' "numeric_",
    RegProcedure 2202 2207 "regprocedure" "regprocedure" 4 'N' "regprocedure",
    RegClass 2205 2210 "regclass" "regclass" 4 'N' "regclass",
    RegType 2206 2211 "regtype" "regtype" 4 'N' "regtype",
    Void 2278 0 "void" "void" 4 'P' "void_",
    Uuid 2950 2951 "uuid" "uuid" 16 'U' "uuid_",
    Jsonb 3802 3807 "jsonb" "jsonb" -1 'U' "jsonb_",
    RegNamespace 4089 4090 "regnamespace" "regnamespace" 4 'N' "regnamespace",
    RegRole 4096 4097 "regrole" "regrole" 4 'N' "regrole",
}

impl Base {
    fn row(self) -> &'static Row {
        &TYPES[self as usize]
    }

    /// Whether it is an OID that is shown as the name of its object.
    #[must_use]
    pub fn is_reg(self) -> bool {
        self.row().name.starts_with("reg")
    }

    fn data_type(self) -> Option<DataType> {
        Some(match self {
            Self::Numeric | Self::Unknown => return None,
            Self::Bool => DataType::Boolean,
            Self::Bytea => DataType::Binary,
            Self::Int2 => DataType::Int16,
            Self::Int4 => DataType::Int32,
            Self::Int8 => DataType::Int64,
            Self::Float4 => DataType::Float32,
            Self::Float8 => DataType::Float64,
            Self::Date => DataType::Date32,
            Self::Time => DataType::Time64(TimeUnit::Microsecond),
            Self::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Self::TimestampTz => DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())),
            Self::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            Self::Int2Vector => DataType::new_list(DataType::Int16, true),
            Self::OidVector => DataType::new_list(DataType::UInt32, true),
            Self::Oid | Self::Xid => DataType::UInt32,
            _ if self.is_reg() => DataType::UInt32,
            _ => DataType::Utf8,
        })
    }
}

/// A type of PostgreSQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PgType {
    /// The type itself, or that of its elements.
    pub base: Base,
    /// Whether it is an array, of any number of dimensions.
    pub array: bool,
}

impl From<Base> for PgType {
    fn from(base: Base) -> Self {
        Self { base, array: false }
    }
}

impl PgType {
    /// Every type, each followed by its array type.
    pub fn all() -> impl Iterator<Item = Self> {
        TYPES.iter().flat_map(|row| [Some(Self::from(row.base)), Self::from(row.base).array_type()]).flatten()
    }

    /// The type with this OID.
    #[must_use]
    pub fn from_oid(oid: u32) -> Option<Self> {
        Self::all().find(|known| known.oid() == oid)
    }

    /// The type with this name in `pg_type` or in SQL, in lower case and without a modifier.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let element = name.strip_suffix("[]").or_else(|| name.strip_prefix('_'));
        let base = match element.unwrap_or(name) {
            "int" => Base::Int4,
            "decimal" => Base::Numeric,
            "float" => Base::Float8,
            name => TYPES.iter().find(|row| row.name == name || row.sql_name == name)?.base,
        };
        if element.is_some() { Self::from(base).array_type() } else { Some(base.into()) }
    }

    /// The type of a column.
    #[must_use]
    pub fn of(field: &Field) -> Self {
        let plain = Self::of_type(field.data_type());
        let marked = field.metadata().get(METADATA_KEY).and_then(|oid| Self::from_oid(oid.parse().ok()?));
        // A cast keeps the metadata of its operand.
        match (marked.filter(|marked| marked.refines(plain)), TextType::of(field)) {
            (Some(marked), _) => marked,
            (None, Some(TextType::Json)) => Base::Json.into(),
            (None, Some(TextType::Uuid)) => Base::Uuid.into(),
            (None, None) => plain,
        }
    }

    /// The type of a column without metadata.
    #[must_use]
    pub fn of_type(data_type: &DataType) -> Self {
        Self::from(match data_type {
            DataType::Boolean => Base::Bool,
            DataType::Int8 | DataType::UInt8 | DataType::Int16 => Base::Int2,
            DataType::UInt16 | DataType::Int32 => Base::Int4,
            DataType::UInt32 | DataType::Int64 | DataType::UInt64 => Base::Int8,
            DataType::Float16 | DataType::Float32 => Base::Float4,
            DataType::Float64 => Base::Float8,
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
                Base::Bytea
            }
            DataType::Date32 | DataType::Date64 => Base::Date,
            DataType::Time32(_) | DataType::Time64(_) => Base::Time,
            DataType::Timestamp(_, None) => Base::Timestamp,
            DataType::Timestamp(_, Some(_)) => Base::TimestampTz,
            DataType::Interval(_) | DataType::Duration(_) => Base::Interval,
            DataType::Struct(_) | DataType::Map(..) => Base::Json,
            DataType::Dictionary(_, values) => return Self::of_type(values),
            DataType::RunEndEncoded(_, values) => return Self::of(values),
            DataType::List(item)
            | DataType::LargeList(item)
            | DataType::FixedSizeList(item, _)
            | DataType::ListView(item)
            | DataType::LargeListView(item) => {
                return Self::from(Self::of(item).base).array_type().unwrap_or(Self { base: Base::Text, array: true });
            }
            decimal if decimal.is_decimal() => Base::Numeric,
            _ => Base::Text,
        })
    }

    /// Whether values of the type `plain` can be shown as values of this one.
    fn refines(self, plain: Self) -> bool {
        let is_integer = matches!(plain.base, Base::Int2 | Base::Int4 | Base::Int8 | Base::Oid);
        match self.base.data_type() {
            Some(DataType::List(_)) => plain.array && is_integer,
            _ if self.array != plain.array => false,
            Some(DataType::UInt32) => is_integer || (self.base.is_reg() && plain.base == Base::Text),
            Some(DataType::Utf8) => plain.base == Base::Text,
            _ => false,
        }
    }

    /// A column of strings, integers or lists as one of this type.
    #[must_use]
    pub fn mark(self, mut field: Field) -> Field {
        field.metadata_mut().insert(METADATA_KEY.to_owned(), self.oid().to_string());
        field
    }

    /// A column's `atttypmod`; -1 if it has none.
    #[must_use]
    pub fn modifier(field: &Field) -> i32 {
        match field.data_type() {
            unconstrained if [NUMERIC, QUOTIENT].contains(unconstrained) => -1,
            DataType::Decimal32(precision, scale)
            | DataType::Decimal64(precision, scale)
            | DataType::Decimal128(precision, scale)
            | DataType::Decimal256(precision, scale) => {
                ((i32::from(*precision) << 16) | (i32::from(*scale) & 0x7ff)) + 4
            }
            DataType::Timestamp(TimeUnit::Second, _) | DataType::Time32(TimeUnit::Second) => 0,
            DataType::Timestamp(TimeUnit::Millisecond, _) | DataType::Time32(TimeUnit::Millisecond) => 3,
            DataType::Timestamp(..) | DataType::Time64(_) => Precision::of(field).map_or(-1, |own| own.digits.into()),
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Self::modifier(item),
            _ => Declared::of(field)
                .and_then(Declared::length)
                .map_or(-1, |length| length.cast_signed().saturating_add(4)),
        }
    }

    /// The Arrow type of its values. `None` for `numeric` and `unknown`, where that depends on the value.
    #[must_use]
    pub fn data_type(self) -> Option<DataType> {
        self.base.data_type().map(|base| if self.array { DataType::new_list(base, true) } else { base })
    }

    /// Its OID.
    #[must_use]
    pub fn oid(self) -> u32 {
        if self.array { self.base.row().array_oid } else { self.base.row().oid }
    }

    /// `typname`.
    #[must_use]
    pub fn name(self) -> Cow<'static, str> {
        let name = self.base.row().name;
        if self.array { Cow::Owned(format!("_{name}")) } else { Cow::Borrowed(name) }
    }

    /// Its name in SQL, as `format_type` gives it.
    #[must_use]
    pub fn sql_name(self, modifier: i32) -> String {
        let name = self.base.row().sql_name;
        let name = match (self.base, modifier) {
            (Base::Numeric, 4..) => {
                format!("{name}({},{})", (modifier - 4) >> 16, (((modifier - 4) & 0x7ff) ^ 0x400) - 0x400)
            }
            (Base::VarChar | Base::BpChar, 4..) => format!("{name}({})", modifier - 4),
            (Base::Time | Base::Timestamp | Base::TimestampTz, 0..) => name.replacen(' ', &format!("({modifier}) "), 1),
            _ => name.to_owned(),
        };
        if self.array { name + "[]" } else { name }
    }

    /// `typlen`.
    #[must_use]
    pub fn length(self) -> i16 {
        if self.array { -1 } else { self.base.row().length }
    }

    /// `typcategory`.
    #[must_use]
    pub fn category(self) -> char {
        if self.array { 'A' } else { self.base.row().category }
    }

    /// The type of the elements of an array or a vector.
    #[must_use]
    pub fn element(self) -> Option<Self> {
        match self.base {
            base if self.array => Some(base.into()),
            Base::Int2Vector => Some(Base::Int2.into()),
            Base::OidVector => Some(Base::Oid.into()),
            _ => None,
        }
    }

    /// `typarray`.
    #[must_use]
    pub fn array_type(self) -> Option<Self> {
        (!self.array && self.base.row().array_oid != 0).then_some(Self { array: true, ..self })
    }

    /// The name of its function for `in`, `out`, `recv` or `send`.
    #[must_use]
    pub fn function(self, suffix: &str) -> String {
        format!("{}{suffix}", if self.array { "array_" } else { self.base.row().stem })
    }
}
