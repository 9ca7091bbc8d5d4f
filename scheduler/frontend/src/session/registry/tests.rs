//! Who shares a session, and when it ends.
use ancho_core::error::ErrorKind;

use super::*;
use crate::session::undo::{Lasts, SettingsLog};

fn connection() -> Connection {
    Connection::new(([127, 0, 0, 1], 1).into(), false)
}

fn header(name: &'static str, value: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(name, value.parse().unwrap());
    headers
}

/// Sets the application name, and gives the headers of a client that keeps the cookie.
fn name(lease: Lease, name: &str) -> HeaderMap {
    lease.session().set("application_name", Some(name)).unwrap();
    cookie(&lease)
}

fn cookie(lease: &Lease) -> HeaderMap {
    let cookie = lease.set_cookie(false).unwrap();
    header("cookie", &format!("other=1; {}", cookie.split(';').next().unwrap()))
}

fn name_of(lease: Lease) -> String {
    lease.session().settings().application_name.unwrap_or_default()
}

#[tokio::test]
async fn a_connection_has_one_session_per_user_unless_it_is_a_proxy() {
    let (sessions, none, (a, b)) = (Sessions::default(), HeaderMap::new(), (connection(), connection()));
    let cookie = name(sessions.lease("ann", &none, Some(&a)), "x");
    assert_eq!(name_of(sessions.lease("ann", &none, Some(&a))), "x");
    assert_eq!(name_of(sessions.lease("ann", &none, Some(&b))), "");
    assert_eq!(name_of(sessions.lease("bob", &none, Some(&a))), "");
    assert_eq!(name_of(sessions.lease("bob", &cookie, Some(&a))), "");
    let proxied = header("x-forwarded-for", "client");
    name(sessions.lease("ann", &proxied, Some(&b)), "y");
    assert_eq!(name_of(sessions.lease("ann", &proxied, Some(&b))), "");
    assert_eq!(name_of(sessions.lease("ann", &none, Some(&b))), "");
}

#[tokio::test]
async fn the_cookie_carries_settings_between_schedulers_until_it_is_closed() {
    let (a, b) = (Sessions::default(), Sessions::default());
    let first = name(a.lease("", &HeaderMap::new(), None), "x");
    assert_eq!(name_of(b.lease("", &first, None)), "x");
    let second = name(b.lease("", &first, None), "y");
    assert_eq!(name_of(a.lease("", &second, None)), "y");
    assert!(a.lease("", &second, None).set_cookie(false).is_none());
    assert!(a.lease("", &first, None).set_cookie(false).is_some());
    assert_eq!(name_of(a.lease("", &header("cookie", "arrow_flight_session_id=AAAA"), None)), "");

    a.lease("", &second, None).close();
    let after = a.lease("", &second, None);
    assert!(after.was_closed());
    assert_eq!(name_of(after), "");
}

#[tokio::test]
async fn a_lost_temporary_table_fails_one_statement() {
    let (a, b) = (Sessions::default(), Sessions::default());
    let holder = a.lease("", &HeaderMap::new(), None);
    holder.session().hold("a table").unwrap();
    let first = cookie(&holder);
    drop(holder);
    a.lease("", &first, None).session().check_whole(true).unwrap();

    let other = b.lease("", &first, None);
    for is_reported in [false, true] {
        assert_eq!(other.session().check_whole(is_reported).unwrap_err().kind, ErrorKind::Invalid);
    }
    other.session().check_whole(true).unwrap();
    // Back at the scheduler that has the table, the cookie names it again.
    let back = a.lease("", &cookie(&other), None);
    back.session().check_whole(true).unwrap();
    assert!(b.lease("", &cookie(&back), None).session().check_whole(true).is_err());
}

#[tokio::test]
async fn the_cookie_has_only_committed_settings() {
    let (lease, mut log) = (Sessions::default().lease("", &HeaderMap::new(), None), SettingsLog::default());
    let elsewhere = || name_of(Sessions::default().lease("", &cookie(&lease), None));
    log.set(lease.session(), "application_name", Some("x"), Lasts::IfCommitted).unwrap();
    log.set(lease.session(), "application_name", Some("y"), Lasts::UntilEnd).unwrap();
    assert_eq!(elsewhere(), "");
    log.commit();
    assert_eq!(elsewhere(), "x");
}

#[tokio::test]
async fn sessions_are_bounded_and_expire() {
    let (sessions, none) = (Sessions::with_limits(1, IDLE_TIMEOUT), HeaderMap::new());
    let evicted = name(sessions.lease("", &none, None), "x");
    name(sessions.lease("", &none, Some(&connection())), "y");
    assert_eq!(sessions.0.lock().by_key.len(), 1);
    assert_eq!(name_of(sessions.lease("", &evicted, None)), "x");
    let refused = sessions.lease("", &none, Some(&connection())).session().set("timezone", None);
    assert_eq!(refused.unwrap_err().kind, ErrorKind::Exhausted);

    let sessions = Sessions::with_limits(1, Duration::from_millis(10));
    let ended = sessions.lease("", &none, None).session().ended();
    tokio::time::timeout(Duration::from_secs(60), ended.cancelled()).await.unwrap();
    assert!(sessions.0.lock().by_key.is_empty());
}
