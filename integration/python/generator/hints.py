"""The checks that run a query again without some rules, and their hints."""

from .statements import Check

_OPERATORS = (
    "hash_aggregate",
    "hash_join",
    "spilling_join",
    "sort",
    "block_scan",
    "window_partitions",
    "window_ranking",
)
_REWRITES = (
    "top_n_per_group",
    "share_subplans",
    "distinct_as_grouping",
    "cache_small_tables",
    "prune_tasks",
    "size_stages",
    "push_keys_to_scans",
    "spread_hot_keys",
    "shuffle_one_side",
)
_FAST_PATHS = (
    "range_join",
    "or_join",
    "shared_sums",
    "radix_aggregate",
    "inline_sum_arguments",
    "varying_patterns",
    "vectorized_aggregates",
    "window_frames",
    "window_clauses",
    "sort_limit",
    "plan_recursion",
    "running_aggregates",
    "aggregate_below_joins",
    "plan_anti_joins",
    "spread_not_in",
    "simplify_quantifiers",
    "time_ranges",
    "once_per_value",
    "drop_unused_columns",
    "reuse_physical_plans",
    "pack_rows",
)


def _without(rules: tuple[str, ...]) -> str:
    return f"/*+ disable_rules({', '.join(f'ancho_{rule}' for rule in rules)}) */ "


RULES_OFF_HINT = "/*+ disable_rules(all) */ "

HINTS = {
    Check.RULES_OFF: RULES_OFF_HINT,
    Check.OPERATORS_OFF: _without(_OPERATORS),
    Check.REWRITES_OFF: _without(_REWRITES),
    Check.FAST_PATHS_OFF: _without(_FAST_PATHS),
}
