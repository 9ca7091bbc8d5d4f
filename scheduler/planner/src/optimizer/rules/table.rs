//! Every rule that a plan passes through, in order. This table drives planning, `disable_rules` and the manual.
//!
//! Before it, [`ancho_sql::passes`] has turned the statement into a plan. The logical phase repeats; the others run once.
use std::sync::Arc;

use ancho_common::{
    operators::replace,
    plan::{pace::PacedExec, pacing::pace},
};
use ancho_semantics::{
    dialect::floats::canonicalize_keys,
    exact::decimal_kernels::DecimalKernels,
    functions::{analyzer, vectorized::vectorize},
    workarounds::{barrier::InsertBarriers, logical, operators::ReplaceFaultyOperators},
};
use ancho_sql::limits::passes as limits;
use datafusion::{
    physical_optimizer::{
        combine_partial_final_agg::CombinePartialFinalAggregate, projection_pushdown::ProjectionPushdown,
    },
    physical_plan::filter_pushdown::FilterPushdownPhase::{Post, Pre},
};

use super::{
    Entry, Need, Rule,
    Step::{self, Analyze, Colocated, Cost, DataFusion, Distributed, Finish, Logical, Part, Physical},
};
use crate::{
    catalog::time_zone::LocalCasts,
    distribute::{guard, slots::StampSlots},
    optimizer::{
        asof_joins::OrientAsofJoins,
        colocate::ColocateBuckets,
        cost::join_order::JoinOrder,
        distinct,
        join_distribution::SpreadJoins,
        join_filters,
        maintained::UseMaintainedAggregates,
        projections::PushProjections,
        pushdown::PushFilters,
        recursion::PlanIterations,
        reduce::{
            self, aggregate_keys::PushKeysBelowAggregates, exchanges::Exchanges, index_keys::PushKeysToIndexes,
            scan_keys::PushKeysToScans,
        },
        stages, sum_arguments,
        top_n_per_group::TopNPerGroup,
        unused_columns::DropUnusedColumns,
    },
};

/// The phases by name, each with its rules.
#[rustfmt::skip]
pub static PHASES: &[(&str, &[Entry])] = &[
    ("sharing", &[
        cost_based("ancho_share_subplans", Part,
            "Runs a repeated `WITH` query or subquery once, and holds its result in the scheduler"),
    ]),
    ("analysis", &[
        optional("ancho_drop_unused_columns", Analyze(|| vec![Arc::new(DropUnusedColumns)]),
            "Removes the columns that a statement never names from its scans, which speeds up the other rules"),
        required("ancho_coerce_types", Analyze(analyzer::coercing), "Checks calls and operators, and decides on types"),
        required("casts_in_session_time_zone", Analyze(|| vec![Arc::new(LocalCasts)]),
            "Applies the session's time zone to casts"),
        required("ancho_exact_expressions", Analyze(analyzer::typed), "Makes casts, comparisons and arithmetic exact"),
        required("fence_projections", Analyze(|| vec![Arc::new(limits::FenceProjections)]),
            "Keeps apart projections that are too large to merge"),
    ]),
    ("logical", &[
        required("rewrite_set_comparison", DataFusion, "Turns `ANY` and `ALL` over a subquery into `EXISTS`"),
        optional("optimize_unions", DataFusion, "Flattens nested unions"),
        optional("unions_to_filter", DataFusion, "Has no effect with Ancho's settings"),
        required("simplify_expressions", DataFusion, "Folds constants and simplifies expressions"),
        required("group_conjuncts", Logical(|| Arc::new(limits::GROUP_CONJUNCTS)), "Groups long chains of `AND`"),
        required("check_size", Logical(|| Arc::new(limits::CheckSize)), "Enforces the limit on a plan's size"),
        required("replace_distinct_aggregate", DataFusion, "Turns `DISTINCT` into grouping"),
        required("ancho_compute_sort_keys", Logical(|| Arc::new(logical::ComputeSortKeys)),
            "Computes sort keys as columns"),
        optional("eliminate_join", DataFusion, "Removes or simplifies joins"),
        required("decorrelate_predicate_subquery", DataFusion, "Turns `IN` and `EXISTS` into joins"),
        required("scalar_subquery_to_join", DataFusion, "Turns correlated scalar subqueries into joins"),
        required("decorrelate_lateral_join", DataFusion, "Turns `LATERAL` subqueries into joins"),
        required("extract_equijoin_predicate", DataFusion, "Finds the keys of joins"),
        optional("eliminate_duplicated_expr", DataFusion, "Removes repeated sort and group keys"),
        optional("eliminate_filter", DataFusion, "Removes constant filters"),
        optional("eliminate_cross_join", DataFusion, "Turns filtered cross joins into inner joins"),
        optional("eliminate_limit", DataFusion, "Removes `LIMIT 0` and `OFFSET 0`"),
        optional("propagate_empty_relation", DataFusion, "Removes operators over empty inputs"),
        optional("filter_null_join_keys", DataFusion, "Has no effect with Ancho's settings"),
        optional("eliminate_outer_join", DataFusion, "Makes an outer join inner if a filter drops its padded rows"),
        required("ancho_limit_below_projections", Logical(|| Arc::new(logical::LimitBelowProjections)),
            "Puts a limit directly on its sort"),
        optional("push_down_limit", DataFusion, "Moves limits towards the scans"),
        optional("push_down_filter", DataFusion, "Moves filters towards the scans"),
        required("check_size", Logical(|| Arc::new(limits::CheckSize)), "Enforces the limit on a plan's size"),
        optional("ancho_restore_join_keys", Logical(|| Arc::new(logical::RestoreJoinKeys)),
            "Makes equalities in join filters keys again"),
        optional("single_distinct_aggregation_to_group_by", DataFusion, "Groups by the only `DISTINCT` argument"),
        optional("eliminate_group_by_constant", DataFusion, "Removes constant group keys"),
        optional("common_sub_expression_eliminate", DataFusion, "Computes a repeated expression once"),
        optional("extract_leaf_expressions", DataFusion, "Separates accesses to struct fields"),
        optional("push_down_leaf_projections", DataFusion, "Moves those accesses towards the scans"),
        optional("optimize_projections", DataFusion, "Removes unused columns"),
        required("check_constants", Logical(|| Arc::new(limits::CHECK_CONSTANTS)), "Limits repeated constants"),
        required("check_sketches", Logical(|| Arc::new(limits::CHECK_SKETCHES)), "Limits the size of sketches"),
        required("check_unnest", Logical(|| Arc::new(limits::CHECK_UNNEST)), "Limits what `unnest` makes"),
    ]),
    ("cost", &[
        cost_based("ancho_simplify_outer_joins", Cost(|_| Arc::new(reduce::outer_joins::SimplifyOuterJoins)),
            "Makes an outer join inner if an inner join above it has a key from its NULL-padded input"),
        cost_based("ancho_push_semi_joins", Cost(|_| Arc::new(reduce::semi_joins::PushSemiJoins)),
            "`IN`, `EXISTS` and `NOT EXISTS` filter the table that has their key before it is joined"),
        cost_based("ancho_push_keys_below_aggregates", Cost(|_| Arc::new(PushKeysBelowAggregates)),
            "A subquery computes only the groups whose keys pass the outer query's filter"),
        cost_based("ancho_join_order",
            Cost(|Exchanges { cluster, partitioners }| Arc::new(JoinOrder { cluster, partitioners })),
            "Orders inner joins, also across derived tables and `WITH` queries"),
        cost_based("ancho_aggregate_below_joins", Cost(|_| Arc::new(reduce::eager_aggregation::AggregateBelowJoins)),
            "Groups an input of a join first"),
        cost_based("ancho_push_keys_to_indexes", Cost(|exchanges| Arc::new(PushKeysToIndexes(exchanges))),
            "The keys of a small input reach an indexed scan beyond a shuffle"),
        cost_based("ancho_push_keys_to_scans", Cost(|exchanges| Arc::new(PushKeysToScans(exchanges))),
            "The keys of a filtered input filter scans beyond a shuffle or broadcast"),
    ]),
    ("finishing", &[
        optional("ancho_distinct_as_grouping", Finish(|plan, session| Ok(distinct::as_grouping(plan, session))),
            "Computes `count`, `sum` and `avg` with `DISTINCT` by two levels of grouping, which spill"),
        optional("ancho_inline_sum_arguments", Finish(|plan, _| sum_arguments::inline(plan)),
            "Moves exact arithmetic from a projection into the sums and averages above it"),
        required("ancho_canonical_floats", Finish(|plan, _| canonicalize_keys(plan)),
            "Gives equal float keys equal bits"),
        optional("ancho_vectorized_aggregates", Finish(|plan, _| vectorize(plan)),
            "Computes ordered, `DISTINCT` and statistical aggregates and `DISTINCT ON` on arrays, without a sort"),
    ]),
    ("physical", &[
        cost_based("ancho_select_joins", Part,
            "Builds on the smaller input, and chooses between broadcast and shuffle"),
        cost_based("ancho_spread_hot_keys", Part, "Spreads a frequent key, or NULL, over all tasks of a shuffled join"),
        optional("ancho_maintained_aggregates", Physical(|_| Arc::new(UseMaintainedAggregates)),
            "Reads the states of a maintained aggregate instead of the rows"),
        required("ancho_insert_barriers", Physical(|_| Arc::new(InsertBarriers)), "Hides inputs from faulty rules"),
        required("OutputRequirements", DataFusion, "Records the order of the result"),
        required("join_selection", DataFusion, "Chooses the mode of joins that have none yet"),
        required("ancho_orient_asof_joins", Physical(|_| Arc::new(OrientAsofJoins)),
            "Builds on the right input of an `ASOF JOIN`"),
        required("ancho_spread_joins", Physical(|colocate| Arc::new(SpreadJoins { colocate })),
            "Fits those modes to a cluster"),
        cost_based("ancho_plan_recursion", Physical(|_| Arc::new(PlanIterations::Joins)),
            "A recursive query runs its invariant subplans once, and builds its joins on the work table"),
        optional("LimitedDistinctAggregation", DataFusion, "Stops a `DISTINCT` at its limit"),
        optional("ancho_push_filters", Physical(|_| Arc::new(PushFilters(Pre))), "Moves filters into scans"),
        optional("WindowTopN", DataFusion, "Has no effect with Ancho's settings"),
        required("EnsureRequirements", DataFusion, "Adds the shuffles and sorts that operators need"),
        cost_based("ancho_plan_recursion", Physical(|_| Arc::new(PlanIterations::Streams)),
            "Keeps the work table in one stream"),
        optional("CombinePartialFinalAggregate", DataFusion, "Merges adjacent steps of an aggregate"),
        optional("OptimizeAggregateOrder", DataFusion, "Lets ordered aggregates use their input's order"),
        optional("ancho_push_projections", Physical(push_projections), "Moves projections towards the scans"),
        required("OutputRequirements", DataFusion, "Removes the record of the result's order"),
        optional("LimitAggregation", DataFusion, "Keeps only the top groups under `ORDER BY … LIMIT`"),
        optional("LimitPushPastWindows", DataFusion, "Has no effect with Ancho's settings"),
        optional("HashJoinBuffering", DataFusion, "Has no effect with Ancho's settings"),
        optional("LimitPushdown", DataFusion, "Moves limits into operators"),
        optional("TopKRepartition", DataFusion, "Sorts with a limit before a shuffle"),
        optional("ancho_push_projections", Physical(push_projections), "Moves projections towards the scans"),
        optional("PushdownSort", DataFusion, "Offers a sort order to scans"),
        required("EnsureCooperative", DataFusion, "Makes leaves yield"),
        required("ancho_replace_faulty_operators", Physical(|_| Arc::new(ReplaceFaultyOperators)),
            "Replaces operators in the cases that they get wrong"),
        optional("ancho_push_dynamic_filters", Physical(|_| Arc::new(PushFilters(Post))),
            "Gives scans the filters that joins and top-k sorts learn as they run"),
        required("SanityCheckPlan", DataFusion,
            "Checks that each operator gets the order and partitioning that it needs"),
        required("ancho_stamp_slots", Physical(|_| Arc::new(StampSlots)), "Gives all scans one list of executors"),
        optional("ancho_colocate_buckets", Colocated(|| Arc::new(ColocateBuckets)),
            "Joins, groups and windows need no shuffle if a key is the bucket column, or is joined to it"),
        optional("CombinePartialFinalAggregate", Colocated(|| Arc::new(CombinePartialFinalAggregate::new())),
            "Merges the steps of an aggregate whose shuffle is gone"),
        optional("ancho_top_n_per_group", Physical(|_| Arc::new(TopNPerGroup)),
            "Under a filter such as `rank() <= 10`, drops rows before the shuffle and the sort"),
        optional("ancho_decimal_kernels", Physical(|_| Arc::new(DecimalKernels)),
            "Uses integer arithmetic for decimals that fit 64 bits, and for casts of timestamps to dates"),
    ]),
    ("stages", &[
        required("ancho_reduce_stages",
            Distributed(|plan, from| Ok(stages::reduce(plan, from.logical, from.estimator.clone(), from.session)?)),
            "Removes stages and tasks by the next four rules"),
        optional("ancho_colocate_broadcasts", Part,
            "A build side that is bucketed like the probe side is not broadcast"),
        optional("ancho_cache_small_tables", Part, "Executors cache small tables instead of receiving a broadcast"),
        optional("ancho_prune_tasks", Part, "Executors that read no partition of a stage get no task for it"),
        cost_based("ancho_size_stages", Part, "A stage over shuffled rows gets tasks by its estimated rows"),
        optional("ancho_join_filters", Distributed(|plan, from| Ok(join_filters::add(plan, from.session)?)),
            "The keys of a join's build side filter the scans on its probe side in the same stage"),
        optional("ancho_index_joins", Part, "A scan looks those keys up in a secondary index"),
        required("ancho_cooperative_yield", Distributed(|plan, _| Ok(pace(plan)?)),
            "Makes long-running operators yield"),
        required("ancho_guard", Distributed(|plan, _| guard::check(&plan).map(|()| plan)),
            "Rejects a plan unless it reads each partition exactly once"),
    ]),
    ("operators", &[
        required("ancho_operators",
            Distributed(|plan, from| Ok(replace(plan, from.session.config(), PacedExec::allow_whole_batches)?)),
            "Runs the following operators in place of DataFusion's"),
        optional("ancho_hash_aggregate", Part, "Finds groups through an array or a hash table, and spills"),
        optional("ancho_shared_sums", Part, "Computes exact sums, averages and counts together, in 64 bits"),
        optional("ancho_hash_join", Part, "Indexes the build side by an array, a bitmap or a hash table"),
        optional("ancho_spilling_join", Part, "Lets that join spill"),
        optional("ancho_range_join", Part, "Lets it search inequalities in a sorted index, with or without keys"),
        optional("ancho_or_join", Part, "Lets it index each alternative of an `OR` or an `IN` list"),
        optional("ancho_sort", Part, "Sorts by normalized keys, and spills sorted runs"),
        optional("ancho_sort_limit", Part, "Uses that sort if `LIMIT` and `OFFSET` add up to more than 1,000 rows"),
        optional("ancho_window_partitions", Part, "Holds one window partition at a time, in query memory"),
        optional("ancho_window_ranking", Part, "Computes `row_number`, `rank` and `dense_rank` a batch at a time"),
        optional("ancho_window_running", Part, "Does the same for running counts, sums and extremes"),
        optional("ancho_window_frames", Part, "Computes other window functions for many frames and partitions at once"),
        optional("ancho_once_per_value", Part, "Evaluates a costly expression of one column once for each value"),
        optional("ancho_block_scan", Part, "Filters and caches compressed columns"),
    ]),
];

const fn required(name: &'static str, step: Step, effect: &'static str) -> Entry {
    Entry { name, effect, need: Need::Required, step }
}

const fn optional(name: &'static str, step: Step, effect: &'static str) -> Entry {
    Entry { name, effect, need: Need::Optional, step }
}

const fn cost_based(name: &'static str, step: Step, effect: &'static str) -> Entry {
    Entry { name, effect, need: Need::CostBased, step }
}

fn push_projections(_: bool) -> Rule {
    Arc::new(PushProjections(Arc::new(ProjectionPushdown::new())))
}
