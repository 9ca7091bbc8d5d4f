//! Generated scripts of DDL, DML and savepoints, here and on PostgreSQL.
mod full {
    use ancho_integration::run;

    use crate::postgres::harness::compare_client;

    #[test]
    fn both_sessions_see_what_they_see_on_postgresql() {
        run(compare_client("schema_scripts"));
    }
}
