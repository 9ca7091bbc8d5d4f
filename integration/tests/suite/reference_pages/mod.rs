//! The generated tables of the manual are current. `ANCHO_UPDATE_DOCS=1` rewrites them.
mod errors;
mod rules;
mod table_options;

use std::{env, fs, path::Path};

/// Compares what stands between `<!-- begin marker -->` and `<!-- end marker -->` in a page with `generated`.
pub fn check_page(path_from_root: &str, marker: &str, generated: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path_from_root);
    let page = fs::read_to_string(&path).unwrap();
    let (begin, end) = (format!("<!-- begin {marker} -->\n"), format!("<!-- end {marker} -->"));
    let (before, rest) = page.split_once(&begin).unwrap_or_else(|| panic!("{path_from_root} lacks {begin}"));
    let (current, after) = rest.split_once(&end).unwrap_or_else(|| panic!("{path_from_root} lacks {end}"));
    if env::var_os("ANCHO_UPDATE_DOCS").is_some() {
        fs::write(&path, format!("{before}{begin}{}\n{end}{after}", generated.trim_end())).unwrap();
    } else {
        assert_eq!(current.trim_end(), generated.trim_end(), "{path_from_root} is outdated: run `make docs`");
    }
}
