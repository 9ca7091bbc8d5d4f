//! Compiles the system's CodeMirror 5 and Chart.js into the console (docs/console.md).
use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

const VARIABLE: &str = "ANCHO_JAVASCRIPT_DIR";
/// Where Debian installs them.
const DEFAULT_DIR: &str = "/usr/share/javascript";

/// Each file that the console serves, with its library and the files that it joins.
const BUNDLES: [(&str, &str, &[&str]); 3] = [
    (
        "codemirror.js",
        "codemirror",
        &["lib/codemirror.js", "mode/sql/sql.js", "addon/hint/show-hint.js", "addon/edit/matchbrackets.js"],
    ),
    ("codemirror.css", "codemirror", &["lib/codemirror.css", "addon/hint/show-hint.css"]),
    ("chart.js", "chart.js", &["chart.min.js"]),
];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let chosen = env::var_os(VARIABLE).map(PathBuf::from);
    let dir = chosen.as_deref().unwrap_or(Path::new(DEFAULT_DIR));
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?);
    for (name, library, parts) in BUNDLES {
        let library = dir.join(library);
        // Watching a path that does not exist would rerun this script in every build.
        if library.exists() {
            println!("cargo::rerun-if-changed={}", library.display());
        }
        let texts: io::Result<Vec<String>> = parts.iter().map(|part| fs::read_to_string(library.join(part))).collect();
        if let Err(error) = &texts {
            let level = if chosen.is_some() { "error" } else { "warning" };
            println!(
                "cargo::{level}=the console lacks {name} ({}: {error}); run deploy/setup.sh and then \
                 `cargo clean -p ancho-frontend`, or set {VARIABLE} as docs/console.md says",
                library.display()
            );
        }
        fs::write(out.join(name), texts.unwrap_or_default().join("\n"))?;
    }
    Ok(())
}
