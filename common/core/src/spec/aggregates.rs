//! `acceleration.maintained_aggregates`, which becomes the table option of that name.
use serde_norway::Value;

use crate::table::{
    fields::{Fields, KeyPath, Problems, kind},
    table_options::aggregates::{
        AggregateView, Call, Function, MAINTAINED_AGGREGATES, parse_filter, parse_views, view_list,
    },
};

/// The option's value; `None` if nothing is to be maintained. The key holds a list of views, or `mode` and `views`.
pub(super) fn read(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<String> {
    let (path, value) = fields.get(MAINTAINED_AGGREGATES)?;
    let (mut is_enabled, mut listed) = (true, Some((path.clone(), value)));
    if value.is_mapping() {
        let mut policy = Fields::open(path.clone(), value, "the policy", problems)?;
        is_enabled = policy.one_of("mode", &["enabled", "disabled"], problems) != Some("disabled");
        listed = policy.get("views");
        policy.finish(&[], problems);
    }
    let views: Vec<AggregateView> =
        items(listed, "views", problems).into_iter().filter_map(|(path, item)| view(path, item, problems)).collect();
    if views.is_empty() {
        return None;
    }
    let text = view_list(&views);
    if let Err(problem) = parse_views(&text) {
        problems.add(&path, problem);
    }
    is_enabled.then_some(text)
}

fn items<'a>(list: Option<(KeyPath, &'a Value)>, what: &str, problems: &mut Problems) -> Vec<(KeyPath, &'a Value)> {
    match list {
        None => Vec::new(),
        Some((path, Value::Sequence(items))) => items.iter().enumerate().map(|(i, v)| (path.index(i), v)).collect(),
        Some((path, other)) => {
            problems.add(&path, format!("a list of {what} is needed here, not {}", kind(other)));
            Vec::new()
        }
    }
}

fn view(path: KeyPath, value: &Value, problems: &mut Problems) -> Option<AggregateView> {
    let mut fields = Fields::open(path, value, "a view", problems)?;
    let mut group_by: Vec<String> = Vec::new();
    for (path, item) in items(fields.get("group_by"), "columns", problems) {
        match item.as_str().map(str::trim).filter(|name| !name.is_empty()) {
            None => problems.add(&path, "write the name of a column"),
            Some(name) if group_by.iter().any(|known| known == name) => {
                problems.add(&path, format!("the column `{name}` is listed twice"));
            }
            Some(name) => group_by.push(name.to_owned()),
        }
    }
    let listed = fields.get("aggregates");
    if listed.as_ref().is_none_or(|(_, value)| value.as_sequence().is_some_and(Vec::is_empty)) {
        problems.add(&fields.path("aggregates"), "missing: list at least one, such as `- function: count`");
    }
    let calls: Vec<Call> = items(listed, "aggregates", problems)
        .into_iter()
        .filter_map(|(path, item)| call(path, item, problems))
        .collect();
    let filter = fields
        .scalar("filter_sql", problems)
        .and_then(|(path, sql)| parse_filter(&sql).map_err(|problem| problems.add(&path, problem)).ok());
    fields.finish(&[], problems);
    (!calls.is_empty()).then_some(AggregateView { calls, filter, group_by })
}

fn call(path: KeyPath, value: &Value, problems: &mut Problems) -> Option<Call> {
    let mut fields = Fields::open(path, value, "an aggregate", problems)?;
    if fields.get("function").is_none() {
        problems.add(&fields.path("function"), format!("missing: write one of {}", Function::NAMES.join(", ")));
    }
    let function = fields.one_of("function", &Function::NAMES, problems).and_then(Function::named);
    let column = fields.text("column", problems).map(|(_, name)| name.trim().to_owned());
    let needs_column = function.is_some_and(|function| function != Function::Count);
    if needs_column && fields.get("column").is_none() {
        problems.add(&fields.path("column"), "missing: only `count` works without a column");
    }
    fields.finish(&[], problems);
    function.filter(|_| column.is_some() || !needs_column).map(|function| Call { function, column })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(yaml: &str) -> Result<Option<String>, String> {
        let value: Value = serde_norway::from_str(&format!("maintained_aggregates: {yaml}")).unwrap();
        let mut problems = Problems::default();
        let mut fields = Fields::open(KeyPath::root(), &value, "the test", &mut problems).unwrap();
        let option = read(&mut fields, &mut problems);
        let errors: Vec<String> = problems.into_errors().iter().map(ToString::to_string).collect();
        if errors.is_empty() { Ok(option) } else { Err(errors.join("\n")) }
    }

    #[test]
    fn the_list_form_is_the_enabled_policy() {
        let views = "[{group_by: [g, H], aggregates: [{function: count}, {function: avg, column: v}], \
                     filter_sql: v > 0}, {aggregates: [{function: max, column: v}]}]";
        let text = "count(*), avg(v) WHERE v > 0 GROUP BY g, \"H\"; max(v)".to_owned();
        assert_eq!(option(views), Ok(Some(text)));
        assert_eq!(option(&format!("{{mode: enabled, views: {views}}}")), option(views));
        assert_eq!(option(&format!("{{mode: disabled, views: {views}}}")), Ok(None));
        assert_eq!(option("[]"), Ok(None));
    }

    #[test]
    fn mistakes_have_their_path() {
        for (yaml, path) in [
            ("{mode: paused}", ".mode:"),
            ("yes", ": a list of views"),
            ("[{group_by: [g]}]", "[0].aggregates: missing"),
            ("[{group_by: g, aggregates: [{function: count}]}]", "[0].group_by:"),
            ("[{aggregates: [{function: median, column: v}]}]", "[0].aggregates[0].function:"),
            ("[{aggregates: [{function: sum}]}]", "[0].aggregates[0].column: missing"),
            ("{mode: disabled, views: [{aggregates: [{function: count}], filter_sql: v >}]}", ".views[0].filter_sql:"),
            ("[{aggregates: [{function: count}], filter_sql: 'true; sum(v)'}]", "[0].filter_sql:"),
        ] {
            let problem = option(yaml).unwrap_err();
            assert!(problem.starts_with(&format!("maintained_aggregates{path}")), "{problem}");
        }
    }
}
