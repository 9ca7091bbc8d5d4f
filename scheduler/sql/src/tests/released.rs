//! The binder accepts what the released passes write, and gives the same rows for it.
use ancho_core::dialect::SqlDialect;
use ancho_semantics::workarounds::sort_keys;
use datafusion::{logical_expr::sqlparser::ast::Statement as Sql, sql::parser::Statement};

use super::{
    database::{lines, on_large_stack},
    forms::{database, rows},
};
use crate::{
    ast::key_groups::{self, KeyedTable},
    parse::{parse_query, positions},
    passes::{self, PASSES, Pass},
};

const QUERIES: [&str; 12] = [
    "SELECT id, id, count(*), count(*) FROM x GROUP BY 1 ORDER BY 1",
    "SELECT sum(id), sum(CAST(id AS DOUBLE)) FROM x",
    "SELECT id FROM x WHERE name LIKE 'a!%' ESCAPE '!' OR id = ANY([2, 3]) ORDER BY 1",
    "SELECT lag(id, 1, boss) OVER (ORDER BY id) FROM x ORDER BY id",
    "SELECT id FROM x WHERE (id, boss) IN (SELECT id, 1 FROM x) AND (id, boss) < (3, 1)",
    "SELECT id, a.name, b.boss FROM x a FULL JOIN x b USING (id) ORDER BY 1",
    "SELECT * FROM (SELECT id, name FROM x) a NATURAL JOIN (SELECT id, boss FROM x) b ORDER BY id",
    "SELECT * FROM (VALUES (CASE WHEN true THEN 1 ELSE 2.5 END), (3)) v ORDER BY 1",
    "SELECT sqrt(2.25), 1.5 * CAST(id AS DOUBLE) FROM x ORDER BY id",
    "SELECT -id AS id FROM x ORDER BY id + 1",
    "SELECT id, name, count(*) FROM x GROUP BY id ORDER BY 1",
    "SELECT count(*) FROM x GROUP BY ()",
];

#[test]
fn rewritten_queries_keep_their_rows() {
    on_large_stack(|| async {
        let database = database(SqlDialect::Ancho).await;
        let is_aggregate = |name: &str| database.session.aggregate_functions().contains_key(name);
        let mut changed = 0;
        for written in QUERIES {
            let mut query = parse_query(written).unwrap();
            let before = query.to_string();
            positions::resolve(&mut query).unwrap();
            passes::run_on_result(&mut query);
            passes::run_on_query(&mut query).unwrap();
            let mut sql = Sql::Query(query);
            sort_keys::separate(&mut sql, &is_aggregate);
            let keyed = || KeyedTable { key: vec!["id".to_owned()], columns: vec!["id".to_owned(), "name".to_owned()] };
            key_groups::extend(&mut sql, &|_| Some(keyed()), &is_aggregate);
            for (_, pass) in PASSES {
                if let Pass::Bound(run) = pass {
                    run(&mut sql, &database.session).unwrap();
                }
            }
            let after = sql.to_string();
            changed += usize::from(after != before);
            let plan = passes::plan(&database.session, Statement::Statement(Box::new(sql))).await;
            let plan = plan.and_then(passes::run_on_plan).unwrap_or_else(|error| panic!("{after}: {error}"));
            assert_eq!(lines(&database.run(&plan).await.unwrap()), rows(&database, written).await.unwrap(), "{after}");
        }
        assert!(changed > QUERIES.len() / 2, "the passes have rewritten {changed} queries");
    });
}
