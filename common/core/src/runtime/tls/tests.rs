//! Handshakes, reloads and the authority, on loopback.
use std::{fs, net::SocketAddr, os::unix::fs::PermissionsExt, path::Path, sync::Arc, time::Duration};

use ancho_proto::v1::{ProbeRequest, scheduler_client::SchedulerClient};
use axum::{Extension, Router};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};
use rustls::ClientConfig;
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tonic::transport::{Channel, Endpoint, Server};

use super::{
    CA_FILE, CERTIFICATE_FILE, Connection, KEY_FILE, Listener, Mode, NodeConnector, Options, Port,
    authority::{CA_KEY_FILE, Kind, init, issue, leaf_params, read_ca_key, sign},
    client_endpoint,
    connect::handshake,
    credentials::{Node, provider},
    explain,
    failure::of_handshake,
    pem::PemFile,
    reload::Reloading,
    setup::Tls,
};
use crate::runtime::error::ErrorKind;

const LIMIT: Duration = Duration::from_secs(60);

fn authority() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    init(dir.path(), &["db.example.com".to_owned(), "10.0.0.7".to_owned()]).unwrap();
    dir
}

fn node(dir: &Path, mode: Mode) -> Arc<Tls> {
    Arc::new(Tls::load(Options { dir: Some(dir.to_owned()), mode, ..Options::default() }).unwrap())
}

/// A gRPC server that fails every call with the text `tls=true` or `tls=false`.
async fn serve(port: Port, tls: Option<Arc<Tls>>) -> SocketAddr {
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = tcp.local_addr().unwrap();
    let mut listener = Listener::with_tls(tcp, port, tls);
    listener.max_handshakes = 4;
    let routes: Router = Router::new().fallback(async |Extension(connection): Extension<Connection>| {
        let text = if connection.is_tls() { "tls=true" } else { "tls=false" };
        [("content-type", "application/grpc"), ("grpc-status", "9"), ("grpc-message", text)]
    });
    tokio::spawn(Server::builder().add_routes(routes.into()).serve_with_incoming(listener.incoming()));
    address
}

async fn answer(channel: Channel) -> String {
    let mut client = SchedulerClient::new(channel);
    timeout(LIMIT, client.probe(ProbeRequest::default())).await.unwrap().unwrap_err().message().to_owned()
}

async fn call(address: SocketAddr, tls: Option<Arc<Tls>>) -> String {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let channel = match tls.filter(|tls| tls.client().is_some()) {
        Some(tls) => endpoint.connect_with_connector_lazy(NodeConnector { tls: Some(tls), tcp_timeout: LIMIT }),
        None => endpoint.connect_lazy(),
    };
    answer(channel).await
}

fn certificate(ca: &Path, params: &CertificateParams) -> [PemFile; 2] {
    let (certificate, key) = sign(params, &read_ca_key(ca).unwrap()).unwrap();
    [certificate, key].map(|text| PemFile { path: "test.pem".into(), bytes: text.into_bytes() })
}

#[tokio::test]
async fn nodes_work_together_one_mode_apart() {
    let dir = authority();
    let steps = [None, Some(Mode::Allow), Some(Mode::Prefer), Some(Mode::Require)];
    let steps = steps.map(|mode| mode.map(|mode| node(dir.path(), mode)));
    for (to, server) in steps.iter().enumerate() {
        let address = serve(Port::Internal, server.clone()).await;
        for (from, client) in steps.iter().enumerate() {
            let expected = match (from, to) {
                (0 | 1, 3) => "requires mutual TLS",
                (0 | 1, _) => "tls=false",
                (_, 0) => "not use TLS",
                _ => "tls=true",
            };
            let got = call(address, client.clone()).await;
            assert!(got.contains(expected), "from step {from} to step {to}: {got}");
        }
    }
}

#[tokio::test]
async fn only_a_node_certificate_passes_as_a_node() {
    let (dir, foreign) = (authority(), authority());
    let address = serve(Port::Internal, Some(node(dir.path(), Mode::Require))).await;
    let ca = PemFile::read(&dir.path().join(CA_FILE)).unwrap();
    let good = leaf_params(Kind::Node, &[], 1).unwrap();
    let mut expired = good.clone();
    (expired.not_before, expired.not_after) = (date_time_ymd(2001, 1, 1), date_time_ymd(2002, 1, 1));
    let public = leaf_params(Kind::Public, &["localhost".to_owned(), "*.example.internal".to_owned()], 1).unwrap();
    let mut client = public.clone();
    client.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
    let builder = || {
        let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap();
        builder.with_root_certificates(ca.roots().unwrap())
    };
    let refusal = async |config: ClientConfig| {
        let stream = TcpStream::connect(address).await.unwrap();
        timeout(LIMIT, handshake(stream, Arc::new(config))).await.unwrap().err().map(|error| of_handshake(&error))
    };
    let cases = [
        (certificate(dir.path(), &good), None),
        (certificate(foreign.path(), &good), Some("unknown CA")),
        (certificate(dir.path(), &expired), Some("expired")),
        (certificate(dir.path(), &public), Some("name")),
        (certificate(dir.path(), &client), Some("name")),
    ];
    for ([certificate, key], cause) in cases {
        let config = builder().with_client_auth_cert(certificate.certificates().unwrap(), key.key().unwrap()).unwrap();
        let by_peer = refusal(config).await;
        let at_start = Node::load(&[ca.clone(), certificate, key]).err().map(|error| error.message);
        for got in [by_peer, at_start] {
            match cause {
                Some(cause) => assert!(got.as_ref().is_some_and(|got| got.contains(cause)), "{cause}: {got:?}"),
                None => assert_eq!(got, None),
            }
        }
    }
    let anonymous = refusal(builder().with_no_client_auth()).await.unwrap();
    assert!(anonymous.contains("requires a node certificate"), "{anonymous}");
}

#[tokio::test]
async fn a_public_certificate_serves_clients_but_not_nodes() {
    let (dir, foreign) = (authority(), authority());
    issue(dir.path(), dir.path(), Kind::Public, &[], 1).unwrap();
    let public = Some(Kind::Public.files().map(|name| dir.path().join(name)));
    let address =
        serve(Port::Flight, Some(Arc::new(Tls::load(Options { public, ..Options::default() }).unwrap()))).await;
    let trusting = |ca: &TempDir| {
        let endpoint = Endpoint::from_shared(format!("https://{address}")).unwrap();
        client_endpoint(endpoint, Some(&ca.path().join(CA_FILE))).unwrap()
    };
    assert_eq!(answer(trusting(&dir).connect_lazy()).await, "tls=true");
    let error = trusting(&foreign).connect().await.unwrap_err();
    assert_eq!(explain(&error).as_deref(), Some("the certificate is signed by an unknown CA"));
    assert_eq!(call(address, None).await, "this port requires TLS: connect with grpc+tls://");
    let got = call(address, Some(node(dir.path(), Mode::Require))).await;
    assert!(got.contains("not valid for name \"ancho-node.internal\""), "{got}");
    assert!(client_endpoint(Endpoint::from_static("http://localhost:1"), Some(&dir.path().join(CA_FILE))).is_err());
}

#[tokio::test]
async fn silent_peers_are_displaced() {
    let dir = authority();
    let tls = node(dir.path(), Mode::Require);
    let address = serve(Port::Internal, Some(tls.clone())).await;
    let mut silent = Vec::new();
    for _ in 0..6 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    assert_eq!(call(address, Some(tls)).await, "tls=true");
    assert_eq!(timeout(LIMIT, silent[0].read(&mut [0])).await.unwrap().unwrap(), 0);
    assert_eq!(silent[5].try_read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn the_ca_is_replaced_without_a_restart() {
    let (old, new) = (authority(), authority());
    let (rotating, newcomer) = (node(old.path(), Mode::Require), node(new.path(), Mode::Require));
    let address = serve(Port::Internal, Some(rotating.clone())).await;
    let other = serve(Port::Internal, Some(newcomer.clone())).await;
    assert!(call(address, Some(newcomer.clone())).await.contains("unknown CA"));
    assert!(issue(new.path(), old.path(), Kind::Node, &[], 1).unwrap_err().message.contains("append its ca.crt"));

    let bundle = [&old, &new].map(|dir| fs::read(dir.path().join(CA_FILE)).unwrap()).concat();
    fs::write(old.path().join(CA_FILE), bundle).unwrap();
    issue(new.path(), old.path(), Kind::Node, &[], 1).unwrap();
    rotating.reload();
    rotating.reload();
    assert_eq!(call(address, Some(newcomer)).await, "tls=true");
    assert_eq!(call(other, Some(rotating)).await, "tls=true");
}

#[test]
fn broken_files_keep_the_old_certificate_and_are_reported_once() {
    let (dir, other) = (authority(), authority());
    let paths = [CA_FILE, CERTIFICATE_FILE, KEY_FILE].map(|name| dir.path().join(name));
    let loaded = Reloading::load(paths, Node::load).unwrap();
    let first = loaded.get();
    let read = |dir: &TempDir, name: &str| fs::read(dir.path().join(name)).unwrap();
    let cases = [
        (CERTIFICATE_FILE, read(&dir, CERTIFICATE_FILE)[..200].to_vec(), "node.crt: the file is incomplete"),
        (KEY_FILE, read(&dir, KEY_FILE)[..100].to_vec(), "node.key: the file has no complete"),
        (KEY_FILE, read(&other, KEY_FILE), "does not match"),
        (CA_FILE, Vec::new(), "ca.crt: the file has no certificate"),
        (CA_FILE, read(&other, CA_FILE), "unknown CA"),
    ];
    for (name, broken, cause) in cases {
        let good = read(&dir, name);
        fs::write(dir.path().join(name), broken).unwrap();
        assert_eq!(loaded.poll(), Ok(false));
        let error = loaded.poll().unwrap_err();
        assert!(error.message.contains(cause), "{error}");
        assert_eq!(loaded.poll(), Ok(false));
        assert!(Arc::ptr_eq(&loaded.get(), &first));
        fs::write(dir.path().join(name), good).unwrap();
    }
    issue(dir.path(), dir.path(), Kind::Node, &[], 3).unwrap();
    assert_eq!([loaded.poll(), loaded.poll(), loaded.poll()], [Ok(false), Ok(true), Ok(false)]);
    assert!(loaded.get().public.expiry < first.public.expiry);
}

#[test]
fn the_authority_guards_its_keys_and_keeps_hosts_on_renewal() {
    let dir = authority();
    let ca = fs::read(dir.path().join(CA_KEY_FILE)).unwrap();
    assert_eq!(init(dir.path(), &[]).unwrap_err().kind, ErrorKind::AlreadyExists);
    assert_eq!(fs::read(dir.path().join(CA_KEY_FILE)).unwrap(), ca);
    let hosts = issue(dir.path(), dir.path(), Kind::Node, &[], 1).unwrap();
    assert_eq!(hosts, ["10.0.0.7", "127.0.0.1", "::1", "db.example.com", "localhost"]);
    for key in [CA_KEY_FILE, KEY_FILE] {
        assert_eq!(fs::metadata(dir.path().join(key)).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let out = dir.path().join("out");
    for host in ["", "https://a", "a:1", "a b", "ANCHO-NODE.internal"] {
        assert!(issue(dir.path(), &out, Kind::Public, &[host.to_owned()], 1).is_err(), "{host}");
    }
    assert!(!out.exists());
    issue(dir.path(), &out, Kind::Node, &["*.example.com".to_owned()], 1).unwrap();
    assert!(node(&out, Mode::Require).client().is_some() && !out.join(CA_KEY_FILE).exists());
}
