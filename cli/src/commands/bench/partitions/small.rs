//! Small statements on another table than the partitioned one. The clusters take turns, so drift meets both.
use std::time::{Duration, Instant};

use ancho_benchmarks::{
    clients::expect_integers,
    findings::{Findings, percentile},
    runner::FlightSqlEngine,
};
use anyhow::ensure;

use super::{OTHER, side::Side};

/// The rows `(k, k * 7)` that the table starts with. Only rows that are inserted later change.
const ROWS: i64 = 1000;
/// Statements of one kind in a turn.
const TURN: i64 = 5;

#[derive(Debug, Clone, Copy)]
enum Statement {
    Lookup,
    Aggregate,
    Insert,
    /// Of a row that the same round has inserted.
    Update,
}

const STATEMENTS: [(Statement, &str); 4] = [
    (Statement::Lookup, "look-up on another table"),
    (Statement::Aggregate, "aggregate on another table"),
    (Statement::Insert, "insert into another table"),
    (Statement::Update, "update of another table"),
];

impl Statement {
    async fn run(self, sql: &mut FlightSqlEngine, number: i64) -> anyhow::Result<()> {
        let (old, new) = (number * 37 % ROWS, ROWS + number);
        let change = match self {
            Self::Lookup => {
                return expect_integers(sql, &format!("SELECT v FROM small WHERE k = {old}"), &[old * 7]).await;
            }
            Self::Aggregate => {
                let query = format!("SELECT count(*), max(v) FROM small WHERE k <= {old}");
                return expect_integers(sql, &query, &[old + 1, old * 7]).await;
            }
            Self::Insert => format!("INSERT INTO small VALUES ({new}, 0)"),
            Self::Update => format!("UPDATE small SET v = v + 1 WHERE k = {new}"),
        };
        let rows = sql.update(&change).await?;
        ensure!(rows == 1, "{change} reports {rows} rows");
        Ok(())
    }
}

/// Adds the median time of each kind of statement.
pub(super) async fn measure(sides: &mut [Side; 2], duration: Duration, findings: &mut Findings) -> anyhow::Result<()> {
    for side in sides.iter_mut() {
        side.sql.update("CREATE TABLE small (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(4, k))").await?;
        side.sql.update(&format!("INSERT INTO small SELECT value, value * 7 FROM range(0, {ROWS})")).await?;
    }
    let mut micros: [[Vec<f64>; 2]; 4] = Default::default();
    let end = Instant::now() + duration;
    let mut rounds = 0;
    // The first round is not counted.
    while rounds < 2 || Instant::now() < end {
        for ((statement, _), micros) in STATEMENTS.into_iter().zip(&mut micros) {
            // Who goes second meets the background work of the first.
            let order: [usize; 2] = if rounds % 2 == 0 { [0, 1] } else { [1, 0] };
            for side in order {
                for number in rounds * TURN..(rounds + 1) * TURN {
                    let start = Instant::now();
                    statement.run(&mut sides[side].sql, number).await?;
                    if rounds > 0 {
                        micros[side].push(start.elapsed().as_secs_f64() * 1e6);
                    }
                }
            }
        }
        rounds += 1;
    }
    let changed = format!("SELECT count(*), min(v), max(v) FROM small WHERE k >= {ROWS}");
    for side in sides.iter_mut() {
        expect_integers(&mut side.sql, &changed, &[rounds * TURN, 1, 1]).await?;
    }
    for ((_, name), [many, few]) in STATEMENTS.into_iter().zip(&micros) {
        findings.cost(name, "µs", percentile(many, 50), (OTHER, percentile(few, 50)), Some(1.3));
    }
    Ok(())
}
