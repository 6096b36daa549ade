//! `export`: writes an RDB file from a running server, a backup or a stopped data directory.
//! [`ferric_server::export`] does the work, here or in that server.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferric_consensus::member::store_dir;
use ferric_engine::Options as EngineOptions;
use ferric_engine::io::PosixIo;
use ferric_rdb::encode::Joiner;
use ferric_resp::Value;
use ferric_server::export::{
    Error, Flavor, OutputFile, Request, Summary, Target, export_directory,
};
use ferric_server::groups::describe;
use ferric_server::machine::{shards, threads};
use ferric_sharding::{GroupId, SlotSet};
use lexopt::{Parser, ValueExt};

use crate::arguments::{Arg, next_arg, value_of};
use crate::client::command::encode;
use crate::client::groups::{self, check_coverage};
use crate::client::{Connection, Endpoint, items, pairs, text};
use crate::import::options::password;
use crate::progress::Counter;
use crate::{EXIT_FAILED, EXIT_OK, Outcome, print, text_report};

const EXIT_UNSUPPORTED: u8 = 1;

pub(crate) const HELP: &str = "\
export --target TARGET [options] FILE

Writes all databases and function libraries, as they were at one moment, to an RDB file that Redis
or Valkey loads. Writers are not paused. FILE gets its name only when it is complete; - is the
standard output.

    --target TARGET      the server that will load the file:
                           redis7     Redis 7.0 and 7.2, Valkey 7 and 8
                           redis7.4   Redis 7.4
                           redis8     Redis 8
                           valkey     Valkey 9
    --modules            the target has RedisJSON, RedisBloom and RedisTimeSeries, as Redis Stack
                         and the official packages of Redis 8 do, or valkey-json
    --skip-unsupported   leave out what the target cannot hold, and list it, instead of failing
    --progress           show progress on the standard error even if it is not a terminal

Source (default: the local server, using FERRICSTORE_PORT and FERRICSTORE_PASSWORD):
    --dir DIR            a backup, or the data directory of a stopped server. It is not changed
    -h, --host HOST  -p, --port PORT  -s SOCKET  -u redis://USER:PASSWORD@HOST:PORT
    --user NAME
    --password WORD      the password, or @PATH to read it from the first line of a file
    --tls  --cacert FILE  --cert FILE  --key FILE  --sni NAME

Of a cluster with several groups, FILE has all groups, each as it was at a moment of its own:
    --group ID           export only this group
    --node HOST:PORT     a node of another group, if it has neither this port nor a Redis Cluster
                         port; may be repeated
    --dir DIR            may be repeated, or be a backup or a restore of all groups

Exit status: 0 = the file is written, 1 = the target cannot hold something, 2 = the export failed.
";

#[derive(Debug)]
enum Source {
    /// A server, further nodes of its cluster, and the only group to export.
    Server(Box<Endpoint>, Vec<Endpoint>, Option<GroupId>),
    Directories(Vec<PathBuf>),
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
    let (mut endpoint, mut flavor, mut files) = (Endpoint::default(), None, vec![]);
    let (mut dirs, mut nodes, mut group) = (Vec::new(), Vec::new(), None);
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
                "--dir" => dirs.push(PathBuf::from(parser.value()?)),
                "--node" => nodes.push(parser.value()?.string()?),
                "--group" => group = Some(value_of(&option, &mut parser)?),
                "--password" => endpoint.password = Some(password(parser.value()?.string()?)?),
                _ => endpoint.take(&option, &mut parser)?,
            },
        }
    }
    let Ok([file]) = <[_; 1]>::try_from(files) else {
        return Err("expected one FILE, or - for the standard output; see --help".into());
    };
    let flavor = flavor.ok_or("expected --target redis7, redis7.4, redis8 or valkey")?;
    let source = match dirs.first() {
        Some(_) if endpoint != Endpoint::default() || !nodes.is_empty() || group.is_some() => {
            return Err("--dir cannot be combined with the options of a connection".into());
        }
        Some(_) => Source::Directories(dirs),
        None if endpoint.db != 0 => {
            return Err("the URL must not name a database: all are exported".into());
        }
        None => {
            endpoint.complete()?;
            let mut others = Vec::new();
            for address in nodes {
                let (host, port) = endpoint.host_and_port();
                let mut node = endpoint.at(host, port);
                node.take_address(&address)?;
                others.push(node);
            }
            Source::Server(endpoint.into(), others, group)
        }
    };
    let target = Target { flavor, has_modules, width: None };
    let request =
        Request { target, skips_unsupported, is_functions_only: false, is_keys_only: false };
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
        Ok(Summary { keys, libraries, left_out, warnings, slots, group }) => {
            slots.iter().for_each(|slots| eprintln!("{}", describe(group, slots)));
            left_out.iter().for_each(|line| eprintln!("left out: {line}"));
            warnings.iter().for_each(|line| eprintln!("warning: {line}"));
            eprintln!("exported {keys} keys and {libraries} function libraries");
            EXIT_OK
        }
        Err(Error::Unsupported(text)) => {
            eprintln!("ferricstore export: {text}");
            eprintln!(
                "Choose another --target, add --modules if it has the modules for these types, or \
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
    let (sink, parts) = (Joined(Arc::new(Mutex::new(Joiner::new(sink)))), parts(&options.source)?);
    let cannot_write = |error| Error::Failed(format!("cannot write: {error}"));
    let mut total = Summary::default();
    let mut covered = Vec::new();
    for (at, part) in parts.into_iter().enumerate() {
        let request = Request { is_keys_only: at > 0, ..options.request };
        let summary = match part {
            Part::Server(name, connection) => download(&name, connection, request, sink.clone())?,
            Part::Directory(dir) => {
                let mut engine = EngineOptions::new(store_dir(&PosixIo, &dir), Arc::new(PosixIo));
                // A server's default. With another number, the index is rebuilt from the hints.
                engine.shards = shards::default_shards(threads::for_setting(0));
                export_directory(engine, request, Box::new(sink.clone()))?
            }
        };
        sink.lock().end_part().map_err(cannot_write)?;
        (total.keys, total.libraries) =
            (total.keys + summary.keys, total.libraries + summary.libraries);
        total.left_out.extend(summary.left_out);
        total.warnings.extend(summary.warnings);
        total.group = summary.group;
        covered.push(summary.slots.unwrap_or_else(SlotSet::all));
    }
    let is_one_store = match &options.source {
        Source::Server(_, _, group) => group.is_some(),
        Source::Directories(dirs) => dirs.len() == 1 && group_directories(&dirs[0]).is_empty(),
    };
    match is_one_store {
        true => total.slots = covered.pop().filter(|slots| *slots != SlotSet::all()),
        false => check_coverage(covered.iter()).map_err(|why| {
            Error::Failed(format!("{why}; if slots have moved meanwhile, export again"))
        })?,
    }
    sink.lock().finish().map_err(cannot_write)?;
    file.map_or(Ok(()), OutputFile::commit).map_err(Error::failed)?;
    Ok(total)
}

/// One store of the export. A server has a name for messages.
enum Part {
    Server(String, Connection),
    Directory(PathBuf),
}

/// Finds all groups first, so that a missing one fails the export at once.
fn parts(source: &Source) -> Result<Vec<Part>, Error> {
    let (endpoint, nodes, only) = match source {
        Source::Server(endpoint, nodes, only) => (endpoint, nodes, *only),
        Source::Directories(dirs) => {
            let stores = dirs.iter().flat_map(|dir| match group_directories(dir) {
                none if none.is_empty() => vec![dir.clone()],
                groups => groups,
            });
            return Ok(stores.map(Part::Directory).collect());
        }
    };
    let failed = |error: &dyn std::fmt::Display| Error::Failed(format!("{endpoint}: {error}"));
    let mut connection = Connection::open(endpoint).map_err(Error::failed)?;
    let mut groups = groups::list(&mut connection).map_err(|error| failed(&error))?;
    if groups.is_empty() && nodes.is_empty() && only.is_none_or(|id| id == 0) {
        return Ok(vec![Part::Server(endpoint.to_string(), connection)]);
    } else if groups.is_empty() {
        return Err(failed(&"--group and --node need a cluster of several groups"));
    }
    match only {
        None => check_coverage(groups.iter().map(|it| &it.slots)).map_err(|why| failed(&why))?,
        Some(id) => groups.retain(|group| group.id == id),
    }
    if groups.is_empty() {
        return Err(failed(&"no such group; see FERRICSTORE.GROUP LIST"));
    }
    let connect = |group: &groups::Group| {
        let connection = group.connect(endpoint, nodes).map_err(Error::failed)?;
        Ok(Part::Server(format!("group {}", group.id), connection))
    };
    groups.iter().map(connect).collect()
}

/// The stores in a backup or a restore of all groups, the first group's first.
pub(crate) fn group_directories(dir: &Path) -> Vec<PathBuf> {
    let names = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.file_name());
    let id = |name: OsString| name.to_str()?.strip_prefix("group-")?.parse().ok();
    let mut ids: Vec<GroupId> = names.filter_map(id).collect();
    ids.sort_unstable();
    ids.into_iter().map(|id| dir.join(ferric_server::groups::directory_name(id))).collect()
}

/// The output, which each part writes to in its turn.
#[derive(Clone)]
struct Joined(Arc<Mutex<Joiner<Metered>>>);

impl Joined {
    fn lock(&self) -> MutexGuard<'_, Joiner<Metered>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for Joined {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.lock().flush()
    }
}

fn standard_output() -> io::Result<Box<dyn Write + Send>> {
    if io::stdout().is_terminal() {
        return Err(io::Error::other("the standard output is a terminal; redirect it"));
    }
    Ok(Box::new(File::from(io::stdout().as_fd().try_clone_to_owned()?)))
}

fn download(
    name: &str,
    mut connection: Connection,
    request: Request,
    mut sink: Joined,
) -> Result<Summary, Error> {
    let mut args = vec!["FERRICSTORE.EXPORT", request.target.flavor.name()];
    args.extend(request.target.has_modules.then_some("MODULES"));
    args.extend(request.skips_unsupported.then_some("SKIP"));
    args.extend(request.is_keys_only.then_some("KEYSONLY"));
    let failed = |error: &dyn std::fmt::Display| Error::Failed(format!("{name}: {error}"));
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
    let lines = |name| Some(items(field(name)?).iter().map(|it| text(it).into_owned()).collect());
    let left_out = lines("left-out")?;
    let warnings = lines("warnings").unwrap_or_default();
    let slots =
        field("slots").map_or(Some(None), |slots| SlotSet::of_text(&text(slots)).map(Some))?;
    // A group of release 0.2.0 is named after its lowest slot.
    let group = count("group").and_then(|id| id.try_into().ok());
    let group = group.or_else(|| slots.as_ref()?.first()).unwrap_or(0);
    Some(Summary {
        keys: count("keys")?,
        libraries: count("libraries")?,
        left_out,
        warnings,
        slots,
        group,
    })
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
            "--target redis7 --dir d --group 5 file",
            "-u redis://a/3 --target redis7 file",
        ] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }
}
