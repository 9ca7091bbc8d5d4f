//! Tables that share one slot.
use ancho_sources::changes::shared_log::SharedLog;

use super::*;

pub(super) type Stream = Box<dyn ChangeStream>;

const SLOTS: &str = "SELECT count(*) FROM pg_replication_slots";

pub(super) fn native(postgres: &Postgres, table: &str) -> Remote {
    remote(postgres, table, &[("pg_types", "native")])
}

impl Subscription {
    /// With the table's primary key, if it has one.
    pub(super) async fn join(remote: &Remote, name: &str) -> Result<Self, Error> {
        let copy = ancho_sources::changes(remote)?.join(name, &[]).await?;
        Self::of(remote, name.to_owned(), copy.table.primary_key(), copy).await
    }

    pub(super) async fn share(&self, log: &SharedLog) -> Result<Stream, Error> {
        timeout(DEADLINE, self.source.follow_shared(log, &self.name, &self.position, &self.followed)).await.unwrap()
    }

    /// What a new stream has up to the end of the log.
    pub(super) async fn catch_up(&mut self, log: &SharedLog) -> Vec<String> {
        let mut stream = self.share(log).await.unwrap();
        self.read(&mut stream).await
    }

    pub(super) async fn assert_lost(&self, log: &SharedLog, cause: &str) {
        let error = self.share(log).await.err().expect(cause);
        assert!(error.kind == ErrorKind::Corrupt && error.message.contains(cause), "{error}");
    }
}

pub(super) async fn join(postgres: &Postgres, table: &str) -> Subscription {
    Subscription::join(&native(postgres, table), &format!("c_{table}")).await.unwrap()
}

pub(super) async fn confirm(postgres: &Postgres, log: &SharedLog, position: &Position) {
    let order = position.order.unwrap();
    log.confirm(order);
    wait_for(postgres, &format!("SELECT bool_or(confirmed_flush_lsn - '0/0' = {order}) FROM pg_replication_slots"))
        .await;
}

async fn failure(stream: &mut Stream) -> (usize, Error) {
    let mut transactions = 0;
    loop {
        match timeout(DEADLINE, stream.next()).await.unwrap() {
            Ok(event) => transactions += usize::from(matches!(event, Event::Commit { source_time_ms: Some(_), .. })),
            Err(error) => return (transactions, error),
        }
    }
}

#[test]
fn the_name_of_a_slot_keeps_its_stored_form() {
    let params = BTreeMap::from([("pg_db".to_owned(), Secret::new("${env:DB}"))]);
    let source =
        ancho_sources::changes(&Remote { kind: RemoteKind::Postgres, from: "postgres:t".into(), params }).unwrap();
    assert_eq!(source.log("ancho_cluster_7").unwrap(), "ancho_cluster_s4c6f45c3a1e0");
}

#[tokio::test]
async fn one_slot_serves_tables_at_their_own_positions_and_goes_with_the_last() {
    let (postgres, log) = (Postgres::start().await.unwrap(), SharedLog::default());
    postgres
        .execute("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, n numeric(3))")
        .await
        .unwrap();
    let (mut a, mut b) = tokio::join!(join(&postgres, "a"), join(&postgres, "b"));
    let mut twin = Subscription::join(&native(&postgres, "a"), "c_twin").await.unwrap();
    let mut of_a = a.share(&log).await.unwrap();
    postgres.execute("INSERT INTO a VALUES (1); INSERT INTO b VALUES (1, 1)").await.unwrap();
    assert_eq!(a.read(&mut of_a).await, ["Upsert 1", "Commit"]);
    of_a.confirm(&a.position);

    // The log is read again for those that come late.
    let mut of_b = b.share(&log).await.unwrap();
    assert_eq!(b.read(&mut of_b).await, ["Upsert 1,1", "Commit"]);
    assert_eq!(twin.catch_up(&log).await, ["Upsert 1", "Commit"]);
    wait_for(&postgres, "SELECT count(*) = 1 FROM pg_stat_replication").await;
    assert_eq!(value(&postgres, LEFT).await, "2");

    let bad = "BEGIN; INSERT INTO b VALUES (2, 2); COMMIT; INSERT INTO b VALUES (3, 'NaN'); INSERT INTO a VALUES (2)";
    postgres.execute(bad).await.unwrap();
    let (transactions, error) = failure(&mut of_b).await;
    assert_eq!((transactions, error.kind), (1, ErrorKind::OutOfRange), "{error}");
    assert_eq!(a.read(&mut of_a).await, ["Upsert 2", "Commit"]);
    assert!(
        a.source.held_bytes(&a.name).await.unwrap().unwrap() >= a.position.order.unwrap() - b.position.order.unwrap()
    );

    confirm(&postgres, &log, &a.position).await;
    twin.assert_lost(&log, "has advanced").await;
    let stranger = Subscription::join(&native(&postgres, "a"), "other_a").await.unwrap();
    assert_eq!(value(&postgres, SLOTS).await, "2");
    stranger.source.leave(&stranger.name, &Vec::new).await.unwrap();

    let rest = vec![native(&postgres, "a")];
    for gone in [&twin, &b] {
        gone.source.leave(&gone.name, &|| rest.clone()).await.unwrap();
    }
    assert_eq!(value(&postgres, "SELECT string_agg(tablename, ',') FROM pg_publication_tables").await, "a");
    postgres.execute("DELETE FROM a WHERE id = 1").await.unwrap();
    assert_eq!(a.read(&mut of_a).await, ["Delete 1", "Commit"]);
    a.source.leave(&a.name, &Vec::new).await.unwrap();
    let left = format!(
        "{LEFT} + (SELECT count(*) FROM pg_event_trigger) + (SELECT count(*) FROM pg_namespace WHERE oid > 16383)"
    );
    assert_eq!(value(&postgres, &left).await, "0");

    join(&postgres, "a").await;
    a.assert_lost(&SharedLog::default(), "has advanced").await;
}

#[tokio::test]
async fn a_table_joins_under_writes_without_a_gap_an_overlap_or_a_spare_slot() {
    for postgres in [Postgres::start().await.unwrap(), Postgres::start_18().await.unwrap()] {
        let create =
            "CREATE TABLE first (id int PRIMARY KEY); CREATE TABLE t (id serial); ALTER TABLE t REPLICA IDENTITY FULL";
        postgres.execute(create).await.unwrap();
        let log = SharedLog::default();
        let _reading = join(&postgres, "first").await.share(&log).await.unwrap();
        let fill = "SELECT pg_create_physical_replication_slot('s' || n) \
            FROM generate_series(2, current_setting('max_replication_slots')::int) n";
        postgres.execute(fill).await.unwrap();
        // An open transaction on another table delays nothing.
        let bystander = postgres.connect().await.unwrap();
        bystander.batch_execute("BEGIN; INSERT INTO first VALUES (1)").await.unwrap();

        let write = "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM first) LOOP INSERT INTO t DEFAULT VALUES; \
            PERFORM pg_sleep(random() / 20); INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$";
        let joining = async {
            wait_for(&postgres, "SELECT count(*) > 8 FROM t").await;
            let mut joined = Vec::new();
            for index in 0..4 {
                joined.push(Subscription::join(&native(&postgres, "t"), &format!("c_{index}")).await.unwrap());
            }
            bystander.batch_execute("COMMIT").await.unwrap();
            joined
        };
        let (written, joined) =
            tokio::join!(futures::future::try_join_all([write; 4].map(|sql| postgres.execute(sql))), joining);
        written.unwrap();
        let count: usize = value(&postgres, "SELECT count(*) FROM t").await.parse().unwrap();
        for mut table in joined {
            let lines = table.catch_up(&log).await;
            let streamed = lines.iter().filter_map(|line| line.strip_prefix("Upsert "));
            let mut ids: Vec<usize> =
                table.copied.iter().map(String::as_str).chain(streamed).map(|id| id.parse().unwrap()).collect();
            ids.sort_unstable();
            assert_eq!(ids, (1..=count).collect::<Vec<_>>());
        }
    }
}

#[tokio::test]
async fn a_copy_waits_for_a_transaction_that_is_logged_but_not_visible() {
    let mut postgres = Postgres::start().await.unwrap();
    postgres.execute("CREATE TABLE t (id int PRIMARY KEY)").await.unwrap();
    join(&postgres, "t").await;
    postgres.execute("ALTER SYSTEM SET synchronous_standby_names = 'absent'").await.unwrap();
    postgres.restart().await.unwrap();
    let joining = async {
        wait_for(&postgres, "SELECT true FROM pg_stat_activity WHERE wait_event = 'SyncRep'").await;
        join(&postgres, "t").await
    };
    let releasing = async {
        wait_for(
            &postgres,
            "SELECT true FROM pg_stat_activity WHERE application_name = 'ancho' AND query ~ 'pg_locks'",
        )
        .await;
        postgres
            .execute("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
            .await
            .unwrap();
    };
    let (inserted, table, ()) = tokio::join!(postgres.execute("INSERT INTO t VALUES (1)"), joining, releasing);
    inserted.unwrap();
    assert_eq!(table.copied, ["1"]);
}

#[tokio::test]
async fn a_stream_that_is_not_read_stops_no_other_and_catches_up() {
    let (postgres, log) = (Postgres::start().await.unwrap(), SharedLog::default());
    postgres
        .execute("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, body text)")
        .await
        .unwrap();
    let (mut a, mut b) = (join(&postgres, "a").await, join(&postgres, "b").await);
    let (mut of_a, mut of_b) = (a.share(&log).await.unwrap(), b.share(&log).await.unwrap());
    let insert = "INSERT INTO b SELECT generate_series(1, 30), repeat('x', 500000); INSERT INTO a VALUES (1)";
    postgres.execute(insert).await.unwrap();
    assert_eq!(a.read(&mut of_a).await, ["Upsert 1", "Commit"]);
    assert_eq!(failure(&mut of_b).await.1.kind, ErrorKind::Unavailable);
    assert_eq!(b.catch_up(&log).await.len(), 31);
    postgres.execute("INSERT INTO a VALUES (2)").await.unwrap();
    assert_eq!(a.read(&mut of_a).await, ["Upsert 2", "Commit"]);
}

#[tokio::test]
async fn a_table_moves_from_its_own_slot_without_a_copy() {
    move_to_shared_slot(Postgres::start().await.unwrap(), false).await;
}

#[tokio::test]
async fn a_table_moves_although_no_slot_is_free() {
    move_to_shared_slot(Postgres::start().await.unwrap(), true).await;
    move_to_shared_slot(Postgres::start_18().await.unwrap(), true).await;
}

async fn move_to_shared_slot(postgres: Postgres, is_full: bool) {
    let log = SharedLog::default();
    postgres.execute("CREATE TABLE c_1 (id int PRIMARY KEY); CREATE TABLE c_2 (id int PRIMARY KEY)").await.unwrap();
    let mut table = Subscription::new(&remote(&postgres, "c_1", &[])).await.unwrap();
    Subscription::new(&remote(&postgres, "c_2", &[])).await.unwrap();
    let fill = "SELECT pg_create_physical_replication_slot('s' || n) \
        FROM generate_series(3, current_setting('max_replication_slots')::int) n";
    postgres.execute(&format!("{fill} WHERE {is_full}")).await.unwrap();
    let is_old = |position: &Position| position.token.split(' ').count() == 7;
    assert!(is_old(&table.position));
    let (mut stream, mut written, mut received) = (table.share(&log).await.unwrap(), 0, 0);
    while is_old(&table.position) {
        written += 1;
        assert!(written < 2000, "it has not moved");
        postgres.execute(&format!("INSERT INTO c_1 VALUES ({written})")).await.unwrap();
        match timeout(DEADLINE, stream.next()).await.unwrap().unwrap() {
            Event::Changes(changes) => received += changes.operations.len(),
            Event::Commit { position, .. } => table.position = position,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(value(&postgres, &format!("{SLOTS} WHERE slot_name = 'c_1'")).await, if is_full { "0" } else { "1" });
    postgres
        .execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE plugin IS NULL")
        .await
        .unwrap();
    stream.confirm(&table.position);
    wait_for(&postgres, &format!("{LEFT} = 4")).await;
    assert_eq!(received + table.read(&mut stream).await.len() / 2, written);
    postgres.execute("DELETE FROM c_1 WHERE id = 1").await.unwrap();
    assert_eq!(table.catch_up(&SharedLog::default()).await, ["Delete 1", "Commit"]);
}

#[tokio::test]
async fn a_partition_that_is_followed_beside_its_table_gets_its_own_slot() {
    let (postgres, log) = (Postgres::start().await.unwrap(), SharedLog::default());
    let create = "CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF p DEFAULT";
    postgres.execute(create).await.unwrap();
    let (leaf, whole) = (join(&postgres, "leaf").await, join(&postgres, "p").await);
    assert!(schema_change(&mut leaf.share(&log).await.unwrap()).await.contains("does not include"));
    let leaf = join(&postgres, "leaf").await;
    postgres.execute("INSERT INTO p VALUES (1)").await.unwrap();
    for mut table in [leaf, whole] {
        assert_eq!(table.catch_up(&log).await, ["Upsert 1", "Commit"]);
    }
}

#[tokio::test]
async fn a_table_with_a_new_owner_leaves_the_publication() {
    let postgres = Postgres::start().await.unwrap();
    let create = "CREATE USER app REPLICATION PASSWORD 'p'; GRANT CREATE ON DATABASE postgres TO app; \
        CREATE TABLE a (id int PRIMARY KEY); ALTER TABLE a OWNER TO app";
    postgres.execute(create).await.unwrap();
    let of = |table: &str| remote(&postgres, table, &[("pg_user", "app"), ("pg_pass", "p")]);
    let (table, rest) = (Subscription::join(&of("a"), "c_a").await.unwrap(), vec![of("b")]);
    postgres.execute("ALTER TABLE a OWNER TO postgres").await.unwrap();
    table.source.leave(&table.name, &|| rest.clone()).await.unwrap();
    assert_eq!(value(&postgres, "SELECT count(*) FROM pg_publication_rel").await, "0");
}
