//! The command line of `cli`.

use std::ffi::OsString;
use std::io::{IsTerminal, stdout};
use std::path::PathBuf;
use std::time::Duration;

use lexopt::Parser;

use super::format::{Delimiters, Format};
use crate::Outcome;
use crate::arguments::{Arg, next_arg, value_of};
use crate::client::Endpoint;
use crate::input::words::Args;

pub(crate) const HELP: &str = "\
cli [options] [COMMAND [ARGUMENT...]]

Runs COMMAND, or the commands on the standard input, or an interactive prompt with history,
completion and `help COMMAND`. Without an address it connects to the local server, using
FERRICSTORE_PORT and FERRICSTORE_PASSWORD.

Connection:
    -h HOST  -p PORT  -s SOCKET  -u redis://USER:PASSWORD@HOST:PORT/DB
    -a PASSWORD  --user NAME      or set REDISCLI_AUTH, which other users cannot see
    --askpass                     prompt for the password
    --tls  --cacert FILE  --cert FILE  --key FILE  --sni NAME
    -t SECONDS                    connection timeout (default 10; 0 for none)
    -n DB                         database number
    -2  -3                        RESP2 (default) or RESP3

Commands:
    -r TIMES  -i SECONDS          repeat the command (-1: forever), at this interval
    -x                            read the last argument from the standard input
    -X TAG                        read the argument TAG from the standard input
    -e                            exit with status 1 at the first error reply
    --eval FILE [KEY...] [, ARGUMENT...]
                                  run a Lua script

Output:
    --raw  --no-raw  --csv  --json
                                  reply format (default: raw unless the output is a terminal)
    -d TEXT  -D TEXT              raw delimiter between elements, and after replies (default: newline)

Other modes:
    --pipe                        pipeline the standard input: one command per line, or RESP
    --pipe-timeout SECONDS        fail if replies stop after the input is sent (default 30; 0: never)
    --scan                        list keys; takes --pattern GLOB and --count N
    --bigkeys, --memkeys          list the largest keys and the totals by type
    --hotkeys                     list the most used keys, sampled for -i SECONDS (default 3)
    --stat                        print server statistics every -i SECONDS (default 1), -r TIMES
    --latency-history             print round-trip times in the same way
    --latency                     the same, but only once if the output is raw, CSV or JSON
    -v, --version                 print the version
";

/// The client's mode of operation.
#[derive(Clone, Copy, Default)]
pub(super) enum Mode {
    #[default]
    Commands,
    Version,
    Pipe,
    Scan,
    BigKeys,
    HotKeys,
    Stat,
    Latency,
}

/// The argument that is read from the standard input.
pub(super) enum FromInput {
    Last,
    Tagged(Vec<u8>),
}

const PIPE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Options {
    pub endpoint: Endpoint,
    pub mode: Mode,
    pub format: Format,
    pub words: Args,
    pub script: Option<PathBuf>,
    pub delimiters: Delimiters,
    pub from_input: Option<FromInput>,
    pub asks_password: bool,
    pub pipe_timeout: Option<Duration>,
    pub stops_at_error: bool,
    pub repeat: Option<u64>,
    pub interval: Option<Duration>,
    pub pattern: Option<Vec<u8>>,
    pub count: Option<u32>,
}

/// Parses the arguments after `cli`. `None` means that help was requested.
pub(super) fn parse(words: &[OsString]) -> Outcome<Option<Options>> {
    let format = if stdout().is_terminal() { Format::Human } else { Format::Raw };
    let mut options = Options { format, pipe_timeout: Some(PIPE_TIMEOUT), ..Options::default() };
    let (mut resp3, mut keeps_history) = (None, false);
    let mut parser = Parser::from_args(words);
    while let Some(word) = next_arg(&mut parser)? {
        let option = match word {
            Arg::Option(option) => option,
            Arg::Other(first) => {
                let words = std::iter::once(first).chain(parser.raw_args()?);
                options.words = words.map(OsString::into_encoded_bytes).collect();
                break;
            }
        };
        match &*option {
            "--help" => return Ok(None),
            "-h" if words.len() == 1 => return Ok(None),
            "-v" | "--version" => options.mode = Mode::Version,
            "-n" => options.endpoint.db = value_of(&option, &mut parser)?,
            "-t" => options.endpoint.timeout = Some(seconds(&option, &mut parser)?),
            "--askpass" => options.asks_password = true,
            "-2" | "-3" => resp3 = Some(option == "-3"),
            "-r" => {
                options.repeat =
                    Some(value_of::<i64>(&option, &mut parser)?.try_into().unwrap_or(u64::MAX))
            }
            "-i" => options.interval = Some(seconds(&option, &mut parser)?),
            "-x" | "-X" if options.from_input.is_some() => {
                return Err("only one of -x and -X can be given".into());
            }
            "-x" => options.from_input = Some(FromInput::Last),
            "-X" => {
                options.from_input = Some(FromInput::Tagged(parser.value()?.into_encoded_bytes()));
            }
            "-d" => options.delimiters.element = parser.value()?.into_encoded_bytes(),
            "-D" => options.delimiters.reply = parser.value()?.into_encoded_bytes(),
            "--pipe-timeout" => {
                let timeout = seconds(&option, &mut parser)?;
                options.pipe_timeout = Some(timeout).filter(|timeout| !timeout.is_zero());
            }
            "--ldb" | "--ldb-sync-mode" => {
                return Err("the script debugger is not supported".into());
            }
            "-e" => options.stops_at_error = true,
            "--eval" => options.script = Some(parser.value()?.into()),
            "--raw" => options.format = Format::Raw,
            "--no-raw" => options.format = Format::Human,
            "--csv" => options.format = Format::Csv,
            "--json" => options.format = Format::Json,
            "--pipe" => options.mode = Mode::Pipe,
            "--scan" => options.mode = Mode::Scan,
            "--bigkeys" | "--memkeys" => options.mode = Mode::BigKeys,
            "--hotkeys" => options.mode = Mode::HotKeys,
            "--stat" => options.mode = Mode::Stat,
            "--latency" => options.mode = Mode::Latency,
            "--latency-history" => (options.mode, keeps_history) = (Mode::Latency, true),
            "--pattern" => options.pattern = Some(parser.value()?.into_encoded_bytes()),
            "--count" => options.count = Some(value_of(&option, &mut parser)?),
            // Accepted for scripts written for redis-cli. This client prints no such warning, and
            // no node redirects its clients.
            "--no-auth-warning" | "-c" => {}
            _ => options.endpoint.take(&option, &mut parser)?,
        }
    }
    if matches!(options.mode, Mode::Latency) && !keeps_history && options.format != Format::Human {
        options.repeat.get_or_insert(1);
    }
    // Only RESP3 distinguishes a map from a list.
    options.endpoint.resp3 = resp3.unwrap_or(options.format == Format::Json);
    options.endpoint.complete()?;
    Ok(Some(options))
}

fn seconds(option: &str, parser: &mut Parser) -> Outcome<Duration> {
    let seconds = Duration::try_from_secs_f64(value_of(option, parser)?);
    Ok(seconds.map_err(|_| format!("{option} takes a non-negative number of seconds"))?)
}
