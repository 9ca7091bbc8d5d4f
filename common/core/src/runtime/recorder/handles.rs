//! Keeps the handles of metrics that every statement updates, since finding one by name and labels costs more than that.
use std::{borrow::Cow, sync::OnceLock};

/// Handles of further label values are looked up each time.
const KEPT: usize = 64;

/// Handles by their label values. Not for the series of a table, which the recorder removes.
pub struct Handles<K, H>([OnceLock<(K, H)>; KEPT]);

impl<K: Copy + PartialEq, H: Clone> Handles<K, H> {
    #[must_use]
    pub const fn empty() -> Self {
        Self([const { OnceLock::new() }; KEPT])
    }

    /// The handle for `labels`, which `register` makes. None is kept before the recorder is installed: it would count
    /// nothing.
    pub fn get(&self, labels: K, register: impl Fn() -> H) -> Cow<'_, H> {
        let kept = super::installed().and_then(|_| self.kept(labels, &register));
        kept.map_or_else(|| Cow::Owned(register()), Cow::Borrowed)
    }

    fn kept(&self, labels: K, register: impl Fn() -> H) -> Option<&H> {
        self.0.iter().find_map(|slot| {
            let (known, handle) = slot.get_or_init(|| (labels, register()));
            (*known == labels).then_some(handle)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_handle_of_each_label_is_kept_while_there_is_room() {
        let handles = Handles::<usize, usize>::empty();
        for label in 0..KEPT {
            assert_eq!(handles.kept(label, || label + 100), Some(&(label + 100)));
        }
        assert_eq!(handles.kept(3, || 0), Some(&103));
        assert_eq!(handles.kept(KEPT, || 0), None);
        assert_eq!(*handles.get(KEPT, || 7), 7);
    }
}
