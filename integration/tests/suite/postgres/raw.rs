//! A client that sends any bytes, and summarizes the server's messages.
use anyhow::{Context, Result};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

pub(super) struct Raw {
    socket: BufReader<TcpStream>,
    /// The process ID and the secret for a cancel request.
    pub key: Vec<u8>,
}

impl Raw {
    pub async fn open(port: u16) -> Result<Self> {
        let socket = TcpStream::connect(("127.0.0.1", port)).await?;
        socket.set_nodelay(true)?;
        Ok(Self { socket: BufReader::new(socket), key: Vec::new() })
    }

    pub async fn log_in(port: u16) -> Result<Self> {
        let mut client = Self::open(port).await?;
        let answer = client.ask(&[startup("")]).await?;
        anyhow::ensure!(answer.ends_with("Z I"), "{answer}");
        Ok(client)
    }

    pub async fn send(&mut self, messages: &[Vec<u8>]) -> Result<()> {
        Ok(self.socket.write_all(&messages.concat()).await?)
    }

    /// The answers up to ReadyForQuery or the end of the connection, such as `T, D 1, C SELECT 1, Z I`.
    pub async fn ask(&mut self, messages: &[Vec<u8>]) -> Result<String> {
        self.send(messages).await?;
        let mut answers: Vec<String> = Vec::new();
        while answers.last().is_none_or(|last| !last.starts_with('Z') && last != "closed") {
            answers.push(self.next().await?);
        }
        Ok(answers.join(", "))
    }

    pub async fn next(&mut self) -> Result<String> {
        let Ok(kind) = self.socket.read_u8().await else { return Ok("closed".to_owned()) };
        let mut body = vec![0; self.socket.read_u32().await? as usize - 4];
        self.socket.read_exact(&mut body).await?;
        if kind == b'K' {
            self.key.clone_from(&body);
        }
        let text = String::from_utf8_lossy(&body[if kind == b'D' { 6 } else { 0 }..]);
        let field =
            |code: char| text.split('\0').find_map(|field| field.strip_prefix(code)).context("a field is missing");
        let detail = match kind {
            b'C' | b'Z' | b'S' | b'D' => text.replace('\0', " "),
            b'E' => field('C')?.to_owned(),
            b'N' => format!("{} {}", field('V')?, field('C')?),
            _ => String::new(),
        };
        Ok(format!("{} {detail}", char::from(kind)).trim().to_owned())
    }
}

pub(super) fn port_of(url: &str) -> Result<u16> {
    Ok(url.parse::<tokio_postgres::Config>()?.get_ports()[0])
}

pub(super) fn untyped(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 4).to_be_bytes()[..], body].concat()
}

pub(super) fn message(kind: u8, body: impl AsRef<[u8]>) -> Vec<u8> {
    [vec![kind], untyped(body.as_ref())].concat()
}

pub(super) fn startup(parameters: &str) -> Vec<u8> {
    untyped(format!("\0\x03\0\0user\0postgres\0{parameters}\0").as_bytes())
}

pub(super) fn cancel(key: &[u8]) -> Vec<u8> {
    untyped(&[&80_877_102_u32.to_be_bytes()[..], key].concat())
}

pub(super) fn query(sql: &str) -> Vec<u8> {
    message(b'Q', format!("{sql}\0"))
}

pub(super) fn parse(name: &str, sql: &str) -> Vec<u8> {
    message(b'P', format!("{name}\0{sql}\0\0\0"))
}

pub(super) fn bind(portal: &str, statement: &str) -> Vec<u8> {
    message(b'B', format!("{portal}\0{statement}\0\0\0\0\0\0\0"))
}

pub(super) fn execute(portal: &str, rows: u32) -> Vec<u8> {
    message(b'E', [format!("{portal}\0").as_bytes(), &rows.to_be_bytes()[..]].concat())
}

/// Parse, Bind and Execute.
pub(super) fn extended(sql: &str) -> Vec<u8> {
    [parse("", sql), bind("", ""), execute("", 0)].concat()
}

pub(super) fn sync() -> Vec<u8> {
    message(b'S', "")
}
