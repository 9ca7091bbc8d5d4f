//! `ancho up --secure`, the commands as its clients, and what nodes keep closed by default.
use std::{fs, os::unix::fs::PermissionsExt};

use super::{Cluster, ancho, bad, good, text, write};

fn secure_cluster() -> Cluster {
    let cluster = Cluster { dir: tempfile::tempdir().expect("a folder") };
    let told = good(&["up", "--secure", "--executors", "1", "--data-dir", cluster.path()]);
    assert!(told.contains("Flight SQL grpc+tls://") && told.contains("console   https://"), "{told}");
    let password = fs::read_to_string(cluster.dir.path().join("admin-password")).expect("a password");
    assert!(told.contains("admin-password") && !told.contains(password.trim()), "{told}");
    cluster
}

fn as_admin(cluster: &Cluster, sql: &str) -> String {
    good(&["sql", "--data-dir", cluster.path(), "--format", "csv", "-c", sql])
}

#[test]
fn a_secure_cluster_serves_its_admin_and_names_each_mistake() {
    let cluster = secure_cluster();
    for secret in ["admin-password", "tls/ca.key", "tls/node.key", "scheduler-1"] {
        let mode = fs::metadata(cluster.dir.path().join(secret)).expect(secret).permissions().mode();
        assert_eq!(mode & 0o077, 0, "{secret}");
    }
    let (url, dir) = (cluster.url(), cluster.path());
    let rows = write(cluster.dir.path(), "t.csv", "k\n1\n2\n");
    good(&["import", rows.to_str().expect("UTF-8"), "--data-dir", dir]);
    assert_eq!(as_admin(&cluster, "insert into t values (3) returning k + 1 as next"), "next\n4\n");

    write(cluster.dir.path(), "wrong", "hunter2\n");
    let (ca, plain) = (format!("--tls-ca {dir}/tls/ca.crt"), url.replace("+tls", ""));
    let login = format!("--user admin --password-file {dir}/admin-password");
    // A socket that is bound but does not listen refuses connections.
    let dead = tokio::net::TcpSocket::new_v4().expect("a socket");
    dead.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let gone = dead.local_addr().expect("its address");
    let status = format!("cluster status --url grpc+tls://{gone},{url} {ca} {login}");
    assert!(good(&status.split(' ').collect::<Vec<_>>()).contains("leader"));
    good(&["tls", "init", "--dir", &format!("{dir}/other")]);
    for (flags, expected) in [
        (format!("{plain} {login}"), "connect with grpc+tls://"),
        (format!("{plain} {ca}"), "is not encrypted"),
        (format!("{url} --tls-ca {dir}/other/ca.crt"), "unknown CA"),
        (format!("{url} --tls-ca {dir}/none.crt"), "none.crt"),
        (format!("{url} {ca}"), "requires authentication: give --user"),
        (format!("{url} {ca} --user admin"), "give --password-file or ANCHO_PASSWORD"),
        (format!("{url} {ca} --user admin --password-file {dir}/wrong"), "wrong user name or password"),
        (format!("{url} {ca} --token-file {dir}/wrong"), "the token is not valid"),
    ] {
        let told = bad(1, &format!("datasets --url {flags}").split(' ').collect::<Vec<_>>());
        assert!(told.contains(expected) && !told.contains("hunter2") && told.lines().count() == 1, "{flags}: {told}");
    }
}

#[test]
fn a_node_listens_beyond_loopback_only_if_it_is_secure_or_told_to() {
    let dir = tempfile::tempdir().expect("a folder");
    let root = dir.path().to_str().expect("UTF-8");
    good(&["tls", "init", "--dir", &format!("{root}/tls")]);
    write(dir.path(), "password", "a long password");
    // A node that passes the check ends because its port is taken.
    let held = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = held.local_addr().expect("its address");
    let scheduler = format!("scheduler --internal-port {}", at.port());
    let executor = format!("executor --port {} --scheduler-address http://{at}", at.port());
    let (tls, password) = (format!("--tls-dir {root}/tls"), format!("--admin-password-file {root}/password"));
    let failure = |role: &str, flags: &str, variable: &str| {
        let line = format!("{role} --data-dir {root}/node --bind 0.0.0.0 --advertise-url http://{at} {flags}");
        let mut command = ancho(&line.split_whitespace().collect::<Vec<_>>());
        let output = command.env("ANCHO_ALLOW_INSECURE", variable).output().expect("the binary starts");
        text(&output.stderr).lines().last().expect("an error").to_owned()
    };
    for (role, flags, missing) in [
        (&scheduler, String::new(), "--admin-password-file and --tls-dir"),
        (&scheduler, password.clone(), "--tls-dir"),
        (&scheduler, tls.clone(), "--admin-password-file"),
        (&scheduler, format!("{password} {tls} --tls-mode prefer"), "--tls-dir (in --tls-mode require)"),
        (&executor, String::new(), "--tls-dir"),
    ] {
        let told = failure(role, &flags, "false");
        assert!(told.contains(&format!("give {missing}")) && told.contains("--allow-insecure"), "{flags}: {told}");
    }
    assert!(!dir.path().join("node").exists());
    for (role, flags, variable) in [
        (&scheduler, format!("{password} {tls}"), "false"),
        (&scheduler, "--allow-insecure".to_owned(), "false"),
        (&executor, tls.clone(), "false"),
        (&executor, String::new(), "true"),
    ] {
        let told = failure(role, &flags, variable);
        assert!(told.contains("in use"), "{role} {flags}: {told}");
    }
}

#[test]
fn a_plain_cluster_closes_its_directories_and_takes_the_host_of_a_proxy() {
    use std::io::{Read, Write};
    const DIRECTORIES: [&str; 5] = ["", "logs", "scheduler-1", "executor-1", "executor-1/partitions"];
    let cluster = Cluster { dir: tempfile::tempdir().expect("a folder") };
    for name in DIRECTORIES {
        let path = cluster.dir.path().join(name);
        fs::create_dir_all(&path)
            .and_then(|()| fs::set_permissions(&path, PermissionsExt::from_mode(0o755)))
            .expect(name);
    }
    let mut up = ancho(&["up", "--executors", "1", "--data-dir", cluster.path()]);
    let output = up.env("ANCHO_ALLOWED_HOSTS", "a.example,b.example").output().expect("the binary starts");
    assert!(output.status.success(), "{}", text(&output.stderr));
    for name in DIRECTORIES.into_iter().chain(["run", "scheduler-1/raft.db"]) {
        let mode = fs::metadata(cluster.dir.path().join(name)).expect(name).permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
    let file = cluster.file();
    for (host, status) in [("b.example", "200"), ("c.example", "403")] {
        let mut socket =
            std::net::TcpStream::connect(file["schedulers"][0]["http"].as_str().expect("HTTP")).expect("a connection");
        let headers = format!("Host: {host}\r\nOrigin: https://{host}\r\nConnection: close");
        write!(socket, "GET /health HTTP/1.1\r\n{headers}\r\n\r\n").expect("sent");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("an answer");
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {answer}");
    }
}

mod full {
    use super::*;
    use crate::terminal::Terminal;

    /// Sends a line, and waits for the prompt after it.
    fn enter(shell: &mut Terminal, line: &str, expected: &str) {
        // The line editor turns bracketed paste on whenever it starts to read.
        const READING: &str = "\x1b[?2004h";
        let before = shell.told();
        shell.send(&format!("{line}\r"));
        shell.wait_for(READING, before.matches(READING).count() + 1);
        let told = shell.told();
        assert!(told.matches(expected).count() > before.matches(expected).count(), "{line}: {told}");
    }

    #[test]
    fn the_shell_outlasts_its_token_and_its_scheduler() {
        let cluster = secure_cluster();
        let dir = cluster.path();
        let restart = |executors: &str| {
            good(&["down", "--kill", "--data-dir", dir]);
            assert!(good(&["up", "--executors", executors, "--data-dir", dir]).contains("grpc+tls://"));
        };
        as_admin(&cluster, "create user ann password 'hunter2' role write; create schema sales");
        let mut command = ancho(&["sql", "--data-dir", dir, "--user", "ann"]);
        command.env("XDG_STATE_HOME", dir);
        let mut shell = Terminal::start(command);
        shell.wait_for("password for ann: ", 1);
        enter(&mut shell, "hunter2", "connected to grpc+tls://");
        assert!(!shell.told().contains("hunter2"), "{}", shell.told());
        enter(&mut shell, "use sales; set time zone 'asia/tokyo';", "OK");

        // Setting a password ends the user's tokens, even if it stays the same.
        enter(&mut shell, "alter user ann password 'hunter2';", "OK");
        enter(&mut shell, "select upper(current_user) as me;", "ANN");

        restart("2");
        enter(&mut shell, "show timezone;", "Asia/Tokyo");
        enter(&mut shell, "select upper(current_schema()) as s;", "SALES");
        enter(&mut shell, "create temp table t (k bigint);", "OK");
        restart("2");
        enter(&mut shell, "select * from t;", "the session has lost its temporary tables");
        enter(&mut shell, "show timezone;", "Asia/Tokyo");

        shell.send("select sum(value % 7) from generate_series(1, 1000000000000);\r");
        shell.wait_for("running ", 2);
        let id: String = shell.told().split("running ").nth(1).expect("the progress").chars().take(36).collect();
        as_admin(&cluster, &format!("kill query '{id}'"));
        shell.wait_for("error: ", 2);
        shell.send("creat user bob pasword 'hunter2';\r");
        shell.wait_for("error: ", 3);
        shell.send("\\q\r");
        assert!(shell.ends(), "{}", shell.told());
        let history = fs::read_to_string(cluster.dir.path().join("ancho/sql_history")).expect("the history");
        assert!(history.contains("show timezone") && !history.contains("hunter2"), "{history}");
    }

    #[test]
    fn a_stopped_cluster_can_be_made_secure() {
        let cluster = Cluster::up("1");
        let dir = cluster.path();
        assert_eq!(cluster.file()["format"], 1);
        as_admin(&cluster, "create table t as select 7 as k");
        assert!(bad(1, &["up", "--secure", "--data-dir", dir]).contains("stop it with `ancho down`"));
        good(&["down", "--data-dir", dir]);
        good(&["up", "--secure", "--data-dir", dir]);
        assert_eq!(as_admin(&cluster, "select k, current_user as me from t"), "k,me\n7,admin\n");
    }

    #[test]
    fn the_cost_of_security_is_measured_on_two_clusters() {
        let dir = tempfile::tempdir().expect("a folder");
        let flags =
            "bench tpch --secure-cost --verify --scale 0.001 --executors 1 --buckets 2 --repeat 1 --queries 1,6";
        let mut arguments: Vec<&str> = flags.split(' ').collect();
        arguments.extend(["--data-dir", dir.path().to_str().expect("UTF-8")]);
        let told = good(&arguments);
        assert!(told.contains("tpch: 2 passed, 0 failed") && told.contains("plain total; aim 1.10: "), "{told}");
        assert_eq!(fs::read_dir(dir.path()).expect("the directory").count(), 1, "only the generated files stay");
    }
}
