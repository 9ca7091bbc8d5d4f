//! Regular expressions with back references or lookaround. The `regex` crate lacks both, and tests only single characters here.
use std::{ops::Range, sync::Arc};

use ancho_core::error::{Condition, Error, Result};
use regex::Regex;

/// Starts such a pattern. To the `regex` crate it is invalid.
pub(super) const MARK: &str = "(?#)";
/// Most steps in all searches of one string.
const MAX_STEPS: usize = 5_000_000;
/// Most bytes of a pattern, and most instructions once its counts are written out.
const MAX_SIZE: usize = 2_000;
const MAX_DEPTH: usize = 32;

/// The whole match, and then each group.
pub(super) type Groups = Vec<Option<Range<usize>>>;

/// Targets are relative, so that a sequence can be copied.
#[derive(Clone)]
enum Instruction {
    /// One character, or an anchor.
    Atom(Arc<Regex>),
    /// Tries the first target, and then the second.
    Fork(isize, isize),
    Jump(isize),
    /// Notes the position in a slot.
    Save(usize),
    /// Jumps if the position is no longer that of the slot.
    Repeat(usize, isize),
    /// The text between this slot and the next.
    Same(usize),
    Ahead(Arc<[Instruction]>, bool),
    Behind(Arc<[Instruction]>, bool),
}

use Instruction::{Ahead, Atom, Behind, Fork, Jump, Repeat, Same, Save};

pub(super) struct Program {
    instructions: Vec<Instruction>,
    /// The first of the two slots of each group.
    groups: Vec<usize>,
    slots: usize,
    flags: String,
}

fn invalid(reason: &str) -> Error {
    Error::invalid(format!("invalid regular expression: {reason}")).with(Condition::BadPattern)
}

fn within(amount: usize, most: usize, unit: &str) -> Result<()> {
    if amount > most {
        let message = format!("a regular expression with back references or lookaround takes at most {most} {unit}");
        return Err(Error::invalid(message).with(Condition::LimitExceeded));
    }
    Ok(())
}

fn takes(rest: &mut &str, start: &str) -> bool {
    let Some(after) = rest.strip_prefix(start) else { return false };
    *rest = after;
    true
}

/// The bytes of the bracket expression, escape or character at the start of a translated pattern.
fn atom_length(rest: &str) -> usize {
    let (mut letters, mut depth) = (rest.chars(), 0_usize);
    while let Some(letter) = letters.next() {
        match letter {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            '\\' => {
                let count = match letters.next() {
                    Some('x') => 2,
                    Some('u') => 4,
                    Some('U') => 8,
                    _ => 0,
                };
                letters.by_ref().take(count).for_each(drop);
            }
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    rest.len() - letters.as_str().len()
}

/// The least and the greatest count of a quantifier.
fn counts(rest: &mut &str) -> Result<Option<(usize, Option<usize>)>> {
    for (sign, range) in [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))] {
        if takes(rest, sign) {
            return Ok(Some(range));
        }
    }
    let Some((inside, after)) = rest.strip_prefix('{').and_then(|inner| inner.split_once('}')) else { return Ok(None) };
    *rest = after;
    let count = |digits: &str| digits.parse::<u8>().map(usize::from).map_err(|_| invalid("a count must be 0 to 255"));
    let (least, most) = inside.split_once(',').unwrap_or((inside, inside));
    let (least, most) = (count(least)?, if most.is_empty() { None } else { Some(count(most)?) });
    if most.is_some_and(|most| most < least) {
        return Err(invalid("the counts of a quantifier are out of order"));
    }
    Ok(Some((least, most)))
}

impl Program {
    /// The pattern is a translated one, after its [`MARK`].
    pub(super) fn new(pattern: &str, flags: &str) -> Result<Self> {
        within(pattern.len(), MAX_SIZE, "bytes")?;
        let embedded = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
        let (options, mut rest) =
            embedded.filter(|(options, _)| options.chars().all(char::is_alphabetic)).unwrap_or(("", pattern));
        let flags = String::from_iter("imx".chars().filter(|flag| flags.contains(*flag) || options.contains(*flag)));
        if flags.contains('x') {
            return Err(Error::unsupported("the flag x is not supported with back references or lookaround"));
        }
        let mut program = Self { instructions: Vec::new(), groups: vec![0], slots: 2, flags };
        let body = program.alternatives(&mut rest, 0, true)?;
        if !rest.is_empty() {
            return Err(invalid("parentheses are not balanced"));
        }
        program.instructions = [vec![Save(0)], body, vec![Save(1)]].concat();
        Ok(program)
    }

    /// Inside lookaround, no group `captures`.
    fn alternatives(&mut self, rest: &mut &str, depth: usize, captures: bool) -> Result<Vec<Instruction>> {
        within(depth, MAX_DEPTH, "levels of parentheses")?;
        let mut branches = Vec::new();
        loop {
            let mut branch = Vec::new();
            while !rest.is_empty() && !rest.starts_with(['|', ')']) {
                let operand = self.operand(rest, depth, captures)?;
                branch.extend(self.quantified(operand, rest)?);
                within(branch.len() + branches.iter().map(Vec::len).sum::<usize>(), MAX_SIZE, "parts")?;
            }
            branches.push(branch);
            if !takes(rest, "|") {
                break;
            }
        }
        let either = |second: Vec<Instruction>, first: Vec<Instruction>| {
            let (fork, jump) = (Fork(1, first.len() as isize + 2), Jump(second.len() as isize + 1));
            [vec![fork], first, vec![jump], second].concat()
        };
        Ok(branches.into_iter().rev().reduce(either).unwrap_or_default())
    }

    fn operand(&mut self, rest: &mut &str, depth: usize, captures: bool) -> Result<Vec<Instruction>> {
        if let [b'\\', digit @ b'1'..=b'9', ..] = *rest.as_bytes() {
            *rest = &rest[2..];
            let slot = self.groups.get(usize::from(digit - b'0')).filter(|_| captures);
            return Ok(vec![Same(*slot.ok_or_else(|| invalid("a back reference has no group"))?)]);
        }
        const ANY: &str = "(?s:.)";
        if rest.starts_with(ANY) || !rest.starts_with('(') {
            let (atom, after) = rest.split_at(if rest.starts_with(ANY) { ANY.len() } else { atom_length(rest) });
            *rest = after;
            let regex = Regex::new(&format!("(?u{}:{atom})", self.flags));
            return Ok(vec![Atom(Arc::new(regex.map_err(|_| invalid(&format!("{atom} is not valid here")))?))]);
        }
        let kinds = ["(?:", "(?=", "(?!", "(?<=", "(?<!", "("];
        let kind = kinds.into_iter().find(|kind| takes(rest, kind)).unwrap_or("(");
        let (slot, is_group) = (self.slots, kind == "(" && captures);
        if is_group {
            self.groups.push(slot);
            self.slots += 2;
        }
        let body = self.alternatives(rest, depth + 1, captures && !kind.ends_with(['=', '!']))?;
        if !takes(rest, ")") {
            return Err(invalid("parentheses are not balanced"));
        }
        Ok(match kind {
            "(?=" | "(?!" => vec![Ahead(body.into(), kind.ends_with('='))],
            "(?<=" | "(?<!" => vec![Behind(body.into(), kind.ends_with('='))],
            _ if is_group => [vec![Save(slot)], body, vec![Save(slot + 1)]].concat(),
            _ => body,
        })
    }

    fn quantified(&mut self, operand: Vec<Instruction>, rest: &mut &str) -> Result<Vec<Instruction>> {
        let Some((least, most)) = counts(rest)? else { return Ok(operand) };
        within(operand.len() * most.unwrap_or(least), MAX_SIZE, "parts")?;
        let (is_lazy, length) = (takes(rest, "?"), operand.len() as isize);
        let fork = |end: isize| if is_lazy { Fork(end, 1) } else { Fork(1, end) };
        let mut all = vec![operand.as_slice(); least].concat();
        if let Some(most) = most {
            for left in (1..=most - least).rev() {
                all.push(fork(left as isize * (length + 1)));
                all.extend_from_slice(&operand);
            }
        } else {
            all.extend([fork(length + 3), Save(self.slots)]);
            all.extend(operand);
            all.push(Repeat(self.slots, -length - 2));
            self.slots += 1;
        }
        Ok(all)
    }

    /// The first match from a position on. `steps` counts the work.
    pub(super) fn find(&self, text: &str, start: usize, steps: &mut usize) -> Result<Option<Groups>> {
        let mut search = Search { text, ignores_case: self.flags.contains('i'), slots: vec![None; self.slots], steps };
        for at in (start..=text.len()).filter(|at| text.is_char_boundary(*at)) {
            if search.run(&self.instructions, at, None)? {
                return Ok(Some(self.groups.iter().map(|slot| search.group(*slot)).collect()));
            }
        }
        Ok(None)
    }
}

enum Pending {
    /// An instruction and a position.
    Try(usize, usize),
    /// A slot and its earlier value.
    Restore(usize, Option<usize>),
}

struct Search<'a> {
    text: &'a str,
    ignores_case: bool,
    slots: Vec<Option<usize>>,
    steps: &'a mut usize,
}

impl Search<'_> {
    fn group(&self, slot: usize) -> Option<Range<usize>> {
        Some(self.slots[slot]?..self.slots[slot + 1]?)
    }

    /// Whether the instructions match from `start`, and up to `end` if there is one.
    fn run(&mut self, instructions: &[Instruction], start: usize, end: Option<usize>) -> Result<bool> {
        let mut pending = vec![Pending::Try(0, start)];
        while let Some(next) = pending.pop() {
            let (index, at) = match next {
                Pending::Try(index, at) => (index, at),
                Pending::Restore(slot, earlier) => {
                    self.slots[slot] = earlier;
                    continue;
                }
            };
            *self.steps += 1;
            within(*self.steps, MAX_STEPS, "steps in one string")?;
            let (distance, reached) = match instructions.get(index) {
                None if end.is_none_or(|end| end == at) => return Ok(true),
                None => continue,
                Some(Atom(regex)) => (1, self.after_atom(regex, at)),
                Some(Fork(first, second)) => {
                    pending.push(Pending::Try(index.wrapping_add_signed(*second), at));
                    (*first, Some(at))
                }
                Some(Jump(distance)) => (*distance, Some(at)),
                Some(Save(slot)) => {
                    pending.push(Pending::Restore(*slot, self.slots[*slot].replace(at)));
                    (1, Some(at))
                }
                Some(Repeat(slot, distance)) => (if self.slots[*slot] == Some(at) { 1 } else { *distance }, Some(at)),
                Some(Same(slot)) => (1, self.after_same(*slot, at)),
                Some(Ahead(inner, wanted)) => (1, (self.run(inner, at, None)? == *wanted).then_some(at)),
                Some(Behind(inner, wanted)) => (1, (self.ends_at(inner, at)? == *wanted).then_some(at)),
            };
            pending.extend(reached.map(|at| Pending::Try(index.wrapping_add_signed(distance), at)));
        }
        Ok(false)
    }

    /// The atom sees one character on each side, which is all that an anchor needs.
    fn after_atom(&self, regex: &Regex, at: usize) -> Option<usize> {
        let before = self.text[..at].chars().next_back().map_or(0, char::len_utf8);
        let after = self.text[at..].chars().next().map_or(0, char::len_utf8);
        let found = regex.find_at(&self.text[at - before..at + after], before)?;
        (found.start() == before).then_some(at + found.len())
    }

    fn after_same(&mut self, slot: usize, at: usize) -> Option<usize> {
        let text = self.text;
        let mut rest = text[at..].chars();
        for wanted in text.get(self.group(slot)?)?.chars() {
            *self.steps += 1;
            let own = rest.next()?;
            let is_same = own == wanted || (self.ignores_case && own.to_lowercase().eq(wanted.to_lowercase()));
            if !is_same {
                return None;
            }
        }
        Some(text.len() - rest.as_str().len())
    }

    fn ends_at(&mut self, instructions: &[Instruction], end: usize) -> Result<bool> {
        let (text, has_loop) = (self.text, instructions.iter().any(|own| matches!(own, Repeat(..))));
        let starts = (0..=end).rev().filter(|at| text.is_char_boundary(*at));
        for start in starts.take(if has_loop { usize::MAX } else { instructions.len() + 1 }) {
            if self.run(instructions, start, Some(end))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_and_limits_are_named() {
        let text = "a".repeat(40);
        for (pattern, cause) in [
            ("(a".to_owned(), "not balanced"),
            (r"(a)\2".to_owned(), "no group"),
            ("a{2,1}".to_owned(), "out of order"),
            ("(a{200}){200}".to_owned(), "2000 parts"),
            ("(".repeat(100), "32 levels"),
            (r"(a+)+\1b".to_owned(), "steps"),
        ] {
            let mut steps = MAX_STEPS - 1_000;
            let error = Program::new(&pattern, "").and_then(|program| program.find(&text, 0, &mut steps)).unwrap_err();
            assert!(error.message.contains(cause), "{pattern}: {}", error.message);
        }
    }
}
