//! The metadata of 10 TB on 100 executors, for the tests of this crate and of the planner: the tables of TPC-H with primary
//! keys and two replicas, laid out by the rules for tables without `PARTITION BY`.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    durability::REPLICAS,
    error::{Error, Result},
    ids::WriteId,
    partition::{PartitionKey, PartitionSpec},
};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema};

use super::leader::{Leader, staged};
use crate::{
    placement::growth::{self, GrowthPolicy, Size},
    state::{
        ClusterState, ColumnSummary, Command, NewPartition, NewTable, Partition, Schema, StagedPart, Table, TableName,
        testing::{new_table, write},
    },
};

pub const EXECUTORS: usize = 100;
/// TPC-H is stored in about 250 MB for each unit of its scale.
const SCALE: u64 = 40_000;

/// The types of a table's lists of columns. The first list is its primary key.
const TYPES: [DataType; 5] =
    [DataType::Int64, DataType::Int64, DataType::Decimal128(15, 2), DataType::Date32, DataType::Utf8View];

/// Name, rows, stored bytes of a row, and columns by [`TYPES`], in the order of their loads.
const TABLES: [(&str, u64, u64, [&str; 5]); 8] = [
    ("region", 5, 100, ["r_regionkey", "", "", "", "r_name r_comment"]),
    ("nation", 25, 100, ["n_nationkey", "n_regionkey", "", "", "n_name n_comment"]),
    (
        "supplier",
        10_000 * SCALE,
        70,
        ["s_suppkey", "s_nationkey", "s_acctbal", "", "s_name s_address s_phone s_comment"],
    ),
    (
        "customer",
        150_000 * SCALE,
        62,
        ["c_custkey", "c_nationkey", "c_acctbal", "", "c_name c_address c_phone c_mktsegment c_comment"],
    ),
    (
        "part",
        200_000 * SCALE,
        28,
        ["p_partkey", "p_size", "p_retailprice", "", "p_name p_mfgr p_brand p_type p_container p_comment"],
    ),
    ("partsupp", 800_000 * SCALE, 38, ["ps_partkey ps_suppkey", "ps_availqty", "ps_supplycost", "", "ps_comment"]),
    (
        "orders",
        1_500_000 * SCALE,
        28,
        [
            "o_orderkey",
            "o_custkey o_shippriority",
            "o_totalprice",
            "o_orderdate",
            "o_orderstatus o_orderpriority o_clerk o_comment",
        ],
    ),
    (
        "lineitem",
        6_000_000 * SCALE,
        27,
        [
            "l_orderkey l_linenumber",
            "l_partkey l_suppkey",
            "l_quantity l_extendedprice l_discount l_tax",
            "l_shipdate l_commitdate l_receiptdate",
            "l_returnflag l_linestatus l_shipinstruct l_shipmode l_comment",
        ],
    ),
];

/// The state after the loads, with every partition served. Takes seconds in a debug build.
///
/// # Errors
/// The state refuses a command.
pub fn state() -> Result<ClusterState> {
    let mut leader = load(1)?;
    leader.open_sessions()?;
    Ok(ClusterState::clone(leader.state()))
}

/// A leader without sessions, each of whose partitions has had so many commits.
pub(super) fn load(commits: usize) -> Result<Leader> {
    let mut leader = Leader::with_executors(EXECUTORS)?;
    for (name, rows, row_bytes, columns) in TABLES {
        leader.apply(creation(name, columns))?;
        let empty = table(&leader, name)?;
        if let Some(command) = layout(leader.state(), &empty, Size { rows, bytes: rows * row_bytes }) {
            leader.apply(command)?;
        }
        let table = table(&leader, name)?;
        // Commits without rows take as much room in the state, and far less time.
        for _ in 1..commits {
            leader.apply(append(&table, 0, 0))?;
        }
        leader.apply(append(&table, rows, row_bytes))?;
    }
    Ok(leader)
}

pub(super) fn table(leader: &Leader, name: &str) -> Result<Arc<Table>> {
    let found = leader.state().table(&TableName::public(name)).cloned();
    found.ok_or_else(|| Error::internal(format!("table {name} was not created")))
}

/// One commit to all partitions. As with a hash, their shares differ by up to a thousandth.
pub(super) fn append(table: &Table, rows: u64, row_bytes: u64) -> Command {
    let mean = rows / table.partitions.len() as u64;
    let part = |partition: &Partition| {
        let noise = partition.id.0 * 7919 % 1000;
        let own = mean + mean / 1000 * noise / 1000;
        let fields = table.schema.0.fields().iter().filter(|_| own > 0);
        let columns = fields.map(|field| bounds(field.data_type(), rows, noise)).collect();
        Some(StagedPart { rows: own, bytes: own * row_bytes, columns, ..staged(partition)? })
    };
    let mut command = write(table.id, WriteId::new(), table.partitions.values().filter_map(part).collect());
    if let Command::CommitWrite { schema_version, .. } = &mut command {
        *schema_version = table.schema_version;
    }
    command
}

fn creation(name: &str, columns: [&str; 5]) -> Command {
    let mut fields: Vec<Field> = Vec::new();
    for (names, data_type) in columns.into_iter().zip(TYPES) {
        fields.extend(names.split_whitespace().map(|name| Field::new(name, data_type.clone(), false)));
    }
    Command::CreateTable(Box::new(NewTable {
        schema: Schema(Arc::new(ArrowSchema::new(fields))),
        partition_spec: PartitionSpec::default(),
        primary_key: columns[0].split_whitespace().map(str::to_owned).collect(),
        params: BTreeMap::from([(REPLICAS.to_owned(), "2".to_owned())]),
        partitions: vec![NewPartition { key: PartitionKey::default(), owners: Vec::new() }],
        ..new_table(name, 1, &[])
    }))
}

/// What a load of this size does first. The first column of each key is even.
fn layout(state: &ClusterState, table: &Table, size: Size) -> Option<Command> {
    let count = GrowthPolicy::default().for_load(state, table, size)?;
    let layout = growth::layout(table, count, size.rows, growth::candidates(table).first().copied());
    let partitions = layout.keys().into_iter().map(|key| NewPartition { key, owners: Vec::new() }).collect();
    Some(Command::LayOutEmpty {
        table: table.id,
        schema_version: table.schema_version,
        spec: layout.spec(),
        partitions,
    })
}

fn bounds(data_type: &DataType, rows: u64, noise: u64) -> ColumnSummary {
    let (min, max) = match data_type {
        DataType::Int64 => ((noise + 1).to_string(), (rows + noise).to_string()),
        DataType::Decimal128(..) => ((90_000 + noise).to_string(), (10_000_000 + noise).to_string()),
        DataType::Date32 => ("8035".to_owned(), "10591".to_owned()),
        _ => (format!("a text that begins {noise}"), format!("the text that ends {noise}")),
    };
    ColumnSummary { nulls: Some(0), min: Some(min), max: Some(max) }
}
