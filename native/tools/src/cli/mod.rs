//! `cli`: a terminal client with the options and the output of redis-cli.

pub(crate) mod format;
mod hints;
mod keys;
mod options;
mod pipe;
mod prompt;
mod session;
mod watch;

use std::ffi::OsString;
use std::io::{IsTerminal, Read, stdin};

use ferric_server::options::REDIS_VERSION;
pub(crate) use options::HELP;
use options::{FromInput, Mode, Options};
use session::Session;

use crate::client::Connection;
use crate::input::read_text_file;
use crate::input::words::Args;
use crate::{EXIT_OK, EXIT_PROBLEM, Outcome, print};

/// Runs the command, and returns the exit status.
pub(crate) fn run(words: &[OsString]) -> Outcome<u8> {
    let Some(mut options) = options::parse(words)? else { return Ok(print(HELP, EXIT_OK)) };
    if matches!(options.mode, Mode::Version) {
        let own = env!("CARGO_PKG_VERSION");
        return Ok(print(&format!("ferricstore-cli {own} (Redis {REDIS_VERSION})\n"), EXIT_OK));
    }
    if options.asks_password {
        options.endpoint.password = Some(ask_password()?.into_bytes());
    }
    let mut connection = Connection::open(&options.endpoint)?;
    match options.mode {
        Mode::Commands | Mode::Version => return commands(connection, &options),
        Mode::Pipe => return pipe::run(connection, options.pipe_timeout),
        Mode::Scan => keys::list(&mut connection, &options)?,
        Mode::BigKeys => keys::largest(&mut connection, &options)?,
        Mode::HotKeys => keys::hottest(&mut connection, &options)?,
        Mode::Stat => watch::stats(&mut connection, &options)?,
        Mode::Latency => watch::latency(&mut connection, &options)?,
    }
    Ok(EXIT_OK)
}

/// Prompts on a terminal; otherwise the password is the first line of the standard input.
fn ask_password() -> std::io::Result<String> {
    if stdin().is_terminal() {
        return rpassword::prompt_password("Password: ");
    }
    let line = stdin().lines().next().transpose()?;
    line.ok_or_else(|| std::io::Error::other("--askpass found no password on the standard input"))
}

/// Runs the command given as arguments, or else the commands that are typed or piped in.
fn commands(connection: Connection, options: &Options) -> Outcome<u8> {
    let mut session = Session::new(connection, options);
    let words = given_command(options)?;
    if !words.is_empty() {
        for round in 0..options.repeat.unwrap_or(1) {
            std::thread::sleep(options.interval.filter(|_| round > 0).unwrap_or_default());
            if !session.run(&words)? && options.stops_at_error {
                return Ok(EXIT_PROBLEM);
            }
        }
    } else if stdin().is_terminal() {
        prompt::run(&mut session)?;
    } else {
        let mut input = pipe::standard_input()?;
        while let Some(words) = pipe::next_command(&mut input)? {
            if !session.run(&words)? && options.stops_at_error {
                return Ok(EXIT_PROBLEM);
            }
        }
    }
    Ok(EXIT_OK)
}

fn given_command(options: &Options) -> Outcome<Args> {
    let mut words = options.words.clone();
    if let Some(path) = &options.script {
        let script = read_text_file(path)?;
        let keys = words.iter().position(|word| word == b",").unwrap_or(words.len());
        let head = [b"EVAL".to_vec(), script, keys.to_string().into_bytes()];
        words = [&head, &words[..keys], words.get(keys + 1..).unwrap_or_default()].concat();
    }
    let at = match &options.from_input {
        None => return Ok(words),
        Some(FromInput::Last) => {
            words.push(Vec::new());
            words.len() - 1
        }
        Some(FromInput::Tagged(tag)) => words
            .iter()
            .position(|word| word == tag)
            .ok_or_else(|| format!("-X: no argument is {}", format::quoted(tag)))?,
    };
    // The value is read byte for byte, without any decoding.
    words[at].clear();
    stdin().read_to_end(&mut words[at])?;
    Ok(words)
}
