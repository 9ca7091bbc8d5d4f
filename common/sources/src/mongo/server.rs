//! Connections, what the server tells about itself, and what its failures mean.
use std::{path::Path, time::Duration};

use ancho_core::{
    compute::on_network,
    error::{Error, ErrorKind, Result, server_selection_cause},
    source::remote::{
        Remote,
        mongodb::{Options, collection_name},
    },
};
use futures::TryStreamExt;
use mongodb::{
    Client, Database,
    bson::{Bson, Document, Timestamp, doc},
    error::{Error as ClientError, ErrorKind as Cause},
    options::ClientOptions,
};

use crate::discovery::Obstacle;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// That of MongoDB 6.0.
const WIRE_VERSION: i32 = 17;

/// The driver connects when it needs to, and ends the calls to a server that no longer answers its heartbeats.
pub(super) async fn client(options: &Options) -> Result<Client> {
    if let Some(path) = options.files().find(|path| !Path::new(path).is_file()) {
        return Err(Error::invalid(format!("MongoDB: the certificate {path} is not a file")));
    }
    let connecting = async {
        let mut settings = ClientOptions::parse(options.connection_string()).await?;
        settings.server_selection_timeout.get_or_insert(CONNECT_TIMEOUT);
        settings.app_name.get_or_insert_with(|| "ancho".to_owned());
        // Positions and snapshots are the primary's.
        (settings.selection_criteria, settings.read_concern) = (None, None);
        Client::with_options(settings)
    };
    on_network(connecting).await.map_err(of_client)
}

/// The names of the database and the collection.
pub(super) fn names(remote: &Remote, options: &Options) -> Result<(String, String)> {
    let (database, collection) = collection_name(remote)?;
    let database = database.or_else(|| options.database.clone());
    Ok((
        database.ok_or_else(|| Error::invalid("set `mongodb_db`, or write `mongodb:database.collection`"))?,
        collection,
    ))
}

pub(super) struct Source {
    pub(super) options: Options,
    pub(super) database: Database,
    pub(super) collection: String,
}

impl Source {
    pub(super) async fn open(remote: &Remote) -> Result<Self> {
        let options = Options::resolve(remote)?;
        let (database, collection) = names(remote, &options)?;
        Ok(Self { database: client(&options).await?.database(&database), options, collection })
    }
}

/// The time of the last write, or why the server has no change streams that can be followed.
pub(super) async fn last_write(database: &Database) -> Result<Result<u64, Obstacle>> {
    let hello = database.run_command(doc! { "hello": 1 }).await.map_err(of_client)?;
    let time = hello.get_document("lastWrite").and_then(|last| last.get_document("opTime")?.get_timestamp("ts"));
    Ok(match time {
        _ if hello.get_str("msg").is_ok_and(|role| role == "isdbgrid") => Err(Obstacle::new(
            "the changes of a sharded cluster are not supported",
            "use `refresh_mode: full` or `append`",
        )),
        _ if hello.get_i32("maxWireVersion").is_ok_and(|version| version < WIRE_VERSION) => {
            Err(Obstacle::new("the server is older than MongoDB 6.0", "upgrade it"))
        }
        Ok(time) => Ok(order(time)),
        Err(_) if hello.contains_key("setName") => return Err(Error::unavailable("MongoDB: the server is starting")),
        Err(_) => Err(Obstacle::new(
            "the server is not a replica set",
            "restart it with --replSet rs0, and run rs.initiate()",
        )),
    })
}

pub(super) fn refusal(obstacle: Obstacle) -> Error {
    Error::invalid(format!("MongoDB: {}; {}", obstacle.problem, obstacle.remedy))
}

pub(super) fn order(time: Timestamp) -> u64 {
    (u64::from(time.time) << 32) | u64::from(time.increment)
}

pub(super) fn timestamp(order: u64) -> Timestamp {
    Timestamp { time: (order >> 32) as u32, increment: order as u32 }
}

pub(super) struct Collection {
    pub(super) name: String,
    /// `collection`, `view` or `timeseries`.
    pub(super) kind: String,
    /// Only the first kind has one.
    pub(super) uuid: Option<String>,
}

pub(super) async fn collections(database: &Database, filter: Document) -> Result<Vec<Collection>> {
    let listed =
        database.run_cursor_command(doc! { "listCollections": 1, "filter": filter }).await.map_err(of_client)?;
    let collection = |entry: Document| {
        let [name, kind] = ["name", "type"].map(|key| entry.get_str(key).unwrap_or_default().to_owned());
        let uuid = match entry.get_document("info").ok().and_then(|info| info.get("uuid")) {
            Some(Bson::Binary(uuid)) if kind == "collection" => Some(hex::encode(&uuid.bytes)),
            _ => None,
        };
        Collection { name, kind, uuid }
    };
    listed.map_ok(collection).try_collect().await.map_err(of_client)
}

/// The server keeps past states for `minSnapshotHistoryWindowInSeconds`.
pub(super) fn is_snapshot_gone(error: &ClientError) -> bool {
    matches!(&*error.kind, Cause::Command(failure) if matches!(failure.code, 239 | 246))
}

pub(super) fn of_client(error: ClientError) -> Error {
    const CHECK_TLS: &str = "check `mongodb_sslmode` (required by default) and `mongodb_sslrootcert`";
    let (kind, message) = match &*error.kind {
        Cause::Command(failure) => (of_code(failure.code), format!("{} (error {})", failure.message, failure.code)),
        Cause::Authentication { message, .. } => {
            (ErrorKind::Invalid, format!("{message}; check `mongodb_user`, `mongodb_pass` and `mongodb_auth_source`"))
        }
        // The driver's text may quote the file.
        Cause::InvalidTlsConfig { .. } => (ErrorKind::Invalid, "a certificate or key is not valid PEM".to_owned()),
        Cause::ServerSelection { message, .. } => {
            let (kind, cause) = server_selection_cause(message);
            (kind, format!("cannot reach the primary: {cause}; if it runs, {CHECK_TLS}"))
        }
        cause @ (Cause::Io(_) | Cause::DnsResolve { .. } | Cause::ConnectionPoolCleared { .. }) => {
            (ErrorKind::Unavailable, cause.to_string())
        }
        cause => (ErrorKind::Invalid, cause.to_string()),
    };
    Error::new(kind, format!("MongoDB: {message}"))
}

fn of_code(code: i32) -> ErrorKind {
    match code {
        26 => ErrorKind::NotFound,
        // The oplog no longer has the position.
        136 | 280 | 286 => ErrorKind::Corrupt,
        // The network, shutdowns and elections.
        6 | 7 | 89 | 91 | 94 | 133 | 134 | 189 | 9001 | 10107 | 11600 | 11602 | 13435 | 13436 => ErrorKind::Unavailable,
        // Locks, time limits, lost cursors and snapshots.
        24 | 43 | 50 | 175 | 237 | 239 | 246 | 262 | 11601 => ErrorKind::Unavailable,
        _ => ErrorKind::Invalid,
    }
}
