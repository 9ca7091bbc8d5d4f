// Transactions, batches, fetch sizes and metadata through pgjdbc. jdbc.py runs it.
import java.math.BigDecimal;
import java.net.URI;
import java.sql.*;

class Jdbc {
    static void recipe() throws Exception {
        // The manual's recipe.
    }

    static void print(ResultSet rows, String... columns) throws SQLException {
        while (rows.next()) {
            for (String column : columns) System.out.print(column + "=" + rows.getObject(column) + " ");
            System.out.println();
        }
    }

    static void attempt(Statement statement, String sql) {
        try {
            System.out.println(sql + ": " + statement.executeUpdate(sql));
        } catch (SQLException error) {
            System.out.println(sql + ": " + error.getSQLState());
        }
    }

    // The driver finds the stored columns by the numbers in RowDescription.
    static void editRows(Connection db) throws SQLException {
        Statement editing = db.createStatement(ResultSet.TYPE_SCROLL_INSENSITIVE, ResultSet.CONCUR_UPDATABLE);
        ResultSet rows = editing.executeQuery("SELECT s, k FROM j ORDER BY k");
        ResultSetMetaData columns = rows.getMetaData();
        for (int at = 1; at <= 2; at++) {
            String base = ((org.postgresql.PGResultSetMetaData) columns).getBaseColumnName(at);
            System.out.println(columns.getTableName(at) + " " + base + " " + columns.isNullable(at));
        }
        rows.next();
        rows.updateString(1, "edited");
        rows.updateRow();
        rows.refreshRow();
        rows.next();
        rows.deleteRow();
        rows.moveToInsertRow();
        rows.updateLong(2, 30);
        rows.insertRow();
        print(editing.executeQuery("SELECT k, s FROM j ORDER BY k"), "k", "s");
    }

    public static void main(String[] arguments) throws Exception {
        recipe();
        URI at = URI.create(arguments[0]);
        String url = "jdbc:postgresql://" + at.getHost() + ":" + at.getPort() + at.getPath();
        try (Connection db = DriverManager.getConnection(url, at.getUserInfo(), "")) {
            Statement plain = db.createStatement();
            plain.execute("CREATE TABLE j (k BIGINT PRIMARY KEY, s VARCHAR(9), n NUMERIC(9, 2), t TIMESTAMP, b BOOL)");
            db.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
            System.out.println(db.getTransactionIsolation() + " " + db.isValid(30) + " " + db.getSchema());
            db.setAutoCommit(false);
            PreparedStatement insert = db.prepareStatement("INSERT INTO j VALUES (?, ?, ?, ?, ?)");
            for (int k = 1; k < 9; k++) {
                insert.setInt(1, k);
                insert.setString(2, k == 2 ? null : "it's " + k);
                insert.setBigDecimal(3, BigDecimal.valueOf(k, 1));
                insert.setTimestamp(4, Timestamp.valueOf("2024-01-02 03:04:05." + k));
                insert.setBoolean(5, k > 4);
                insert.addBatch();
            }
            System.out.println(java.util.Arrays.toString(insert.executeBatch()));
            Savepoint savepoint = db.setSavepoint();
            attempt(plain, "DELETE FROM j WHERE k > 2");
            attempt(plain, "INSERT INTO j (k) VALUES (1)");
            attempt(plain, "DELETE FROM j");
            db.rollback(savepoint);
            db.commit();
            plain.executeUpdate("INSERT INTO j (k) VALUES (20)", Statement.RETURN_GENERATED_KEYS);
            print(plain.getGeneratedKeys(), "k");
            db.rollback();

            // The portal stays open during the look-ups, which turn to binary after five runs.
            db.setReadOnly(true);
            plain.setFetchSize(3);
            PreparedStatement lookUp = db.prepareStatement("SELECT * FROM j WHERE k = ?");
            for (ResultSet keys = plain.executeQuery("SELECT k FROM j ORDER BY k"); keys.next(); ) {
                lookUp.setLong(1, keys.getLong(1));
                print(lookUp.executeQuery(), "k", "s", "n", "t", "b");
            }
            attempt(plain, "DELETE FROM j");
            db.rollback();
            db.setReadOnly(false);
            db.setAutoCommit(true);

            plain.execute("ALTER TABLE j ADD COLUMN added INT");
            print(lookUp.executeQuery(), "k", "added");
            editRows(db);
            DatabaseMetaData catalog = db.getMetaData();
            print(catalog.getTables(null, "public", "j", null), "TABLE_NAME", "TABLE_TYPE");
            print(catalog.getColumns(null, "public", "j", "%"), "COLUMN_NAME", "TYPE_NAME", "COLUMN_SIZE", "NULLABLE");
            print(catalog.getPrimaryKeys(null, "public", "j"), "COLUMN_NAME", "KEY_SEQ", "PK_NAME");
        }
    }
}
