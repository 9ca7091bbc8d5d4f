//! The table agrees with the rules that it names, and with DataFusion's lists, which an upgrade may change.
use ancho_exec::operators;
use ancho_semantics::workarounds::options::DISABLED_RULE;
use datafusion::optimizer::Analyzer;

use super::*;
use crate::optimizer::{
    exchanges, first_rows, hints, hot_keys, hot_windows, join_filters, join_selection, shared, stages,
};

fn names(keep: fn(Step) -> bool) -> Vec<&'static str> {
    all().filter(|entry| keep(entry.step)).map(|entry| entry.name).collect()
}

#[test]
fn all_rules_of_datafusion_are_listed_in_its_order() {
    let analyzer = Analyzer::new().rules;
    assert_eq!(
        analyzer.iter().map(|rule| rule.name()).collect::<Vec<_>>(),
        ["resolve_grouping_function", "type_coercion"]
    );

    let (logical, physical) = (Optimizer::new().rules, PhysicalOptimizer::new().rules);
    let library = logical.iter().map(|rule| rule.name()).chain(physical.iter().map(|rule| rule.name()));
    let listed = all().filter_map(|entry| match entry.name {
        "ancho_push_filters" => Some("FilterPushdown"),
        "ancho_push_dynamic_filters" => Some("FilterPushdown(Post)"),
        "ancho_push_projections" => Some("ProjectionPushdown"),
        name => matches!(entry.step, Step::DataFusion).then_some(name),
    });
    assert_eq!(listed.collect::<Vec<_>>(), library.filter(|name| *name != DISABLED_RULE).collect::<Vec<_>>());
}

#[test]
fn rules_have_the_names_of_their_rows() {
    let session = session_builder(true).build();
    let logical = session.optimizers().iter().map(|rule| rule.name());
    let made: Vec<_> = logical.chain(session.physical_optimizers().iter().map(|rule| rule.name())).collect();
    assert_eq!(
        made,
        names(|step| matches!(
            step,
            Step::DataFusion | Step::Logical(_) | Step::Rewrite(_) | Step::Physical(_) | Step::Colocated(_)
        ))
    );
    assert_eq!(rules(false).len() + 2, rules(true).len());

    let made: Vec<_> = cost(&session).into_iter().map(|(name, _)| name).collect();
    assert_eq!(made, names(|step| matches!(step, Step::Cost(_))));
}

#[test]
fn parts_have_the_names_that_their_steps_ask_for() {
    let mut asked = vec![ancho_sql::passes::SIMPLIFY_QUANTIFIERS, shared::NAME, join_selection::NAME, hot_keys::NAME];
    asked.extend([hot_windows::NAME, first_rows::NAME, stages::SHUFFLE_ONE_SIDE]);
    asked.extend([stages::COLOCATE_BROADCASTS, stages::CACHE_SMALL_TABLES, stages::PRUNE_TASKS, stages::SIZE_STAGES]);
    asked.extend([join_filters::INDEX_JOINS, exchanges::NARROW, exchanges::MERGE_GROUPS, exchanges::PACK]);
    asked.extend([hints::REUSE_PHYSICAL_PLANS, hints::GENERIC_PLANS]);
    asked.extend(operators::rule_names());
    assert_eq!(names(|step| matches!(step, Step::Part)), asked);
}

#[test]
fn each_step_is_listed_in_the_phase_that_runs_it() {
    for (phase, entries) in PHASES {
        for entry in *entries {
            let fitting: &[&str] = match entry.step {
                Step::DataFusion => &["logical", "physical"],
                Step::Analyze(make) if entry.is_optional() && make().iter().any(|rule| rule.name() != entry.name) => {
                    panic!("an analyzer rule is disabled by its own name: {}", entry.name)
                }
                Step::Analyze(_) => &["analysis"],
                Step::Logical(_) => &["logical"],
                Step::Cost(_) => &["cost"],
                Step::Finish(_) => &["finishing"],
                Step::Rewrite(_) | Step::Physical(_) | Step::Colocated(_) => &["physical"],
                Step::Distributed(_) => &["stages", "operators"],
                Step::Part => continue,
            };
            assert!(fitting.contains(phase), "{} is in phase {phase}", entry.name);
        }
    }
}
