//! The functions that read the catalog. They exist only in the scheduler, which runs the plans that call them.
use std::{
    env::consts::{ARCH, OS},
    hash::{Hash, Hasher},
    ops::RangeInclusive,
    sync::Arc,
};

use ancho_core::{
    error::Result,
    postgres::{Base, PgType},
};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, FieldRef},
};
use datafusion::{
    catalog::{TableFunctionArgs, TableFunctionImpl},
    datasource::{MemTable, TableProvider},
    error::Result as DfResult,
    logical_expr::{
        ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
        Volatility, sqlparser::keywords::ALL_KEYWORDS,
    },
};

use super::{
    access_lists, indexes, layouts,
    lookups::{self, Class, relation},
    model::{Catalog, Kind, Relation, quote_ident},
    pg_tables::UTF8,
    privileges, routines,
    value::{Value, from_array, to_array},
};

/// Gets as many arguments as the definition allows, and none that is NULL.
type Body = fn(&Catalog, &[Value]) -> Result<Value>;

#[derive(Debug)]
pub(super) struct Definition {
    arguments: RangeInclusive<usize>,
    returns: PgType,
    body: Body,
}

fn scalar(arguments: RangeInclusive<usize>, returns: Base, body: Body) -> Definition {
    Definition { arguments, returns: returns.into(), body }
}

fn array(arguments: RangeInclusive<usize>, base: Base, body: Body) -> Definition {
    Definition { arguments, returns: PgType { base, array: true }, body }
}

pub(super) fn definition(name: &str) -> Option<Definition> {
    use Base::{Bool, Int4, Int8, Oid, RegClass, RegNamespace, RegProc, RegRole, RegType, Text};
    Some(match name {
        "regclass" => scalar(1..=1, RegClass, |c, a| Ok(lookups::resolve(c, Class::Relation, &a[0])?.into())),
        "regtype" => scalar(1..=1, RegType, |c, a| Ok(lookups::resolve(c, Class::Type, &a[0])?.into())),
        "regnamespace" => scalar(1..=1, RegNamespace, |c, a| Ok(lookups::resolve(c, Class::Schema, &a[0])?.into())),
        "regrole" => scalar(1..=1, RegRole, |c, a| Ok(lookups::resolve(c, Class::Role, &a[0])?.into())),
        "regproc" => scalar(1..=1, RegProc, |c, a| Ok(lookups::resolve(c, Class::Function, &a[0])?.into())),
        "to_regclass" => scalar(1..=1, RegClass, |c, a| Ok(lookups::find(c, Class::Relation, &a[0]).into())),
        "to_regtype" => scalar(1..=1, RegType, |c, a| Ok(lookups::find(c, Class::Type, &a[0]).into())),
        "to_regnamespace" => scalar(1..=1, RegNamespace, |c, a| Ok(lookups::find(c, Class::Schema, &a[0]).into())),
        "to_regrole" => scalar(1..=1, RegRole, |c, a| Ok(lookups::find(c, Class::Role, &a[0]).into())),
        "to_regproc" => scalar(1..=1, RegProc, |c, a| Ok(lookups::find(c, Class::Function, &a[0]).into())),
        "regclassout" => scalar(1..=1, Text, |c, a| Ok(lookups::name(c, Class::Relation, &a[0]).into())),
        "regtypeout" => scalar(1..=1, Text, |c, a| Ok(lookups::name(c, Class::Type, &a[0]).into())),
        "regnamespaceout" => scalar(1..=1, Text, |c, a| Ok(lookups::name(c, Class::Schema, &a[0]).into())),
        "regroleout" => scalar(1..=1, Text, |c, a| Ok(lookups::name(c, Class::Role, &a[0]).into())),
        "regprocout" => scalar(1..=1, Text, |c, a| Ok(lookups::name(c, Class::Function, &a[0]).into())),
        "ancho_regclass_list" => array(1..=1, RegClass, |c, a| oids(c, Class::Relation, &a[0])),
        "ancho_regtype_list" => array(1..=1, RegType, |c, a| oids(c, Class::Type, &a[0])),
        "ancho_regnamespace_list" => array(1..=1, RegNamespace, |c, a| oids(c, Class::Schema, &a[0])),
        "ancho_regrole_list" => array(1..=1, RegRole, |c, a| oids(c, Class::Role, &a[0])),
        "ancho_regproc_list" => array(1..=1, RegProc, |c, a| oids(c, Class::Function, &a[0])),
        "ancho_regclass_names" => array(1..=1, Text, |c, a| names(c, Class::Relation, &a[0])),
        "ancho_regtype_names" => array(1..=1, Text, |c, a| names(c, Class::Type, &a[0])),
        "ancho_regnamespace_names" => array(1..=1, Text, |c, a| names(c, Class::Schema, &a[0])),
        "ancho_regrole_names" => array(1..=1, Text, |c, a| names(c, Class::Role, &a[0])),
        "ancho_regproc_names" => array(1..=1, Text, |c, a| names(c, Class::Function, &a[0])),
        "pg_typeof" => scalar(1..=1, RegType, |_, a| Ok(a[0].clone())),
        "format_type" => scalar(2..=2, Text, format_type),
        "oidvectortypes" => scalar(1..=1, Text, type_names),
        // Expressions are stored as SQL.
        "pg_get_expr" => scalar(2..=3, Text, |_, a| Ok(a[0].clone())),
        "pg_get_constraintdef" => scalar(1..=2, Text, constraint_definition),
        "pg_get_indexdef" => scalar(1..=3, Text, index_definition),
        "pg_get_viewdef" => {
            scalar(1..=2, Text, |c, a| Ok(relation(c, &a[0])?.and_then(|view| c.view_definition(view)).into()))
        }
        "pg_get_serial_sequence" => scalar(2..=2, Text, serial_sequence),
        "pg_sequence_last_value" => scalar(1..=1, Int8, super::sequences::last_value),
        "has_sequence_privilege" => scalar(2..=3, Bool, privileges::on_sequence),
        "pg_type_is_visible" => scalar(1..=1, Bool, |c, a| {
            Ok(a[0].oid().and_then(|oid| c.enum_of(oid)).is_none_or(|(own, _)| c.is_type_in_path(&own.name)).into())
        }),
        "pg_get_userbyid" => scalar(1..=1, Text, user_name),
        "obj_description" => scalar(1..=2, Text, description),
        "col_description" => scalar(2..=2, Text, |c, a| {
            Ok(relation(c, &a[0])?.and_then(|table| table.column_at(a[1].int()?)?.comment.as_ref()).into())
        }),
        "pg_get_functiondef" => scalar(1..=2, Text, routines::definition),
        "pg_get_function_result" => scalar(1..=2, Text, routines::result),
        "pg_get_function_arguments" | "pg_get_function_identity_arguments" => scalar(1..=2, Text, routines::parameters),
        "pg_function_is_visible" => scalar(1..=1, Bool, routines::is_visible),
        // Bodies are stored as text, in `prosrc`.
        "pg_get_function_sqlbody" => scalar(1..=1, Text, |_, _| Ok(Value::Null)),
        // No OID is that of such an object.
        "pg_get_triggerdef"
        | "pg_get_ruledef"
        | "pg_get_partkeydef"
        | "pg_get_partition_constraintdef"
        | "pg_get_statisticsobjdef"
        | "pg_get_statisticsobjdef_columns"
        | "shobj_description" => scalar(1..=2, Text, |_, _| Ok(Value::Null)),
        // Scans are not counted by index.
        "pg_stat_get_numscans" => scalar(1..=1, Int8, |_, _| Ok(Value::Null)),
        "pg_tablespace_location" => scalar(1..=1, Text, |_, _| Ok("".into())),
        "row_security_active" => scalar(1..=1, Bool, |c, a| {
            Ok(relation(c, &a[0])?.map(|table| c.state.restriction(&c.access, &table.name).is_some()).into())
        }),
        "pg_relation_is_publishable" | "pg_is_other_temp_schema" => scalar(1..=1, Bool, |_, _| Ok(false.into())),
        "acldefault" => array(2..=2, Text, access_lists::default),
        "ancho_acl_grantors" => array(1..=1, Oid, |c, a| access_lists::exploded(c, &a[0], 0)),
        "ancho_acl_grantees" => array(1..=1, Oid, |c, a| access_lists::exploded(c, &a[0], 1)),
        "ancho_acl_privileges" => array(1..=1, Text, |c, a| access_lists::exploded(c, &a[0], 2)),
        "ancho_acl_options" => array(1..=1, Bool, |c, a| access_lists::exploded(c, &a[0], 3)),
        "pg_is_in_recovery" | "pg_is_wal_replay_paused" => scalar(0..=0, Bool, |_, _| Ok(false.into())),
        "pg_table_is_visible" => scalar(1..=1, Bool, |c, a| Ok(relation(c, &a[0])?.map(|r| c.is_in_path(r)).into())),
        // All of these are in `pg_catalog`.
        "pg_collation_is_visible"
        | "pg_opclass_is_visible"
        | "pg_operator_is_visible"
        | "pg_statistics_obj_is_visible" => scalar(1..=1, Bool, |_, _| Ok(true.into())),
        "has_table_privilege" => scalar(2..=3, Bool, privileges::on_table),
        "has_any_column_privilege" => scalar(2..=3, Bool, privileges::on_any_column),
        // Everyone may call every function.
        "has_function_privilege" => scalar(2..=3, Bool, |_, _| Ok(true.into())),
        "has_column_privilege" => scalar(3..=4, Bool, privileges::on_column),
        "has_schema_privilege" => scalar(2..=3, Bool, privileges::on_schema),
        "has_database_privilege" => scalar(2..=3, Bool, privileges::on_database),
        "pg_has_role" => scalar(2..=3, Bool, privileges::on_role),
        "pg_table_size" | "pg_relation_size" | "pg_total_relation_size" => {
            scalar(1..=1, Int8, |c, a| Ok(relation(c, &a[0])?.map(bytes).into()))
        }
        // Indexes are part of a table's files.
        "pg_indexes_size" => scalar(1..=1, Int8, |c, a| Ok(relation(c, &a[0])?.map(|_| 0_i64).into())),
        "pg_database_size" => scalar(1..=1, Int8, |c, a| {
            lookups::check_database(&a[0]).map(|()| c.relations.values().map(bytes).sum::<u64>().into())
        }),
        "pg_size_pretty" => scalar(1..=1, Text, |_, a| Ok(a[0].int().map(pretty_size).into())),
        "pg_encoding_to_char" => {
            scalar(1..=1, Text, |_, a| Ok(Value::from(if a[0].int() == Some(UTF8) { "UTF8" } else { "" })))
        }
        "pg_client_encoding" | "getdatabaseencoding" => scalar(0..=0, Text, |_, _| Ok("UTF8".into())),
        "current_schemas" => array(1..=1, Text, |c, a| Ok(c.search_path(a[0].is_true()).into())),
        "pg_my_temp_schema" => scalar(0..=0, Oid, |c, _| {
            Ok(c.scope.temporary.as_ref().and_then(|schema| c.schemas.get(schema).copied()).unwrap_or(0).into())
        }),
        "hashtext" => {
            scalar(1..=1, Int4, |_, a| Ok(a[0].text().map(|text| super::hashing::hash(text, 0) as i32).into()))
        }
        "hashtextextended" => scalar(2..=2, Int8, |_, a| {
            Ok(a[0].text().zip(a[1].int()).map(|(text, seed)| super::hashing::hash(text, seed)).into())
        }),
        "pg_blocking_pids" => array(1..=1, Int4, |c, a| Ok(super::connection::blocking(c, &a[0]))),
        "pg_backend_pid" => scalar(0..=0, Int4, |c, _| Ok(c.connection.as_ref().and_then(|own| own.process_id).into())),
        "version" => scalar(0..=0, Text, |_, _| {
            Ok(format!("PostgreSQL 15.0 (Ancho {}) on {ARCH}-{OS}", env!("CARGO_PKG_VERSION")).into())
        }),
        _ => return None,
    })
}

fn oids(catalog: &Catalog, class: Class, list: &Value) -> Result<Value> {
    list.map_items(|item| Ok(lookups::resolve(catalog, class, item)?.into()))
}

fn names(catalog: &Catalog, class: Class, list: &Value) -> Result<Value> {
    list.map_items(|item| Ok(lookups::name(catalog, class, item).into()))
}

fn format_type(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    if let Some(name) = arguments[0].oid().and_then(|oid| catalog.enum_name(oid)) {
        return Ok(name.into());
    }
    let modifier = arguments[1].int().and_then(|modifier| i32::try_from(modifier).ok()).unwrap_or(-1);
    Ok(match arguments[0].oid() {
        Some(0) => "-".into(),
        oid => oid.and_then(PgType::from_oid).map_or_else(|| "???".into(), |pg_type| pg_type.sql_name(modifier).into()),
    })
}

fn type_names(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let names = arguments[0].map_items(|oid| format_type(catalog, &[oid.clone(), Value::Null]))?;
    Ok(Vec::from_iter(names.items().iter().filter_map(Value::text)).join(", ").into())
}

fn constraint_definition(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let constraint = arguments[0].oid().and_then(|oid| catalog.constraints.get(&oid));
    Ok(constraint
        .map(|found| catalog.constraint_definition(found, arguments.get(1).is_some_and(Value::is_true)))
        .into())
}

fn index_definition(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let index = relation(catalog, &arguments[0])?.filter(|index| matches!(index.kind, Kind::Index { .. }));
    let text = index.and_then(|index| match arguments.get(1).and_then(Value::int) {
        None | Some(0) => catalog.index_definition(index, arguments.get(2).is_some_and(Value::is_true)),
        Some(position) => {
            Some(indexes::element(index, position, arguments.get(2).is_some_and(Value::is_true)).unwrap_or_default())
        }
    });
    Ok(text.into())
}

fn serial_sequence(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let Some(table) = relation(catalog, &arguments[0])? else { return Ok(Value::Null) };
    let sequence = lookups::column(table, &arguments[1])?.and_then(|column| catalog.relations.get(&column.sequence?));
    Ok(sequence.map(Relation::full_name).into())
}

fn user_name(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let name = |oid: u32| catalog.role_name(oid).cloned().unwrap_or_else(|| format!("unknown (OID={oid})"));
    Ok(arguments[0].oid().map(name).into())
}

fn description(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let oid_in =
        |table: &str| arguments[0].oid().filter(|_| arguments.get(1).is_none_or(|named| named.text() == Some(table)));
    let of_relation = oid_in("pg_class").and_then(|oid| catalog.relations.get(&oid)?.comment.as_deref());
    let of_constraint = || catalog.constraint_comment(oid_in("pg_constraint")?);
    let of_type = || catalog.enum_of(oid_in("pg_type")?).filter(|(_, is_array)| !is_array)?.0.comment.as_deref();
    let of_policy = || {
        let oid = oid_in("pg_policy")?;
        catalog.policy_comments().find(|(own, _)| *own == oid).map(|(_, text)| text)
    };
    Ok(of_relation
        .or_else(of_constraint)
        .or_else(of_type)
        .or_else(of_policy)
        .or_else(|| catalog.schema_comment(oid_in("pg_namespace")?))
        .into())
}

fn bytes(relation: &Relation) -> u64 {
    if let Kind::Table { bytes, .. } = relation.kind { bytes } else { 0 }
}

/// In the smallest unit that gives less than 10,240.
fn pretty_size(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
    let rounded = |unit: usize| (bytes.unsigned_abs() + (1_u64 << (10 * unit)) / 2) >> (10 * unit);
    let unit = (0..UNITS.len()).find(|unit| rounded(*unit) < 10_240).unwrap_or(UNITS.len() - 1);
    format!("{}{} {}", if bytes < 0 { "-" } else { "" }, rounded(unit), UNITS[unit])
}

#[derive(Debug)]
pub(super) struct CatalogFunction {
    name: String,
    definition: Definition,
    signature: Signature,
    catalog: Arc<Catalog>,
}

pub(super) fn function(name: &str, catalog: &Arc<Catalog>) -> Option<Arc<ScalarUDF>> {
    let definition = definition(name)?;
    let form = |count: usize| if count == 0 { TypeSignature::Nullary } else { TypeSignature::Any(count) };
    let signature = Signature::one_of(definition.arguments.clone().map(form).collect(), Volatility::Stable);
    let function = CatalogFunction { name: name.to_owned(), definition, signature, catalog: Arc::clone(catalog) };
    Some(Arc::new(ScalarUDF::from(function)))
}

impl CatalogFunction {
    fn argument(&self, call: &ScalarFunctionArgs, at: usize) -> Result<Vec<Value>> {
        if self.name == "pg_typeof" {
            let oid = self.catalog.type_of(&super::model::Column::of(&call.arg_fields[at]));
            return Ok(vec![oid.into(); call.number_rows]);
        }
        let mut values = from_array(call.args[at].to_array(call.number_rows)?.as_ref())?;
        if self.name == "format_type" && at == 1 {
            values.iter_mut().filter(|value| **value == Value::Null).for_each(|value| *value = Value::Int(-1));
        }
        Ok(values)
    }
}

impl ScalarUDFImpl for CatalogFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.definition.returns.data_type().unwrap_or(DataType::Utf8))
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(layouts::field(&self.name, self.definition.returns)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let columns = (0..call.args.len()).map(|at| self.argument(&call, at)).collect::<Result<Vec<_>>>()?;
        let results = (0..call.number_rows).map(|row| {
            let arguments: Vec<Value> = columns.iter().map(|column| column[row].clone()).collect();
            if arguments.contains(&Value::Null) {
                Ok(Value::Null)
            } else {
                (self.definition.body)(&self.catalog, &arguments)
            }
        });
        Ok(ColumnarValue::Array(to_array(&results.collect::<Result<Vec<_>>>()?, call.return_field.data_type())?))
    }
}

impl PartialEq for CatalogFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && Arc::ptr_eq(&self.catalog, &other.catalog)
    }
}

impl Eq for CatalogFunction {}

impl Hash for CatalogFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

pub(super) const KEYWORDS: &str = "pg_get_keywords";

#[derive(Debug)]
pub(super) struct Keywords;

impl TableFunctionImpl for Keywords {
    fn call_with_args(&self, _: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        let words: Vec<String> = ALL_KEYWORDS.iter().map(|word| word.to_lowercase()).collect();
        let column = |of: fn(&str) -> &str| {
            to_array(&words.iter().map(|word| Value::from(of(word))).collect::<Vec<_>>(), &DataType::Utf8)
        };
        let batch = RecordBatch::try_from_iter([
            ("word", column(|word| word)?),
            ("catcode", column(|word| if quote_ident(word) == word { "U" } else { "R" })?),
            ("catdesc", column(|word| if quote_ident(word) == word { "unreserved" } else { "reserved" })?),
        ])?;
        Ok(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?))
    }
}
