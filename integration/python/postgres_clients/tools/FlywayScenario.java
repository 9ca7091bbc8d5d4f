// Migrates in two steps, cleans, migrates again, and fails in a migration that must leave nothing behind.
import org.flywaydb.core.Flyway;
import org.flywaydb.core.api.FlywayException;
import org.flywaydb.core.api.MigrationInfo;

public class FlywayScenario {
    static Flyway upTo(String version, String[] arguments) {
        return Flyway.configure().dataSource(arguments[0], null, null).locations("filesystem:" + arguments[1] + "/flyway")
            .schemas("depot").cleanDisabled(false).target(version).load();
    }

    public static void main(String[] arguments) {
        System.out.println("applied " + upTo("2", arguments).migrate().migrationsExecuted);
        Flyway flyway = upTo("4", arguments);
        System.out.println("applied " + flyway.migrate().migrationsExecuted);
        System.out.println("valid " + flyway.validateWithResult().validationSuccessful);
        System.out.println("dropped " + flyway.clean().schemasDropped);
        System.out.println("applied " + flyway.migrate().migrationsExecuted);
        try {
            upTo("5", arguments).migrate();
        } catch (FlywayException error) {
            Throwable cause = error;
            while (!(cause instanceof java.sql.SQLException)) cause = cause.getCause();
            System.out.println("failed " + ((java.sql.SQLException) cause).getSQLState());
        }
        System.out.println("repaired " + flyway.repair().repairActions);
        for (MigrationInfo info : flyway.info().all()) {
            System.out.println(info.getVersion() + " " + info.getDescription() + " " + info.getState());
        }
    }
}
