//! Turns the events of the log into the transactions of the followed tables. It does no I/O.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    mem,
};

use ancho_core::error::{Error, Result};
use mysql_async::binlog::events::{Event as LogEvent, EventData, RowsEventData, TableMapEvent};

use super::{
    follower::{End, Table},
    gtid::GtidSet,
    images::{self, Logged},
    position::BinlogToken,
    server::Settings,
    statement::{Name, Statement},
    xa::{Prepared, Xa},
};
use crate::changes::Event;

#[derive(Default)]
pub(super) struct Decoder {
    ignores_case: bool,
    logs_cascades: bool,
    pub(super) tables: BTreeMap<usize, Table>,
    /// The whole transactions before this point.
    executed: GtidSet,
    /// Those of them that prepare XA transactions which are still open.
    undecided: GtidSet,
    /// The open transaction; empty between two.
    gtid: GtidSet,
    /// It lasts until a commit, instead of being one statement.
    has_begun: bool,
    time_ms: Option<i64>,
    /// The watched tables that it has named, by their numbers.
    maps: HashMap<u64, (Name, Vec<Logged>)>,
    involved: BTreeSet<usize>,
    preparing: Option<Xa>,
    prepared: Prepared,
    /// The ID of an unknown XA transaction that the open one commits.
    awaited: Option<String>,
    /// The last events of the tables that have ended.
    ended: Vec<(usize, Result<Vec<Event>>)>,
}

/// An XA transaction that commits, and was prepared before the decoder's first event.
pub(super) struct UnknownXa {
    pub(super) xid: String,
    pub(super) commit: GtidSet,
    /// The transactions before the commit.
    pub(super) executed: GtidSet,
}

impl Decoder {
    pub(super) fn new(settings: &Settings) -> Self {
        Self { ignores_case: settings.ignores_case(), logs_cascades: settings.logs_cascades(), ..Self::default() }
    }

    /// Begins at the oldest of the tables' positions. Returns the transactions that need not be sent.
    pub(super) fn start(&mut self) -> GtidSet {
        let executed = self.tables.values().map(|table| table.token.executed.clone());
        self.executed = executed.reduce(|common, next| common.common(&next)).unwrap_or_default();
        self.tables.values().fold(self.executed.clone(), |known, table| known.without(&table.token.prepared))
    }

    pub(super) fn executed(&self) -> &GtidSet {
        &self.executed
    }

    /// Whether a table at this position may need what has been read already.
    pub(super) fn is_past(&self, token: &BinlogToken) -> bool {
        !(token.executed.contains(&self.executed) && token.executed.contains(&self.gtid) && token.prepared.is_empty())
    }

    /// The events since the last call. With `idle`, tables without changes are told how far the log has come.
    pub(super) fn take(&mut self, idle: bool) -> Vec<(usize, Result<Vec<Event>>)> {
        self.each(|table| Ok(table.flush()?));
        let mut taken = mem::take(&mut self.ended);
        for (id, table) in &mut self.tables {
            if idle {
                table.advance(&self.executed, &self.undecided);
            }
            if !table.events.is_empty() {
                taken.push((*id, Ok(mem::take(&mut table.events))));
            }
        }
        taken
    }

    /// What it needs to [resume](Self::resume) before it takes another event.
    pub(super) fn awaited(&self) -> Option<UnknownXa> {
        let xid = self.awaited.clone()?;
        Some(UnknownXa { xid, commit: self.gtid.clone(), executed: self.executed.clone() })
    }

    /// Ends the commit that it has [awaited](Self::awaited). `found` has the XA transactions that were open before it.
    pub(super) fn resume(&mut self, found: Prepared) -> Result<()> {
        let Some(xid) = self.awaited.take() else { return Ok(()) };
        self.prepared.adopt(found);
        let xa = self.prepared.remove(&xid);
        self.replay(xa)?;
        self.commit();
        Ok(())
    }

    pub(super) fn into_prepared(self) -> Prepared {
        self.prepared
    }

    pub(super) fn push(&mut self, event: &LogEvent) -> Result<()> {
        let Some(data) = event.read_data().map_err(|error| unusable(&format!("a malformed event: {error}")))? else {
            return Ok(());
        };
        match data {
            EventData::GtidEvent(_) if !self.gtid.is_empty() => return Err(unusable("a transaction without an end")),
            EventData::AnonymousGtidEvent(_) => return Err(unusable("a transaction without a GTID")),
            EventData::IncidentEvent(_) => return Err(unusable("a gap, since the server could not write a change")),
            EventData::GtidEvent(start) => {
                self.gtid = GtidSet::of(&start);
                self.time_ms = i64::try_from(start.immediate_commit_timestamp() / 1000).ok().filter(|ms| *ms > 0);
            }
            EventData::XaPrepareLogEvent(body) => {
                let (xa, is_one_phase) = (self.preparing.take(), body.first() == Some(&1));
                if is_one_phase {
                    self.replay(xa)?;
                } else if let Some(xa) = xa {
                    self.prepared.add(xa);
                }
                self.commit();
            }
            other if self.preparing.is_some() => self.keep(event, &other),
            EventData::XidEvent(_) => self.commit(),
            EventData::QueryEvent(query) => {
                self.statement(Statement::parse(&query.query(), &query.schema(), self.logs_cascades))?
            }
            EventData::ExecuteLoadQueryEvent(load) => {
                self.statement(Statement::parse(&load.query(), &load.schema(), self.logs_cascades))?
            }
            EventData::TableMapEvent(map) => {
                let name = name_in(&map).folded(self.ignores_case);
                if self.involve(|watched| *watched == name) {
                    self.maps.insert(map.table_id(), (name, images::columns(&map).unwrap_or_default()));
                }
            }
            EventData::RowsEvent(rows) => self.rows(&rows),
            _ => {}
        }
        Ok(())
    }

    fn rows(&mut self, event: &RowsEventData<'_>) {
        let maps = mem::take(&mut self.maps);
        if let Some((name, logged)) = maps.get(&event.table_id()) {
            match images::changes(event, logged) {
                Some(changes) => self.each(|table| {
                    let is_watched = table.watched().any(|watched| watched == name);
                    changes.iter().take_while(|_| is_watched).try_for_each(|change| table.apply(name, logged, change))
                }),
                None => self.outdate("the log has rows that cannot be read", |watched| watched == name),
            }
        }
        self.maps = maps;
    }

    fn statement(&mut self, statement: Statement) -> Result<()> {
        let ignores_case = self.ignores_case;
        let is_in = |name: &Name, database: &str| name.database.to_lowercase() == database.to_lowercase();
        match statement {
            Statement::Harmless => {}
            Statement::Begin => self.has_begun = true,
            Statement::Commit => self.has_begun = false,
            Statement::Rollback { ends } => {
                self.has_begun = !ends;
                self.each(|table| match table.is_touched {
                    true => Err(End::Outdated(
                        "a transaction that wrote a table outside of InnoDB was rolled back".to_owned(),
                    )),
                    false => Ok(()),
                });
            }
            Statement::XaStart(xid) => {
                self.has_begun = true;
                self.preparing = Some(Xa::new(xid, self.gtid.clone()));
            }
            Statement::XaEnd { xid, commits } => {
                let xa = self.prepared.remove(&xid);
                let is_needed = self.tables.values().any(|table| !table.token.executed.contains(&self.gtid));
                if commits && xa.is_none() && is_needed {
                    self.awaited = Some(xid);
                    return Ok(());
                }
                if commits {
                    self.replay(xa)?;
                }
            }
            Statement::Truncate(name) => {
                let name = name.folded(ignores_case);
                self.involve(|watched| *watched == name);
                self.each(|table| {
                    if table.definition.name == name {
                        table.truncate();
                    }
                    Ok(())
                });
            }
            Statement::AddColumns(name, columns) => {
                let name = name.folded(ignores_case);
                self.involve(|watched| *watched == name);
                let moves_columns = columns.iter().any(|(_, after)| after.is_some());
                self.each(|table| match table.definition.name == name {
                    true => columns.iter().try_for_each(|(column, after)| table.add_column(column, after.as_deref())),
                    false if moves_columns && table.watched().any(|parent| *parent == name) => {
                        Err(End::Outdated(format!("{name} was altered")))
                    }
                    false => Ok(()),
                });
            }
            Statement::Redeclare(name, columns) => {
                let name = name.folded(ignores_case);
                self.involve(|watched| *watched == name);
                self.each(|table| if table.definition.name == name { table.redeclare(&columns) } else { Ok(()) });
            }
            Statement::Redefine(names) => {
                for name in names.into_iter().map(|name| name.folded(ignores_case)) {
                    self.outdate(&format!("{name} was altered, renamed or dropped"), |watched| *watched == name);
                }
            }
            Statement::DropDatabase(database) => {
                self.outdate("its database was dropped", |name| is_in(name, &database))
            }
            Statement::Unknown(databases) => self
                .outdate("the log has a statement without its rows; every session needs binlog_format = ROW", |name| {
                    databases.iter().any(|database| is_in(name, database))
                }),
        }
        if !self.has_begun {
            self.commit();
        }
        Ok(())
    }

    fn keep(&mut self, event: &LogEvent, data: &EventData<'_>) {
        let Some(xa) = &mut self.preparing else { return };
        match data {
            EventData::TableMapEvent(map) => xa.writes(name_in(map).folded(self.ignores_case)),
            EventData::QueryEvent(query)
                if Statement::parse(&query.query(), &query.schema(), self.logs_cascades) == Statement::Harmless => {}
            EventData::QueryEvent(_) | EventData::ExecuteLoadQueryEvent(_) => xa.writes_unknown_tables(),
            _ => {}
        }
        xa.keep(event, &self.prepared);
    }

    fn replay(&mut self, xa: Option<Xa>) -> Result<()> {
        self.has_begun = true;
        match &xa {
            Some(Xa { events: Some(events), .. }) => events.iter().try_for_each(|event| self.push(event))?,
            Some(large) => self.outdate("a very large XA transaction has committed", |name| large.may_write(name)),
            None => self.outdate("an XA transaction has committed whose rows were not found in the log", |_| true),
        }
        self.has_begun = false;
        Ok(())
    }

    fn commit(&mut self) {
        let (mut executed, undecided, time_ms) = (mem::take(&mut self.executed), self.prepared.gtids(), self.time_ms);
        executed.add(&self.gtid);
        self.each(|table| Ok(table.commit(&executed, &undecided, time_ms)?));
        (self.executed, self.undecided, self.gtid, self.has_begun) = (executed, undecided, GtidSet::default(), false);
        self.maps.clear();
        self.involved.clear();
    }

    /// Adds the tables that watch one of these names, and do not have the open transaction yet. Says whether there are any.
    fn involve(&mut self, is_affected: impl Fn(&Name) -> bool) -> bool {
        let mut found = false;
        for (id, table) in &mut self.tables {
            if table.watched().any(&is_affected) && !table.token.executed.contains(&self.gtid) {
                // The others must be able to commit what came before, however long this transaction is.
                table.advance(&self.executed, &self.undecided);
                self.involved.insert(*id);
                found = true;
            }
        }
        found
    }

    fn outdate(&mut self, cause: &str, is_affected: impl Fn(&Name) -> bool) {
        self.involve(&is_affected);
        self.each(
            |table| if table.watched().any(&is_affected) { Err(End::Outdated(cause.to_owned())) } else { Ok(()) },
        );
    }

    /// Visits the involved tables, and ends those for which that fails.
    fn each(&mut self, mut visit: impl FnMut(&mut Table) -> Result<(), End>) {
        for id in &self.involved {
            let Some(Err(end)) = self.tables.get_mut(id).map(&mut visit) else { continue };
            self.ended.extend(self.tables.remove(id).map(|table| (*id, Ok(table.events))));
            self.ended.push(match end {
                End::Outdated(detail) => (*id, Ok(vec![Event::SchemaChanged { detail }])),
                End::Failed(error) => (*id, Err(error)),
            });
        }
    }
}

fn name_in(map: &TableMapEvent<'_>) -> Name {
    Name { database: map.database_name().into_owned(), table: map.table_name().into_owned() }
}

fn unusable(what: &str) -> Error {
    Error::corrupt(format!("the binary log has {what}"))
}
