//! Uses of the fields of the state that were `BTreeMap`s in e145004.
use std::collections::BTreeMap;

use ancho_common::ids::{ExecutorId, PartitionId};
use ancho_scheduler::state::{ClusterState, Executor, Move, Partition, Table};

fn takes<K, V>(_: &BTreeMap<K, V>) {}

macro_rules! as_a_btree_map {
    ($name:ident, $owner:ty, $field:ident, $key:ty, $value:ty) => {
        fn $name(mut owner: $owner, key: $key, value: $value, mut plain: BTreeMap<$key, $value>) -> bool {
            takes(&owner.$field);
            let _: &BTreeMap<$key, $value> = &owner.$field;
            let _: &$value = &owner.$field[&key];
            let _: Option<(&$key, &$value)> = owner.$field.first_key_value().or(owner.$field.last_key_value());
            let _: Option<(&$key, &$value)> = owner.$field.range(..=key.clone()).next_back();
            let _: Option<(&$key, &mut $value)> = owner.$field.iter_mut().next();
            let _: Option<&mut $value> = owner.$field.values_mut().next();
            let _: Option<&mut $value> = owner.$field.get_mut(&key);
            let _: &mut $value = owner.$field.entry(key.clone()).and_modify(|_| {}).or_insert(value.clone());
            let _: Option<$value> = owner.$field.insert(key.clone(), value.clone());
            let _: Option<$value> = owner.$field.remove(&key);
            let _: Option<($key, $value)> = owner.$field.pop_first();
            let _: BTreeMap<$key, $value> = owner.$field.split_off(&key);
            owner.$field.retain(|_: &$key, _: &mut $value| true);
            owner.$field.append(&mut plain);
            for (_, own) in &mut owner.$field {
                own.clone_from(&value);
            }
            let _: Vec<($key, $value)> = owner.$field.clone().into_iter().collect();
            let _: Vec<$value> = owner.$field.clone().into_values().collect();
            let _: BTreeMap<$key, $value> = owner.$field.clone().into();
            owner.$field = plain.clone().into();
            [owner.$field == plain, plain == owner.$field].contains(&true)
        }
    };
}

as_a_btree_map!(partitions, Table, partitions, PartitionId, Partition);
as_a_btree_map!(executors, ClusterState, executors, ExecutorId, Executor);

fn unchanged(state: ClusterState, executor: Executor) -> (BTreeMap<PartitionId, Move>, BTreeMap<PartitionId, u64>) {
    (state.moves, executor.loaded)
}
