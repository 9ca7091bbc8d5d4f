//! What the server is and can do, as GetSqlInfo tells it.
use std::{collections::BTreeMap, time::Duration};

use ancho_core::{error::Result, storable::MAX_INDEX_COLUMNS};
use arrow::array::RecordBatch;
use arrow_flight::sql::{
    CommandGetSqlInfo, SqlInfo, SqlNullOrdering, SqlOuterJoinsSupportLevel, SqlSupportedCaseSensitivity,
    SqlSupportedElementActions, SqlSupportedGroupBy, SqlSupportedResultSetConcurrency, SqlSupportedResultSetType,
    SqlSupportedSubqueries, SqlSupportedTransaction, SqlSupportedUnions, SqlSupportsConvert,
    SqlTransactionIsolationLevel, SupportedSqlGrammar, metadata::SqlInfoDataBuilder,
};

use super::metadata::metadata_error;

const ISOLATION: SqlTransactionIsolationLevel = SqlTransactionIsolationLevel::SqlTransactionSerializable;
/// Snapshot isolation is more than this level of the standard, and less than the next one.
const SNAPSHOT: SqlTransactionIsolationLevel = SqlTransactionIsolationLevel::SqlTransactionRepeatableRead;

/// The most columns that a select list may have, by the limits on statements.
const MAX_COLUMNS_IN_SELECT: i64 = 10_000;
/// The most relations that a statement may name.
const MAX_TABLES_IN_SELECT: i64 = 10_000;

/// The infos asked for, ordered by number; all if none is named. Unknown numbers are left out, and so are the versions
/// of Substrait, which is not supported.
pub(super) fn sql_info(command: CommandGetSqlInfo, transaction_idle: Duration, is_java: bool) -> Result<RecordBatch> {
    let mut info = SqlInfoDataBuilder::new();
    server(&mut info, transaction_idle);
    names(&mut info);
    language(&mut info);
    info.append(SqlInfo::SqlSupportsConvert, conversions());
    limits(&mut info);
    // The JDBC driver reports these, but never begins a transaction. `FlightSqlServerTransaction` still tells other Java
    // clients that they can.
    transactions(&mut info, !is_java);
    results(&mut info);
    let info = info.build().map_err(metadata_error)?;
    command.into_builder(&info).build().map_err(metadata_error)
}

fn server(info: &mut SqlInfoDataBuilder, transaction_idle: Duration) {
    info.append(SqlInfo::FlightSqlServerName, "Ancho");
    info.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
    info.append(SqlInfo::FlightSqlServerArrowVersion, arrow::ARROW_VERSION);
    info.append(SqlInfo::FlightSqlServerReadOnly, false);
    info.append(SqlInfo::FlightSqlServerSql, true);
    info.append(SqlInfo::FlightSqlServerSubstrait, false);
    info.append(SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::Savepoint as i32);
    info.append(SqlInfo::FlightSqlServerCancel, true);
    info.append(SqlInfo::FlightSqlServerBulkIngestion, true);
    info.append(SqlInfo::FlightSqlServerIngestTransactionsSupported, true);
    // This is the lifetime of prepared statements, which never expire.
    info.append(SqlInfo::FlightSqlServerStatementTimeout, 0);
    info.append(
        SqlInfo::FlightSqlServerTransactionTimeout,
        i32::try_from(transaction_idle.as_millis()).unwrap_or(i32::MAX),
    );
}

fn names(info: &mut SqlInfoDataBuilder) {
    info.append(SqlInfo::SqlDdlCatalog, false);
    info.append(SqlInfo::SqlDdlSchema, true);
    info.append(SqlInfo::SqlDdlTable, true);
    info.append(SqlInfo::SqlIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityLowercase as i32);
    info.append(SqlInfo::SqlIdentifierQuoteChar, "\"");
    info.append(SqlInfo::SqlQuotedIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityUnknown as i32);
    info.append(SqlInfo::SqlAllTablesAreSelectable, true);
    info.append(SqlInfo::SqlSearchStringEscape, "\\");
    info.append(SqlInfo::SqlExtraNameCharacters, "");
    info.append(SqlInfo::SqlSchemaTerm, "schema");
    info.append(SqlInfo::SqlCatalogTerm, "catalog");
    info.append(SqlInfo::SqlCatalogAtStart, true);
    info.append(SqlInfo::SqlProcedureTerm, "procedure");
    let in_indexes = SqlSupportedElementActions::SqlElementInIndexDefinitions as i32;
    let in_privileges = SqlSupportedElementActions::SqlElementInPrivilegeDefinitions as i32;
    info.append(SqlInfo::SqlSchemasSupportedActions, bits(&[in_indexes, in_privileges]));
    info.append(SqlInfo::SqlCatalogsSupportedActions, bits(&[in_indexes, in_privileges]));
}

fn language(info: &mut SqlInfoDataBuilder) {
    // NULL comes last ascending and first descending, as if it were the highest value.
    info.append(SqlInfo::SqlNullOrdering, SqlNullOrdering::SqlNullsSortedHigh as i32);
    info.append(SqlInfo::SqlKeywords, KEYWORDS);
    info.append(SqlInfo::SqlNumericFunctions, NUMERIC_FUNCTIONS);
    info.append(SqlInfo::SqlStringFunctions, STRING_FUNCTIONS);
    info.append(SqlInfo::SqlSystemFunctions, SYSTEM_FUNCTIONS);
    info.append(SqlInfo::SqlDatetimeFunctions, DATETIME_FUNCTIONS);
    info.append(SqlInfo::SqlSupportsColumnAliasing, true);
    info.append(SqlInfo::SqlNullPlusNullIsNull, true);
    info.append(SqlInfo::SqlSupportsTableCorrelationNames, true);
    info.append(SqlInfo::SqlSupportsDifferentTableCorrelationNames, false);
    info.append(SqlInfo::SqlSupportsExpressionsInOrderBy, true);
    info.append(SqlInfo::SqlSupportsOrderByUnrelated, true);
    info.append(
        SqlInfo::SqlSupportedGroupBy,
        bits(&[SqlSupportedGroupBy::SqlGroupByUnrelated as i32, SqlSupportedGroupBy::SqlGroupByBeyondSelect as i32]),
    );
    info.append(SqlInfo::SqlSupportsLikeEscapeClause, true);
    info.append(SqlInfo::SqlSupportsNonNullableColumns, true);
    info.append(
        SqlInfo::SqlSupportedGrammar,
        bits(&[SupportedSqlGrammar::SqlMinimumGrammar as i32, SupportedSqlGrammar::SqlCoreGrammar as i32]),
    );
    // Even the entry level has cursors and foreign keys.
    info.append(SqlInfo::SqlAnsi92SupportedLevel, bits(&[]));
    info.append(SqlInfo::SqlSupportedPositionedCommands, bits(&[]));
    info.append(SqlInfo::SqlSupportsIntegrityEnhancementFacility, false);
    info.append(SqlInfo::SqlOuterJoinsSupportLevel, bits(&[SqlOuterJoinsSupportLevel::SqlFullOuterJoins as i32]));
    info.append(SqlInfo::SqlSelectForUpdateSupported, false);
    info.append(SqlInfo::SqlStoredProceduresSupported, false);
    info.append(
        SqlInfo::SqlSupportedSubqueries,
        bits(&[
            SqlSupportedSubqueries::SqlSubqueriesInComparisons as i32,
            SqlSupportedSubqueries::SqlSubqueriesInExists as i32,
            SqlSupportedSubqueries::SqlSubqueriesInIns as i32,
        ]),
    );
    info.append(SqlInfo::SqlCorrelatedSubqueriesSupported, true);
    info.append(
        SqlInfo::SqlSupportedUnions,
        bits(&[SqlSupportedUnions::SqlUnion as i32, SqlSupportedUnions::SqlUnionAll as i32]),
    );
}

/// Which casts exist between the types that Ancho has.
fn conversions() -> BTreeMap<i32, Vec<i32>> {
    use SqlSupportsConvert as To;
    let numbers = [
        To::SqlConvertBigint,
        To::SqlConvertDecimal,
        To::SqlConvertFloat,
        To::SqlConvertInteger,
        To::SqlConvertNumeric,
        To::SqlConvertReal,
        To::SqlConvertSmallint,
        To::SqlConvertTinyint,
    ];
    let groups: [&[To]; 5] = [
        &numbers,
        &[To::SqlConvertBit],
        &[To::SqlConvertDate, To::SqlConvertTimestamp],
        &[To::SqlConvertTime],
        &[To::SqlConvertVarbinary],
    ];
    // Each type converts within its group, and to and from text.
    let texts = [To::SqlConvertChar, To::SqlConvertVarchar];
    let mut map: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for group in groups {
        for from in group.iter().chain(&texts) {
            let targets = map.entry(*from as i32).or_default();
            targets.extend(group.iter().chain(&texts).map(|to| *to as i32));
            targets.sort_unstable();
            targets.dedup();
        }
    }
    map
}

fn limits(info: &mut SqlInfoDataBuilder) {
    // 0: no limit of its own.
    for limit in [
        SqlInfo::SqlMaxBinaryLiteralLength,
        SqlInfo::SqlMaxCharLiteralLength,
        SqlInfo::SqlMaxColumnNameLength,
        SqlInfo::SqlMaxColumnsInGroupBy,
        SqlInfo::SqlMaxColumnsInOrderBy,
        SqlInfo::SqlMaxColumnsInTable,
        SqlInfo::SqlMaxConnections,
        SqlInfo::SqlMaxCursorNameLength,
        SqlInfo::SqlMaxIndexLength,
        SqlInfo::SqlDbSchemaNameLength,
        SqlInfo::SqlMaxProcedureNameLength,
        SqlInfo::SqlMaxCatalogNameLength,
        SqlInfo::SqlMaxRowSize,
        SqlInfo::SqlMaxStatementLength,
        SqlInfo::SqlMaxStatements,
        SqlInfo::SqlMaxTableNameLength,
        SqlInfo::SqlMaxUsernameLength,
    ] {
        info.append(limit, 0_i64);
    }
    info.append(SqlInfo::SqlMaxColumnsInIndex, i64::try_from(MAX_INDEX_COLUMNS).unwrap_or(0));
    info.append(SqlInfo::SqlMaxColumnsInSelect, MAX_COLUMNS_IN_SELECT);
    info.append(SqlInfo::SqlMaxTablesInSelect, MAX_TABLES_IN_SELECT);
    info.append(SqlInfo::SqlMaxRowSizeIncludesBlobs, true);
}

fn transactions(info: &mut SqlInfoDataBuilder, supported: bool) {
    let none = SqlTransactionIsolationLevel::SqlTransactionNone;
    let (default, levels) =
        if supported { (ISOLATION, bits(&[SNAPSHOT as i32, ISOLATION as i32])) } else { (none, bits(&[none as i32])) };
    // The specification says int32, but the JDBC driver fails unless it is an int64.
    info.append(SqlInfo::SqlDefaultTransactionIsolation, default as i64);
    info.append(SqlInfo::SqlTransactionsSupported, supported);
    info.append(SqlInfo::SqlSupportedTransactionsIsolationLevels, levels);
    info.append(SqlInfo::SqlDataDefinitionCausesTransactionCommit, false);
    info.append(SqlInfo::SqlDataDefinitionsInTransactionsIgnored, false);
    info.append(SqlInfo::SqlSavepointsSupported, supported);
}

fn results(info: &mut SqlInfoDataBuilder) {
    info.append(
        SqlInfo::SqlSupportedResultSetTypes,
        bits(&[SqlSupportedResultSetType::SqlResultSetTypeForwardOnly as i32]),
    );
    info.append(
        SqlInfo::SqlSupportedConcurrenciesForResultSetForwardOnly,
        bits(&[SqlSupportedResultSetConcurrency::SqlResultSetConcurrencyReadOnly as i32]),
    );
    for other in [
        SqlInfo::SqlSupportedConcurrenciesForResultSetUnspecified,
        SqlInfo::SqlSupportedConcurrenciesForResultSetScrollSensitive,
        SqlInfo::SqlSupportedConcurrenciesForResultSetScrollInsensitive,
    ] {
        info.append(other, bits(&[]));
    }
    info.append(SqlInfo::SqlBatchUpdatesSupported, true);
    info.append(SqlInfo::SqlNamedParametersSupported, false);
    info.append(SqlInfo::SqlLocatorsUpdateCopy, false);
    info.append(SqlInfo::SqlStoredFunctionsUsingCallSyntaxSupported, false);
}

/// The protocol's enumerations number the bits of a mask.
fn bits(positions: &[i32]) -> i32 {
    positions.iter().fold(0, |mask, position| mask | 1 << position)
}

/// Words beyond SQL:2003's that the parser reserves.
const KEYWORDS: &[&str] = &["ANTI", "EXPLAIN", "ILIKE", "LIMIT", "OFFSET", "PARTITION", "QUALIFY", "RLIKE", "SEMI"];

const SYSTEM_FUNCTIONS: &[&str] =
    &["arrow_typeof", "current_database", "current_schema", "current_setting", "current_user", "version"];

#[rustfmt::skip]
const NUMERIC_FUNCTIONS: &[&str] = &[
    "abs", "acos", "asin", "atan", "atan2", "cbrt", "ceil", "cos", "cot", "degrees", "exp", "factorial", "floor", "gcd",
    "lcm", "ln", "log", "log10", "log2", "pi", "power", "radians", "random", "round", "signum", "sin", "sqrt", "tan", "trunc",
];

#[rustfmt::skip]
const STRING_FUNCTIONS: &[&str] = &[
    "ascii", "bit_length", "btrim", "character_length", "chr", "concat", "concat_ws", "contains", "ends_with", "initcap",
    "left", "length", "levenshtein", "lower", "lpad", "ltrim", "md5", "octet_length", "regexp_like", "regexp_match",
    "regexp_replace", "repeat", "replace", "reverse", "right", "rpad", "rtrim", "split_part", "starts_with", "strpos",
    "substr", "to_hex", "translate", "trim", "upper",
];

#[rustfmt::skip]
const DATETIME_FUNCTIONS: &[&str] = &[
    "current_date", "current_time", "current_timestamp", "date_bin", "date_part", "date_trunc", "from_unixtime", "make_date",
    "now", "to_char", "to_date", "to_timestamp", "to_unixtime",
];
