"""A Kafka broker on the loopback address for the tests of Debezium sources."""
