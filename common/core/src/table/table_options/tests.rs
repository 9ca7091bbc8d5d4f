//! Options are validated strictly and read leniently.
use super::*;

fn parse(params: &[(&str, &str)]) -> TableOptions {
    TableOptions::parse(&params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
}

#[test]
fn auto_and_unknown_names_leave_the_defaults() {
    let options =
        parse(&[("cayenne_tail_max_bytes", "auto"), (TARGET_FILE_SIZE, "auto"), ("from_a_later_release", "1")]);
    assert_eq!(options, TableOptions::default());
}

#[test]
fn an_alias_sets_the_same_field() {
    for (name, value) in [(SORT_COLUMNS, "a, b"), (PK_CONFLICT_DETECTION, "none"), ("unsupported_type_action", "warn")]
    {
        let options = parse(&[(name, value)]);
        assert_ne!(options, TableOptions::default(), "{name}");
        assert_eq!(options, parse(&[(format!("cayenne_{name}").as_str(), value)]), "{name}");
    }
}

#[test]
fn an_unreadable_value_is_listed_and_hides_no_other() {
    let options = parse(&[(REPLICAS, " 2 "), (DELETION_MODE, "row"), ("cayenne_scan_concurrency", "off")]);
    assert_eq!((options.replicas, options.deletion_mode, options.scan_concurrency), (2, DeletionMode::Auto, Some(0)));
    assert_eq!(options.invalid.len(), 1);
    let problem = "`row` is not possible here: write `auto`, `key` or `position`".to_owned();
    assert_eq!(options.check_valid(DELETION_MODE), Err((DELETION_MODE, problem)));
}

#[test]
fn ranges_apply_to_input_and_not_to_stored_values() {
    let name = "cayenne_tail_max_bytes";
    let problem = "`262145` is not possible here: write a whole number from 0 to 262144, or `auto`";
    assert_eq!(check_table_option(name, "262145"), Err(problem.to_owned()));
    assert_eq!(parse(&[(name, "262145")]).tail_max_bytes, 262_145);
}

#[test]
fn the_reference_shows_aliases_defaults_and_fixed_options() {
    let table = reference(Group::Storage);
    for part in [
        "| `sort_columns`, `cayenne_sort_columns` | `'a, b'` | none | compaction sorts rows by these columns |\n",
        "| `cayenne_tail_max_bytes` | 0 to 262144, `auto` | 8192 |",
        "| `cayenne_metastore` | `sqlite` | `sqlite` | the metastore of each partition. *Fixed* |\n",
    ] {
        assert!(table.contains(part), "{part}");
    }
}
