# Served as /v1/openapi.json. openapi.rs adds the version, the error codes, and what follows from each route's rule:
# its security, and the responses 401, 403, 429 and default.
openapi: 3.1.0
info:
  title: Ancho HTTP API
  version: set by the server
  description: >-
    Every scheduler serves this API. Without authentication no credentials are needed, and every client is admin.
    `x-ancho-role` is the role that an operation needs whatever it is asked; statements and table operations are also
    checked against the user's role and grants. Request bodies have at most 16 MiB.
security:
  - bearer: []
  - basic: []
  - apiKey: []
  - cookie: []
tags:
  - { name: sql, description: Statements and their results. }
  - { name: queries, description: "Asynchronous queries, profiles and kills. They work through any scheduler." }
  - { name: login, description: Tokens and the current user. }
  - { name: cluster, description: Health and administration. }
  - { name: datasets, description: Datasets and the snapshots of tables. }

paths:
  /:
    get:
      operationId: getConsole
      tags: [cluster]
      summary: Serves the web console
      responses:
        "200":
          description: Its page.
          content:
            text/html:
              schema: { type: string }
  /console/{file}:
    get:
      operationId: getConsoleFile
      tags: [cluster]
      summary: Serves a file of the web console
      parameters:
        - name: file
          in: path
          required: true
          schema: { type: string }
      responses:
        "200":
          description: The file.
          content:
            text/javascript:
              schema: { type: string }
            text/css:
              schema: { type: string }
            image/svg+xml:
              schema: { type: string }
  /health:
    get:
      operationId: getHealth
      tags: [cluster]
      summary: Tells that the process serves
      responses:
        "200":
          description: It does.
          content:
            text/plain:
              schema: { type: string, const: ok }
  /v1/ready:
    get:
      operationId: getReadiness
      tags: [cluster]
      summary: Tells whether the cluster can answer queries
      parameters:
        - name: scope
          in: query
          description: With `node`, datasets that are not loaded yet do not count.
          schema: { type: string, enum: [node] }
      responses:
        "200": { $ref: "#/components/responses/Readiness" }
        "503": { $ref: "#/components/responses/Readiness" }
  /v1/openapi.json:
    get:
      operationId: getOpenApi
      tags: [cluster]
      summary: Returns this document
      responses:
        "200":
          description: The document.
          content:
            application/json:
              schema: { type: object, required: [openapi, info, paths] }

  /v1/login:
    post:
      operationId: logIn
      tags: [login]
      summary: Exchanges a password for a token
      description: Credentials are in the body, or else in a header. An API key or a JWT comes back unchanged.
      security: [{}, { basic: [] }, { bearer: [] }, { apiKey: [] }]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              required: [user, password]
              additionalProperties: false
              properties:
                user: { type: string }
                password: { type: string, format: password }
      responses:
        "200":
          description: The user. Without authentication there is no token and no cookie.
          headers:
            set-cookie:
              description: The cookie `ancho_token`.
              schema: { type: string }
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/User"
                properties:
                  token: { type: string }
                  expires_in: { type: [integer, "null"], description: Seconds. }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/PermissionDenied" }
        "429": { $ref: "#/components/responses/Exhausted" }
  /v1/logout:
    post:
      operationId: logOut
      tags: [login]
      summary: Revokes the request's token on all schedulers, and clears the cookie
      security: [{}, { bearer: [] }, { cookie: [] }]
      responses:
        "204": { description: "Done, or there was no valid token." }
  /v1/whoami:
    get:
      operationId: getUser
      tags: [login]
      summary: Tells whose credentials the request has
      responses:
        "200":
          description: The user.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/User" }

  /v1/sql:
    post:
      operationId: runSql
      tags: [sql]
      summary: Runs a statement, or a transaction from BEGIN to COMMIT
      description: >-
        `Accept` chooses the format of rows. If a query fails after its first rows were sent, the connection is closed
        before the end of the body. `SET` and temporary tables issue the session cookie `arrow_flight_session_id`.
        On their own, they are refused unless the request returns the cookie of an earlier response.
      parameters:
        - $ref: "#/components/parameters/RequestId"
        - $ref: "#/components/parameters/ChosenQueryId"
      requestBody: { $ref: "#/components/requestBodies/Sql" }
      responses:
        "200": { $ref: "#/components/responses/Result" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
        "406": { $ref: "#/components/responses/NotAcceptable" }
        "409": { $ref: "#/components/responses/Conflict" }

  /v1/queries:
    post:
      operationId: submitQuery
      tags: [queries]
      summary: Starts a statement in the background
      description: >-
        The statement is planned and authorized first. The query belongs to its user and lives in this scheduler's
        memory until 10 minutes after the last request for it. A result has at most 64 MiB.
      parameters:
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/RequestId"
        - $ref: "#/components/parameters/ChosenQueryId"
      requestBody: { $ref: "#/components/requestBodies/Sql" }
      responses:
        "202":
          description: It has started.
          headers:
            location:
              required: true
              description: The path of its status.
              schema: { type: string }
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Query" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
    get:
      operationId: listQueries
      tags: [queries]
      summary: Lists the user's asynchronous queries on all schedulers
      responses:
        "200":
          description: The queries, oldest first. A queued one shows as running, and neither has its progress.
          content:
            application/json:
              schema:
                type: object
                required: [queries, complete]
                properties:
                  queries: { type: array, items: { $ref: "#/components/schemas/Query" } }
                  complete: { type: boolean, description: False if a scheduler did not answer. }
  /v1/queries/{id}:
    parameters:
      - $ref: "#/components/parameters/Query"
    get:
      operationId: getQuery
      tags: [queries]
      summary: Tells the state and progress of an asynchronous query
      parameters:
        - $ref: "#/components/parameters/Wait"
      responses:
        "200": { $ref: "#/components/responses/Query" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
    delete:
      operationId: deleteQuery
      tags: [queries]
      summary: Cancels an asynchronous query and frees its result
      description: Returns its last status. A write that is still running after the attempt to cancel it is kept.
      responses:
        "200": { $ref: "#/components/responses/Query" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/queries/{id}/results:
    parameters:
      - $ref: "#/components/parameters/Query"
    get:
      operationId: getQueryResults
      tags: [queries]
      summary: Returns a page of the result
      description: >-
        Each page is a whole document in the format of `Accept`, and ends early once it has 8 MiB. A query that has not
        ended gives 409, and one that failed gives its error. After the last page the result may give way to newer ones.
      parameters:
        - name: offset
          in: query
          schema: { type: integer, minimum: 0, default: 0 }
        - name: limit
          in: query
          schema: { type: integer, minimum: 1, default: 10000 }
      responses:
        "200": { $ref: "#/components/responses/Result" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
        "406": { $ref: "#/components/responses/NotAcceptable" }
        "409": { $ref: "#/components/responses/Conflict" }
  /v1/queries/{id}/cancel:
    parameters:
      - $ref: "#/components/parameters/Query"
    post:
      operationId: cancelQuery
      tags: [queries]
      summary: Cancels an asynchronous query
      description: It has no effect on one that has ended. A write stops only before its commit; its state says which.
      responses:
        "200": { $ref: "#/components/responses/Query" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/queries/{id}/profile:
    parameters:
      - $ref: "#/components/parameters/Statement"
    get:
      operationId: getProfile
      tags: [queries]
      summary: Returns the stages, rows and times of any running or recent statement
      responses:
        "200":
          description: The statement. Its plans are those of subqueries that ran first, then its own.
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Statement"
                required: [plans]
                properties:
                  plans: { type: array, items: { $ref: "#/components/schemas/Plan" } }
                  tasks: { type: array, items: { $ref: "#/components/schemas/Task" } }
                  conditions: { type: array, items: { $ref: "#/components/schemas/Condition" } }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/queries/{id}/kill:
    parameters:
      - $ref: "#/components/parameters/Statement"
    post:
      operationId: killStatement
      tags: [queries]
      summary: Stops any statement, as KILL QUERY does
      responses:
        "200":
          description: The statement has ended.
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Statement"
                required: [killed]
                properties:
                  killed: { type: boolean, description: False if it had ended or ended by itself. }
        "404": { $ref: "#/components/responses/NotFound" }

  /v1/status:
    get:
      operationId: getSpiceStatus
      tags: [queries]
      summary: Tells whether the HTTP and Flight ports are ready
      responses:
        "200":
          description: The form that Spice's SDKs read.
          content:
            application/json:
              schema: { type: array, items: { type: object, required: [name, status] } }
  /v1/sql/active:
    get:
      operationId: listActiveStatements
      tags: [queries]
      summary: Lists the queued and running statements that the user may see
      responses:
        "200":
          description: The form that Spice's SDKs read.
          content:
            application/json:
              schema: { type: object, required: [queries, total_count] }
  /v1/sql/{id}/cancel:
    parameters:
      - $ref: "#/components/parameters/Statement"
    post:
      operationId: cancelStatement
      tags: [queries]
      summary: Stops any statement, as KILL QUERY does
      responses:
        "200":
          description: The form that Spice's SDKs read.
          content:
            application/json:
              schema: { type: object, required: [query_id, status] }
  /v1/queries/{id}/status:
    parameters:
      - $ref: "#/components/parameters/Query"
    get:
      operationId: getSpiceQueryStatus
      tags: [queries]
      summary: Tells the status of a query
      responses:
        "200":
          description: The form that Spice's SDKs read.
          content:
            application/json:
              schema: { type: object, required: [query_id, status] }
  /v1/queries/{id}/results/chunks/{offset}:
    parameters:
      - $ref: "#/components/parameters/Query"
      - { name: offset, in: path, required: true, schema: { type: integer, minimum: 0 } }
    get:
      operationId: getChunk
      tags: [queries]
      summary: Gives a page of a result; next_chunk_index is the offset of the next one
      responses:
        "200":
          description: The form that Spice's SDKs read.
          content:
            application/json:
              schema: { type: object, required: [row_count, data_array] }
  /v1/cluster:
    get:
      operationId: getCluster
      tags: [cluster]
      summary: Describes schedulers, executors, tables and moves
      description: Needs the role read.
      responses:
        "200":
          description: The cluster.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Cluster" }
  /v1/cluster/usage:
    get:
      operationId: getUsage
      tags: [cluster]
      summary: Returns the memory, CPU and statements of each node over the last hour
      description: Needs the role read. Each scheduler samples all nodes every 15 s, and forgets that when it restarts.
      responses:
        "200":
          description: Series with one value for each entry of at_ms. Only schedulers have those of statements.
          content:
            application/json:
              schema:
                type: object
                required: [at_ms, nodes]
                properties:
                  at_ms: { type: array, items: { type: integer } }
                  nodes:
                    type: array
                    items:
                      type: object
                      required: [role, id, url, resident_bytes, cpu_cores]
                      properties:
                        role: { type: string, enum: [scheduler, executor] }
                        id: { type: string }
                        url: { type: string }
                        resident_bytes: { $ref: "#/components/schemas/Series" }
                        cpu_cores: { $ref: "#/components/schemas/Series" }
                        statements_per_second: { $ref: "#/components/schemas/Series" }
                        failures_per_second: { $ref: "#/components/schemas/Series" }
                        mean_statement_ms: { $ref: "#/components/schemas/Series" }
  /v1/cluster/drain:
    post:
      operationId: drainExecutor
      tags: [cluster]
      summary: Moves all partitions off an executor
      requestBody: { $ref: "#/components/requestBodies/Executor" }
      responses:
        "200": { $ref: "#/components/responses/Draining" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
  /v1/cluster/undrain:
    post:
      operationId: undrainExecutor
      tags: [cluster]
      summary: Lets an executor take partitions again
      requestBody: { $ref: "#/components/requestBodies/Executor" }
      responses:
        "200": { $ref: "#/components/responses/Draining" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/cluster/remove:
    post:
      operationId: removeExecutor
      tags: [cluster]
      summary: Forgets an executor that is down and has no partitions
      requestBody: { $ref: "#/components/requestBodies/Executor" }
      responses:
        "200":
          description: It is forgotten.
          content:
            application/json:
              schema:
                type: object
                required: [executor]
                properties:
                  executor: { type: string }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
  /v1/cluster/add-scheduler:
    post:
      operationId: addScheduler
      tags: [cluster]
      summary: Adds, replaces or moves a scheduler
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [url]
              additionalProperties: false
              properties:
                url: { type: string, description: Its internal service. }
      responses:
        "200": { $ref: "#/components/responses/Schedulers" }
        "400": { $ref: "#/components/responses/Invalid" }
  /v1/cluster/remove-scheduler:
    post:
      operationId: removeScheduler
      tags: [cluster]
      summary: Removes a scheduler, which then stops
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [node_id]
              additionalProperties: false
              properties:
                node_id: { type: integer, minimum: 0 }
      responses:
        "200": { $ref: "#/components/responses/Schedulers" }
        "400": { $ref: "#/components/responses/Invalid" }
  /v1/cluster/rebalance:
    post:
      operationId: rebalance
      tags: [cluster]
      summary: Moves partitions until the executors are even
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                dry_run: { type: boolean, default: false }
      responses:
        "200":
          description: The moves.
          content:
            application/json:
              schema:
                type: object
                required: [dry_run, bytes, moves]
                properties:
                  dry_run: { type: boolean }
                  bytes: { type: integer }
                  moves: { type: array, items: { $ref: "#/components/schemas/Move" } }
        "409": { $ref: "#/components/responses/Conflict" }
  /v1/partitions/recover:
    post:
      operationId: recoverPartition
      tags: [cluster]
      summary: Replaces a lost partition by its rows in the newest snapshot, or by none
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [partition, accept_loss]
              additionalProperties: false
              properties:
                partition: { type: integer, minimum: 0 }
                accept_loss: { type: boolean, description: Must be true. }
                whole_table: { type: boolean, description: Take all partitions of an automatically partitioned table without a primary key back to its journal or snapshot. }
                empty: { type: boolean, default: false, description: Takes nothing from a snapshot. }
      responses:
        "200":
          description: The partition is replaced.
          content:
            application/json:
              schema:
                type: object
                required: [table, key, partition, rows, new_partition, snapshot_id, restored_rows]
                properties:
                  table: { type: string }
                  key: { type: string }
                  partition: { type: integer }
                  rows: { type: integer, description: The rows that it had. }
                  new_partition: { type: [integer, "null"] }
                  snapshot_id: { type: [string, "null"] }
                  restored_rows: { type: integer }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }

  /v1/catalogs:
    get:
      operationId: listCatalogs
      tags: [datasets]
      summary: Lists the catalogs, with the status of each of their tables
      description: Needs the role read.
      responses:
        "200":
          description: The catalogs.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, from, status, tables]
                  properties:
                    name: { type: string }
                    from: { type: string }
                    description: { type: [string, "null"] }
                    status: { type: string, enum: [Initializing, Ready, Error, Stopped] }
                    error_message: { type: [string, "null"] }
                    tables:
                      type: array
                      items:
                        type: object
                        required: [source_table, name, status]
                        properties:
                          source_table: { type: string }
                          name: { type: string }
                          status: { type: string, enum: [Initializing, Ready, Error, Skipped, Missing, Stopped] }
                          refresh_mode: { type: [string, "null"] }
                          rows: { type: [integer, "null"] }
                          problem: { type: [string, "null"] }
                          remedy: { type: [string, "null"] }
                          warnings: { type: array, items: { type: string } }
  /v1/datasets:
    get:
      operationId: listDatasets
      tags: [datasets]
      summary: Tells whether each table that the user may see is ready and fresh
      responses:
        "200":
          description: The tables and datasets.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Dataset" } }
  /v1/datasets/{name}/acceleration:
    parameters:
      - $ref: "#/components/parameters/Table"
    patch:
      operationId: setRefreshSql
      tags: [datasets]
      summary: Overrides refresh_sql, and queues a refresh
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [refresh_sql]
              additionalProperties: false
              properties:
                refresh_sql: { type: string, description: An empty string loads everything. }
      responses:
        "200": { $ref: "#/components/responses/Refresh" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/cdc:
    parameters:
      - $ref: "#/components/parameters/Table"
    post:
      operationId: sendChanges
      tags: [datasets]
      summary: Applies Debezium's change events to a dataset, all or none, and answers after the commit
      description: Needs the role write, or INSERT, UPDATE and DELETE on the table.
      parameters:
        - { name: X-Avro-Schema, in: header, description: The schema of an Avro body without framing., schema: { type: string } }
      requestBody:
        required: true
        content:
          application/json:
            schema: { description: "One event, an array of events, or one on each line.", type: [object, array] }
          application/avro:
            schema: { description: One event., type: string, format: binary }
      responses:
        "200":
          description: The events are committed.
          content:
            application/json:
              schema:
                type: object
                required: [applied, dataset]
                properties:
                  applied: { type: integer }
                  dataset: { type: string }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/acceleration/refresh:
    parameters:
      - $ref: "#/components/parameters/Table"
    post:
      operationId: refreshDataset
      tags: [datasets]
      summary: Loads a dataset from its source, and answers when that is done
      description: Needs the role admin. It takes no options; if the body has some, the answer has `notices`.
      responses:
        "201": { $ref: "#/components/responses/Refresh" }
        "404": { $ref: "#/components/responses/NotFound" }
    delete:
      operationId: cancelRefresh
      tags: [datasets]
      summary: Cancels the running refresh
      description: Needs the role admin.
      responses:
        "200": { $ref: "#/components/responses/Refresh" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/acceleration/snapshots:
    parameters:
      - $ref: "#/components/parameters/Table"
    get:
      operationId: listSnapshots
      tags: [datasets]
      summary: Lists the snapshots of a table, oldest first
      description: Needs the role read.
      responses:
        "200":
          description: The snapshots.
          content:
            application/json:
              schema:
                type: object
                required: [table, version, current, snapshots]
                properties:
                  table: { type: string }
                  version: { type: integer }
                  current: { type: [string, "null"] }
                  pinned_snapshot_id: { type: string }
                  served_snapshot_id: { type: string }
                  snapshots: { type: array, items: { $ref: "#/components/schemas/Snapshot" } }
                  incomplete: { description: Snapshots that were begun and not published. }
                  store_error: { type: string }
        "404": { $ref: "#/components/responses/NotFound" }
    post:
      operationId: createSnapshot
      tags: [datasets]
      summary: Takes a snapshot, unless the table is unchanged
      description: Needs the role write.
      responses:
        "200":
          description: The snapshot.
          content:
            application/json:
              schema:
                type: object
                required: [table, new, snapshot]
                properties:
                  table: { type: string }
                  new: { type: boolean }
                  snapshot: { $ref: "#/components/schemas/Snapshot" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/acceleration/snapshots/pin:
    parameters:
      - $ref: "#/components/parameters/Table"
    put:
      operationId: pinSnapshot
      tags: [datasets]
      summary: Makes a snapshot the current one
      description: Needs the role write.
      requestBody: { $ref: "#/components/requestBodies/Snapshot" }
      responses:
        "200": { $ref: "#/components/responses/CurrentSnapshot" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
    delete:
      operationId: unpinSnapshot
      tags: [datasets]
      summary: Makes the newest snapshot the current one again
      description: Needs the role write.
      responses:
        "200": { $ref: "#/components/responses/CurrentSnapshot" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/acceleration/snapshots/current:
    parameters:
      - $ref: "#/components/parameters/Table"
    post:
      operationId: setCurrentSnapshot
      tags: [datasets]
      summary: The same as pinning a snapshot
      description: Needs the role write.
      requestBody: { $ref: "#/components/requestBodies/Snapshot" }
      responses:
        "200": { $ref: "#/components/responses/CurrentSnapshot" }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/acceleration/snapshots/restore:
    parameters:
      - $ref: "#/components/parameters/Table"
    post:
      operationId: restoreSnapshot
      tags: [datasets]
      summary: Replaces the rows of a table by those of a snapshot
      description: Needs the role write.
      requestBody: { $ref: "#/components/requestBodies/Snapshot" }
      responses:
        "200":
          description: The table is restored.
          content:
            application/json:
              schema:
                type: object
                required: [table, snapshot_id, rows]
                properties:
                  table: { type: string }
                  snapshot_id: { type: string }
                  rows: { type: integer }
        "400": { $ref: "#/components/responses/Invalid" }
        "404": { $ref: "#/components/responses/NotFound" }
  /v1/datasets/{name}/acceleration/snapshots/verify:
    parameters:
      - $ref: "#/components/parameters/Table"
    post:
      operationId: verifySnapshot
      tags: [datasets]
      summary: Checks the files of the newest snapshot
      description: Needs the role admin.
      responses:
        "200":
          description: The outcome.
          content:
            application/json:
              schema:
                type: object
                required: [table, snapshot_id, damaged]
                properties:
                  table: { type: string }
                  snapshot_id: { type: string }
                  damaged: { type: array }
        "404": { $ref: "#/components/responses/NotFound" }

components:
  securitySchemes:
    bearer: { type: http, scheme: bearer, description: "A token of /v1/login, an API key or a JWT." }
    basic: { type: http, scheme: basic, description: A user with their password or one of their API keys. }
    apiKey: { type: apiKey, in: header, name: x-api-key }
    cookie: { type: apiKey, in: cookie, name: ancho_token, description: "Set by /v1/login, for the same origin only." }

  parameters:
    Query:
      name: id
      in: path
      required: true
      description: The `id` of one of the user's asynchronous queries.
      schema: { type: string, format: uuid }
    Statement:
      name: id
      in: path
      required: true
      description: A `query_id` of `system.queries`. Only admins can name the statements of others.
      schema: { type: string, maxLength: 128 }
    Table:
      name: name
      in: path
      required: true
      description: A table or dataset.
      schema: { type: string }
    Wait:
      name: wait_ms
      in: query
      description: How long to wait for the query to end before answering.
      schema: { type: integer, minimum: 0, maximum: 30000, default: 0 }
    RequestId:
      name: x-ancho-request-id
      in: header
      description: A write that is sent again with the same ID is applied once.
      schema: { type: string, pattern: "^[!-~]{1,128}$" }
    ChosenQueryId:
      name: x-ancho-query-id
      in: header
      description: The statement's ID in `system.queries`.
      schema: { type: string, pattern: "^[!-~]{1,128}$" }

  requestBodies:
    Sql:
      required: true
      content:
        text/plain:
          schema: { type: string }
          example: SELECT 1 AS n
        application/json:
          schema:
            type: object
            required: [sql]
            additionalProperties: false
            properties:
              sql: { type: string }
              parameters:
                description: The values of `?` or `$1`, or by name of `$name` or `:name`, cast to the types that the statement needs.
                type: [array, object]
                additionalProperties: { type: [string, number, boolean, "null"] }
                items: { type: [string, number, boolean, "null"] }
    Executor:
      required: true
      content:
        application/json:
          schema:
            type: object
            required: [executor]
            additionalProperties: false
            properties:
              executor: { type: string, description: "Its ID, the beginning of its ID, or its URL." }
    Snapshot:
      required: true
      content:
        application/json:
          schema:
            type: object
            required: [snapshot_id]
            additionalProperties: false
            properties:
              snapshot_id: { type: string, format: uuid }

  responses:
    Error:
      description: Any other error. Its status follows from its code.
      content: &error
        application/json:
          schema: { $ref: "#/components/schemas/Error" }
    Invalid: { description: The request or its statement is wrong., content: *error }
    Unauthenticated: { description: "The credentials are missing, wrong or expired.", content: *error }
    PermissionDenied: { description: The user lacks a role or a privilege., content: *error }
    NotFound: { description: Something that the request names does not exist., content: *error }
    NotAcceptable: { description: No format of the Accept header is offered., content: *error }
    Conflict: { description: The request does not fit the current state., content: *error }
    Exhausted:
      description: Too many statements, queries or failed logins, or too little memory.
      headers:
        retry-after:
          description: Seconds to wait, when admission control or the limit on failed logins refused the request.
          schema: { type: integer }
      content: *error
    Readiness:
      description: 200 if it is ready, otherwise 503.
      content:
        application/json:
          schema:
            type: object
            required: [ready, reasons]
            properties:
              ready: { type: boolean }
              reasons: { type: array, items: { type: string } }
    Result:
      description: Rows. A statement without a result answers with its count as JSON, whatever `Accept` says.
      headers:
        x-ancho-notice:
          description: From `/v1/sql`, a notice as percent-encoded UTF-8. It is repeated for each.
          schema: { type: string }
        x-ancho-total-rows:
          description: With a page, the rows of the whole result.
          schema: { type: integer }
        link:
          description: With a page other than the last, the next one, as `<path>; rel="next"`.
          schema: { type: string }
      content:
        application/json:
          schema:
            oneOf:
              - description: An object for each row. A second column named `id` becomes `id_2`.
                type: array
                items: { type: object }
              - type: object
                required: [rows_affected]
                properties:
                  rows_affected: { type: integer }
                  notices: { type: array, items: { type: string } }
        application/vnd.ancho.typed+json:
          schema: { $ref: "#/components/schemas/TypedResult" }
        text/csv:
          schema: { type: string }
        application/vnd.apache.arrow.stream: {}
    Query:
      description: Its status.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Query" }
    Draining:
      description: The executor's new state.
      content:
        application/json:
          schema:
            type: object
            required: [executor, draining, partitions]
            properties:
              executor: { type: string }
              draining: { type: boolean }
              partitions: { type: integer }
    Schedulers:
      description: The members after the change.
      content:
        application/json:
          schema:
            type: object
            required: [schedulers]
            properties:
              schedulers:
                type: array
                items:
                  type: object
                  required: [node_id, url, voter]
                  properties:
                    node_id: { type: integer }
                    url: { type: string }
                    voter: { type: boolean }
    Refresh:
      description: What was done.
      content:
        application/json:
          schema:
            type: object
            required: [table, message]
            properties:
              table: { type: string }
              message: { type: string }
              cancelled: { type: boolean, description: "After a request to cancel, whether a refresh was running." }
              notices: { type: array, items: { type: string } }
    CurrentSnapshot:
      description: The snapshot that readers are given now.
      content:
        application/json:
          schema:
            type: object
            required: [table, current, pinned_snapshot_id]
            properties:
              table: { type: string }
              current: { type: [string, "null"] }
              pinned_snapshot_id: { type: [string, "null"] }
              rows: { type: [integer, "null"] }
              version: { type: [integer, "null"] }
              published_ms: { type: [integer, "null"] }

  schemas:
    Error:
      type: object
      required: [code, sqlstate, message, retryable]
      properties:
        code: { type: string }
        sqlstate: { type: string, pattern: "^[0-9A-Z]{5}$" }
        message: { type: string }
        retryable: { type: boolean, description: "Sending it again can succeed, and cannot apply it twice." }
        position: { type: integer, minimum: 1, description: "From /v1/sql, if known: where the error is in the SQL, in characters from 1." }
    User:
      type: object
      required: [user, role, authenticated]
      properties:
        user: { type: string }
        role: { type: [string, "null"], enum: [read, write, admin, null] }
        authenticated: { type: boolean }
    TypedResult:
      type: object
      required: [columns, rows, row_count]
      properties:
        columns:
          type: array
          items:
            type: object
            required: [name, type, arrow_type, nullable]
            properties:
              name: { type: string, description: Several columns may have the same name. }
              type: { type: string, examples: [BIGINT, "DECIMAL(10,2)", VARCHAR, "INT[]"] }
              arrow_type: { type: string }
              nullable: { type: boolean }
        rows:
          description: The values of each row in the order of the columns. BIGINT and DECIMAL values are strings.
          type: array
          items: { type: array }
        row_count: { type: integer, description: The length of `rows`. }
        total_rows: { type: integer, description: Only in a page. }
        next_offset: { type: [integer, "null"], description: Only in a page; null in the last. }
    State:
      type: string
      enum: [queued, running, finished, failed, cancelled]
    Progress:
      description: The share of its rows that it has scanned; null if that is not known.
      type: [number, "null"]
      minimum: 0
      maximum: 1
    Query:
      type: object
      required: [id, query_id, state, progress, submitted_ms, elapsed_ms, expires_ms, total_rows, rows_affected, error]
      properties:
        id: { type: string, format: uuid }
        query_id: { type: string, description: Its ID in `system.queries`. It equals `id` unless the client chose one. }
        state: { $ref: "#/components/schemas/State" }
        progress: { $ref: "#/components/schemas/Progress" }
        submitted_ms: { type: integer, description: Milliseconds since the epoch. }
        elapsed_ms: { type: integer }
        expires_ms: { type: integer, description: When it is forgotten unless it is asked for again. }
        total_rows: { type: [integer, "null"], description: Set when it has finished with rows. }
        rows_affected: { type: [integer, "null"], description: Set when it has finished without rows. }
        notices: { type: array, items: { type: string }, description: Absent if there are none. }
        error:
          description: Why it failed, or why the rows of a write that finished were not kept.
          oneOf:
            - $ref: "#/components/schemas/Error"
            - type: "null"
    Statement:
      type: object
      required: [id, scheduler, user, sql, state, started_ms, queued_ms, elapsed_ms, rows, progress]
      properties:
        id: { type: string }
        scheduler: { type: integer }
        user: { type: string }
        client: { type: [string, "null"] }
        application: { type: [string, "null"] }
        sql: { type: string, description: "Without secrets, and cut at 2 KiB." }
        state: { $ref: "#/components/schemas/State" }
        started_ms: { type: integer }
        queued_ms: { type: integer }
        elapsed_ms: { type: integer }
        rows: { type: integer }
        progress: { $ref: "#/components/schemas/Progress" }
        error_code: { type: [string, "null"] }
        error: { type: [string, "null"] }
        workload_class: { type: [string, "null"] }
        cost:
          description: What it took on all nodes. Null for a statement without a plan.
          type: [object, "null"]
          properties:
            planning_ms: { type: number }
            cpu_ms: { type: number }
            waited_ms: { type: number }
            peak_memory_bytes: { type: integer }
            spilled_bytes: { type: integer }
    Plan:
      type: object
      required: [elapsed_ms, stages]
      properties:
        elapsed_ms: { type: number }
        stages:
          type: array
          items:
            type: object
            required: [stage, inputs, tasks, rows, compute_ms, max_task_compute_ms, operators]
            properties:
              stage: { type: integer, description: Stage 0 runs in the scheduler. }
              inputs: { type: array, items: { type: integer } }
              tasks: { type: integer }
              rows: { type: [integer, "null"] }
              compute_ms: { type: number }
              max_task_compute_ms: { type: number }
              operators: { type: array, description: In pre-order., items: { $ref: "#/components/schemas/Operator" } }
    Operator:
      type: object
      required: [name, depth, rows, compute_ms]
      properties:
        name: { type: string }
        table: { type: string }
        depth: { type: integer }
        rows: { type: [integer, "null"] }
        compute_ms: { type: [number, "null"] }
    Cluster:
      type: object
      required: [cluster_id, schedulers, executors, moves, unserved, tables]
      properties:
        cluster_id: { type: [string, "null"] }
        problem: { type: string, description: Set without a majority; the rest is what this scheduler knew last. }
        revision: { type: integer, description: The number of commands that the cluster state has applied. }
        awaiting_restore: { type: array, items: { type: string } }
        expired_executors: { type: array, items: { type: string }, description: The IDs of the last executors that were forgotten automatically. }
        store: { type: string, description: The location of the stored catalog. }
        store_only_bytes: { type: object, additionalProperties: { type: integer }, description: "By table, the bytes that executors read from the object store." }
        catalog_at_risk: { type: boolean, description: There is one scheduler and no stored catalog. }
        schedulers:
          type: array
          items:
            type: object
            required: [node_id, url, reachable, role]
            properties:
              node_id: { type: integer }
              url: { type: string }
              reachable: { type: boolean }
              role: { type: string, enum: [leader, follower, learner, unknown] }
              term: { type: integer }
              applied_index: { type: integer }
              memory: { $ref: "#/components/schemas/Memory" }
              disk: { $ref: "#/components/schemas/Disk" }
        executors:
          type: array
          items:
            type: object
            required: [id, url, state, draining, partitions, bytes]
            properties:
              id: { type: string }
              name: { type: [string, "null"], description: It need not be unique. }
              url: { type: string }
              state: { type: string }
              draining: { type: boolean }
              compute_group: { type: [string, "null"] }
              version: { type: string }
              streams: { type: integer }
              zone: { type: string, description: Empty if it names none. }
              partitions: { type: integer }
              bytes: { type: integer }
              problem: { type: string }
              memory: { $ref: "#/components/schemas/Memory" }
              disk: { $ref: "#/components/schemas/Disk" }
        moves: { type: array, items: { $ref: "#/components/schemas/Move" } }
        unserved:
          type: array
          items:
            type: object
            required: [table, partition, why]
            properties:
              table: { type: string }
              partition: { type: integer }
              why: { type: string }
        tables:
          type: array
          items:
            type: object
            required: [name, partitions, rows, bytes, unassigned, version]
            properties:
              name: { type: string }
              partitions: { type: integer }
              rows: { type: integer }
              bytes: { type: integer }
              unassigned: { type: integer }
              critical_zones:
                type: array
                items: { type: string }
                description: The zones that hold every replica of one of its partitions.
              protection:
                type: object
                required: [copies, journal, restores, restorable_rows, at_risk]
                properties:
                  copies: { type: integer, description: The fewest executors that hold one of its partitions. }
                  journal: { type: string, enum: [sync, async, none] }
                  lag_ms: { type: [integer, "null"], description: Age of the oldest commit that the store lacks. }
                  restores: { type: string, enum: [all, earlier, source, partial, nothing] }
                  restorable_rows: { type: integer }
                  at_risk: { type: boolean, description: One lost disk would lose rows. }
                  advice: { type: [string, "null"] }
              version: { type: integer }
    Series: { type: array, items: { type: [number, "null"] } }
    Condition:
      type: object
      description: What one operator joins or filters by. A plan lists at most 64.
      required: [plan, stage, operator, text]
      properties:
        plan: { type: integer, description: An index into plans. }
        stage: { type: integer }
        operator: { type: string }
        text: { type: string, description: "For people: literals are question marks, and a long text is cut." }
    Task:
      type: object
      description: One node's share of a stage.
      required: [plan, stage, compute_ms, read_bytes, received_bytes, spilled_bytes]
      properties:
        plan: { type: integer, description: An index into plans. }
        stage: { type: integer }
        node: { type: [string, "null"], description: The executor's URL; null for the scheduler. }
        rows: { type: [integer, "null"] }
        compute_ms: { type: number }
        peak_memory_bytes: { type: [integer, "null"], description: The most that its operators reserved at once. }
        read_bytes: { type: integer, description: From data files. }
        received_bytes: { type: integer, description: From other nodes. }
        spilled_bytes: { type: integer }
    Memory:
      type: object
      description: Of a node's process. It is missing if the node does not answer.
      required: [resident_bytes, budget_bytes]
      properties:
        resident_bytes: { type: [integer, "null"] }
        budget_bytes: { type: integer, description: Its --memory. }
    Disk:
      type: object
      description: The file system of a node's data directory. It is missing if the node does not answer.
      required: [state, total_bytes, free_bytes, reserve_bytes]
      properties:
        state: { type: string, enum: [ok, low, full] }
        total_bytes: { type: integer }
        free_bytes: { type: integer }
        reserve_bytes: { type: integer }
    Move:
      type: object
      required: [table, partition, from, to, bytes]
      properties:
        table: { type: string }
        partition: { type: integer }
        from: { type: [string, "null"] }
        to: { type: [string, "null"] }
        bytes: { type: integer }
        key: { type: string, description: Only of a planned move. }
        phase: { type: string }
        copied_bytes: { type: integer }
        since_ms: { type: integer }
    Dataset:
      type: object
      required: [name, from, ready, status, error_message]
      properties:
        schema: { type: string, description: Absent for the schema `public`. }
        name: { type: string }
        from: { type: [string, "null"], description: Null for a table without a source. }
        ready: { type: boolean }
        status: { type: string, enum: [Ready, Initializing, Error] }
        error_message: { type: [string, "null"] }
        last_refresh: { type: [string, "null"], format: date-time }
        next_refresh: { type: [string, "null"], format: date-time }
        acceleration_enabled: { type: boolean }
        refresh_mode: { type: [string, "null"] }
        incremental: { type: boolean, description: Whether it is a materialized view that is refreshed incrementally. }
        refreshing: { type: boolean }
        lag_ms: { type: [integer, "null"] }
        commits_apart: { type: boolean }
        source_log_bytes: { type: [integer, "null"] }
        refresh_sql_override: { type: [string, "null"] }
        warning: { type: [string, "null"] }
    Snapshot:
      type: object
      required: [snapshot_id, version, rows, bytes, published_ms]
      properties:
        snapshot_id: { type: string, format: uuid }
        version: { type: integer }
        rows: { type: integer }
        bytes: { type: integer }
        uploaded_bytes: { type: [integer, "null"] }
        epoch: { type: integer }
        published_ms: { type: integer }
        location: { type: [string, "null"] }
        current: { type: boolean }
        pinned: { type: boolean }
        former: { type: boolean, description: It is of an earlier table of this name. }
