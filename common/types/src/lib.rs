//! Which Arrow types a table can store, use as a key and widen to. The catalog and the storage engine both follow these rules.
