//! A registry on loopback that answers as Confluent's does, and the proxy in front of it.
use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};
use url::Url;

/// A version of a subject. Outside the default context, the subject begins with `:.CONTEXT:`.
struct Version {
    subject: &'static str,
    number: usize,
    id: u32,
    schema: Value,
    references: Vec<Value>,
}

#[derive(Default)]
pub(super) struct State {
    versions: Vec<Version>,
    /// The status and the body with which the proxy answers in the registry's place.
    pub(super) proxy: Option<(u16, &'static str)>,
    /// Soft-deleted subjects.
    pub(super) deleted: Vec<&'static str>,
    /// The error code with which subjects are refused to this user.
    pub(super) denial: Option<u32>,
    /// Like other registries, it finds no ID that the subject of the request lacks.
    pub(super) is_strict: bool,
}

pub(super) struct Mock {
    pub(super) url: String,
    pub(super) state: Arc<Mutex<State>>,
}

impl Mock {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // The cache is by URL, and an earlier test may have had the port.
        let url = format!("http://{}/{}", listener.local_addr().unwrap(), rand::random::<u64>());
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (mut socket, mut head) = (BufReader::new(socket), String::new());
                while !head.ends_with("\r\n\r\n") && socket.read_line(&mut head).await.unwrap_or(0) > 0 {}
                let Some(target) = head.split(' ').nth(1) else { continue };
                let (status, body) = shared.lock().answer(target);
                let head = format!("HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}", body.len());
                let response = format!("{head}\r\n\r\n{body}");
                let _ = socket.write_all(response.as_bytes()).await;
            }
        });
        Self { url, state }
    }

    /// Adds a version that refers to the first ones of some subjects, and returns its GUID.
    pub(super) fn register(&self, subject: &'static str, id: u32, schema: Value, references: &[&str]) -> [u8; 16] {
        let mut state = self.state.lock();
        let number = 1 + state.versions.iter().filter(|own| own.subject == subject).count();
        let references = references.iter().map(|name| json!({"name": name, "subject": name, "version": 1})).collect();
        state.versions.push(Version { subject, number, id, schema, references });
        guid(state.versions.len() - 1)
    }
}

fn guid(index: usize) -> [u8; 16] {
    [0xa0 + u8::try_from(index).unwrap(); 16]
}

fn refusal(status: u16, code: u32) -> (u16, String) {
    (status, json!({"error_code": code, "message": "no"}).to_string())
}

impl State {
    fn answer(&self, target: &str) -> (u16, String) {
        if let Some((status, body)) = self.proxy {
            return (status, body.to_owned());
        }
        let url = Url::parse(&format!("http://127.0.0.1{target}")).unwrap();
        let query: HashMap<String, String> = url.query_pairs().into_owned().collect();
        let path = percent_decode_str(url.path()).decode_utf8_lossy();
        let segments: Vec<&str> = path.split('/').skip(2).collect();
        let (found, code, tells_subject) = match segments[..] {
            ["schemas", "ids", id] => {
                let (id, subject) = (id.parse::<u32>().unwrap(), query.get("subject"));
                let in_subject = subject.and_then(|subject| self.in_subject(subject, |own| own.id == id));
                let in_default = self.versions.iter().find(|own| own.id == id && !own.subject.starts_with(":."));
                (in_subject.or(in_default.filter(|_| subject.is_none() || !self.is_strict)), 40403, subject.is_some())
            }
            ["schemas", "guids", text] => {
                let is_named = |index: &usize| text.len() == 36 && hex::encode(guid(*index)) == text.replace('-', "");
                ((0..self.versions.len()).find(is_named).map(|index| &self.versions[index]), 40403, false)
            }
            ["subjects", subject, "versions", number] => {
                if let Some(code) = self.denial {
                    return refusal(403, code);
                }
                let takes_deleted = query.get("deleted").is_some_and(|value| value == "true");
                let is_wanted = |own: &Version| {
                    (takes_deleted || !self.deleted.contains(&own.subject))
                        && (number == "latest" || number.parse::<usize>() == Ok(own.number))
                };
                (self.in_subject(subject, is_wanted), 40401, true)
            }
            _ => return refusal(404, 404),
        };
        let Some(found) = found else { return refusal(404, code) };
        let subject = tells_subject.then_some(found.subject);
        let body = json!({"subject": subject, "schema": found.schema.to_string(), "references": found.references});
        (200, body.to_string())
    }

    /// The newest such version. A subject without a context is searched in the default one, and then in the others.
    fn in_subject(&self, subject: &str, is_wanted: impl Fn(&Version) -> bool) -> Option<&Version> {
        let wanted: Vec<&Version> = self.versions.iter().rev().filter(|&own| is_wanted(own)).collect();
        let elsewhere = wanted.iter().find(|own| own.subject.ends_with(&format!(":{subject}")));
        wanted.iter().find(|own| own.subject == subject).or(elsewhere).copied()
    }
}
