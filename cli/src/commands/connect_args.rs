//! The flags by which client commands find a cluster and log in.
mod prompt;

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use ancho_core::identity::Secret;
use anyhow::{Context, bail, ensure};

use crate::{
    connection::{Access, Connection, Credentials, Target},
    local::ClusterFile,
};

// These are no flags, so that their values show neither in the process list nor in `--help`.
const PASSWORD_VARIABLE: &str = "ANCHO_PASSWORD";
const TOKEN_VARIABLE: &str = "ANCHO_TOKEN";
/// Read here and not by clap, so that `--token-file` overrides it.
const USER_VARIABLE: &str = "ANCHO_USER";

/// Which cluster, and as whom.
#[derive(Debug, Clone, clap::Args)]
pub struct ConnectArgs {
    #[command(flatten)]
    target: Target,
    /// Directory of a cluster that `ancho up` started; it is used instead of --url and --tls-ca, and the default user is admin
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    login: LoginArgs,
}

/// Whom to trust, and who the client is.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct LoginArgs {
    /// Certificates of the CAs to trust for grpc+tls://, such as the cluster's ca.crt; by default the system's
    #[arg(long, value_name = "FILE", env = "ANCHO_TLS_CA")]
    tls_ca: Option<PathBuf>,
    /// User to log in as, or set ANCHO_USER; the password comes from --password-file, ANCHO_PASSWORD or a prompt
    #[arg(short = 'U', long, value_name = "NAME")]
    user: Option<String>,
    /// File with the user's password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// File with a token, API key or JWT, or set ANCHO_TOKEN to one
    #[arg(long, value_name = "FILE", conflicts_with_all = ["user", "password_file"])]
    token_file: Option<PathBuf>,
}

impl ConnectArgs {
    /// Connects to the first scheduler that answers, and logs in.
    pub(super) async fn connect(&self) -> anyhow::Result<Connection> {
        let access = match self.local_cluster()? {
            Some(cluster) => match self.login.credentials(&variable)? {
                Credentials::None => cluster.access()?,
                credentials => Access { credentials, ..cluster.anonymous_access() },
            },
            None => self.login.access(&self.target.url)?,
        };
        Ok(Box::pin(Connection::open_with(access)).await?)
    }

    /// The cluster of `--data-dir`.
    pub(super) fn local_cluster(&self) -> anyhow::Result<Option<ClusterFile>> {
        let Some(dir) = &self.data_dir else { return Ok(None) };
        let cluster = ClusterFile::read(dir)?.with_context(|| format!("{} holds no cluster", dir.display()))?;
        let runs = cluster.schedulers.iter().any(|scheduler| scheduler.process.is_alive());
        ensure!(runs, "no scheduler of {} is running", dir.display());
        Ok(Some(cluster))
    }
}

impl LoginArgs {
    /// The access to the schedulers at `urls`. May ask for the password.
    pub(super) fn access(&self, urls: &str) -> anyhow::Result<Access> {
        Ok(Access { ca: self.tls_ca.clone(), credentials: self.credentials(&variable)?, ..Access::at(urls) })
    }

    /// Flags come before variables, and of those the token before the user.
    fn credentials(&self, variable: &dyn Fn(&str) -> Option<String>) -> anyhow::Result<Credentials> {
        if let Some(path) = &self.token_file {
            return Credentials::token(&read_secret("--token-file", path)?).context("--token-file");
        }
        let has_flags = self.user.is_some() || self.password_file.is_some();
        if let Some(token) = variable(TOKEN_VARIABLE).filter(|_| !has_flags) {
            return Credentials::token(&Secret::new(token)).context(TOKEN_VARIABLE);
        }
        let user = match self.user.clone().or_else(|| variable(USER_VARIABLE)) {
            Some(user) => user,
            None if has_flags => bail!("--password-file needs --user or {USER_VARIABLE}"),
            None => return Ok(Credentials::None),
        };
        let password = match (&self.password_file, variable(PASSWORD_VARIABLE)) {
            (Some(path), _) => read_secret("--password-file", path)?,
            (None, Some(password)) => Secret::new(password),
            (None, None) => prompt::password(&user)?.with_context(|| {
                format!("there is no terminal to ask for the password: give --password-file or {PASSWORD_VARIABLE}")
            })?,
        };
        Ok(Credentials::password(&user, &password)?)
    }
}

fn variable(name: &str) -> Option<String> {
    env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

fn read_secret(flag: &str, path: &Path) -> anyhow::Result<Secret> {
    let text = fs::read_to_string(path).with_context(|| format!("read {flag} {}", path.display()))?;
    let secret = text.trim_end_matches(['\r', '\n']);
    ensure!(!secret.is_empty(), "{flag} {} is empty", path.display());
    Ok(Secret::new(secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(args: &LoginArgs, set: &[&str]) -> anyhow::Result<Credentials> {
        args.credentials(&|name| set.contains(&name).then(|| name.to_lowercase()))
    }

    #[test]
    fn flags_come_before_variables() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secret");
        fs::write(&file, "filed\r\n").unwrap();
        let password = |user, password| Credentials::password(user, &Secret::new(password)).unwrap();
        let token = |token| Credentials::token(&Secret::new(token)).unwrap();
        let all = [USER_VARIABLE, PASSWORD_VARIABLE, TOKEN_VARIABLE];
        let none = LoginArgs::default();
        assert_eq!(chosen(&none, &[PASSWORD_VARIABLE]).unwrap(), Credentials::None);
        assert_eq!(chosen(&none, &all[..2]).unwrap(), password("ancho_user", "ancho_password"));
        assert_eq!(chosen(&none, &all).unwrap(), token("ancho_token"));
        let user = LoginArgs { user: Some("ann".into()), ..LoginArgs::default() };
        assert_eq!(chosen(&user, &all).unwrap(), password("ann", "ancho_password"));
        let password_file = LoginArgs { password_file: Some(file.clone()), ..LoginArgs::default() };
        assert_eq!(chosen(&password_file, &all).unwrap(), password("ancho_user", "filed"));
        assert!(chosen(&password_file, &[]).is_err());
        let token_file = LoginArgs { token_file: Some(file), ..LoginArgs::default() };
        assert_eq!(chosen(&token_file, &all).unwrap(), token("filed"));
    }
}
