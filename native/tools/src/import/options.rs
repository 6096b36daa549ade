//! The command line of `import`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use lexopt::{Parser, ValueExt};

use super::follow::Follow;
use crate::Outcome;
use crate::arguments::{Arg, next_arg, value_of};
use crate::client::Endpoint;
use crate::input::read_text_file;

pub(crate) const HELP: &str = "\
import [options] FILE
import [options] --follow URL

Loads data from Redis, Valkey or a compatible server into a running server. FILE is a snapshot
(dump.rdb), an append-only file, a data directory or appendonlydir, or a text file of commands. It
may be compressed (gzip, zstd, bzip2, xz, lz4) or a tar archive. - is the standard input.

Connection (default: the local server, using FERRICSTORE_PORT and FERRICSTORE_PASSWORD):
    -h, --host HOST  -p, --port PORT  -s SOCKET  -u redis://USER:PASSWORD@HOST:PORT
    --user NAME
    --password WORD  the password, or @PATH to read it from the first line of a file
    --tls  --cacert FILE  --cert FILE  --key FILE  --sni NAME

Options:
    --db FROM[:TO]   import only database FROM, into database TO; may be repeated
    --replace        overwrite existing keys and function libraries. Without it they are kept, and
                     an append-only file needs empty databases
    --whole MB       send values of up to this size in one command (default 64). Larger collections
                     are sent in pieces, which is slower but takes less memory on both sides
    --check          only read the file, and report its contents and what could not be imported
    --json           print the summary as one JSON object
    --progress       show progress on the standard error even if it is not a terminal

Expired keys are skipped. With --db, so are scripts and function libraries, which belong to no
database. Access times and frequencies are not kept, nor are deleted pending entries of a stream
that is sent in pieces. The summary names everything else that was not imported.

Live migration:
    --follow URL     have the server follow a running Redis or Valkey server, at
                     redis[s]://[[USER]:PASSWORD@]HOST[:PORT] as the server reaches it. Shows the
                     progress until REPLICAOF NO ONE. The migration continues if this command ends
    --until-synced   end as soon as the server has caught up
    --cutover        of a Redis Cluster, whose shards the groups of this cluster follow: once its
                     writers have stopped, wait for all groups and make them accept writes
    --replace        delete the server's own data first. Without it, the server must be empty
    --skip NAME      leave out this type or command if it cannot be applied; may be repeated
    --source-user NAME  --source-password WORD
    --source-cacert FILE  --source-cert FILE  --source-key FILE  --source-sni NAME

Exit status: 0 = complete, 1 = something was not imported, 2 = the import failed.
";

const DEFAULT_WHOLE_BYTES: usize = 64 << 20;

/// The source and the destination of an import.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub file: PathBuf,
    pub endpoint: Endpoint,
    /// Maps source databases to target databases. Empty to import all of them.
    pub databases: BTreeMap<u64, u64>,
    pub replace: bool,
    /// The maximum size in bytes of a value that is sent in one command.
    pub whole: usize,
    pub check: bool,
    pub json: bool,
    pub progress: bool,
    pub follow: Follow,
}

/// Parses the arguments after `import`. `None` means that help was requested.
///
/// # Errors
/// A message that says which argument is wrong.
pub(crate) fn parse(args: &[OsString]) -> Outcome<Option<Options>> {
    let mut options = Options {
        file: PathBuf::new(),
        endpoint: Endpoint::default(),
        databases: BTreeMap::new(),
        replace: false,
        whole: DEFAULT_WHOLE_BYTES,
        check: false,
        json: false,
        progress: false,
        follow: Follow::default(),
    };
    let mut files = Vec::new();
    let mut parser = Parser::from_args(args);
    while let Some(arg) = next_arg(&mut parser)? {
        let option = match arg {
            Arg::Option(option) => option,
            Arg::Other(file) => {
                files.push(file);
                continue;
            }
        };
        match &*option {
            "--help" => return Ok(None),
            // With a value it is the host, as for `cli`.
            "-h" if parser.clone().value().is_err() => return Ok(None),
            "--password" => options.endpoint.password = Some(password(parser.value()?.string()?)?),
            "--db" => options.databases.extend([databases(&parser.value()?.string()?)?]),
            // A server takes no string of more than 512 MB.
            "--whole" => match value_of::<usize>(&option, &mut parser)? {
                megabytes @ 1..512 => options.whole = megabytes << 20,
                other => return Err(format!("--whole takes 1 to 511 MB, not {other}").into()),
            },
            "--replace" => options.replace = true,
            "--check" => options.check = true,
            "--json" => options.json = true,
            "--progress" => options.progress = true,
            _ if options.follow.take(&option, &mut parser)? => {}
            _ => options.endpoint.take(&option, &mut parser)?,
        }
    }
    let is_for_files =
        options.check || !options.databases.is_empty() || options.whole != DEFAULT_WHOLE_BYTES;
    match (options.follow.is_wanted, &files[..]) {
        (true, []) if !is_for_files => {}
        (true, _) => {
            return Err("--follow cannot be used with FILE, --check, --db or --whole".into());
        }
        (false, _) if options.follow != Follow::default() => {
            return Err("--skip, --until-synced, --cutover and --source-* need --follow".into());
        }
        // The report would show its password as the name of a file.
        (false, [file]) if file.to_string_lossy().contains("://") => {
            return Err("FILE cannot be a URL; to copy a running server, use --follow URL".into());
        }
        (false, [file]) => options.file = file.into(),
        (false, _) => return Err("expected one FILE; see --help".into()),
    }
    if options.endpoint.db != 0 {
        return Err("the URL must not name a database: use --db FROM:TO".into());
    }
    options.endpoint.complete()?;
    Ok(Some(options))
}

/// A password as it is given, or the first line of a file.
pub(crate) fn password(arg: String) -> Result<Vec<u8>, String> {
    let Some(path) = arg.strip_prefix('@') else { return Ok(arg.into_bytes()) };
    let text = read_text_file(path.as_ref())?;
    Ok(text.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default().to_vec())
}

/// `FROM` or `FROM:TO`.
pub(crate) fn databases(arg: &str) -> Result<(u64, u64), String> {
    let (from, to) = arg.split_once(':').unwrap_or((arg, arg));
    match (from.parse(), to.parse()) {
        (Ok(from), Ok(to)) => Ok((from, to)),
        _ => Err(format!("--db takes FROM or FROM:TO, not {arg:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Option<Options>, String> {
        let args: Vec<_> = line.split_whitespace().map(OsString::from).collect();
        parse(&args).map_err(|error| error.to_string())
    }

    #[test]
    fn options_and_the_file_in_any_order() {
        let line =
            "--port 7000 dump.rdb --db 3 --db 0:5 --replace --host there --password pw --whole 2";
        let options = parse_line(line).expect("valid").expect("not help");
        assert_eq!(options.endpoint.host_and_port(), ("there", 7000));
        assert_eq!(options.file, PathBuf::from("dump.rdb"));
        assert_eq!(options.databases, BTreeMap::from([(3, 3), (0, 5)]));
        assert_eq!(options.endpoint.password, Some(b"pw".to_vec()));
        assert!(options.replace && !options.check);
        assert_eq!(options.whole, 2 << 20);
        assert_eq!(parse_line("x --help"), Ok(None));
        let options = parse_line("-- --odd").expect("valid").expect("not help");
        assert_eq!(options.file, PathBuf::from("--odd"));
    }

    #[test]
    fn dash_h_names_the_host_unless_it_stands_alone() {
        let options = parse_line("-h there -p 7000 dump.rdb").expect("valid").expect("not help");
        assert_eq!(options.endpoint.host_and_port(), ("there", 7000));
        assert_eq!(parse_line("-h"), Ok(None));
    }

    #[test]
    fn invalid_command_lines_are_refused() {
        for line in [
            "",
            "a b",
            "--port",
            "--port x a",
            "--port 70000 a",
            "--db a f",
            "--db 1:x f",
            "--no f",
            "-u redis://a/3 f",
            "--whole 0 f",
            "--whole 512 f",
            "--follow a:1 f",
            "--follow a:1 --db 1",
            "--follow redis://a/3",
            "--skip x f",
        ] {
            assert!(parse_line(line).is_err(), "{line}");
        }
        assert!(parse_line("f --password @/nowhere/at/all").is_err());
    }
}
