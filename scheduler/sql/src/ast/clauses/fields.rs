//! What becomes of each field of the syntax nodes that Ancho runs.
//!
//! Each entry is an exhaustive pattern, so a field that a new parser adds does not compile until it is classified here.
//! A new kind of statement, table, expression or type needs no entry: Ancho and DataFusion refuse what they do not know.
//!
//! * `used`: it has its effect.
//! * `refused`: Ancho or DataFusion fails the statement if it asks for something that Ancho does not do.
//! * `notice`: the client is told that it has no effect.
//! * `spelling`: the statement means the same without it.
use datafusion::logical_expr::sqlparser::ast;

macro_rules! classified {
    ($($node:ident $(:: $variant:ident)? { $($class:ident : $($field:ident)* ;)* })*) => {$(
        #[allow(unreachable_patterns)]
        const _: fn(&ast::$node) -> bool = |found| matches!(found, ast::$node $(:: $variant)? { $($($field: _,)*)* });
    )*};
}

classified! {
    CreateTable {
        used: or_replace temporary if_not_exists name columns constraints table_options query like partition_by
            cluster_by global on_commit;
        refused: external dynamic transient volatile iceberg snapshot hive_distribution hive_formats file_format
            location without_rowid clone version comment on_cluster primary_key order_by clustered_by inherits
            partition_of for_values strict copy_grants enable_schema_evolution change_tracking
            data_retention_time_in_days max_data_extension_time_in_days default_ddl_collation with_aggregation_policy
            with_row_access_policy with_storage_lifecycle_policy with_tags external_volume base_location catalog
            catalog_sync storage_serialization_policy target_lag warehouse refresh_mode initialize require_user
            diststyle distkey sortkey backup;
    }
    ColumnDef { used: name data_type options; }
    PrimaryKeyConstraint { used: columns; notice: characteristics name index_name index_type index_options; }
    UniqueConstraint {
        used: name index_name columns;
        refused: index_type index_options characteristics nulls_distinct;
        spelling: index_type_display;
    }
    CheckConstraint { used: name expr; refused: enforced; }
    IndexColumn { used: column; notice: operator_class; }
    StructField { used: field_name field_type; notice: options; }
    CreateView {
        used: or_replace name columns query if_not_exists temporary;
        refused: or_alter materialized secure options cluster_by comment with_no_schema_binding copy_grants to params;
        spelling: name_before_not_exists;
    }
    ViewColumnDef { used: name; refused: data_type options; }
    CreateIndex {
        used: name table_name columns unique if_not_exists;
        refused: using concurrently include nulls_distinct with predicate index_options alter_options;
    }
    AlterTable { used: name if_exists operations; refused: only location on_cluster table_type; spelling: end_token; }
    AlterTableOperation::AddColumn {
        used: if_not_exists column_def;
        refused: column_position;
        spelling: column_keyword;
    }
    AlterTableOperation::DropColumn {
        used: column_names if_exists drop_behavior;
        spelling: has_column_keyword;
    }
    AlterTableOperation::DropConstraint { used: if_exists name drop_behavior; }
    AlterColumnOperation::SetDataType { used: data_type using; spelling: had_set; }
    Statement::Drop { used: object_type if_exists names cascade restrict purge temporary; refused: table; }
    Insert {
        used: or ignore table table_alias columns overwrite source on returning;
        refused: assignments partitioned after_columns output replace_into priority insert_alias settings format_clause
            multi_table_insert_type multi_table_into_clauses multi_table_when_clauses multi_table_else_clause;
        notice: optimizer_hints;
        spelling: insert_token into has_table_keyword;
    }
    OnConflict { used: conflict_target action; }
    DoUpdate { used: assignments selection; }
    Update {
        used: table assignments from selection returning;
        refused: output or order_by limit;
        notice: optimizer_hints;
        spelling: update_token;
    }
    Delete {
        used: from using selection returning;
        refused: tables output order_by limit;
        notice: optimizer_hints;
        spelling: delete_token;
    }
    Merge { used: table source on clauses output; notice: optimizer_hints; spelling: merge_token into; }
    MergeClause { used: clause_kind predicate action; spelling: when_token; }
    MergeInsertExpr { used: columns kind; refused: insert_predicate; spelling: insert_token kind_token; }
    MergeUpdateExpr { used: assignments; refused: update_predicate delete_predicate; spelling: update_token; }
    MergeAction::Delete { spelling: delete_token; }
    OutputClause::Returning { used: select_items; spelling: returning_token; }
    Truncate { used: table_names identity; refused: partitions if_exists cascade on_cluster; spelling: table; }
    TruncateTableTarget { used: name; refused: only; spelling: has_asterisk; }
    Analyze {
        used: table_name;
        refused: partitions for_columns columns cache_metadata noscan;
        spelling: compute_statistics has_table_keyword;
    }
    Statement::OptimizeTable {
        used: name;
        refused: on_cluster partition deduplicate predicate zorder;
        spelling: has_table_keyword include_final;
    }
    Statement::ShowTables { refused: terse history extended full external show_options; }
    Statement::ShowColumns { used: extended full show_options; }
    Statement::ShowSchemas { refused: show_options; notice: terse history; }
    Statement::ShowDatabases { refused: show_options; notice: terse history; }
    Statement::ExplainTable { used: table_name; notice: hive_format; spelling: describe_alias has_table_keyword; }
    ShowStatementOptions { used: show_in; refused: starts_with limit limit_from filter_position; }
    Query {
        used: with body order_by limit_clause fetch pipe_operators locks;
        refused: for_clause settings format_clause;
    }
    With { used: recursive cte_tables; spelling: with_token; }
    Cte { used: alias query; refused: from; notice: materialized; spelling: closing_paren_token; }
    Select {
        used: select_token distinct top projection from prewhere selection group_by having named_window qualify flavor;
        refused: select_modifiers exclude into lateral_views connect_by cluster_by sort_by value_table_mode;
        notice: optimizer_hints distribute_by;
        spelling: top_before_distinct window_before_qualify;
    }
    WildcardAdditionalOptions {
        used: opt_exclude opt_except opt_replace;
        refused: opt_ilike opt_rename opt_alias;
        spelling: wildcard_token;
    }
    Values { used: rows; refused: value_keyword; spelling: explicit_row; }
    OrderBy { used: kind; refused: interpolate; }
    OrderByExpr { used: expr options; refused: with_fill; }
    OrderByOptions { used: asc nulls_first; }
    LimitClause::LimitOffset { used: limit offset; refused: limit_by; }
    Fetch { used: quantity with_ties; refused: percent; }
    TableFactor::Table {
        used: name alias args sample with_ordinality;
        refused: version partitions json_path;
        notice: with_hints index_hints;
    }
    TableFactor::Derived { used: lateral subquery alias sample; }
    TableFactor::Function { used: lateral name args alias with_ordinality; }
    TableFactor::UNNEST { used: alias array_exprs with_ordinality; refused: with_offset with_offset_alias; }
    TableFactor::NestedJoin { used: table_with_joins alias; }
    TableFunctionArgs { used: args; refused: settings; }
    TableSample { used: quantity; refused: seed bucket offset; spelling: modifier name; }
    TableAlias { used: name columns; refused: at; spelling: explicit; }
    TableWithJoins { used: relation joins; }
    Join { used: relation join_operator; notice: global; }
    Function {
        used: name args filter null_treatment over within_group;
        refused: parameters;
        spelling: uses_odbc_syntax;
    }
    FunctionArgumentList { used: duplicate_treatment args clauses; }
    WindowSpec { used: window_name partition_by order_by window_frame; }
    WindowFrame { used: units start_bound end_bound; }
    Expr::Cast { used: kind expr data_type; refused: array format; }
    Expr::Extract { used: field expr; spelling: syntax; }
    Expr::Like { used: negated expr pattern escape_char; refused: any; }
    Expr::ILike { used: negated expr pattern escape_char; refused: any; }
    Expr::SimilarTo { used: negated expr pattern escape_char; }
    Expr::Trim { used: trim_where trim_what expr trim_characters; }
    Expr::Substring { used: expr substring_from substring_for; spelling: special shorthand; }
    TypedString { used: data_type value; spelling: uses_odbc_syntax; }
}
