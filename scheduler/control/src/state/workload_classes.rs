//! Workload classes: their options, and who runs in them or may choose them.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_core::{
    compute::workload::Workload,
    compute_group,
    error::{Condition, Error, Result},
    identity::Role,
};
use serde::{Deserialize, Serialize};

use super::{
    access::Access,
    apply::Applied,
    cluster::ClusterState,
    command::Outcome,
    file_readers::EVERYONE,
    users::{check_name, no_user},
};

/// The class of users who were given none.
pub const DEFAULT_CLASS: &str = "default";
/// Name, weight and percent of memory. The state has only what `ALTER` changed of them.
const BUILT_IN: [(&str, u64, u64); 3] = [("background", 25, 50), NORMAL, ("interactive", 400, 100)];
const NORMAL: (&str, u64, u64) = (DEFAULT_CLASS, Workload::NORMAL_WEIGHT as u64, 100);
const MAX_CLASSES: usize = 100;

/// What a class can set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClassOption {
    Weight,
    MemoryPercent,
    SpillBytes,
    Slots,
    TimeoutMs,
}

impl ClassOption {
    fn check(self, value: u64) -> Result<()> {
        let (what, most): (&str, u64) = match self {
            Self::Weight => ("weight", 10_000),
            Self::MemoryPercent => ("memory_percent", 100),
            Self::SpillBytes => ("spill_quota, in bytes,", 1 << 53),
            Self::Slots => ("slots", 100_000),
            Self::TimeoutMs => ("statement_timeout, in milliseconds,", (1 << 31) - 1),
        };
        if (1..=most).contains(&value) {
            return Ok(());
        }
        Err(Error::invalid(format!("{what} must be from 1 to {most}, or DEFAULT")))
    }
}

/// A change of workload classes. An option without a value returns to its default, and so does an empty `group`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClassChange {
    Create {
        name: String,
        options: Vec<(ClassOption, Option<u64>)>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        if_not_exists: bool,
    },
    Alter {
        name: String,
        options: Vec<(ClassOption, Option<u64>)>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    Drop {
        name: String,
        if_exists: bool,
    },
    Assign {
        name: String,
        user: String,
    },
    Grant {
        name: String,
        users: Vec<String>,
        revoke: bool,
    },
}

/// The limits of a class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkloadClass {
    /// What the nodes enforce.
    pub workload: Workload,
    /// The most statements that run at once on a scheduler.
    pub slots: Option<u64>,
    /// Sessions can only lower it.
    pub timeout: Option<Duration>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Classes {
    /// Of the classes that were created or altered.
    options: Arc<BTreeMap<String, BTreeMap<ClassOption, u64>>>,
    /// By user.
    assigned: Arc<BTreeMap<String, String>>,
    /// Class and grantee.
    granted: Arc<BTreeSet<(String, String)>>,
    /// The compute groups, by class.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    groups: Arc<BTreeMap<String, String>>,
}

impl Classes {
    pub(super) fn is_empty(&self) -> bool {
        self.options.is_empty() && self.assigned.is_empty() && self.granted.is_empty()
    }

    /// Without the names of other users.
    pub(super) fn only(&self, user: Option<&str>) -> Self {
        let assigned = self.assigned.iter().filter(|(name, _)| Some(name.as_str()) == user);
        let granted = self.granted.iter().filter(|(_, name)| name == EVERYONE || Some(name.as_str()) == user);
        Self {
            options: Arc::clone(&self.options),
            groups: Arc::clone(&self.groups),
            assigned: Arc::new(assigned.map(|(user, class)| (user.clone(), class.clone())).collect()),
            granted: Arc::new(granted.cloned().collect()),
        }
    }

    pub(super) fn forget_user(&mut self, user: &str) {
        Arc::make_mut(&mut self.assigned).remove(user);
        Arc::make_mut(&mut self.granted).retain(|(_, grantee)| grantee != user);
    }

    fn has(&self, name: &str) -> bool {
        built_in(name).is_some() || self.options.contains_key(name)
    }

    fn require(&self, name: &str) -> Result<()> {
        if self.has(name) {
            return Ok(());
        }
        Err(Error::not_found(format!("workload class {name} does not exist")).with(Condition::UnknownObject))
    }

    fn create(
        &mut self,
        name: String,
        options: &[(ClassOption, Option<u64>)],
        group: Option<String>,
        if_not_exists: bool,
    ) -> Result<()> {
        check_name("a workload class", &name)?;
        if self.has(&name) {
            let error = Error::already_exists(format!("workload class {name} already exists")).naming(&name);
            return if if_not_exists { Ok(()) } else { Err(error.with(Condition::DuplicateObject)) };
        }
        if self.options.keys().filter(|name| built_in(name).is_none()).count() >= MAX_CLASSES {
            return Err(Error::invalid(format!("at most {MAX_CLASSES} workload classes can be created")));
        }
        self.set(name, options, group)
    }

    fn set(&mut self, name: String, options: &[(ClassOption, Option<u64>)], group: Option<String>) -> Result<()> {
        let mut all = self.options.get(&name).cloned().unwrap_or_default();
        for &(option, value) in options {
            if let Some(value) = value {
                option.check(value)?;
                all.insert(option, value);
            } else {
                all.remove(&option);
            }
        }
        match group {
            None => {}
            Some(group) if group.is_empty() => {
                Arc::make_mut(&mut self.groups).remove(&name);
            }
            Some(group) => {
                compute_group::check_name(&group)?;
                Arc::make_mut(&mut self.groups).insert(name.clone(), group);
            }
        }
        Arc::make_mut(&mut self.options).insert(name, all);
        Ok(())
    }

    pub(super) fn rename_user(&mut self, user: &str, to: &str) {
        super::roles::rename_key(Arc::make_mut(&mut self.assigned), user, Some(to));
        let renamed = |(class, own): &(String, String)| (class.clone(), if own == user { to } else { own }.to_owned());
        self.granted = Arc::new(self.granted.iter().map(renamed).collect());
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.require(name)?;
        if built_in(name).is_some() {
            return Err(Error::invalid(format!("workload class {name} is built in; it can be altered, not dropped")));
        }
        if let Some((user, _)) = self.assigned.iter().find(|(_, class)| class.as_str() == name) {
            return Err(Error::invalid(format!(
                "workload class {name} is that of user {user}; first run ALTER USER … SET workload_class = DEFAULT"
            )));
        }
        Arc::make_mut(&mut self.options).remove(name);
        Arc::make_mut(&mut self.groups).remove(name);
        Arc::make_mut(&mut self.granted).retain(|(class, _)| class != name);
        Ok(())
    }
}

fn built_in(name: &str) -> Option<(&'static str, u64, u64)> {
    BUILT_IN.into_iter().find(|class| class.0 == name)
}

impl ClusterState {
    /// The class of this name.
    #[must_use]
    pub fn workload_class(&self, name: &str) -> Option<WorkloadClass> {
        let classes = &self.accounts.classes;
        if !classes.has(name) {
            return None;
        }
        let (_, weight, memory_percent) = built_in(name).unwrap_or(NORMAL);
        let get = |option: ClassOption| classes.options.get(name)?.get(&option).copied();
        let workload = Workload {
            weight: get(ClassOption::Weight).unwrap_or(weight) as u32,
            memory_percent: get(ClassOption::MemoryPercent).unwrap_or(memory_percent) as u8,
            spill_bytes: get(ClassOption::SpillBytes),
            ..Workload::default()
        };
        let timeout = get(ClassOption::TimeoutMs).map(Duration::from_millis);
        Some(WorkloadClass { workload, slots: get(ClassOption::Slots), timeout })
    }

    /// The names of all classes, and whether each is built in.
    #[must_use]
    pub fn workload_classes(&self) -> BTreeMap<&str, bool> {
        let mut all: BTreeMap<&str, bool> = BTreeMap::new();
        all.extend(self.accounts.classes.options.keys().map(|name| (name.as_str(), false)));
        for (name, ..) in BUILT_IN {
            all.insert(name, true);
        }
        all
    }

    /// The users who were given a class, and those who may choose it.
    #[must_use]
    pub fn workload_class_users(&self, name: &str) -> [Vec<&str>; 2] {
        let Classes { assigned, granted, .. } = &self.accounts.classes;
        [
            assigned.iter().filter(|(_, class)| class.as_str() == name).map(|(user, _)| user.as_str()).collect(),
            granted.iter().filter(|(class, _)| class == name).map(|(_, user)| user.as_str()).collect(),
        ]
    }

    /// The class of a user's sessions that choose none.
    #[must_use]
    pub fn workload_class_of(&self, access: &Access) -> &str {
        let assigned = access.stored_user().and_then(|user| self.accounts.classes.assigned.get(user));
        assigned.map_or(DEFAULT_CLASS, String::as_str)
    }

    /// Checks that a user may choose a class.
    ///
    /// # Errors
    /// `NotFound` or `PermissionDenied`.
    pub fn check_workload_class(&self, access: &Access, name: &str) -> Result<()> {
        let classes = &self.accounts.classes;
        classes.require(name)?;
        let is_allowed = access.has_role(Role::Admin)
            || self.workload_class_of(access) == name
            || classes.granted.iter().any(|(class, user)| class == name && access.inherits(user));
        access.unless(is_allowed, || format!("a grant of workload class {name}"))
    }

    /// The compute group on which the queries of a class run.
    #[must_use]
    pub fn compute_group_of(&self, class: &str) -> Option<&str> {
        self.accounts.classes.groups.get(class).map(String::as_str)
    }

    /// Checks that a user may choose a compute group: as an admin, or by a class that runs on it.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_compute_group(&self, access: &Access, name: &str) -> Result<()> {
        let mut classes = self.accounts.classes.groups.iter().filter(|(_, group)| group.as_str() == name);
        let is_allowed =
            access.has_role(Role::Admin) || classes.any(|(class, _)| self.check_workload_class(access, class).is_ok());
        access.unless(is_allowed, || format!("a grant of a workload class that runs on compute group {name}"))
    }

    /// Whether an executor or a class names this compute group.
    #[must_use]
    pub fn has_compute_group(&self, name: &str) -> bool {
        self.executors.values().any(|executor| executor.group() == Some(name))
            || self.accounts.classes.groups.values().any(|group| group == name)
    }

    pub(super) fn change_classes(&mut self, change: ClassChange) -> Applied {
        match change {
            ClassChange::Create { name, options, group, if_not_exists } => {
                self.accounts.classes.create(name, &options, group, if_not_exists)?;
            }
            ClassChange::Alter { name, options, group } => {
                self.accounts.classes.require(&name)?;
                self.accounts.classes.set(name, &options, group)?;
            }
            ClassChange::Drop { name, if_exists } => {
                if !if_exists || self.accounts.classes.has(&name) {
                    self.accounts.classes.remove(&name)?;
                }
            }
            ClassChange::Assign { name, user } => {
                self.accounts.classes.require(&name)?;
                if self.user(&user).is_none() {
                    return Err(no_user(&user));
                }
                let assigned = Arc::make_mut(&mut self.accounts.classes.assigned);
                if name == DEFAULT_CLASS {
                    assigned.remove(&user);
                } else {
                    assigned.insert(user, name);
                }
            }
            ClassChange::Grant { name, users, revoke } => {
                self.accounts.classes.require(&name)?;
                if let Some(user) = users.iter().find(|user| *user != EVERYONE && self.user(user).is_none()) {
                    return Err(no_user(user));
                }
                let granted = Arc::make_mut(&mut self.accounts.classes.granted);
                if revoke {
                    granted.retain(|(class, user)| *class != name || !users.contains(user));
                } else {
                    granted.extend(users.into_iter().map(|user| (name.clone(), user)));
                }
            }
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;
    use crate::state::{Catalog, Command, UserChange, testing::Cluster};

    fn with_class() -> Cluster {
        let mut cluster = Cluster::default();
        for name in ["ann", "bob"] {
            let (name, id) = (name.to_owned(), name.to_owned());
            let create = UserChange::Create { name, id, role: None, password_hash: None, if_not_exists: false };
            cluster.ok(Command::Users(create));
        }
        let options = vec![(ClassOption::Slots, Some(2))];
        cluster
            .0
            .change_classes(ClassChange::Create { name: "etl".into(), options, group: None, if_not_exists: false })
            .unwrap();
        cluster
    }

    #[test]
    fn options_change_together_or_not_at_all_and_are_stored() {
        let mut state = with_class().0;
        let alter = |weight: Option<u64>, memory: Option<u64>| ClassChange::Alter {
            name: "background".into(),
            options: vec![(ClassOption::Weight, weight), (ClassOption::MemoryPercent, memory)],
            group: None,
        };
        let limits = |state: &ClusterState| {
            let workload = state.workload_class("background").unwrap().workload;
            (workload.weight, workload.memory_percent)
        };
        assert_eq!(state.change_classes(alter(Some(7), Some(101))).unwrap_err().kind, ErrorKind::Invalid);
        assert_eq!(limits(&state), (25, 50));
        state.change_classes(alter(Some(7), Some(10))).unwrap();
        state.change_classes(alter(None, Some(20))).unwrap();
        assert_eq!(limits(&state), (25, 20));
        assert_eq!(state.workload_class("etl"), Some(WorkloadClass { slots: Some(2), ..WorkloadClass::default() }));

        let stored: Catalog = serde_json::from_str(&serde_json::to_string(&Catalog::of(&state)).unwrap()).unwrap();
        assert_eq!(stored.cluster.accounts.classes, state.accounts.classes);
    }

    #[test]
    fn a_compute_group_is_chosen_only_through_a_class_that_runs_on_it() {
        let mut state = with_class().0;
        let alter =
            |group: &str| ClassChange::Alter { name: "etl".into(), options: Vec::new(), group: Some(group.into()) };
        let may = |state: &ClusterState, user: &str| state.check_compute_group(&state.access_of(user), "bi").is_ok();
        state.change_classes(ClassChange::Assign { name: "etl".into(), user: "ann".into() }).unwrap();
        assert_eq!(state.change_classes(alter("B I")).unwrap_err().kind, ErrorKind::Invalid);
        state.change_classes(alter("bi")).unwrap();
        assert!(state.has_compute_group("bi") && may(&state, "ann") && !may(&state, "bob"));
        state.change_classes(alter("")).unwrap();
        assert!(state.compute_group_of("etl").is_none() && !may(&state, "ann"));
    }

    #[test]
    fn a_class_is_chosen_only_by_its_users_and_grantees() {
        let mut cluster = with_class();
        let may = |state: &ClusterState, user: &str, class: &str| {
            state.check_workload_class(&state.access_of(user), class).is_ok()
        };
        let grant = |revoke: bool| ClassChange::Grant { name: "etl".into(), users: vec!["bob".into()], revoke };
        let remove = |name: &str| ClassChange::Drop { name: name.into(), if_exists: false };
        let state = &mut cluster.0;
        state.change_classes(ClassChange::Assign { name: "etl".into(), user: "ann".into() }).unwrap();
        assert!(may(state, "ann", "etl") && !may(state, "ann", "default") && !may(state, "bob", "etl"));
        state.change_classes(grant(false)).unwrap();
        assert!(may(state, "bob", "etl") && may(state, "bob", "default"));
        let seen = state.visible_to(&state.access_of("bob"));
        assert_eq!(seen.workload_class_users("etl"), [vec![], vec!["bob"]]);
        state.change_classes(grant(true)).unwrap();
        assert!(!may(state, "bob", "etl"));

        for name in ["etl", "interactive"] {
            assert_eq!(state.change_classes(remove(name)).unwrap_err().kind, ErrorKind::Invalid);
        }
        cluster.ok(Command::Users(UserChange::Drop { name: "ann".into(), if_exists: false }));
        cluster.0.change_classes(remove("etl")).unwrap();
        assert!(cluster.0.accounts.classes.is_empty());
    }
}
