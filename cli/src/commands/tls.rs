//! `ancho tls`: creates a cluster's CA and issues certificates from it.
use std::{io::Write, path::PathBuf};

use ancho_core::tls::{
    CA_FILE,
    authority::{self, CA_KEY_FILE, DEFAULT_DAYS, Kind},
};

/// What to create.
#[derive(Debug, clap::Subcommand)]
pub enum TlsCommand {
    /// Create a CA and a node certificate, ready for --tls-dir; existing files are never overwritten
    Init(InitArgs),
    /// Issue or renew a certificate from that CA; running nodes pick it up
    Issue(IssueArgs),
}

/// Options of `ancho tls init`.
#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// Directory for ca.crt, ca.key, node.crt and node.key
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Name or IP address at which clients connect, besides localhost; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    host: Vec<String>,
}

/// Options of `ancho tls issue`.
#[derive(Debug, clap::Args)]
pub struct IssueArgs {
    /// Directory with ca.crt and ca.key
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Directory for the new certificate and key, which replace those that are there; by default --dir
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Name or IP address at which clients connect, besides localhost; repeatable; by default those of the replaced certificate
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    host: Vec<String>,
    /// Days until the certificate expires
    #[arg(long, value_name = "N", default_value_t = DEFAULT_DAYS)]
    days: u32,
    /// Write public.crt and public.key for --tls-cert and --tls-key, which serve clients but do not identify a node
    #[arg(long)]
    public: bool,
}

/// Writes the files, and says what they are for.
///
/// # Errors
/// An argument is not valid, a CA exists or is missing, or a file cannot be written.
pub fn run(command: TlsCommand) -> anyhow::Result<()> {
    let mut out = std::io::stdout();
    match command {
        TlsCommand::Init(InitArgs { dir, host }) => {
            authority::init(&dir, &host)?;
            writeln!(out, "created a CA and a node certificate in {}", dir.display())?;
            writeln!(out, "  start every node with --tls-dir and a copy of ca.crt, node.crt and node.key")?;
            writeln!(out, "  give clients {}", dir.join(CA_FILE).display())?;
            writeln!(out, "  keep {} secret; only `ancho tls issue` needs it", dir.join(CA_KEY_FILE).display())?;
        }
        TlsCommand::Issue(args) => {
            let kind = if args.public { Kind::Public } else { Kind::Node };
            let target = args.out.as_ref().unwrap_or(&args.dir);
            let hosts = authority::issue(&args.dir, target, kind, &args.host, args.days)?.join(", ");
            let [certificate, key] = kind.files();
            writeln!(
                out,
                "wrote {certificate} and {key} to {}, valid {} days for {hosts}",
                target.display(),
                args.days
            )?;
        }
    }
    Ok(())
}
