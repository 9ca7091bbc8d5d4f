//! `make dist`, `make install` and `cargo install`, and the installed binary away from the checkout.
use std::{fs, path::Path};

use ancho_core::machine::DefaultMemory;
use ancho_integration::{cluster::processes::binary, run, turns};
use anyhow::{Context, ensure};
use tokio::process::Command;

use super::{logs_memory, output, root};

/// A target of the Makefile, with the binary under test in the place of a release build.
fn make(target: &str) -> anyhow::Result<Command> {
    let mut make = Command::new("make");
    make.current_dir(root()).env_remove("MAKEFLAGS").arg(target).arg(format!("BINARY={}", binary()?.display()));
    Ok(make)
}

/// The binary below a prefix, with nothing in its environment that leads to the checkout.
fn installed(prefix: &Path) -> Command {
    let mut ancho = Command::new(prefix.join("bin/ancho"));
    ancho.env_clear().env("TMPDIR", prefix).current_dir(prefix);
    ancho
}

async fn demo_runs(prefix: &Path) -> anyhow::Result<()> {
    let told = output(installed(prefix).args(["demo", "--scale", "0.01", "--buckets", "2"])).await?;
    ensure!(told.contains("22 correct, 0 wrong"), "{told}");
    Ok(())
}

/// Checks the files below `dir`, which are meant for `prefix`.
fn check_files(dir: &Path, prefix: &str) -> anyhow::Result<()> {
    for (path, text) in [
        ("lib/systemd/system/ancho-scheduler.service", format!("ExecStart={prefix}/bin/ancho scheduler")),
        ("lib/systemd/system/ancho-executor.service", format!("ExecStart={prefix}/bin/ancho executor")),
        ("share/bash-completion/completions/ancho", "--scheduler-address".to_owned()),
        ("share/zsh/site-functions/_ancho", "#compdef ancho".to_owned()),
        ("share/fish/vendor_completions.d/ancho.fish", "complete -c ancho".to_owned()),
        ("bin/ancho-init-secrets", "admin-password".to_owned()),
        ("share/ancho/systemd/insecure.conf", "UnsetEnvironment=".to_owned()),
        ("share/ancho/monitoring/alerts.yml", "AnchoNoQuorum".to_owned()),
        ("share/doc/ancho/LICENSE", "Apache License".to_owned()),
    ] {
        ensure!(fs::read_to_string(dir.join(path)).context(path)?.contains(&text), "{path} lacks {text}");
    }
    Ok(())
}

#[test]
fn the_demo_runs_from_the_archive() {
    run(async {
        let _turn = turns::shared().await?;
        let (dist, prefix) = (tempfile::tempdir()?, tempfile::tempdir()?);
        output(make("dist")?.arg(format!("DIST_DIR={}", dist.path().display())).arg("COMPRESS=gzip -1")).await?;
        let name = format!("ancho-{}-linux-{}.tar.gz", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
        output(Command::new("sha256sum").current_dir(dist.path()).arg("-c").arg(format!("{name}.sha256"))).await?;
        let mut tar = Command::new("tar");
        output(tar.current_dir(prefix.path()).arg("--strip-components=1").arg("-xzf").arg(dist.path().join(name)))
            .await?;
        check_files(prefix.path(), "/usr/local")?;
        let licenses = fs::read_to_string(prefix.path().join("share/doc/ancho/THIRD-PARTY-LICENSES"))?;
        // Two crates, a NOTICE file, and the licenses of a bundled C library and of the console's editor.
        for text in ["\nopenraft ", "\nmysql_async ", "Apache DataFusion", "For Zstandard software", "Marijn Haverbeke"]
        {
            ensure!(licenses.contains(text), "the third-party licenses lack {text}");
        }
        demo_runs(prefix.path()).await
    });
}

#[test]
fn an_installed_binary_completes_and_starts_nodes_that_share_the_memory() {
    run(async {
        let _turn = turns::shared().await?;
        let stage = tempfile::tempdir()?;
        output(make("install")?.arg("PREFIX=/opt/ancho").arg(format!("DESTDIR={}", stage.path().display()))).await?;
        let prefix = stage.path().join("opt/ancho");
        check_files(&prefix, "/opt/ancho")?;

        let script = "source share/bash-completion/completions/ancho; COMP_WORDS=(ancho sched); COMP_CWORD=1
                      _ancho ancho sched ancho; echo \"${COMPREPLY[@]}\"";
        let completed = output(Command::new("bash").current_dir(&prefix).args(["-c", script])).await?;
        ensure!(completed.trim() == "scheduler", "{completed}");

        let up = ["up", "--data-dir", "cluster", "--executors", "2"];
        output(installed(&prefix).env("ANCHO_LOG_FORMAT", "json").args(up)).await?;
        output(installed(&prefix).args(["down", "--data-dir", "cluster"])).await?;
        let log = fs::read_to_string(prefix.join("cluster/logs/executor-2.log"))?;
        ensure!(logs_memory(&log, DefaultMemory::shared_by(1, 2).executor), "{log}");
        Ok(())
    });
}

#[test]
#[ignore = "builds the last commit from nothing: up to 90 minutes on 2 cores"]
fn the_demo_runs_after_cargo_install_from_git() {
    run(async {
        let (prefix, target) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let url = format!("file://{}", root().canonicalize()?.display());
        let mut cargo = Command::new("cargo");
        cargo.current_dir(prefix.path()).env_remove("RUSTC_WORKSPACE_WRAPPER").env("CARGO_TARGET_DIR", target.path());
        cargo.args(["install", "--locked", "--git", url.as_str(), "ancho-cli", "--profile", "quick", "--root"]);
        output(cargo.arg(prefix.path())).await?;
        target.close()?;
        demo_runs(prefix.path()).await
    });
}
