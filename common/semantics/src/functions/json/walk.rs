//! Visits the parts of one valid document, parsing each once, within a budget of steps.
use std::{borrow::Cow, collections::HashMap, rc::Rc};

use ancho_core::{
    error::{Condition, Error, Result},
    limits::memory,
};

use super::path::{elements, members};

/// Wildcards and filters multiply each other's work, so the budget grows only linearly with the document.
const BASE_STEPS: usize = 1_000_000;
const STEPS_PER_BYTE: usize = 20;

/// A key, which is empty in an array, and its value.
type Child<'a> = (Cow<'a, str>, &'a str);

pub(super) struct Walk<'a> {
    /// By the address of their parent.
    children: HashMap<*const u8, Rc<[Child<'a>]>>,
    parsed: usize,
    steps: usize,
    budget: usize,
}

impl<'a> Walk<'a> {
    pub(super) fn new(bytes: usize) -> Self {
        Self { children: HashMap::new(), parsed: 0, steps: 0, budget: BASE_STEPS + STEPS_PER_BYTE * bytes }
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps <= self.budget {
            return Ok(());
        }
        let message = format!("a JSON path takes more than {} steps in one document; simplify it", self.budget);
        Err(Error::invalid(message).with(Condition::LimitExceeded))
    }

    /// A scalar has none.
    pub(super) fn children(&mut self, json: &'a str) -> Result<Rc<[Child<'a>]>> {
        if let Some(known) = self.children.get(&json.as_ptr()) {
            return Ok(Rc::clone(known));
        }
        let children: Rc<[Child<'a>]> = match json.bytes().next() {
            Some(b'{') => members(json)?.into_iter().map(|(key, value)| (key, value.get())).collect(),
            Some(b'[') => elements(json)?.into_iter().map(|value| (Cow::Borrowed(""), value.get())).collect(),
            _ => return Ok(Rc::default()),
        };
        self.parsed += children.len() + 1;
        check_items(self.parsed)?;
        self.children.insert(json.as_ptr(), Rc::clone(&children));
        Ok(children)
    }

    /// Of equal keys the first counts.
    pub(super) fn member(&mut self, object: &'a str, key: &str) -> Result<Option<&'a str>> {
        let members = self.children(object)?;
        self.spend(members.len() / 16)?;
        Ok(members.iter().find(|(name, _)| **name == *key).map(|(_, value)| *value))
    }
}

/// Checks the memory of this many parts of a document.
pub(super) fn check_items(count: usize) -> Result<()> {
    memory::check("a JSON path", (count * size_of::<Child<'_>>()) as u64, 1)
}
