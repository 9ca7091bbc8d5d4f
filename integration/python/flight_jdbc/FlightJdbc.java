// Checks the Flight SQL JDBC driver against a secure cluster, in a JVM whose zone is Europe/Berlin. Prints each failure.
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.math.BigDecimal;
import java.sql.*;
import java.time.Instant;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Callable;

public class FlightJdbc {
    static final Timestamp LOCAL = Timestamp.valueOf("2024-05-06 07:08:09.123");
    static final Instant INSTANT = Instant.parse("2024-05-06T07:08:09.123Z");

    static String address;
    static Connection db;
    static int failures;

    interface Setter { void set(PreparedStatement statement) throws SQLException; }

    interface Getter { Object get(ResultSet rows) throws SQLException; }

    /** A value as a literal of SQL, as it is bound, and as it is read. */
    record Value(String type, String literal, Setter setter, Getter getter, Object read) {}

    public static void main(String[] arguments) throws Exception {
        address = "jdbc:arrow-flight-sql://" + arguments[0];
        String ca = arguments[1], user = System.getenv("ANCHO_USER");
        db = connect("tlsRootCerts", ca, "user", user, "password", System.getenv("ANCHO_PASSWORD"), "x-ancho-autocommit", "true");
        logins(ca, user);
        transactions(ca);
        types();
        times();
        numbers();
        lengths();
        strings();
        batches();
        metadata();
        same("the recipe", "1 2024-05-06T07:08:09Z 12.50", FlightJdbc::printedByRecipe);
        // `db` stays open: the driver leaks memory when it refuses a value, and then throws on closing.
        System.exit(failures == 0 ? 0 : 1);
    }

    static void recipe() throws SQLException {
        // The manual's recipe.
    }

    static String printedByRecipe() throws SQLException {
        PrintStream out = System.out;
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        System.setOut(new PrintStream(printed, true));
        try {
            recipe();
        } finally {
            System.setOut(out);
        }
        return printed.toString().strip();
    }

    static void logins(String ca, String user) {
        String key = System.getenv("ANCHO_TOKEN");
        same("a token", user, () -> userOf("tlsRootCerts", ca, "token", key));
        same("a key as the password", user, () -> userOf("tlsRootCerts", ca, "user", user, "password", key));
        refused("a wrong password", "UNAUTHENTICATED", () -> userOf("tlsRootCerts", ca, "user", user, "password", "x"));
        refused("no login", "UNAUTHENTICATED", () -> userOf("tlsRootCerts", ca));
        refused("an unknown CA", "certification path", () -> userOf("token", key));
        refused("no TLS", "UNAVAILABLE", () -> userOf("useEncryption", "false", "token", key));
    }

    /** The driver's rollback() does nothing, so a write needs the property that accepts autocommit. */
    static void transactions(String ca) throws SQLException {
        update("CREATE TABLE kept AS SELECT 1 AS id");
        try (Connection plain = connect("tlsRootCerts", ca, "token", System.getenv("ANCHO_TOKEN"))) {
            plain.setAutoCommit(false);
            for (String sql : List.of("DELETE FROM kept", "DELETE FROM kept RETURNING id", "DROP TABLE kept", "DO $$ BEGIN DELETE FROM kept; END $$")) {
                refused(sql, "x-ancho-autocommit=true", () -> run(plain, sql));
            }
            try (PreparedStatement insert = plain.prepareStatement("INSERT INTO kept VALUES (?)")) {
                insert.setInt(1, 2);
                refused("a prepared write", "x-ancho-autocommit=true", insert::executeUpdate);
            }
            run(plain, "SET TIME ZONE 'Asia/Tokyo'");
            run(plain, "BEGIN; DELETE FROM kept; ROLLBACK");
            run(plain, "BEGIN; INSERT INTO kept VALUES (3); COMMIT");
        }
        same("the rows of whole transactions", 4, () -> first("SELECT sum(id) FROM kept"));
    }

    static boolean run(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            return statement.execute(sql);
        }
    }

    static Setter string(String text) {
        return s -> s.setString(1, text);
    }

    static Value object(String type, String literal, Object value) {
        return new Value(type, literal, s -> s.setObject(1, value), r -> r.getObject(1), value);
    }

    static Value timestamp(String type, String text) {
        Timestamp value = Timestamp.valueOf(text);
        Getter getter = r -> r.getObject(1, LocalDateTime.class);
        return new Value(type, "'" + text + "'", string(text), getter, value.toLocalDateTime());
    }

    static Value array(String type, String literal, String element, Object... values) {
        Getter getter = r -> Arrays.toString((Object[]) r.getArray(1).getArray());
        return new Value(type, literal, elements(element, values), getter, Arrays.toString(values));
    }

    static Setter elements(String type, Object... values) {
        return s -> s.setArray(1, db.createArrayOf(type, values));
    }

    static void types() throws SQLException {
        String local = LOCAL.toString(), uuid = "123e4567-e89b-12d3-a456-426614174000";
        Setter instant = string(INSTANT.toString());
        List<Value> values = List.of(
            object("BOOLEAN", "true", true),
            object("TINYINT", "-128", Byte.MIN_VALUE),
            object("SMALLINT", "-32768", Short.MIN_VALUE),
            object("INT", "2147483647", Integer.MAX_VALUE),
            object("BIGINT", "9007199254740991", (1L << 53) - 1),
            new Value("INT UNSIGNED", "4000000000", s -> s.setLong(1, 4000000000L), r -> Integer.toUnsignedLong(r.getInt(1)), 4000000000L),
            new Value("BIGINT UNSIGNED", "5000000000", s -> s.setLong(1, 5000000000L), r -> r.getLong(1), 5000000000L),
            new Value("REAL", "0.1", s -> s.setFloat(1, 0.1f), r -> r.getFloat(1), 0.1f),
            object("DOUBLE", "0.1", 0.1),
            object("DECIMAL(9, 2)", "-12.50", new BigDecimal("-12.50")),
            object("TEXT", "'gr\u00fc\u00df \ud83c\udf36'", "gr\u00fc\u00df \ud83c\udf36"),
            object("UUID", "'" + uuid + "'", uuid),
            object("JSON", "'[1]'", "[1]"),
            new Value("BYTEA", "X'00ff'", s -> s.setBytes(1, new byte[] {0, -1}), r -> Arrays.toString(r.getBytes(1)), "[0, -1]"),
            new Value("DATE", "'2024-05-06'", string("2024-05-06"), r -> r.getDate(1), "2024-05-06"),
            new Value("TIME", "'07:08:09'", string("07:08:09"), r -> r.getTime(1).getTime(), ((7 * 60 + 8) * 60 + 9) * 1000),
            timestamp("TIMESTAMP", local),
            timestamp("TIMESTAMP(0)", "2024-05-06 07:08:09"),
            timestamp("TIMESTAMP(3)", local),
            timestamp("TIMESTAMP(6)", "1960-05-06 07:08:09.123"),
            timestamp("TIMESTAMP(9)", local + "456789"),
            new Value("TIMESTAMPTZ", "'" + INSTANT + "'", instant, r -> r.getObject(1, Instant.class), INSTANT),
            array("INT[]", "[1, NULL, 3]", "INTEGER", 1, null, 3),
            array("TEXT[]", "['a', 'b']", "VARCHAR", "a", "b"),
            new Value("TIMESTAMP[]", "[TIMESTAMP '2024-05-06 07:08:09.123']", string("{\"" + local + "\"}"),
                r -> ((Object[]) r.getArray(1).getArray()).length, 1));
        List<String> columns = new ArrayList<>(), literals = new ArrayList<>();
        for (Value value : values) {
            columns.add("c" + columns.size() + " " + value.type);
            literals.add(value.literal);
        }
        update("CREATE TABLE every (id INT, " + String.join(", ", columns) + ")");
        update("INSERT INTO every VALUES (1, " + String.join(", ", literals) + ")");
        for (int at = 0; at < values.size(); at++) {
            Value value = values.get(at);
            String column = "c" + at, count = "SELECT count(*) FROM every WHERE " + column;
            same(value.type + " read", value.read, () -> first("SELECT " + column + " FROM every WHERE id = 1", s -> {}, value.getter));
            same(value.type + " compared", 1, () -> first(count + " = ?", value.setter));
            same(value.type + " stored", 2, () -> {
                update("INSERT INTO every (" + column + ") VALUES (?)", value.setter);
                return first(count + " = (SELECT " + column + " FROM every WHERE id = 1)");
            });
            same(value.type + " as NULL", 0, () -> first(count + " = ?", s -> s.setNull(1, Types.NULL)));
        }
    }

    static void times() throws SQLException {
        update("CREATE TABLE events (id INT, at TIMESTAMP, zoned TIMESTAMPTZ, day DATE)");
        update("INSERT INTO events VALUES (1, '2020-01-01', '2020-01-01', '2020-01-01'), (2, '2030-01-01', '2030-01-01', '2030-01-01')");
        Setter local = string(LOCAL.toString());
        // The driver would send a local time for an instant, cut microseconds, or take a number for a time.
        for (String column : List.of("at", "zoned", "day")) {
            for (Object value : List.of(LOCAL, 2017, 1700000000L)) {
                refused(value + " for " + column, "Utf8", () -> update("DELETE FROM events WHERE " + column + " > ?", s -> s.setObject(1, value)));
            }
        }
        same("a far bound", 2, () -> first("SELECT count(*) FROM events WHERE at < ?", string("9999-12-31 00:00:00")));
        same("a deletion by time", 1, () -> update("DELETE FROM events WHERE at > ?", local));
        same("an update", LocalDateTime.parse("2024-05-06T07:08:09.123"), () -> {
            update("UPDATE events SET at = ?", local);
            return first("SELECT at FROM events", s -> {}, r -> r.getObject(1, LocalDateTime.class));
        });
        same("a difference of dates", 2, () -> first("SELECT day - ? FROM events", string("2019-12-30")));
        update("SET TIME ZONE 'Asia/Tokyo'");
        same("an instant in a session's zone", INSTANT, () -> {
            update("UPDATE events SET zoned = ?", string(INSTANT.toString()));
            return first("SELECT zoned FROM events", s -> {}, r -> r.getObject(1, Instant.class));
        });
        update("SET TIME ZONE 'UTC'");
        update("CREATE TABLE days AS SELECT arrow_cast(DATE '2024-05-06', 'Date64') AS day");
        same("a date in milliseconds", 1, () -> first("SELECT count(*) FROM days WHERE day = ?", string("2024-05-06")));
    }

    static void numbers() throws SQLException {
        update("CREATE TABLE numbers (id INT PRIMARY KEY, price DECIMAL(9, 2))");
        update("INSERT INTO numbers (id) VALUES (7)");
        same("a key", 7, () -> first("SELECT id FROM numbers WHERE id = ?", s -> s.setInt(1, 7)));
        String count = "SELECT count(*) FROM numbers WHERE ";
        same("a long that would wrap", 0, () -> first(count + "id = ?", s -> s.setLong(1, 4294967303L)));
        same("the largest long as a bound", 1, () -> first(count + "id < ?", s -> s.setLong(1, Long.MAX_VALUE)));
        same("a fraction", 0, () -> first(count + "id = ?", s -> s.setDouble(1, 7.5)));
        same("a decimal fraction", 1, () -> first(count + "id < ?", s -> s.setBigDecimal(1, new BigDecimal("7.5"))));
        update("CREATE TABLE lists AS SELECT CAST([7] AS INT[]) AS ids");
        same("an element that would be cut", false, () -> first("SELECT ids = ? FROM lists", elements("DOUBLE", 7.5)));
        same("an element that would wrap", false, () -> first("SELECT ids = ? FROM lists", elements("BIGINT", 4294967303L)));
        refused("a long for a column", "parameter $1", () -> update("INSERT INTO numbers (id) VALUES (?)", s -> s.setLong(1, 4294967297L)));
        refused("a long that is rounded", "CAST(? AS BIGINT)", () -> first(count + "CAST(id AS BIGINT) = ?", s -> s.setLong(1, (1L << 53) + 1)));
        same("an integer as a factor", 14, () -> first("SELECT id * ? FROM numbers", s -> s.setInt(1, 2)));
        same("a fraction as a divisor", 2.8, () -> first("SELECT id / ? FROM numbers", s -> s.setDouble(1, 2.5)));
        refused("a whole divisor", "2 and 2.0", () -> first("SELECT id / ? FROM numbers", s -> s.setDouble(1, 2)));
        same("a double beyond REAL", false, () -> first("SELECT CAST('inf' AS REAL) = ?", s -> s.setDouble(1, 1e39)));
        same("a limit", 7, () -> first("SELECT id FROM numbers LIMIT CAST(? AS BIGINT)", s -> s.setString(1, "1")));
        same("a fraction as a factor", 52.5, () -> first("SELECT id * CAST(? AS DOUBLE) FROM numbers", s -> s.setString(1, "7.5")));
        same("a long beyond INT", 0, () -> first("SELECT count(*) FROM numbers WHERE id = CAST(? AS BIGINT)", s -> s.setString(1, "4294967303")));
        refused("another scale", "scale", () -> update("UPDATE numbers SET price = ?", s -> s.setBigDecimal(1, new BigDecimal("1.234"))));
    }

    /** The driver would cut, pad or drop these values. */
    static void lengths() throws SQLException {
        update("CREATE TABLE fixed AS SELECT arrow_cast([1, 2], 'FixedSizeList(2, Float32)') AS point");
        String code = "SELECT arrow_cast(X'0102', 'FixedSizeBinary(2)') = ?";
        same("bytes of the length", true, () -> first(code, s -> s.setBytes(1, new byte[] {1, 2})));
        same("more bytes", false, () -> first(code, s -> s.setBytes(1, new byte[] {1, 2, 3})));
        same("a vector of the length", 1, () -> update("UPDATE fixed SET point = ?", elements("REAL", 3f, 4f)));
        refused("a short vector", "parameter $1", () -> update("UPDATE fixed SET point = ?", elements("REAL", 5f)));
        same("what was stored", 1, () -> first("SELECT count(*) FROM fixed WHERE point[2] = 4"));
        refused("an array of intervals", "not yet supported", () -> first("SELECT [INTERVAL '1 day'] = ?", elements("VARCHAR", "1 day")));
    }

    /** A parameter with a cast is a string, which gives any value exactly. */
    static void strings() {
        String[][] values = {
            {"TIMESTAMP", "2024-05-06 07:08:09.123456"}, {"TIMESTAMPTZ", "2024-05-06 07:08:09+02"}, {"INTERVAL", "1 day"},
            {"DECIMAL(9, 2)", "1.5"}, {"DOUBLE", "1.5"}, {"INT", "7"},
        };
        for (String[] value : values) {
            String sql = "SELECT CAST(? AS " + value[0] + ") = CAST('" + value[1] + "' AS " + value[0] + ")";
            same(value[0] + " as a string", true, () -> first(sql, s -> s.setString(1, value[1])));
        }
        same("an interval read", "P1D PT0S", () -> first("SELECT INTERVAL '1 day'"));
        same("a struct read", "{\"a\":1}", () -> first("SELECT {a: 1}"));
        same("a map read", "{\"a\":1}", () -> first("SELECT MAP {'a': 1}"));
    }

    static int insertAll(long... ids) throws SQLException {
        try (PreparedStatement insert = db.prepareStatement("INSERT INTO batched VALUES (?, ?)")) {
            for (long id : ids) {
                insert.setLong(1, id);
                insert.setString(2, id == 2 ? null : LOCAL.toString());
                insert.addBatch();
            }
            return Arrays.stream(insert.executeBatch()).sum();
        }
    }

    static void batches() throws SQLException {
        update("CREATE TABLE batched (id INT CHECK (id > 0), at TIMESTAMP)");
        same("a batch", 3, () -> insertAll(1, 2, 3));
        same("its times", 2, () -> first("SELECT count(*) FROM batched WHERE at = '2024-05-06 07:08:09.123'"));
        refused("a batch with a bad row", "the 1 before it are applied", () -> insertAll(4, -1));
        try (Statement plain = db.createStatement(); PreparedStatement prepared = db.prepareStatement("INSERT INTO batched (id) VALUES (6)")) {
            plain.execute("INSERT INTO batched (id) VALUES (5)");
            prepared.execute();
        }
        same("each row once", "[1, 2, 3, 4, 5, 6]", () -> first("SELECT CAST(array_agg(id ORDER BY id) AS TEXT) FROM batched"));
    }

    static void metadata() throws SQLException {
        update("CREATE TABLE described (id INT PRIMARY KEY, name TEXT NOT NULL, price DECIMAL(9, 2))");
        update("INSERT INTO described VALUES (1, 'a', 1.5)");
        DatabaseMetaData about = db.getMetaData();
        same("the product", "Ancho", about::getDatabaseProductName);
        same("transactions", false, about::supportsTransactions);
        same("savepoints", false, about::supportsSavepoints);
        same("the isolation level", Connection.TRANSACTION_NONE, about::getDefaultTransactionIsolation);
        same("serializable", false, () -> about.supportsTransactionIsolationLevel(Connection.TRANSACTION_SERIALIZABLE));
        same("tables", "[public described TABLE]", () -> listed(about.getTables(null, null, "descr%", null), "TABLE_SCHEM", "TABLE_NAME", "TABLE_TYPE"));
        same("keys", "[id 1]", () -> listed(about.getPrimaryKeys(null, "public", "described"), "COLUMN_NAME", "KEY_SEQ"));
        same("columns", "[id INTEGER NO, name VARCHAR NO, price DECIMAL YES]",
            () -> listed(about.getColumns(null, "public", "described", null), "COLUMN_NAME", "TYPE_NAME", "IS_NULLABLE"));
        same("a decimal column", "[9 2]", () -> listed(about.getColumns(null, "public", "described", "price"), "COLUMN_SIZE", "DECIMAL_DIGITS"));
        same("a decimal result", "9 2", () -> first("SELECT price FROM described", s -> {}, r -> digits(r.getMetaData())));
        try (PreparedStatement select = db.prepareStatement("SELECT price FROM described")) {
            same("a prepared decimal result", "9 2", () -> digits(select.getMetaData()));
        }
    }

    static String digits(ResultSetMetaData columns) throws SQLException {
        return columns.getPrecision(1) + " " + columns.getScale(1);
    }

    static List<String> listed(ResultSet rows, String... columns) throws SQLException {
        try (rows) {
            List<String> lines = new ArrayList<>();
            while (rows.next()) {
                List<String> line = new ArrayList<>();
                for (String column : columns) line.add(rows.getString(column));
                lines.add(String.join(" ", line));
            }
            return lines;
        }
    }

    static Connection connect(String... options) throws SQLException {
        Properties properties = new Properties();
        for (int at = 0; at < options.length; at += 2) properties.put(options[at], options[at + 1]);
        return DriverManager.getConnection(address, properties);
    }

    static Object userOf(String... options) throws SQLException {
        try (Connection other = connect(options); Statement statement = other.createStatement()) {
            return listed(statement.executeQuery("SELECT current_user AS name"), "name").get(0);
        }
    }

    static void update(String sql) throws SQLException {
        try (Statement statement = db.createStatement()) {
            statement.executeUpdate(sql);
        }
    }

    static int update(String sql, Setter setter) throws SQLException {
        try (PreparedStatement statement = db.prepareStatement(sql)) {
            setter.set(statement);
            return statement.executeUpdate();
        }
    }

    static Object first(String sql) throws SQLException {
        return first(sql, s -> {});
    }

    static Object first(String sql, Setter setter) throws SQLException {
        return first(sql, setter, r -> r.getObject(1));
    }

    static Object first(String sql, Setter setter, Getter getter) throws SQLException {
        try (PreparedStatement statement = db.prepareStatement(sql)) {
            setter.set(statement);
            try (ResultSet rows = statement.executeQuery()) {
                return rows.next() ? getter.get(rows) : "no row";
            }
        }
    }

    static void same(String what, Object expected, Callable<Object> actual) {
        try {
            Object found = actual.call();
            if (!String.valueOf(expected).equals(String.valueOf(found))) fail(what, found + " instead of " + expected);
        } catch (Exception error) {
            fail(what, causes(error));
        }
    }

    static void refused(String what, String reason, Callable<Object> action) {
        try {
            fail(what, "not refused, gave " + action.call());
        } catch (Exception error) {
            if (!causes(error).contains(reason)) fail(what, causes(error));
        }
    }

    static String causes(Throwable error) {
        return error.getCause() == null ? error.toString() : error + "; " + causes(error.getCause());
    }

    static void fail(String what, String how) {
        failures++;
        System.out.println("FAILED " + what + ": " + how);
    }
}
