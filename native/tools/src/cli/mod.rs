//! `cli`: a client for the terminal, with the options and the output that people know from redis-cli.

mod format;
mod hints;
mod keys;
mod options;
mod pipe;
mod prompt;
mod session;
mod watch;

use std::ffi::OsString;
use std::io::{IsTerminal, Read, stdin};

use options::{HELP, Mode, Options};
use session::Session;

use crate::client::Connection;
use crate::client::words::{Reader, Words};
use crate::{DAMAGED, Outcome, WELL, print};

/// Does it; the exit status.
pub(crate) fn run(words: &[OsString]) -> Outcome<u8> {
    let Some(options) = options::parse(words)? else { return Ok(print(HELP, WELL)) };
    let mut connection = Connection::open(&options.endpoint)?;
    match options.mode {
        Mode::Commands => return commands(connection, &options),
        Mode::Pipe => return pipe::run(&mut connection),
        Mode::Scan => keys::list(&mut connection, &options)?,
        Mode::BigKeys => keys::largest(&mut connection, &options)?,
        Mode::HotKeys => keys::hottest(&mut connection, &options)?,
        Mode::Stat => watch::figures(&mut connection, &options)?,
        Mode::Latency => watch::latency(&mut connection, &options)?,
    }
    Ok(WELL)
}

/// Runs the command of the command line, else those that are typed or come through a pipe.
fn commands(connection: Connection, options: &Options) -> Outcome<u8> {
    let mut session = Session::new(connection, options);
    let words = given_command(options)?;
    if !words.is_empty() {
        for round in 0..options.repeat.unwrap_or(1) {
            std::thread::sleep(options.interval.filter(|_| round > 0).unwrap_or_default());
            if !session.run(&words)? && options.stops_at_error {
                return Ok(DAMAGED);
            }
        }
    } else if stdin().is_terminal() {
        prompt::run(&mut session)?;
    } else {
        let mut input = Reader::new(stdin().lock(), 0, true);
        while let Some(words) = pipe::next_command(&mut input)? {
            if !session.run(&words)? && options.stops_at_error {
                return Ok(DAMAGED);
            }
        }
    }
    Ok(WELL)
}

fn given_command(options: &Options) -> Outcome<Words> {
    let mut words = options.words.clone();
    if let Some(path) = &options.script {
        let script = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let keys = words.iter().position(|word| word == b",").unwrap_or(words.len());
        let head = [b"EVAL".to_vec(), script, keys.to_string().into_bytes()];
        words = [&head, &words[..keys], words.get(keys + 1..).unwrap_or_default()].concat();
    }
    if options.last_from_input {
        let mut last = Vec::new();
        stdin().read_to_end(&mut last)?;
        words.push(last);
    }
    Ok(words)
}
