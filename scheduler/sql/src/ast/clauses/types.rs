//! Modifiers of data types that the planner drops.
use ancho_core::ignored::note;
use datafusion::logical_expr::sqlparser::ast::{ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo};

pub(super) fn note_modifiers(data_type: &DataType) {
    let mut pending = vec![data_type];
    while let Some(data_type) = pending.pop() {
        match data_type {
            DataType::Char(_) | DataType::Varchar(_) if ancho_core::dialect::SqlDialect::parsing().is_postgresql() => {}
            DataType::Char(Some(CharacterLength::IntegerLength { .. }))
            | DataType::Varchar(Some(CharacterLength::IntegerLength { .. }))
            | DataType::String(Some(_)) => note("the length of a string type"),
            DataType::TinyInt(Some(_))
            | DataType::SmallInt(Some(_))
            | DataType::Int(Some(_))
            | DataType::Integer(Some(_))
            | DataType::BigInt(Some(_))
            | DataType::Int2(Some(_))
            | DataType::Int4(Some(_))
            | DataType::Int8(Some(_))
            | DataType::TinyIntUnsigned(Some(_))
            | DataType::SmallIntUnsigned(Some(_))
            | DataType::IntUnsigned(Some(_))
            | DataType::IntegerUnsigned(Some(_))
            | DataType::BigIntUnsigned(Some(_))
            | DataType::Int2Unsigned(Some(_))
            | DataType::Int4Unsigned(Some(_))
            | DataType::Int8Unsigned(Some(_)) => note("the display width of an integer type"),
            DataType::Float(ExactNumberInfo::PrecisionAndScale(..)) => note("(precision, scale) after FLOAT"),
            DataType::Array(ArrayElemTypeDef::AngleBracket(element) | ArrayElemTypeDef::SquareBracket(element, _)) => {
                pending.push(element.as_ref());
            }
            DataType::Struct(fields, _) => {
                if fields.iter().any(|field| field.options.is_some()) {
                    note("OPTIONS of a struct field");
                }
                pending.extend(fields.iter().map(|field| &field.field_type));
            }
            _ => {}
        }
    }
}
