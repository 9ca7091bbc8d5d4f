//! Evaluates the SQL/JSON path language, as PostgreSQL does, on the text of a valid document.
use std::{borrow::Cow, cmp::Ordering};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
};

use super::{
    decimal::{Decimal, MAX_DIGITS},
    order,
    path::{type_of, unquoted},
    syntax::{Accessor, Expr, LAST_LEVEL, Path, Predicate},
    tree::Tree,
    walk::{Walk, check_items},
};

/// As JSON. Only scalars are ever computed, and so owned.
pub(super) type Item<'a> = Cow<'a, str>;

pub(super) enum Failure {
    /// The document does not fit the path. This makes a condition unknown, and a caller may suppress it.
    Mismatch(Error),
    Fatal(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

type Result<T> = std::result::Result<T, Failure>;

fn mismatch(cause: &str) -> Failure {
    Failure::Mismatch(Error::invalid(format!("JSON path: {cause}")).with(Condition::BadArgument))
}

/// Adds the items that the path yields to `found`, which keeps those before a failure. `variables` is an object.
pub(super) fn evaluate<'a>(path: &Path, root: &'a str, variables: &'a str, found: &mut Vec<Item<'a>>) -> Result<()> {
    let is_lax = path.is_strict != Some(true);
    let mut evaluator = Evaluator { walk: Walk::new(root.len() + variables.len()), root, variables, is_lax };
    evaluator.expr(&path.expr, Scope { current: &Cow::Borrowed(root), last: -1, skips_mismatches: is_lax }, found)
}

#[derive(Clone, Copy)]
struct Scope<'s, 'a> {
    /// The value of `@`.
    current: &'s Item<'a>,
    last: i64,
    /// Whether an accessor that does not fit yields nothing: in lax mode, and after `.**`.
    skips_mismatches: bool,
}

impl Scope<'_, '_> {
    fn skip(self, cause: impl FnOnce() -> String) -> Result<()> {
        if self.skips_mismatches { Ok(()) } else { Err(mismatch(&cause())) }
    }
}

struct Evaluator<'a> {
    walk: Walk<'a>,
    root: &'a str,
    variables: &'a str,
    is_lax: bool,
}

/// The text of an object or an array, by its opening bracket.
fn container<'a>(item: &Item<'a>, bracket: char) -> Option<&'a str> {
    match *item {
        Cow::Borrowed(json) if json.starts_with(bracket) => Some(json),
        _ => None,
    }
}

fn number(item: &str, role: &str) -> Result<Decimal> {
    if type_of(item) != "number" {
        return Err(mismatch(&format!("{role} is not a number")));
    }
    let too_long = || Error::out_of_range(format!("a JSON path computes with at most {MAX_DIGITS} digits"));
    Ok(Decimal::parse(item).ok_or_else(too_long)?)
}

fn string(item: &str) -> Option<Cow<'_, str>> {
    if item.starts_with('"') { unquoted(item).ok() } else { None }
}

/// `None` for a mismatch.
fn known<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Failure::Mismatch(_)) => Ok(None),
        other => other.map(Some),
    }
}

/// Values.
impl<'a> Evaluator<'a> {
    fn expr(&mut self, expr: &Expr, scope: Scope<'_, 'a>, found: &mut Vec<Item<'a>>) -> Result<()> {
        let item: Item<'a> = match expr {
            Expr::Root => Cow::Borrowed(self.root),
            Expr::Current => scope.current.clone(),
            Expr::Last => Cow::Owned(scope.last.to_string()),
            Expr::Literal(json) => Cow::Owned(json.clone()),
            Expr::Variable(name) => Cow::Borrowed(self.walk.member(self.variables, name)?.ok_or_else(|| {
                Error::invalid(format!("the JSON path variable {} has no value", quoted(name)))
                    .with(Condition::BadArgument)
            })?),
            Expr::Access(start, accessors) => {
                let mut starts = Vec::new();
                self.expr(start, scope, &mut starts)?;
                return starts.into_iter().try_for_each(|item| self.follow(item, accessors, scope, found));
            }
            Expr::Signed { is_negative, operand } => {
                for item in self.operands(operand, scope)? {
                    let value = number(&item, "the operand of a sign")?;
                    let value = if *is_negative { value.negated() } else { value };
                    self.add(Cow::Owned(value.to_string()), found)?;
                }
                return Ok(());
            }
            Expr::Arithmetic(left, operator, right) => {
                let (left, right) = (self.operands(left, scope)?, self.operands(right, scope)?);
                let ([left], [right]) = (left.as_slice(), right.as_slice()) else {
                    return Err(mismatch(&format!("an operand of {operator} is not a single number")));
                };
                let result = number(left, "an operand")?.apply(*operator, &number(right, "an operand")?);
                Cow::Owned(result.map_err(Failure::Mismatch)?.to_string())
            }
            Expr::Predicate(predicate) => Cow::Borrowed(match self.test(predicate, scope)? {
                Some(true) => "true",
                Some(false) => "false",
                None => "null",
            }),
        };
        self.add(item, found)
    }

    fn add(&mut self, item: Item<'a>, found: &mut Vec<Item<'a>>) -> Result<()> {
        // Computed items take time and memory by their length.
        self.walk.spend(if matches!(item, Cow::Owned(_)) { 1 + item.len() / 4 } else { 1 })?;
        found.push(item);
        Ok(check_items(found.len())?)
    }

    /// In lax mode an array stands for its elements.
    fn operands(&mut self, expr: &Expr, scope: Scope<'_, 'a>) -> Result<Vec<Item<'a>>> {
        let (mut items, mut operands) = (Vec::new(), Vec::new());
        self.expr(expr, scope, &mut items)?;
        for item in items {
            let Some(array) = container(&item, '[').filter(|_| self.is_lax) else {
                operands.push(item);
                continue;
            };
            let elements = self.walk.children(array)?;
            elements.iter().try_for_each(|child| self.add(Cow::Borrowed(child.1), &mut operands))?;
        }
        Ok(operands)
    }

    fn follow(
        &mut self,
        item: Item<'a>,
        path: &[Accessor],
        scope: Scope<'_, 'a>,
        found: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        let Some((accessor, rest)) = path.split_first() else { return self.add(item, found) };
        let unwraps = self.is_lax
            && matches!(accessor, Accessor::Key(_) | Accessor::AnyKey | Accessor::Filter(_) | Accessor::Numeric(_));
        let items: Vec<Item<'a>> = match container(&item, '[').filter(|_| unwraps) {
            Some(array) => self.children(array)?,
            None => vec![item],
        };
        let scope = Scope {
            skips_mismatches: scope.skips_mismatches || matches!(accessor, Accessor::Descendants(..)),
            ..scope
        };
        for item in items {
            let mut parts = Vec::new();
            let outcome = self.access(item, accessor, scope, &mut parts);
            self.walk.spend(1)?;
            for part in parts {
                self.follow(part, rest, scope, found)?;
            }
            outcome?;
        }
        Ok(())
    }

    fn children(&mut self, json: &'a str) -> Result<Vec<Item<'a>>> {
        Ok(self.walk.children(json)?.iter().map(|child| Cow::Borrowed(child.1)).collect())
    }

    fn access(
        &mut self,
        item: Item<'a>,
        accessor: &Accessor,
        scope: Scope<'_, 'a>,
        parts: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        let (object, array) = (container(&item, '{'), container(&item, '['));
        match (accessor, object, array) {
            (Accessor::Key(key), Some(object), _) => match self.walk.member(object, key)? {
                Some(value) => parts.push(Cow::Borrowed(value)),
                None => scope.skip(|| format!("an object has no key {}", quoted(key)))?,
            },
            (Accessor::AnyKey, Some(json), _) | (Accessor::AnyElement, _, Some(json)) => {
                *parts = self.children(json)?
            }
            (Accessor::Key(_) | Accessor::AnyKey, ..) => scope.skip(|| "only an object has members".to_owned())?,
            (Accessor::AnyElement, ..) if self.is_lax => parts.push(item),
            (Accessor::Size, _, Some(array)) => parts.push(Cow::Owned(self.walk.children(array)?.len().to_string())),
            (Accessor::Size, ..) if self.is_lax => parts.push(Cow::Borrowed("1")),
            (Accessor::Subscripts(ranges), ..) if self.is_lax || array.is_some() => {
                self.subscripts(&item, ranges, scope, parts)?;
            }
            (Accessor::AnyElement | Accessor::Index(_) | Accessor::Size | Accessor::Subscripts(_), ..) => {
                scope.skip(|| "only an array has elements".to_owned())?;
            }
            (Accessor::Descendants(first, last), ..) => self.descendants(item, *first, *last, parts)?,
            (Accessor::Filter(condition), ..) => {
                let inner = Scope { current: &item, last: scope.last, skips_mismatches: scope.skips_mismatches };
                if self.test(condition, inner)? == Some(true) {
                    parts.push(item);
                }
            }
            (Accessor::Type, ..) => parts.push(Cow::Owned(format!("\"{}\"", type_of(&item)))),
            (Accessor::Numeric(method), ..) => {
                parts.push(Cow::Owned(method(number(&item, "the value before a numeric method")?).to_string()));
            }
        }
        Ok(())
    }

    fn subscripts(
        &mut self,
        item: &Item<'a>,
        ranges: &[(Expr, Option<Expr>)],
        scope: Scope<'_, 'a>,
        parts: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        // Any other value stands for an array of itself.
        let elements = container(item, '[').map(|array| self.walk.children(array)).transpose()?;
        let scope = Scope { last: elements.as_ref().map_or(0, |all| all.len() as i64 - 1), ..scope };
        for (from, to) in ranges {
            let from = self.position(from, scope)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.position(to, scope))?;
            if from < 0 || from > to || to > scope.last {
                scope.skip(|| "a subscript is out of bounds".to_owned())?;
            }
            for at in from.max(0)..=to.min(scope.last) {
                let element = elements.as_ref().map_or_else(|| item.clone(), |all| Cow::Borrowed(all[at as usize].1));
                self.add(element, parts)?;
            }
        }
        Ok(())
    }

    fn position(&mut self, subscript: &Expr, scope: Scope<'_, 'a>) -> Result<i64> {
        let mut items = Vec::new();
        self.expr(subscript, scope, &mut items)?;
        let [item] = items.as_slice() else { return Err(mismatch("a subscript is not a single number")) };
        number(item, "a subscript")?.truncated().map(i64::from).ok_or_else(|| mismatch("a subscript is out of range"))
    }

    /// Each value comes before its own parts. `{last}` means the scalars at any level.
    fn descendants(&mut self, item: Item<'a>, first: usize, last: usize, parts: &mut Vec<Item<'a>>) -> Result<()> {
        let mut open = vec![(item, 0_usize)];
        while let Some((item, level)) = open.pop() {
            let parent = container(&item, '{').or_else(|| container(&item, '['));
            if let Some(parent) = parent.filter(|_| level < last) {
                open.extend(self.children(parent)?.into_iter().rev().map(|child| (child, level + 1)));
            }
            self.walk.spend(1)?;
            if level >= first || (first == LAST_LEVEL && last == LAST_LEVEL && level > 0 && parent.is_none()) {
                parts.push(item);
            }
        }
        Ok(())
    }
}

/// Conditions, where `None` is unknown.
impl<'a> Evaluator<'a> {
    fn test(&mut self, predicate: &Predicate, scope: Scope<'_, 'a>) -> Result<Option<bool>> {
        match predicate {
            Predicate::And(left, right) | Predicate::Or(left, right) => {
                let decisive = Some(matches!(predicate, Predicate::Or(..)));
                let left = self.test(left, scope)?;
                if left == decisive {
                    return Ok(left);
                }
                let right = self.test(right, scope)?;
                Ok(if right == decisive { right } else { left.and(right) })
            }
            Predicate::Not(operand) => Ok(self.test(operand, scope)?.map(|holds| !holds)),
            Predicate::IsUnknown(operand) => Ok(Some(self.test(operand, scope)?.is_none())),
            Predicate::Exists(expr) => {
                let mut found = Vec::new();
                let outcome = known(self.expr(expr, scope, &mut found))?;
                Ok(if self.is_lax && !found.is_empty() { Some(true) } else { outcome.map(|()| !found.is_empty()) })
            }
            Predicate::Compare(left, holds, right) => {
                let Some(left) = known(self.operands(left, scope))? else { return Ok(None) };
                let Some(right) = known(self.operands(right, scope))? else { return Ok(None) };
                self.any_pair(&left, &right, &|left, right| match (type_of(left), type_of(right)) {
                    ("null", "null") => Some(holds(Ordering::Equal)),
                    // Only `!=` holds, which is the one that accepts both orders.
                    ("null", _) | (_, "null") => Some(holds(Ordering::Less) && holds(Ordering::Greater)),
                    (own, other) if own != other || matches!(own, "array" | "object") => None,
                    _ => Some(holds(order::key(&Tree::Scalar(left)).cmp(&order::key(&Tree::Scalar(right))))),
                })
            }
            Predicate::StartsWith(whole, prefix) => {
                let Some(wholes) = known(self.operands(whole, scope))? else { return Ok(None) };
                let mut prefixes = Vec::new();
                let Some(()) = known(self.expr(prefix, scope, &mut prefixes))? else { return Ok(None) };
                self.any_pair(&wholes, &prefixes, &|whole, prefix| Some(string(whole)?.starts_with(&*string(prefix)?)))
            }
            Predicate::Matches(text, regex) => {
                let Some(texts) = known(self.operands(text, scope))? else { return Ok(None) };
                self.any_pair(&texts, &[Cow::Borrowed("")], &|text, _| Some(regex.is_match(&string(text)?)))
            }
        }
    }

    /// In lax mode one true pair decides; in strict mode one unknown pair does.
    fn any_pair(
        &mut self,
        left: &[Item<'a>],
        right: &[Item<'a>],
        holds: &dyn Fn(&str, &str) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let (decisive, mut result) = (self.is_lax.then_some(true), Some(false));
        for own in left {
            for other in right {
                self.walk.spend(1 + (own.len() + other.len()) / 256)?;
                match holds(own, other) {
                    outcome if outcome == decisive => return Ok(outcome),
                    Some(false) => {}
                    outcome => result = outcome,
                }
            }
        }
        Ok(result)
    }
}
