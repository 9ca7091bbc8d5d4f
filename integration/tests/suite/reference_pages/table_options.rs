//! The tables of `docs/table-options.md` match the declaration of `TableOptions`.
use ancho_core::table_options::{Group, reference};

use super::check_page;

#[test]
fn the_table_options_page_is_up_to_date() {
    for (marker, group) in [
        ("general-options", Group::General),
        ("storage-options", Group::Storage),
        ("snapshot-options", Group::Snapshots),
    ] {
        check_page("docs/table-options.md", marker, &reference(group));
    }
}
