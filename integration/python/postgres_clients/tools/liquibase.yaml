# The change log of LiquibaseScenario.java. Liquibase derives the rollbacks that are not written here.
databaseChangeLog:
  - changeSet:
      id: tables
      author: test
      changes:
        - createTable:
            tableName: beds
            columns:
              - column: {name: id, type: int, autoIncrement: true, constraints: {primaryKey: true}}
              - column: {name: name, type: varchar(20), constraints: {nullable: false}}
        - createTable:
            tableName: plants
            columns:
              - column: {name: id, type: bigint}
              - column: {name: bed, type: int}
              - column: {name: name, type: varchar(20)}
              - column: {name: height, type: varchar(10)}
              - column: {name: note, type: clob}
        - insert: {tableName: beds, columns: [{column: {name: name, value: herbs}}]}
        - sql: {sql: "INSERT INTO plants VALUES (1, 1, 'sage', '40', NULL), (2, 1, NULL, '150', 'wild')"}
        - addPrimaryKey: {tableName: plants, columnNames: id, constraintName: plants_key}
  - changeSet: {id: tag, author: test, changes: [{tagDatabase: {tag: first}}]}
  - changeSet:
      id: columns
      author: test
      preConditions: [{tableExists: {tableName: plants}}, {not: [{columnExists: {tableName: plants, columnName: sown}}]}]
      changes:
        - addColumn:
            tableName: plants
            columns:
              - column: {name: sown, type: date, valueDate: "2024-04-01", remarks: First sowing}
              - column: {name: edible, type: boolean, defaultValueBoolean: false, constraints: {nullable: false}}
        - addNotNullConstraint: {tableName: plants, columnName: name, defaultNullValue: unknown}
        - renameColumn: {tableName: plants, oldColumnName: name, newColumnName: species}
        - addDefaultValue: {tableName: plants, columnName: bed, defaultValueNumeric: 1}
  - changeSet:
      id: types
      author: test
      changes:
        - modifyDataType: {tableName: plants, columnName: height, newDataType: int}
        - modifyDataType: {tableName: plants, columnName: species, newDataType: varchar(100)}
        - dropColumn: {tableName: plants, columnName: note}
      rollback:
        - modifyDataType: {tableName: plants, columnName: height, newDataType: varchar(10)}
        - addColumn: {tableName: plants, columns: [{column: {name: note, type: clob}}]}
  - changeSet:
      id: constraints
      author: test
      changes:
        - addUniqueConstraint: {tableName: plants, columnNames: "bed, species", constraintName: once_in_a_bed}
        - addForeignKeyConstraint:
            {baseTableName: plants, baseColumnNames: bed, referencedTableName: beds, referencedColumnNames: id, constraintName: grows_in}
        - createIndex: {tableName: plants, indexName: by_height, columns: [{column: {name: height, descending: true}}]}
  - changeSet:
      id: objects
      author: test
      changes:
        - renameTable: {oldTableName: beds, newTableName: garden_beds}
        - createSequence: {sequenceName: labels, startValue: 10, incrementBy: 5}
        - createView: {viewName: tall, selectQuery: "SELECT species FROM plants WHERE height > 100"}
