//! Asks for a password at the terminal.
use std::{
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal},
    os::fd::AsFd,
};

use ancho_core::identity::Secret;
use anyhow::{Context, ensure};
use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, tcgetattr, tcsetattr};

use crate::output::escaped;

/// Reads a line without showing it; `None` if there is nobody to ask.
pub(super) fn password(user: &str) -> anyhow::Result<Option<Secret>> {
    let Some(terminal) = terminal() else { return Ok(None) };
    let before = tcgetattr(&terminal).context("read the terminal's settings")?;
    let interrupt = before.control_chars[SpecialCharacterIndices::VINTR as usize];
    let mut hidden = before.clone();
    // Ctrl-C ends the line instead of the process, which would leave the terminal without its echo.
    hidden.local_flags.remove(LocalFlags::ECHO | LocalFlags::ISIG);
    hidden.local_flags.insert(LocalFlags::ICANON);
    hidden.control_chars[SpecialCharacterIndices::VEOL as usize] = interrupt;
    tcsetattr(&terminal, SetArg::TCSANOW, &hidden).context("turn off the terminal's echo")?;
    eprint!("password for {}: ", escaped(user));
    // One read of a terminal gives one line.
    let line = BufReader::new(&terminal).fill_buf().map(<[u8]>::to_vec);
    eprintln!();
    tcsetattr(&terminal, SetArg::TCSANOW, &before).context("turn on the terminal's echo")?;
    let line = line.context("read the password")?;
    ensure!(line.last() != Some(&interrupt), "cancelled by Ctrl-C");
    let line = String::from_utf8(line).ok().context("the password is not UTF-8")?;
    let password = line.trim_end_matches(['\r', '\n']);
    ensure!(!password.is_empty(), "no password was given");
    Ok(Some(Secret::new(password)))
}

/// Standard input may carry statements or rows while a person watches.
fn terminal() -> Option<File> {
    if io::stdin().is_terminal() {
        return io::stdin().as_fd().try_clone_to_owned().ok().map(File::from);
    }
    io::stderr().is_terminal().then(|| File::open("/dev/tty").ok()).flatten()
}
