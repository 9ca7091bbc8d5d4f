// Updates, rolls back to a tag, updates again, and prints Liquibase's snapshot of the tables.
import java.sql.DriverManager;
import java.nio.file.Path;
import java.util.TreeSet;
import liquibase.Contexts;
import liquibase.LabelExpression;
import liquibase.Liquibase;
import liquibase.database.jvm.JdbcConnection;
import liquibase.resource.DirectoryResourceAccessor;
import liquibase.snapshot.SnapshotControl;
import liquibase.snapshot.SnapshotGeneratorFactory;
import liquibase.structure.core.Table;

public class LiquibaseScenario {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("liquibase.analytics.enabled", "false");
        // Liquibase prints its progress, with times.
        var results = System.out;
        System.setOut(System.err);
        var connection = new JdbcConnection(DriverManager.getConnection(arguments[0]));
        try (var liquibase = new Liquibase("liquibase.yaml", new DirectoryResourceAccessor(Path.of(arguments[1])), connection)) {
            liquibase.update();
            results.println("to run " + liquibase.listUnrunChangeSets(new Contexts(), new LabelExpression()));
            liquibase.rollback("first", "");
            results.println("to run " + liquibase.listUnrunChangeSets(new Contexts(), new LabelExpression()));
            liquibase.update();
            liquibase.validate();
            var database = liquibase.getDatabase();
            var snapshot = SnapshotGeneratorFactory.getInstance()
                .createSnapshot(database.getDefaultSchema(), database, new SnapshotControl(database));
            var lines = new TreeSet<String>();
            for (Table table : snapshot.get(Table.class)) {
                for (var column : table.getColumns()) {
                    lines.add(table + " " + column.getName() + " " + column.getType() + " " + column.isNullable() + " "
                        + column.isAutoIncrement() + " " + column.getDefaultValue() + " " + column.getRemarks());
                }
                table.getIndexes().forEach(index -> lines.add(table + " index " + index));
                table.getUniqueConstraints().forEach(unique -> lines.add(table + " unique " + unique));
                table.getOutgoingForeignKeys().forEach(key -> lines.add(table + " refers " + key));
            }
            lines.forEach(results::println);
        }
    }
}
