//! A released path without items. The binder types the lists of `VALUES` inside a write.
