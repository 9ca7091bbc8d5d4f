//! The table of optimizer rules.
use ancho_planner::optimizer::rules::PHASES;

#[test]
fn the_table_of_rules_is_current() {
    let mut rows = vec!["| rule | phase | optional | effect |".to_owned(), "|---|---|---|---|".to_owned()];
    for (phase, rules) in PHASES {
        for rule in *rules {
            let optional = if rule.is_optional() { "yes" } else { "no" };
            rows.push(format!("| `{}` | {phase} | {optional} | {} |", rule.name, rule.effect));
        }
    }
    super::check_page("docs/optimizer/rules.md", "rules", &rows.join("\n"));
}
