//! `export`: writes an RDB file from a running server, a backup or a stopped data directory.
//! [`ferric_server::export`] does the work, here or in that server.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_consensus::member::store_dir;
use ferric_engine::Options as EngineOptions;
use ferric_engine::io::PosixIo;
use ferric_resp::Value;
use ferric_server::export::{
    Error, Flavor, OutputFile, Request, Summary, Target, export_directory,
};
use lexopt::{Parser, ValueExt};

use crate::arguments::{Arg, next_arg};
use crate::client::command::encode;
use crate::client::{Connection, Endpoint, items, pairs, text};
use crate::import::options::password;
use crate::progress::Counter;
use crate::{EXIT_FAILED, EXIT_OK, Outcome, print, text_report};

const EXIT_UNSUPPORTED: u8 = 1;

const HELP: &str = "\
export --target TARGET [options] FILE

Writes all databases and function libraries, as they were at one moment, to an RDB file that Redis
or Valkey loads. Writers are not paused. FILE gets its name only when it is complete; - is the
standard output.

    --target TARGET      the server that will load the file:
                           redis7     Redis 7.0 and 7.2, Valkey 7 and 8
                           redis7.4   Redis 7.4
                           redis8     Redis 8
                           valkey     Valkey 9
    --modules            the target has RedisJSON and RedisBloom, as Redis Stack and the official
                         packages of Redis 8 do, or valkey-json
    --skip-unsupported   leave out what the target cannot hold, and list it, instead of failing
    --progress           show progress on the standard error even if it is not a terminal

Source (default: the local server, using FERRICSTORE_PORT and FERRICSTORE_PASSWORD):
    --dir DIR            a backup, or the data directory of a stopped server. It is not changed
    -h, --host HOST  -p, --port PORT  -s SOCKET  -u redis://USER:PASSWORD@HOST:PORT
    --user NAME
    --password WORD      the password, or @PATH to read it from the first line of a file
    --tls  --cacert FILE  --cert FILE  --key FILE  --sni NAME

Exit status: 0 = the file is written, 1 = the target cannot hold something, 2 = the export failed.
";

#[derive(Debug)]
enum Source {
    Server(Box<Endpoint>),
    Directory(PathBuf),
}

#[derive(Debug)]
struct Options {
    source: Source,
    file: PathBuf,
    request: Request,
    progress: bool,
}

/// `None` means that help was requested.
fn parse(args: &[OsString]) -> Outcome<Option<Options>> {
    let (mut endpoint, mut dir, mut flavor, mut files) = (Endpoint::default(), None, None, vec![]);
    let (mut has_modules, mut skips_unsupported, mut progress) = (false, false, false);
    let mut parser = Parser::from_args(args);
    while let Some(arg) = next_arg(&mut parser)? {
        match arg {
            Arg::Other(file) => files.push(PathBuf::from(file)),
            Arg::Option(option) => match &*option {
                "--help" => return Ok(None),
                "-h" if parser.clone().value().is_err() => return Ok(None),
                "--target" => flavor = Some(Flavor::named(parser.value()?.as_encoded_bytes())?),
                "--modules" => has_modules = true,
                "--skip-unsupported" => skips_unsupported = true,
                "--progress" => progress = true,
                "--dir" => dir = Some(PathBuf::from(parser.value()?)),
                "--password" => endpoint.password = Some(password(parser.value()?.string()?)?),
                _ => endpoint.take(&option, &mut parser)?,
            },
        }
    }
    let Ok([file]) = <[_; 1]>::try_from(files) else {
        return Err("expected one FILE, or - for the standard output; see --help".into());
    };
    let flavor = flavor.ok_or("expected --target redis7, redis7.4, redis8 or valkey")?;
    let source = match dir {
        Some(_) if endpoint != Endpoint::default() => {
            return Err("--dir cannot be combined with the options of a connection".into());
        }
        Some(dir) => Source::Directory(dir),
        None if endpoint.db != 0 => {
            return Err("the URL must not name a database: all are exported".into());
        }
        None => endpoint.complete().map(|()| Source::Server(endpoint.into()))?,
    };
    let target = Target { flavor, has_modules };
    let request = Request { target, skips_unsupported, is_functions_only: false };
    Ok(Some(Options { source, file, request, progress }))
}

/// Runs the command and returns its exit status. The standard output may be the file, so all
/// messages go to the standard error.
pub(crate) fn run(args: &[OsString]) -> u8 {
    let outcome = match parse(args) {
        Ok(None) => return print(HELP, EXIT_OK),
        Ok(Some(options)) => export(&options),
        Err(error) => Err(Error::failed(error)),
    };
    match outcome {
        Ok(Summary { keys, libraries, left_out }) => {
            left_out.iter().for_each(|line| eprintln!("left out: {line}"));
            eprintln!("exported {keys} keys and {libraries} function libraries");
            EXIT_OK
        }
        Err(Error::Unsupported(text)) => {
            eprintln!("ferricstore export: {text}");
            eprintln!(
                "Choose another --target, add --modules if it has the JSON and Bloom modules, or \
                 add --skip-unsupported to leave these out."
            );
            EXIT_UNSUPPORTED
        }
        Err(error) => {
            eprintln!("ferricstore export: {error}");
            EXIT_FAILED
        }
    }
}

fn export(options: &Options) -> Result<Summary, Error> {
    let file = (options.file != Path::new("-")).then(|| OutputFile::create(&options.file));
    let file = file.transpose().map_err(Error::failed)?;
    let sink = file.as_ref().map_or_else(standard_output, OutputFile::writer);
    let progress = Counter::new(options.progress);
    let sink = Metered { sink: sink.map_err(Error::failed)?, bytes: 0, progress };
    let summary = match &options.source {
        Source::Server(endpoint) => download(endpoint, options.request, sink)?,
        Source::Directory(dir) => {
            let mut engine = EngineOptions::new(store_dir(&PosixIo, dir), Arc::new(PosixIo));
            // A server's default. With another number, the index is rebuilt from the hints.
            engine.shards = std::thread::available_parallelism().map_or(1, |it| it.get() as u16);
            export_directory(engine, options.request, Box::new(sink))?
        }
    };
    file.map_or(Ok(()), OutputFile::commit).map_err(Error::failed)?;
    Ok(summary)
}

fn standard_output() -> io::Result<Box<dyn Write + Send>> {
    if io::stdout().is_terminal() {
        return Err(io::Error::other("the standard output is a terminal; redirect it"));
    }
    Ok(Box::new(File::from(io::stdout().as_fd().try_clone_to_owned()?)))
}

fn download(endpoint: &Endpoint, request: Request, mut sink: Metered) -> Result<Summary, Error> {
    let mut args = vec!["FERRICSTORE.EXPORT", request.target.flavor.name()];
    args.extend(request.target.has_modules.then_some("MODULES"));
    args.extend(request.skips_unsupported.then_some("SKIP"));
    let failed = |error: &dyn std::fmt::Display| Error::Failed(format!("{endpoint}: {error}"));
    let mut connection = Connection::open(endpoint).map_err(Error::failed)?;
    // The server may be silent for long while it opens its copy, so a timeout would not do.
    connection.keep_alive().map_err(|error| failed(&error))?;
    connection.send(&encode(&args)).map_err(|error| failed(&error))?;
    loop {
        match connection.reply().map_err(|error| failed(&error))? {
            Value::Bulk(chunk) => sink
                .write_all(&chunk)
                .map_err(|error| Error::Failed(format!("cannot write: {error}")))?,
            error @ Value::Error(_) => {
                let error = text(&error);
                return Err(match error.strip_prefix(Error::UNSUPPORTED) {
                    Some(what) => Error::Unsupported(what.into()),
                    None if error.starts_with("ERR unknown command") => failed(
                        &"the server cannot export; make a backup, and export that with --dir",
                    ),
                    None => failed(&error),
                });
            }
            summary => return summary_of(&summary).ok_or_else(|| failed(&"unexpected reply")),
        }
    }
}

fn summary_of(reply: &Value) -> Option<Summary> {
    let fields = pairs(reply);
    let field = |name: &str| fields.iter().find(|(it, _)| text(it) == name).map(|(_, it)| *it);
    let count = |name| match field(name)? {
        Value::Integer(count) => u64::try_from(*count).ok(),
        _ => None,
    };
    let left_out = items(field("left-out")?).iter().map(|line| text(line).into_owned()).collect();
    Some(Summary { keys: count("keys")?, libraries: count("libraries")?, left_out })
}

/// A writer that shows the number of bytes written as progress.
struct Metered {
    sink: Box<dyn Write + Send>,
    bytes: u64,
    progress: Counter,
}

impl Write for Metered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.sink.write(bytes)?;
        self.bytes += count as u64;
        self.progress.show(|| format!("{} written", text_report::size(self.bytes)));
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_command_lines_are_refused() {
        let parse_line =
            |line: &str| parse(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert!(parse_line("--target valkey --dir d -").is_ok());
        for line in [
            "-p 1 file",
            "-p 1 --target redis6 file",
            "-p 1 --target redis7",
            "-p 1 --target redis7 one two",
            "-p 1 --target redis7 --dir d file",
            "-u redis://a/3 --target redis7 file",
        ] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }
}
