//! Foreign keys beside PostgreSQL: a script of their forms, and generated ones.
use ancho_integration::{gate, run};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::transactions::compare;

const ACTIONS: [&str; 5] = ["NO ACTION", "RESTRICT", "CASCADE", "SET NULL", "SET DEFAULT"];
const TABLES: [&str; 3] = ["a", "b", "c"];

/// A chain of three tables, whose first references itself. No two keys act on one row, since PostgreSQL's outcome would then
/// depend on the order of its triggers.
struct Script {
    random: StdRng,
    lines: Vec<String>,
}

impl Script {
    fn pick(&mut self, all: &[&'static str]) -> &'static str {
        all[self.random.random_range(0..all.len())]
    }

    fn id(&mut self) -> u32 {
        self.random.random_range(1..=8)
    }

    fn reference(&mut self) -> String {
        if self.random.random_bool(0.15) { "NULL".to_owned() } else { self.id().to_string() }
    }

    fn clauses(&mut self) -> String {
        let actions = [self.pick(&ACTIONS), self.pick(&ACTIONS)];
        // After SET DEFAULT, PostgreSQL checks a deferred key partly at once.
        let deferrals = if actions.contains(&"SET DEFAULT") { 1 } else { 3 };
        let deferral = self.pick(&["", "DEFERRABLE", "INITIALLY DEFERRED"][..deferrals]);
        format!("ON DELETE {} ON UPDATE {} {deferral}", actions[0], actions[1])
    }

    fn create(&mut self) {
        let kind = self.pick(&["SIMPLE", "FULL"]);
        let keys = ["(r) REFERENCES a", "(r) REFERENCES a", &format!("(r, v) REFERENCES b (id, v) MATCH {kind}")];
        for (table, key) in TABLES.into_iter().zip(keys) {
            let (clauses, buckets) = (self.clauses(), self.random.random_range(1..4));
            let unique = if table == "b" { "UNIQUE (id, v)," } else { "" };
            self.lines.push(format!(
                "CREATE TABLE {table} (id INT PRIMARY KEY, r INT DEFAULT 1, v INT DEFAULT 0, {unique} FOREIGN KEY {key} \
                 {clauses}) --+ PARTITION BY (bucket({buckets}, id))"
            ));
            self.lines.push(format!("INSERT INTO {table} SELECT n, (n + 1) / 2, 0 FROM generate_series(1, 6) s (n)"));
        }
    }

    fn write(&mut self) {
        let (table, id, other) = (self.pick(&TABLES), self.id(), self.id());
        let (first, second, v) = (self.reference(), self.reference(), self.pick(&["0", "0", "0", "1", "NULL"]));
        let line = match self.random.random_range(0..10) {
            0 | 1 => format!(
                "INSERT INTO {table} VALUES ({id}, {first}, {v}), ({other}, {second}, 0) ON CONFLICT DO NOTHING"
            ),
            2 => format!("INSERT INTO {table} VALUES ({id}, {first}, {v})"),
            3 => format!("INSERT INTO {table} VALUES ({id}, {first}, 0) ON CONFLICT (id) DO UPDATE SET r = {second}"),
            4 => format!("UPDATE {table} SET r = {first} WHERE id IN ({id}, {other})"),
            5 => format!("UPDATE {table} SET id = {other} WHERE id = {id}"),
            6 => format!("UPDATE {table} SET v = {v} WHERE id >= {id}"),
            7 => format!("DELETE FROM {table} WHERE id = {id} RETURNING id"),
            8 => format!("DELETE FROM {table} WHERE id BETWEEN {id} AND {id} + 1"),
            _ => format!(
                "MERGE INTO {table} t USING (VALUES ({id})) s (id) ON t.id = s.id WHEN MATCHED THEN DELETE \
                 WHEN NOT MATCHED THEN INSERT VALUES (s.id, {first}, 0)"
            ),
        };
        self.lines.push(line);
    }

    fn transaction(&mut self) {
        let begin = self.pick(&["BEGIN", "BEGIN; SET CONSTRAINTS ALL DEFERRED"]);
        self.lines.push(begin.to_owned());
        self.write();
        self.lines.push("SAVEPOINT s".to_owned());
        self.write();
        let between = self.pick(&["ROLLBACK TO s", "SELECT 1", "SET CONSTRAINTS ALL IMMEDIATE"]);
        self.lines.push(between.to_owned());
        self.write();
        self.lines.push("COMMIT".to_owned());
    }
}

fn generated(seed: u64) -> Vec<String> {
    let mut script = Script { random: StdRng::seed_from_u64(seed), lines: vec![format!("SELECT {seed} AS seed")] };
    script.create();
    let rows =
        TABLES.map(|table| format!("SELECT '{table}', *, {seed} FROM {table}")).join(" UNION ALL ") + " ORDER BY 1, 2";
    for _ in 0..12 {
        if script.random.random_bool(0.25) {
            script.transaction()
        } else {
            script.write()
        }
        script.lines.push(rows.clone());
    }
    script.lines.push("DROP TABLE a, b, c".to_owned());
    script.lines
}

#[test]
fn a_script_gives_the_answers_of_postgresql() {
    run(compare(include_str!("foreign_keys.sql")));
}

#[test]
fn generated_scripts_give_the_answers_of_postgresql() {
    let lines: Vec<String> = (0..gate::pick(5, 150)).flat_map(generated).collect();
    run(async move { compare(&lines.join("\n")).await });
}
