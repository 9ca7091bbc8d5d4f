//! The tables of `docs/errors.md`.
use ancho_core::error::{Condition, ErrorKind};

use super::check_page;

/// The name of a status in the gRPC specification: `NotFound` is `NOT_FOUND`.
fn grpc_name(code: tonic::Code) -> String {
    let name = format!("{code:?}");
    let letters = name.char_indices().flat_map(|(at, letter)| {
        (at > 0 && letter.is_ascii_uppercase()).then_some('_').into_iter().chain([letter.to_ascii_uppercase()])
    });
    letters.collect()
}

#[test]
fn the_page_of_errors_is_current() {
    let mut codes =
        String::from("| code | SQLSTATE | gRPC status | HTTP | retryable | meaning |\n|---|---|---|---|---|---|\n");
    for kind in ErrorKind::all() {
        let (code, sqlstate, grpc, http) = (kind.code(), kind.sqlstate(), grpc_name(kind.grpc()), kind.http());
        let retryable = if kind.retryable() { "yes" } else { "no" };
        codes += &format!("| `{code}` | {sqlstate} | `{grpc}` | {http} | {retryable} | {} |\n", kind.meaning());
    }
    check_page("docs/errors.md", "codes", &codes);

    let row = |condition: &Condition| format!("| {} | {} |\n", condition.sqlstate(), condition.meaning());
    let mut rows: Vec<String> = Condition::ALL.iter().map(row).collect();
    rows.sort();
    check_page("docs/errors.md", "conditions", &format!("| SQLSTATE | meaning |\n|---|---|\n{}", rows.concat()));
}
