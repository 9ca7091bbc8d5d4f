// Creates a schema, updates it for a larger model, validates it, and uses the entities.
import jakarta.persistence.*;
import java.math.BigDecimal;
import java.time.*;
import java.util.*;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.cfg.Configuration;
import org.hibernate.exception.ConstraintViolationException;
import org.hibernate.type.SqlTypes;

public class HibernateScenario {
    public enum Rig { SLOOP, KETCH }

    @Entity(name = "FirstShip") @Table(name = "ship")
    public static class FirstShip {
        @Id @GeneratedValue @SequenceGenerator(sequenceName = "ship_seq") Long id;
        @Column(length = 20, nullable = false, unique = true) String name;
    }

    @Entity(name = "Ship") @Table(name = "ship")
    public static class Ship {
        @Id @GeneratedValue Long id;
        @Column(length = 60, nullable = false, unique = true) String name;
        @Enumerated(EnumType.STRING) Rig rig;
        @JdbcTypeCode(SqlTypes.ARRAY) int[] masts;
        UUID registration;
        @OneToMany(mappedBy = "ship", cascade = CascadeType.ALL, orphanRemoval = true) List<Voyage> voyages = new ArrayList<>();
    }

    @Entity(name = "Voyage") @Table(name = "voyage", indexes = @Index(name = "by_day", columnList = "sailed"))
    public static class Voyage {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
        @Version int version;
        @ManyToOne(optional = false) Ship ship;
        LocalDate sailed;
        Instant logged;
        @Column(precision = 8, scale = 2) BigDecimal fare;
        @ElementCollection Set<String> ports = new TreeSet<>();
    }

    static SessionFactory open(String url, String action, Class<?>... entities) {
        var configuration = new Configuration().setProperty("hibernate.connection.url", url)
            .setProperty("hibernate.hbm2ddl.auto", action).setProperty("hibernate.hbm2ddl.halt_on_error", "true")
            .setProperty("hibernate.jdbc.batch_size", "10");
        for (var entity : entities) configuration.addAnnotatedClass(entity);
        return configuration.buildSessionFactory();
    }

    static Ship ship(String name, Rig rig, int voyages) {
        var ship = new Ship();
        ship.name = name;
        ship.rig = rig;
        ship.masts = new int[] {12, voyages};
        ship.registration = new UUID(0, voyages);
        for (int number = 1; number <= voyages; number++) {
            var voyage = new Voyage();
            voyage.ship = ship;
            voyage.sailed = LocalDate.of(2024, number, 9);
            voyage.logged = Instant.ofEpochSecond(1_700_000_000L + number);
            voyage.fare = BigDecimal.valueOf(1050L * number, 2);
            voyage.ports.addAll(List.of("Cork", "Port " + number));
            ship.voyages.add(voyage);
        }
        return ship;
    }

    static final String[] QUERIES = {
        "select s.id, s.name, s.rig, count(v), sum(v.fare) from Ship s left join s.voyages v group by s.id, s.name, s.rig order by s.id",
        "select v.id, extract(month from v.sailed), v.logged, size(v.ports) from Voyage v where 'Port 2' member of v.ports order by v.id",
        "select s.name, s.masts from Ship s where exists (from Voyage v where v.ship = s and v.fare > 25) order by s.name",
        "select v.id, rank() over (partition by v.ship.id order by v.fare desc) from Voyage v order by v.id limit 3 offset 1",
        "select upper(s.name) || '!', s.registration from Ship s where s.name ilike '%R%' order by s.name",
    };

    static void use(SessionFactory factory) {
        factory.inTransaction(session -> {
            session.persist(ship("Petrel", Rig.SLOOP, 3));
            session.persist(ship("Tern", Rig.KETCH, 2));
        });
        factory.inTransaction(session -> {
            for (String query : QUERIES) {
                System.out.println(Arrays.deepToString(session.createQuery(query, Object[].class).list().toArray()));
            }
            var petrel = session.createQuery("from Ship s join fetch s.voyages where s.name = :name", Ship.class)
                .setParameter("name", "Petrel").getSingleResult();
            petrel.voyages.removeIf(voyage -> voyage.sailed.getMonthValue() == 3);
            session.find(Voyage.class, 1L, LockModeType.PESSIMISTIC_WRITE).fare = BigDecimal.ONE;
        });
        Voyage stale = factory.fromTransaction(session -> session.find(Voyage.class, 4L));
        factory.inTransaction(session -> System.out.println("updated " + session
            .createMutationQuery("update versioned Voyage v set v.fare = v.fare * 2 where v.ship.name = 'Tern'").executeUpdate()));
        try {
            factory.inTransaction(session -> session.merge(stale));
        } catch (OptimisticLockException error) {
            System.out.println("stale");
        }
        try {
            factory.inTransaction(session -> session.persist(ship("Tern", null, 0)));
        } catch (ConstraintViolationException error) {
            System.out.println("refused " + error.getSQLState() + " " + error.getKind() + " " + error.getConstraintName());
        }
    }

    public static void main(String[] arguments) {
        java.util.logging.Logger.getLogger("").setLevel(java.util.logging.Level.WARNING);
        // Hibernate must find the classes that the launcher compiled in memory.
        Thread.currentThread().setContextClassLoader(Ship.class.getClassLoader());
        open(arguments[0], "create-drop", Ship.class, Voyage.class).close();
        try (var factory = open(arguments[0], "create-only", FirstShip.class)) {
            var first = new FirstShip();
            first.name = "Auk";
            factory.inTransaction(session -> session.persist(first));
        }
        open(arguments[0], "update", Ship.class, Voyage.class).close();
        try (var factory = open(arguments[0], "validate", Ship.class, Voyage.class)) {
            use(factory);
        }
    }
}
