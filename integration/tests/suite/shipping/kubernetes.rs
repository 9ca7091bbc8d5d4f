//! A mock of the Kubernetes API on loopback, with just enough for the `lookup` of a Helm template.
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use axum::{
    Json, Router,
    extract::State,
    http::{StatusCode, Uri},
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinHandle};

/// Each API version and its kinds. Helm refuses to render a kind that the server does not have.
const KINDS: &[(&str, &[&str])] = &[
    ("v1", &["ConfigMap", "Secret", "Service"]),
    ("apps/v1", &["StatefulSet"]),
    ("policy/v1", &["PodDisruptionBudget"]),
    ("rbac.authorization.k8s.io/v1", &["Role", "RoleBinding"]),
    ("cert-manager.io/v1", &["Certificate"]),
    ("monitoring.coreos.com/v1", &["ServiceMonitor", "PrometheusRule"]),
];

/// The answers by path.
type Documents = Arc<Mutex<BTreeMap<String, Value>>>;

pub struct ApiServer {
    url: String,
    documents: Documents,
    task: JoinHandle<()>,
}

fn prefix(version: &str) -> String {
    format!("{}/{version}", if version.contains('/') { "/apis" } else { "/api" })
}

fn plural(kind: &str) -> String {
    format!("{}s", kind.to_lowercase())
}

fn discovery() -> BTreeMap<String, Value> {
    let mut documents = BTreeMap::new();
    let mut groups = Vec::new();
    for (version, kinds) in KINDS {
        let resource = |kind: &&str| json!({"name": plural(kind), "kind": kind, "namespaced": true, "verbs": ["get"]});
        let resources: Vec<Value> = kinds.iter().map(resource).collect();
        documents.insert(
            prefix(version),
            json!({"kind": "APIResourceList", "groupVersion": version, "resources": resources}),
        );
        if let Some((group, _)) = version.split_once('/') {
            groups.push(json!({"name": group, "versions": [{"groupVersion": version, "version": "v1"}]}));
        }
    }
    documents.insert("/version".to_owned(), json!({"major": "1", "minor": "30", "gitVersion": "v1.30.0"}));
    documents.insert("/api".to_owned(), json!({"kind": "APIVersions", "versions": ["v1"]}));
    documents.insert("/apis".to_owned(), json!({"kind": "APIGroupList", "groups": groups}));
    documents
}

async fn answer(State(documents): State<Documents>, uri: Uri) -> Result<Json<Value>, StatusCode> {
    documents.lock().unwrap().get(uri.path()).cloned().map(Json).ok_or(StatusCode::NOT_FOUND)
}

impl ApiServer {
    pub async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let documents = Arc::new(Mutex::new(discovery()));
        let router: Router = Router::new().fallback(answer).with_state(Arc::clone(&documents));
        let task = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Ok(Self { url, documents, task })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Stores objects in the namespace `db`.
    pub fn apply(&self, objects: &[Value]) {
        for object in objects {
            let field = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap();
            let (api, resource) = (prefix(field("/apiVersion")), plural(field("/kind")));
            let path = format!("{api}/namespaces/db/{resource}/{}", field("/metadata/name"));
            self.documents.lock().unwrap().insert(path, object.clone());
        }
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
