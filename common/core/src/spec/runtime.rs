//! The section `runtime`. Nodes are configured by flags, so only its keys about datasets and snapshots have an effect.
use super::{refresh_keys::READY_STATES, snapshots::Defaults, stored};
use crate::{
    fields::{Fields, Problems},
    table_options::moot,
};

/// Refused, since with only a warning the user would believe that the cluster is protected.
const SECURITY_KEYS: [(&str, &str); 2] = [
    ("auth", "a spec cannot turn on authentication: remove it, and start the schedulers with --admin-password-file"),
    ("tls", "a spec cannot turn on TLS: remove it, and start the nodes with --tls-dir (see `ancho tls init`)"),
];

/// What a spec says about all its datasets.
#[derive(Debug, Default)]
pub(super) struct Runtime {
    pub(super) snapshots: Defaults,
    /// For datasets without a `ready_state`; `None` for `on_load`.
    pub(super) ready_state: Option<&'static str>,
    /// `params.dedicated_thread_pool: disabled`
    pub(super) shares_threads: bool,
}

impl Runtime {
    pub(super) fn read(top: &mut Fields<'_>, problems: &mut Problems) -> Self {
        let mut runtime = Self::default();
        if let Some(mut fields) = top.section("runtime", problems) {
            runtime.snapshots.read_state(&mut fields, problems);
            let ready_state = fields.one_of(stored::READY_STATE, READY_STATES, problems);
            runtime.ready_state = ready_state.filter(|state| *state != READY_STATES[0]);
            if let Some(mut params) = fields.section("params", problems) {
                let pool = params.one_of(stored::THREAD_POOL, &["sql_engine", "enabled", "disabled"], problems);
                runtime.shares_threads = pool == Some("disabled");
                for name in moot::runtime_names() {
                    let Some((path, text)) = params.scalar(name, problems) else { continue };
                    match moot::notice(name, &text) {
                        Some(Ok(notice)) => problems.warn(&path, notice),
                        Some(Err(problem)) => problems.add(&path, problem),
                        None => {}
                    }
                }
                params.finish_with_warnings(problems);
            }
            for (key, problem) in SECURITY_KEYS {
                if let Some((path, _)) = fields.get(key) {
                    problems.add(&path, problem);
                }
            }
            fields.finish_with_warnings(problems);
        }
        runtime.snapshots.read_legacy(top, problems);
        runtime
    }
}
