//! Users, their API keys, and what their tokens are checked against.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    identity::{ADMIN, Credential, Identity, Role, Secret},
    redact,
};
use serde::{Deserialize, Serialize};

use super::{
    access::Access,
    apply::Applied,
    cluster::ClusterState,
    column_grants::ColumnGrants,
    command::Outcome,
    default_grants::DefaultGrant,
    file_readers::FileReaders,
    owners::Owners,
    roles::{Roles, rename_key},
    workload_classes::Classes,
};

/// Most users of a cluster.
pub const MAX_USERS: usize = 10_000;
/// Longest name of a user or an API key, in bytes.
pub const MAX_USER_NAME_BYTES: usize = 128;
const MAX_KEYS_PER_USER: usize = 100;
/// Tokens of one user that were logged out and have not expired yet.
const MAX_REVOKED_PER_USER: usize = 1000;
/// Names that stand for something else in `current_user` and `GRANT`.
const RESERVED: [&str; 3] = ["anonymous", "public", "system"];

/// A user who was created with SQL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Random, so a user who is dropped and created again inherits nothing.
    pub id: String,
    /// Without a role, the user has only what was granted.
    pub role: Option<Role>,
    /// Argon2id hash in PHC format. Without one, only API keys work. With `--postgres-scram`, a space and the SCRAM
    /// verifier follow.
    pub password_hash: Option<Secret>,
    /// How often the password was changed.
    pub password_version: u64,
    /// In milliseconds since the epoch.
    pub created_ms: u64,
}

/// An API key. It acts with the role and privileges of its user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    /// Unique in the cluster.
    pub name: String,
    /// The name of its user.
    pub user: String,
    /// In milliseconds since the epoch.
    pub created_ms: u64,
    /// When it expires, if ever.
    pub expires_ms: Option<u64>,
}

/// Users and API keys, which the catalog in the object store has too.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Accounts {
    pub(super) users: Arc<BTreeMap<String, User>>,
    /// By the key's SHA-256 digest.
    keys: Arc<BTreeMap<String, ApiKey>>,
    #[serde(default, skip_serializing_if = "FileReaders::is_default")]
    pub(super) file_readers: FileReaders,
    #[serde(default, skip_serializing_if = "Classes::is_empty")]
    pub(super) classes: Classes,
    #[serde(default, skip_serializing_if = "Roles::is_empty")]
    pub(super) roles: Arc<Roles>,
    #[serde(default, skip_serializing_if = "ColumnGrants::is_empty")]
    pub(super) columns: Arc<ColumnGrants>,
    #[serde(default, skip_serializing_if = "Owners::is_empty")]
    pub(super) owners: Arc<Owners>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) defaults: Arc<BTreeSet<DefaultGrant>>,
}

impl Accounts {
    /// Without keys, and without other users than this one and its roles.
    pub(super) fn only(&self, access: &Access) -> Self {
        let is_shown = |name: &str| access.inherits(name);
        let users = self.users.iter().filter(|(name, _)| is_shown(name));
        Self {
            users: Arc::new(users.map(|(name, user)| (name.clone(), user.clone())).collect()),
            keys: Arc::default(),
            file_readers: self.file_readers.only(&is_shown),
            classes: self.classes.only(access.stored_user()),
            roles: Arc::new(self.roles.only(&is_shown)),
            columns: self.columns.filtered(&|_, grant| is_shown(&grant.grantee)),
            owners: self.owners.filtered(&|_, owner| is_shown(owner)),
            defaults: Arc::default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty()
            && self.keys.is_empty()
            && self.file_readers.is_default()
            && self.classes.is_empty()
            && self.roles.is_empty()
            && self.columns.is_empty()
            && self.owners.is_empty()
            && self.defaults.is_empty()
    }
}

/// Kept out of the catalog, so that reading the object store is not enough to forge a token.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tokens {
    secret: Option<Secret>,
    /// For each user, the IDs of revoked tokens and when they expire.
    revoked: Arc<BTreeMap<String, BTreeMap<String, u64>>>,
}

impl Tokens {
    pub(super) fn is_empty(&self) -> bool {
        self.secret.is_none() && self.revoked.is_empty()
    }
}

/// A change of users, API keys or tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserChange {
    /// Creates a user.
    Create {
        /// The name.
        name: String,
        /// See [`User::id`].
        id: String,
        /// The role, if any.
        role: Option<Role>,
        /// The hash of the password, if any.
        password_hash: Option<Secret>,
        /// An existing user stays unchanged.
        if_not_exists: bool,
    },
    /// Changes a user's password, role or both.
    Alter {
        /// Which user.
        name: String,
        /// The hash of the new password.
        password_hash: Update<Secret>,
        /// The new role.
        role: Update<Role>,
    },
    /// Drops a user with their API keys and grants.
    Drop {
        /// Which user.
        name: String,
        /// A missing user is fine.
        if_exists: bool,
    },
    /// Creates an API key.
    CreateKey {
        /// Its name.
        name: String,
        /// Its user.
        user: String,
        /// SHA-256 of the key.
        digest: String,
        /// When it expires, if ever.
        expires_ms: Option<u64>,
    },
    /// Drops an API key.
    DropKey {
        /// Which key.
        name: String,
        /// If set, the keys of other users count as missing.
        only_of: Option<String>,
        /// A missing key is fine.
        if_exists: bool,
    },
    /// Sets the secret that tokens are signed with, unless there is one.
    InitTokenSecret {
        /// Random.
        secret: Secret,
    },
    /// Revokes one token.
    RevokeToken {
        /// Its user.
        user: String,
        /// Its ID.
        id: String,
        /// When it can be forgotten.
        expires_ms: u64,
    },
}

impl User {
    /// The Argon2 hash and the SCRAM verifier in a [`User::password_hash`].
    #[must_use]
    pub fn split_hash(stored: &Secret) -> (&str, Option<&str>) {
        stored.expose().split_once(' ').map_or((stored.expose(), None), |(hash, verifier)| (hash, Some(verifier)))
    }
}

/// What happens to an optional attribute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Update<T> {
    /// It stays.
    Keep,
    /// It is removed.
    Clear,
    /// It gets this value.
    Set(T),
}

impl<T> Update<T> {
    /// The attribute's value afterwards.
    pub fn applied_to(self, current: Option<T>) -> Option<T> {
        match self {
            Self::Keep => current,
            Self::Clear => None,
            Self::Set(value) => Some(value),
        }
    }
}

impl ClusterState {
    /// The user of this name. The built-in user is not among them.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.accounts.users.get(name)
    }

    /// All users, by name.
    pub fn users(&self) -> impl Iterator<Item = (&String, &User)> {
        self.accounts.users.iter()
    }

    /// The API key with this SHA-256 digest.
    #[must_use]
    pub fn api_key(&self, digest: &str) -> Option<&ApiKey> {
        self.accounts.keys.get(digest)
    }

    /// All API keys.
    pub fn api_keys(&self) -> impl Iterator<Item = &ApiKey> {
        self.accounts.keys.values()
    }

    /// The secret that tokens are signed with, once a user has logged in.
    #[must_use]
    pub fn token_secret(&self) -> Option<&Secret> {
        self.tokens.secret.as_ref()
    }

    /// The role that a client has in this state. Clients authenticate on a scheduler's local state, which may be older.
    ///
    /// # Errors
    /// `Unauthenticated` if the user or the credential is gone.
    pub fn current_role(&self, identity: &Identity) -> Result<Option<Role>> {
        let user = self.user(&identity.name).filter(|user| user.id == identity.id);
        let is_admin = identity.id == ADMIN;
        let has_version = |version: &u64| is_admin || user.is_some_and(|user| user.password_version == *version);
        let is_valid = match &identity.credential {
            Credential::External => return Ok(user.map_or(identity.role, |user| user.role)),
            Credential::Password { version } => has_version(version),
            Credential::Token { id, version, .. } => {
                has_version(version) && !self.tokens.revoked.get(&identity.name).is_some_and(|ids| ids.contains_key(id))
            }
            Credential::ApiKey { digest } => self.api_key(digest).is_some() && (is_admin || user.is_some()),
        };
        if !is_valid || !self.role_attributes(&identity.name).can_login {
            return Err(Error::unauthenticated("the credentials are no longer valid; log in again"));
        }
        Ok(user.map_or(identity.role, |user| user.role))
    }

    pub(super) fn change_users(&mut self, change: UserChange, now_ms: u64) -> Applied {
        match change {
            UserChange::Create { name, id, role, password_hash, if_not_exists } => {
                let user = User { id, role, password_hash, password_version: 0, created_ms: now_ms };
                self.create_user(name, user, if_not_exists)
            }
            UserChange::Alter { name, password_hash, role } => self.alter_user(&name, password_hash, role),
            UserChange::Drop { name, if_exists } => self.drop_user(&name, if_exists),
            UserChange::CreateKey { name, user, digest, expires_ms } => {
                self.create_key(digest, ApiKey { name, user, created_ms: now_ms, expires_ms })
            }
            UserChange::DropKey { name, only_of, if_exists } => self.drop_key(&name, only_of.as_deref(), if_exists),
            UserChange::InitTokenSecret { secret } => {
                self.tokens.secret.get_or_insert(secret);
                Ok(Outcome::Done)
            }
            UserChange::RevokeToken { user, id, expires_ms } => self.revoke_token(user, id, expires_ms, now_ms),
        }
    }

    fn create_user(&mut self, name: String, user: User, if_not_exists: bool) -> Applied {
        check_name("a user", &name)?;
        if RESERVED.contains(&name.as_str()) {
            return Err(Error::invalid(format!("the user name {name} is reserved")));
        }
        if name == ADMIN || self.user(&name).is_some() {
            return match if_not_exists {
                true => Ok(Outcome::Done),
                false => Err(Error::already_exists(format!("user {name} already exists"))
                    .naming(&name)
                    .with(Condition::DuplicateObject)),
            };
        }
        if self.accounts.users.len() >= MAX_USERS {
            return Err(Error::invalid(format!("a cluster can have at most {MAX_USERS} users")));
        }
        Arc::make_mut(&mut self.accounts.users).insert(name, user);
        Ok(Outcome::Done)
    }

    fn alter_user(&mut self, name: &str, password_hash: Update<Secret>, role: Update<Role>) -> Applied {
        check_not_built_in(name)?;
        let user = Arc::make_mut(&mut self.accounts.users).get_mut(name).ok_or_else(|| no_user(name))?;
        user.role = role.applied_to(user.role);
        if password_hash != Update::Keep {
            user.password_hash = password_hash.applied_to(None);
            user.password_version += 1;
            Arc::make_mut(&mut self.tokens.revoked).remove(name);
        }
        Ok(Outcome::Done)
    }

    fn drop_user(&mut self, name: &str, if_exists: bool) -> Applied {
        check_not_built_in(name)?;
        if self.user(name).is_none() {
            return if if_exists { Ok(Outcome::Dropped { existed: false }) } else { Err(no_user(name)) };
        }
        Arc::make_mut(&mut self.accounts.users).remove(name);
        Arc::make_mut(&mut self.accounts.keys).retain(|_, key| key.user != name);
        Arc::make_mut(&mut self.tokens.revoked).remove(name);
        self.forget_grants(name);
        self.rename_in_roles(name, None);
        self.accounts.file_readers.remove(name);
        self.accounts.classes.forget_user(name);
        self.forget_user_in_dropped(name);
        Ok(Outcome::Dropped { existed: true })
    }

    /// The user's tokens and connections end, since they carry the name.
    pub(super) fn rename_user(&mut self, name: &str, to: &str) -> Result<()> {
        let user = self.user(name).cloned().ok_or_else(|| no_user(name))?;
        self.create_user(to.to_owned(), user, false)?;
        Arc::make_mut(&mut self.accounts.users).remove(name);
        for key in Arc::make_mut(&mut self.accounts.keys).values_mut().filter(|key| key.user == name) {
            to.clone_into(&mut key.user);
        }
        rename_key(Arc::make_mut(&mut self.tokens.revoked), name, Some(to));
        self.grants.rename_user(name, to);
        self.rename_function_owner(name, Some(to));
        self.rename_in_roles(name, Some(to));
        self.accounts.file_readers.rename(name, to);
        self.accounts.classes.rename_user(name, to);
        self.rename_user_in_dropped(name, to);
        Ok(())
    }

    fn create_key(&mut self, digest: String, key: ApiKey) -> Applied {
        let ApiKey { name, user, .. } = &key;
        check_name("an API key", name)?;
        if user != ADMIN && self.user(user).is_none() {
            return Err(no_user(user));
        }
        if self.api_keys().any(|other| other.name == *name) {
            return Err(Error::already_exists(format!("API key {name} already exists")).naming(&name));
        }
        if self.api_keys().filter(|other| other.user == *user).count() >= MAX_KEYS_PER_USER {
            return Err(Error::invalid(format!("user {user} has {MAX_KEYS_PER_USER} API keys, the limit; drop one")));
        }
        Arc::make_mut(&mut self.accounts.keys).insert(digest, key);
        Ok(Outcome::Done)
    }

    fn drop_key(&mut self, name: &str, only_of: Option<&str>, if_exists: bool) -> Applied {
        let is_meant = |key: &ApiKey| key.name == name && only_of.is_none_or(|user| key.user == user);
        let existed = self.api_keys().any(is_meant);
        if !existed && !if_exists {
            return Err(Error::not_found(format!("API key {name} does not exist")));
        }
        Arc::make_mut(&mut self.accounts.keys).retain(|_, key| !is_meant(key));
        Ok(Outcome::Dropped { existed })
    }

    fn revoke_token(&mut self, user: String, id: String, expires_ms: u64, now_ms: u64) -> Applied {
        let revoked = self.tokens.revoked.get(&user).into_iter().flat_map(BTreeMap::values);
        if revoked.filter(|expires_ms| **expires_ms > now_ms).count() >= MAX_REVOKED_PER_USER {
            let text = format!(
                "user {user} has logged out {MAX_REVOKED_PER_USER} unexpired tokens, the limit; change the password to \
                 revoke all tokens"
            );
            return Err(Error::new(ErrorKind::Exhausted, text));
        }
        let revoked = Arc::make_mut(&mut self.tokens.revoked);
        revoked.entry(user).or_default().insert(id, expires_ms);
        revoked.retain(|_, ids| {
            ids.retain(|_, expires_ms| *expires_ms > now_ms);
            !ids.is_empty()
        });
        Ok(Outcome::Done)
    }
}

/// Basic credentials end the name at a colon, and the names of JWT subjects have one.
pub(super) fn check_name(of: &str, name: &str) -> Result<()> {
    if name.is_empty() || name.len() > MAX_USER_NAME_BYTES || name.contains(|c: char| c == ':' || c.is_control()) {
        return Err(Error::invalid(format!(
            "the name of {of} must have 1 to {MAX_USER_NAME_BYTES} bytes, without colons or control characters"
        )));
    }
    // Names are listed in system tables.
    if redact::tokens(name) != name {
        return Err(Error::invalid(format!("the name of {of} cannot be an API key or a token")));
    }
    Ok(())
}

pub(super) fn check_not_built_in(name: &str) -> Result<()> {
    if name == ADMIN {
        return Err(Error::invalid(
            "user admin is built in and cannot be altered or dropped; its password comes from --admin-password-file",
        ));
    }
    Ok(())
}

pub(super) fn no_user(name: &str) -> Error {
    Error::not_found(format!("user {name} does not exist")).with(Condition::UnknownObject)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Catalog;

    fn create(name: &str, id: &str) -> UserChange {
        let (role, password_hash) = (Some(Role::Read), Some(Secret::new("hash-1")));
        UserChange::Create { name: name.into(), id: id.into(), role, password_hash, if_not_exists: false }
    }

    fn create_key(name: &str, user: &str) -> UserChange {
        UserChange::CreateKey { name: name.into(), user: user.into(), digest: format!("#{name}"), expires_ms: None }
    }

    fn ann(credential: Credential) -> Identity {
        Identity { name: "ann".into(), role: Some(Role::Read), id: "1".into(), credential }
    }

    fn token(id: &str) -> Identity {
        ann(Credential::Token { id: id.into(), version: 0, expires_ms: 100 })
    }

    fn state_with_ann() -> ClusterState {
        let mut state = ClusterState::default();
        state.change_users(create("ann", "1"), 0).unwrap();
        state.change_users(create_key("k", "ann"), 0).unwrap();
        state
    }

    #[test]
    fn credentials_follow_their_user() {
        let mut state = state_with_ann();
        let key = ann(Credential::ApiKey { digest: "#k".into() });
        let alter = |password_hash, role| UserChange::Alter { name: "ann".into(), password_hash, role };
        state.change_users(alter(Update::Keep, Update::Set(Role::Write)), 0).unwrap();
        assert_eq!(state.current_role(&token("a")), Ok(Some(Role::Write)));

        state.change_users(UserChange::RevokeToken { user: "ann".into(), id: "a".into(), expires_ms: 100 }, 0).unwrap();
        assert!(state.current_role(&token("a")).is_err() && state.current_role(&token("b")).is_ok());

        state.change_users(alter(Update::Set(Secret::new("hash-2")), Update::Keep), 0).unwrap();
        assert!(state.current_role(&token("b")).is_err());
        assert_eq!(state.current_role(&key), Ok(Some(Role::Write)));

        state.change_users(UserChange::Drop { name: "ann".into(), if_exists: false }, 0).unwrap();
        state.change_users(create("ann", "2"), 0).unwrap();
        assert!(state.current_role(&key).is_err() && state.current_role(&token("b")).is_err());
        assert_eq!(state.api_keys().count(), 0);
    }

    #[test]
    fn a_refused_change_changes_nothing() {
        let before = state_with_ann();
        for (change, kind) in [
            (create("ann", "2"), ErrorKind::AlreadyExists),
            (create("admin", "2"), ErrorKind::AlreadyExists),
            (create("jwt:ann", "2"), ErrorKind::Invalid),
            (create("system", "2"), ErrorKind::Invalid),
            (create("", "2"), ErrorKind::Invalid),
            (UserChange::Drop { name: "admin".into(), if_exists: true }, ErrorKind::Invalid),
            (UserChange::Drop { name: "bob".into(), if_exists: false }, ErrorKind::NotFound),
            (create_key("k", "admin"), ErrorKind::AlreadyExists),
            (create_key("l", "bob"), ErrorKind::NotFound),
            (
                UserChange::DropKey { name: "k".into(), only_of: Some("bob".into()), if_exists: false },
                ErrorKind::NotFound,
            ),
        ] {
            let mut state = before.clone();
            assert_eq!(state.change_users(change.clone(), 0).unwrap_err().kind, kind, "{change:?}");
            assert_eq!(state, before);
        }
    }

    #[test]
    fn the_catalog_has_the_users_but_not_the_token_secret() {
        let mut state = state_with_ann();
        state.change_users(UserChange::InitTokenSecret { secret: Secret::new("signing-key") }, 0).unwrap();
        let catalog = serde_json::to_string(&Catalog::of(&state)).unwrap();
        assert!(catalog.contains("hash-1") && !catalog.contains("signing-key"), "{catalog}");
        let shown = format!("{state:?}");
        assert!(!shown.contains("hash-1") && !shown.contains("signing-key"), "{shown}");
        assert_eq!(serde_json::from_str::<ClusterState>(&serde_json::to_string(&state).unwrap()).unwrap(), state);
    }
}
