//! Every public Rust item of release 0.1.0, by the path that it had. This file only has to compile.
#![expect(unused_imports, reason = "the imports are the test")]

mod common_items {
    use ancho_common::{
        alter::{ColumnChange, added_field, widens},
        assertion::assert,
        compute::{Compute, OnCompute, STACK_BYTES, end_of_call, network},
        durability::{DURABILITY, Durability, MAX_REPLICAS, REPLICAS, problem, replicas},
        duration::parse,
        error::{Condition, Error, ErrorKind, Result, panic_text},
        exact::{
            aggregates, analyzer_rules,
            case::BranchesOfCase,
            configure,
            floats::FloatsPrevail,
            functions,
            interval_length::interval_length,
            literals::mark_doubles,
            named_cast::{NAME, maybe_null, named_cast},
            not_in::NullsOfNotIn,
            only_value::{TOO_MANY_ROWS, only_value},
            operators::{Operation, function},
            rule::ExactArithmetic,
            sum::{CheckedSum, checked_sum},
            year_bounds::{YearsWithinBounds, date_part_within_bounds},
        },
        fingerprint::Fingerprint,
        ids::{ExecutorId, RequestId, WriteId},
        object_stores::ObjectStores,
        partition::{
            PartitionKey as _, PartitionSpec as _, Partitioner as _,
            functions::{Bucket, CalendarPart, all},
            hash::{HASH_VERSION, MAX_BUCKETS, buckets, hashes, is_hashable},
            key::{PartitionKey as _, canonical, canonical_scalar, compare, is_key_type as _, readable, values},
            prune,
            spec::{Kind, PartitionExpr, PartitionSpec as _, Partitioner as _},
            split,
        },
        plan::{
            changes::{Changes, KeyRule, NEW_COLUMN, WriteForm},
            channels::{
                CONNECTION_WINDOW, Channels, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MAX_FRAME, MAX_HEADER_LIST,
                STREAM_WINDOW, endpoint,
            },
            codec::AnchoCodec,
            csv::{
                WholeCsvSource,
                compression::{GZIP, OTHERS, content, is_gzip},
            },
            figures::{Figures, counted},
            host::{HostExtension, LocalScan, ScanHost, ScanPartition, StoredScan, VERSION_RETENTION},
            pace::{EndOfTask, OPEN_STREAMS, Pace, PacedExec},
            pacing::pace,
            reports::Reporting,
            router::{AssignerExtension, PartitionAssigner, Route, RowRouter, SentRows},
            row_ids::{
                COLUMNS, FILE_COLUMN, PARTITION_COLUMN, ROW_COLUMN, check_names, fields, in_partition, own_columns,
                with_row_ids,
            },
            running::{RunningQueries, RunningQuery},
            scan::{BucketLayout, CayenneScanExec, PlacedPartition, ScanSource, Slot, VariantParts, estimated_width},
            session::{
                OPTIONS_HEADER, WorkerParts, apply_safe_defaults, extend, options_header, plan_key, runtime_with_s3,
                s3_header, worker,
            },
            snapshot_scan::{SnapshotPart, SnapshotScanExec, SnapshotSource},
            write::{PartitionWriteExec, WriteTarget, decode_sent, output_schema},
        },
        recorder::{UPKEEP_INTERVAL, install},
        schema::{from_hex, from_ipc, to_hex, to_ipc},
        snapshot::{
            ENGINE, FORMAT, Fenced as _, Head as _, HeadEntry as _, Served as _, SetPartition as _,
            SnapshotLocation as _, SnapshotSet as _, SnapshotStore as _, StoredObject as _,
            change::{ATTEMPTS, Change, Step, change_head, step, wait},
            head::{Fenced as _, GRACE, Head as _, HeadEntry as _, MOST_ENTRIES, Retired, before},
            location::SnapshotLocation as _,
            names::{
                checkpoint, dataset_folder, escaped, file, files, head, journal, journal_write, journals, manifest,
                set, sets,
            },
            policy::{
                COMPACTION, CREATION, MAX_SHRINK, MIN_KEEP, MODE, ON_FAILURE, OPTIONS, OnFailure, RETENTION,
                SnapshotPolicy, THRESHOLD, TRIGGER, Trigger,
            },
            probe::{Verdict, probe},
            reader::{Choice, Served as _, choose},
            set::{SetPartition as _, SnapshotSet as _, StoredObject as _, sha256_hex},
            store::{Conditional, HeadStore, Listed, Look, ObjectVersion, SnapshotStore as _},
        },
        spec::{
            APPEND_MODE as _, AccelerationSpec as _, CHECK_INTERVAL as _, ClusterSpec, CsvOptions as _,
            DatasetSpec as _, FileFormat as _, Location as _, S3Options as _, SNAPSHOT_MODE as _, Secret as _,
            SourceSpec as _, SpecError,
            acceleration::{
                APPEND_MODE as _, AccelerationSpec as _, CHANGES_MODE, CHECK_INTERVAL as _, SNAPSHOT_MODE as _,
            },
            dataset::DatasetSpec as _,
            retention::Retention,
            secret::Secret as _,
            settings::{
                CONFLICT_DETECTION, IN_MEMORY, INDEXES, MEMORY_LIMIT, SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS,
                TIME_COLUMN, UnsupportedTypeAction, check_param, check_table_option, cluster_columns, contradictions,
                index_list, indexes, is_of_snapshots, keeps_repeats, parse_indexes, snapshot_location,
                snapshot_problem, sort_columns,
            },
            source::{CsvOptions as _, FileFormat as _, Location as _, S3Options as _, SourceSpec as _, s3_options},
        },
        storable::{
            MAX_CLUSTER_COLUMNS, MAX_INDEX_COLUMNS, check, check_column, is_cluster_type, is_index_type,
            is_key_type as _, is_sort_type, is_time_type,
        },
    };
}

mod scheduler_items {
    use ancho_scheduler::{
        Scheduler as _, SchedulerHandle as _, SchedulerOptions as _,
        frontend::{
            CatalogListing as _, FrontendOptions as _, Frontends as _, FrontendsHandle as _, PreparedStatement as _,
            QueryStream as _, Readiness as _, SharedService as _, SqlService as _, StatementKind as _, TableInfo as _,
            TableType as _,
            binding::{announced_parameters, fit_parameters},
            caller::{Caller, REQUEST_ID_HEADER, RequestId},
            edge::{announced_schema, edge_batch, edge_schema, edge_stream, edge_type},
            flight::{DEFAULT_MESSAGE_BYTES, FlightFrontend, MESSAGE_BYTES_HEADER, TARGET_MESSAGE_BYTES},
            handle::StatementHandle,
            http::{
                parameters::to_batch,
                render::{Format, Renderer, json_lines},
                router,
            },
            metrics::{Measured, StatementMeter, UPKEEP_INTERVAL, install_recorder},
            placeholders::number_placeholders,
            script::Script,
            server::{FrontendOptions as _, Frontends as _, FrontendsHandle as _},
            service::{
                CatalogListing as _, Ingest, PreparedStatement as _, QueryStream as _, Readiness as _,
                SharedService as _, SqlService as _, StatementKind as _, TableInfo as _, TableType as _, WhereMissing,
                WhereThere,
            },
            split::{encoded_bytes, split_batch},
            statements::{EdgeRows, Prepared, ScriptResult, Statements},
            status::to_status,
        },
        node::{Scheduler as _, SchedulerHandle as _, SchedulerOptions as _},
        placement::{
            PlacementPlan, PlacementPolicy, assign, is_lost,
            moves::{MovePlan, PlannedMove, due, rebalance},
            next, plan,
            readers::{ReadPreference, readers},
            replicas::repair,
            stamp,
        },
        planner::{
            catalog::{
                AnchoCatalog, CATALOG, DEFAULT_SCHEMA, INFORMATION_SCHEMA, ROWS_SCHEMA, SYSTEM_SCHEMA,
                information_schema, table_name as _,
            },
            colocate::{Buckets, ColocateBuckets, Rewritten, join},
            copies::number,
            each::rewrite as _,
            gather::{GatherExec, check as _},
            grouped_subqueries::rewrite as _,
            guard::{check as _, scans},
            handlers::{Workers, desired_task_count, route_tasks, scale_up, scale_up_files, scale_up_snapshot},
            intervals::measure,
            limits::rewrite as _,
            memberships::rewrite as _,
            misread::check as _,
            on_subqueries::rewrite as _,
            parameters::points_in_time,
            partitioners::Partitioners,
            projections::PushProjections,
            published::PublishedTable,
            pushdown::PushFilters,
            recursion::{find as _, replace as _},
            refusal::{PlanError, PlanResult, Replan},
            rules::rules,
            session::{PlanOptions, Sessions, with_s3, with_statistics},
            single_row::rewrite as _,
            slots::StampSlots,
            sort_subqueries::rewrite as _,
            spread::SpreadJoins,
            subqueries::{find as _, replace as _, value_of},
            suspects::Suspects,
            system::{NAMES, liveness, schema as _, standing, table as _},
            table::{AnchoTable, awaited, still_loading},
            time_travel::{AT_TIME, AT_VERSION, TimeTravel},
            topology::{StagedWrites, Topology},
            values::rewrite as _,
            write::{AnchoQueryPlanner, WriteNode},
        },
        query::{
            alter::AlterTable,
            apply::Applier,
            assigner::{RaftAssigner, propose},
            attempt::{Attempt, bind},
            casts::name_casts,
            change::{Change, Planned as _, every_row, with_typed_parameters},
            computed::Computed,
            copy::{Copy, is_copy},
            csv_format::WholeCsvFormat,
            ddl::{
                CreateRequest, create_request, created, dataset_schema, new_table, object_name, source_schema,
                stored_type, table_name as _, with_small_lists, with_storable_types,
            },
            engine::{Patience, QueryEngine},
            explain::{analyze, explain, schema as _, without_plan},
            forms::simplify,
            load::{Begun, TableLoad},
            members, mirror,
            names::{mark_duplicates, shown},
            recent::{Planned as _, RecentPlans},
            retry::{surface, until_alone, until_served},
            rows::{ROWS, take_apart},
            source::{table as _, table_as},
            statement::{Statement, of_query, parse_query, with_tables},
            status::{cluster_status, readiness},
            write::{WriteKind, Writer},
        },
        raft::{
            Error, Leadership, MAX_MESSAGE_BYTES, Node, RaftNode, RaftOptions, Result, SchedulerService,
            SessionHandler, SessionStream, Stamper, Status,
        },
        sessions::{
            SessionManager, SessionOptions, WaitError as _,
            absence::Absence,
            assignments::{Digest, assignments},
            claims::{Claims, Correction},
            hindrance as _,
            ledger::{Ledger, SessionKey, Standing},
            loads::LoadWatch,
            moving::{Copied, Copies, MoveWatch, MovingOptions},
            sweep_interval, unserved as _,
            wait::{WaitError as _, hindrance as _, unserved as _, wait_served as _, wait_until as _},
            wait_served as _, wait_until as _,
        },
        snapshots::{
            Made as _, Publisher as _,
            automatic::run as _,
            check_place,
            contents::{Contents, head_of},
            journals::{clean, run as _},
            location_of,
            mirroring::run as _,
            publisher::{Made as _, Publisher as _},
            reloading::run as _,
        },
        state::{
            Alteration, AssignedPartition, Awaited, Checkpoint, ClusterState, ColumnSummary, Command, CommitRecord,
            CommittedPart, Dataset, Dropped, Executor, Journal, JournalEntry, KEEP_COMMITS, LISTED_SNAPSHOTS, Liveness,
            Load, MAX_NAME_BYTES, Move, MoveAction, MovePhase, MoveStep, NewMove, NewPartition, NewTable, Outcome,
            Partition, Placement, Protection, PublishedSnapshot, Refusal, Relieves, ReplicaChange, Request, Response,
            Schema, SnapshotLease, SnapshotPart, Snapshots, StagedPart, Table, TableName, TransactionPart, Uploaded,
            WriteRequest, Written, WrittenRecord, check_layout, fixed_difference, read_only, violations,
        },
    };
}

/// Uses of the fields of the state that were `BTreeMap`s.
#[expect(dead_code, reason = "compiling is the test")]
#[allow(clippy::clone_on_copy, clippy::for_kv_map, reason = "one text for both maps")]
mod state_fields {
    use std::collections::BTreeMap;

    use ancho_common::ids::{ExecutorId, PartitionId};
    use ancho_scheduler::state::{ClusterState, Executor, Move, Partition, Table};

    fn takes<K, V>(_: &BTreeMap<K, V>) {}

    macro_rules! as_a_btree_map {
        ($name:ident, $owner:ty, $field:ident, $key:ty, $value:ty) => {
            fn $name(mut owner: $owner, key: $key, value: $value, mut plain: BTreeMap<$key, $value>) -> bool {
                takes(&owner.$field);
                let _: &BTreeMap<$key, $value> = &owner.$field;
                let _: &$value = &owner.$field[&key];
                let _: Option<(&$key, &$value)> = owner.$field.first_key_value().or(owner.$field.last_key_value());
                let _: Option<(&$key, &$value)> = owner.$field.range(..=key.clone()).next_back();
                let _: Option<(&$key, &mut $value)> = owner.$field.iter_mut().next();
                let _: Option<&mut $value> = owner.$field.values_mut().next();
                let _: Option<&mut $value> = owner.$field.get_mut(&key);
                let _: &mut $value = owner.$field.entry(key.clone()).and_modify(|_| {}).or_insert(value.clone());
                let _: Option<$value> = owner.$field.insert(key.clone(), value.clone());
                let _: Option<$value> = owner.$field.remove(&key);
                let _: Option<($key, $value)> = owner.$field.pop_first();
                let _: BTreeMap<$key, $value> = owner.$field.split_off(&key);
                owner.$field.retain(|_: &$key, _: &mut $value| true);
                owner.$field.append(&mut plain);
                for (_, own) in &mut owner.$field {
                    own.clone_from(&value);
                }
                let _: Vec<($key, $value)> = owner.$field.clone().into_iter().collect();
                let _: Vec<$value> = owner.$field.clone().into_values().collect();
                let _: BTreeMap<$key, $value> = owner.$field.clone().into();
                owner.$field = plain.clone().into();
                [owner.$field == plain, plain == owner.$field].contains(&true)
            }
        };
    }

    as_a_btree_map!(partitions, Table, partitions, PartitionId, Partition);
    as_a_btree_map!(executors, ClusterState, executors, ExecutorId, Executor);

    fn unchanged(state: ClusterState, executor: Executor) -> (BTreeMap<PartitionId, Move>, BTreeMap<PartitionId, u64>) {
        (state.moves, executor.loaded)
    }
}

mod executor_items {
    use ancho_executor::{
        Executor as _, ExecutorHandle as _, ExecutorOptions as _, HinderedPartition as _, HostOptions as _,
        LoadedPartition as _, PartitionHost as _, PartitionInfo as _, RestoreLimits as _,
        copy::{
            Copies as _, CopyReport as _, CopyWanted as _, TransferService as _,
            copies::{Copies as _, CopyReport as _, CopyWanted as _},
            service::TransferService as _,
        },
        error::{Error, Result},
        executor::{Executor as _, ExecutorHandle as _},
        host::{
            Assignment as _, Assignments as _, Duty as _, HinderedPartition as _, HostOptions as _,
            LoadedPartition as _, PartitionHost as _, PartitionInfo as _, TableTuning, Wanted as _,
            assignment::{Assignment as _, Assignments as _, CopySource, Duty as _, Wanted as _},
            tenure::{Fit, Standing, Tenure},
            verify_directory as _,
        },
        identity::{DataDir, FORMAT},
        ingest::{Ingest, MAX_MESSAGE},
        options::{ExecutorOptions as _, RestoreLimits as _},
        session::{Lease, SessionStatus, Unacknowledged},
        verify_directory as _,
        worker::query_worker,
    };
}

mod cayenne_items {
    use cayenne::{
        Alignment as _, CayenneTable, Clock, ColumnSummary, CompactionOptions, CompactionReport, CompactionResources,
        CompactionRunner, CompactionRunnerOptions, CompactionStats, CompactionTrigger, Compression, ConflictDetection,
        DEFAULT_MEMORY_FRACTION, DamagedFile, DataSummary, DeletionMode, DiskLimit, DiskSpace, Error, FILE_COLUMN,
        Failpoints, FileInfo, FileSource as _, GarbageReport, IndexReport, InstallLimit as _, InstallOptions as _,
        InstallProgress as _, KeyCounts, KeyRule, LARGEST_TAIL_FILE, ManifestFile as _, ManifestRun as _,
        MetastoreTuning, Outcome, Partition, PartitionIdentity, PartitionManifest as _, PartitionOptions,
        PinnedVersion, Place, Published, ROW_COLUMN, ReadCache, Replaced, Replacement, Result, Retention, RowOrder,
        ScanRequest, SchemaChange, SegmentStats, StagedFiles as _, StagedInfo, StagedManifest as _, StagedWriter, Step,
        TableSettings, TransactionPart, TransactionSummary, Tuning, TypeConversion, UnsupportedTypeAction,
        VerifyReport, WriteMode, WriteOptions, WriteSummary, check_schema, is_key_type, remove_partition, scan,
        set_metastore_aside,
        transfer::{
            Alignment as _, FileSource as _, InstallLimit as _, InstallOptions as _, InstallProgress as _,
            ManifestFile as _, ManifestRun as _, PartitionManifest as _, StagedFiles as _, StagedManifest as _,
            encoding::{Blob, Checksum},
            manifest::{
                FORMAT, ManifestFile as _, ManifestSchema, ManifestVector, ManifestWrite, PartitionManifest as _,
                Setting,
            },
            source::FileSource as _,
            staged::{StagedFiles as _, StagedManifest as _, StagedVector},
        },
    };
}

mod cli_items {
    use ancho_cli::{
        Cli,
        cluster_status::{ClusterStatus, ExecutorStatus, MoveStatus, SchedulerStatus, TableStatus, Unserved},
        commands::{
            Command,
            apply::{ApplyReply, Args as _, Change, run as _, send},
            bench::{BenchCommand, Peer, TpchArgs, run as _},
            cluster::{ClusterCommand, ExecutorArgs, RebalanceArgs, StatusArgs, run as _},
            demo::{Args as _, run as _},
            down::{Args as _, run as _},
            executor::{Args as _, run as _},
            partition::{PartitionCommand, RecoverArgs, VerifyArgs, run as _},
            refresh::{Args as _, run as _},
            scheduler::{Args as _, run as _},
            snapshot::{SnapshotArgs, SnapshotCommand, TableArgs, run as _},
            sql::{Args as _, run as _},
            up::{Args as _, run as _},
        },
        connection::{Connection, DEFAULT_URL, Outcome, Rows, Target, TransactionWord, channel, error},
        local::{
            ClusterFile as _, ExecutorEntry as _, How, SchedulerEntry as _, StartFailure, Started, Stopped, UpOptions,
            down, down_some,
            file::{ClusterFile as _, ExecutorEntry as _, ProcessMark, SchedulerEntry as _},
            up,
        },
        main,
        output::{
            Reported, align_right, code, counted, grouped, is_broken_pipe, on_one_line, one_line, program, size, table,
            time,
        },
        shell::{
            catalog::{TableEntry, primary_key, sql_type, tables},
            complete::{Names, PromptHelper, quoted},
            render::{Expanded, Format, Renderer},
            repl::{COMMANDS, Repl, terminal_width},
            runner::{Ran, Settings, run as _},
            split::{Split, Statement, split},
        },
        tpch::{bar, generate, load, total_rows},
        values::{bytes, duration, fraction, http_url, peer, scale},
    };
}

mod benchmarks_items {
    use ancho_benchmarks::{
        compare::{Column, DiffOptions, Mismatch, Number, RowSet, SortKey, Value, diff, diff_with},
        python::PythonEnv,
        runner::{
            DataFusionEngine, DuckDbEngine, EngineResult, FlightSqlEngine, QueryReport, Report, SqlEngine,
            SuiteOptions, TimedResult, run_suite,
        },
        storage::{Better, Loader, Measure, StorageOptions, StorageReport, run_storage},
        tpch::{
            AnswerKey as _, BATCH_ROWS as _, DEFAULT_BUCKETS as _, GeneratedData as _, Progress as _, QUERIES as _,
            Query as _, Table as _,
            answers::{AnswerKey as _, check_answer as _},
            check_answer as _,
            generate::{self as _, BATCH_ROWS as _, Batches, generate as _},
            parquet::{GeneratedData as _, Progress as _, write_parquet as _},
            queries::{QUERIES as _, Query as _, query as _},
            query as _,
            schema::{DEFAULT_BUCKETS as _, Table as _, create_table_sql, create_table_with_key_sql, datasets_yaml},
            write_parquet as _,
        },
    };
}

mod integration_items {
    use ancho_integration::{
        Answer as _, Client as _, Failure as _,
        client::{Answer as _, Change, Client as _, Failure as _, Result, first_column, single_integer},
        cluster::{
            executors_up,
            in_process::{Cluster, ClusterBuilder},
            leader,
            namespaces::Namespaces,
            network::Network,
            processes::{ProcessBuilder, Processes, binary},
            relays::Relays,
        },
        corpus::{Corpus, CorpusFile, QueryCase, TableCase},
        history::{Key, Outcome as _, Seen, Transaction, violations},
        judge::{Outcome as _, compare, judge_cluster, judge_reference},
        object_store::S3Server,
        ports::free_port,
        reference::Reference,
        run as _,
        runtime::run as _,
        sources::{tpch, write_file},
        store_proxy::{Fault, StoreProxy},
        turns::{Turn, alone, scratch_dir, shared},
        wait::wait_until as _,
        wait_until as _,
    };
}
