//! Long `IN` lists, whose items the rules do not see.
use datafusion::logical_expr::LogicalPlan;

use super::{Attempt, PlanOptions, cluster, of_query, parse_query, sessions};
use crate::optimizer::{long_lists::set_aside, rules::logical};

/// `@` stands for a long list. Whether its items are set aside.
const QUERIES: [(&str, bool); 10] = [
    ("select v from a where k in (@)", true),
    ("select v from a where v > 0 and k not in (@, 1000)", true),
    ("select k from a where v in (@) and 10 / k > 1", true),
    ("select k from a where k in (@) and k not in (@, 7) and v in (@, 8)", true),
    ("select count(*) from a join b on a.k = b.k where a.k in (@)", true),
    ("select n from (select k as n from a) d where n in (@)", true),
    ("select n from (select k + 1 as n from a) d where n in (@)", false),
    ("select v from a where k in (@) or k in (@, 7)", false),
    ("select v from a where k in (@, 1.5)", false),
    ("select b.v from a left join b on a.k = b.k where a.k in (@)", false),
];

#[tokio::test]
async fn the_plan_is_that_of_the_whole_list() {
    let (state, sessions) = (cluster(), sessions(Some(4)));
    let items = Vec::from_iter((1000..1100).map(|item| item.to_string())).join(", ");
    let text = |plan: &LogicalPlan| plan.display_indent().to_string();
    for (sql, is_set_aside) in QUERIES {
        let (session, running) = sessions.open(&state, PlanOptions::default()).unwrap();
        let attempt = Attempt::new(session, running);
        let statement = of_query(parse_query(&sql.replace('@', &items)).unwrap()).unwrap();
        let (plan, session) = (attempt.logical(statement, None).await.unwrap(), attempt.session());
        let restored = set_aside(plan.clone(), |seen| {
            assert_eq!(text(&seen).contains("1099"), !is_set_aside, "{sql}");
            Ok(seen)
        });
        assert_eq!(text(&restored.unwrap()), text(&plan), "{sql}");
        let optimized = logical::optimize(logical::analyze(plan.clone(), session).unwrap(), session).unwrap();
        assert_eq!(text(&optimized), text(&session.optimize(&plan).unwrap()), "{sql}");
    }
}
