//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;

use ferric_bucket::Location;
use lexopt::{Parser, ValueExt};

use crate::{Outcome, import};

pub(crate) const CHECK: &str = "\
check [--json] [--progress] [--memory SIZE] [--bucket URL] DIR

Verifies every checksum in the store in DIR, and that its manifest, segment list, checkpoints,
segments and hint blocks are consistent. Reports the file, offset and impact of any damage. Writes
nothing. Fails if a server has the store open.

    --json          print one JSON object
    --progress      show progress on the standard error even if it is not a terminal
    --memory SIZE   memory for counting keys, such as 512mb (default 1gb)
    --bucket URL    download and verify the segments in this cloud tier too

Exit status: 0 = intact, 1 = damaged or an incomplete full sync, 2 = the check could not run.
";

pub(crate) const SALVAGE: &str = "\
salvage [--json] [--progress] [--memory SIZE] [--bucket URL] DIR OUT

Copies the newest intact value of each key, with its type and expiry, from the damaged store in DIR
to a new store in OUT, which must be empty or not exist. DIR is not changed. A key whose newest
record is lost gets an older value or none, and a key whose deletion is lost reappears. Fails if a
server has the store open.

    --json          print one JSON object
    --progress      show progress on the standard error even if it is not a terminal
    --memory SIZE   memory to use, such as 4gb (default 1gb); less memory takes more passes
    --bucket URL    the cloud tier, if the store has one; each pass downloads all of it

Exit status: 0 = nothing was lost, 1 = data may have been lost, 2 = no store was written.
";

pub(crate) const STAT: &str = "\
stat [--json] [--progress] DIR

Summarizes the store in DIR from its file headers, without verifying them: segments, records and
their sizes, the newest checkpoint, and how much log the next start will replay. Holds no lock and
writes nothing, so the numbers may be inconsistent while a server is running. Of a stopped store it
also loads the index, to report an incomplete full sync.

    --json          print one JSON object
    --progress      show progress on the standard error even if it is not a terminal

Exit status: 0, or 2 if DIR is not a store.
";

/// A parsed `check`, `salvage` or `stat` command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Command {
    /// `check`, `salvage` or `stat`.
    pub name: &'static str,
    pub dir: PathBuf,
    /// The output directory of `salvage`.
    pub out: PathBuf,
    pub json: bool,
    pub progress: bool,
    /// The memory budget in bytes.
    pub memory: u64,
    /// The cloud tier to download from.
    pub bucket: Option<Location>,
}

/// The action that the command line selects.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Invocation {
    Help(&'static str),
    Run(Command),
    Import(Box<import::Options>),
    /// Arguments that the start script passes on for translation into settings.
    Settings(Vec<OsString>),
}

/// Parses the arguments of a command line.
///
/// # Errors
/// A message that says which argument is wrong.
pub(crate) fn parse(args: &[OsString]) -> Outcome<Invocation> {
    let (name, rest) = args.split_first().ok_or("a command is required")?;
    let (name, help, directories) = match &*name.to_string_lossy() {
        "check" => ("check", CHECK, 1),
        "salvage" => ("salvage", SALVAGE, 2),
        "stat" => ("stat", STAT, 1),
        "import" => {
            let options = import::parse(rest)?.map(Box::new);
            return Ok(options.map_or(Invocation::Help(import::HELP), Invocation::Import));
        }
        "settings" => return Ok(Invocation::Settings(rest.to_vec())),
        _ => return Err("unknown command; see `ferricstore --help`".into()),
    };
    let mut command = Command {
        name,
        dir: PathBuf::new(),
        out: PathBuf::new(),
        json: false,
        progress: false,
        memory: 1 << 30,
        bucket: None,
    };
    let mut paths = Vec::new();
    let mut parser = Parser::from_args(rest);
    while let Some(arg) = next_arg(&mut parser)? {
        match arg {
            Arg::Other(path) => paths.push(PathBuf::from(path)),
            Arg::Option(option) => match &*option {
                "--help" | "-h" => return Ok(Invocation::Help(help)),
                "--json" => command.json = true,
                "--progress" => command.progress = true,
                "--memory" if name != "stat" => {
                    command.memory = parse_size(&parser.value()?.string()?)?;
                }
                "--bucket" if name != "stat" => {
                    command.bucket = Some(Location::parse(&parser.value()?.string()?)?);
                }
                _ => return Err(format!("unknown option {option}; see --help").into()),
            },
        }
    }
    if paths.len() != directories {
        let wanted = if directories == 1 { "DIR" } else { "DIR OUT" };
        return Err(format!("expected {wanted}; see --help").into());
    }
    let mut paths = paths.into_iter();
    command.dir = paths.next().unwrap_or_default();
    command.out = paths.next().unwrap_or_default();
    Ok(Invocation::Run(command))
}

/// A command-line argument.
pub(crate) enum Arg {
    /// An option's name, with its dashes.
    Option(String),
    Other(OsString),
}

/// The next argument. It does not borrow the parser, so that one function can pass an option on to
/// another.
pub(crate) fn next_arg(parser: &mut lexopt::Parser) -> Result<Option<Arg>, lexopt::Error> {
    Ok(parser.next()?.map(|argument| match argument {
        lexopt::Arg::Short(letter) => Arg::Option(format!("-{letter}")),
        lexopt::Arg::Long(name) => Arg::Option(format!("--{name}")),
        lexopt::Arg::Value(arg) => Arg::Other(arg),
    }))
}

/// Parses the value of the option just read. The error names the option.
pub(crate) fn value_of<T>(option: &str, parser: &mut Parser) -> Outcome<T>
where
    T: std::str::FromStr<Err: std::fmt::Display>,
{
    let text = parser.value()?.string()?;
    let shown = if ferric_config::has_credentials(&text) { "…" } else { &text };
    Ok(text.parse().map_err(|error| format!("invalid value {shown:?} for {option}: {error}"))?)
}

fn parse_size(text: &str) -> Result<u64, String> {
    let size = ferric_config::parse_size(text);
    size.ok_or_else(|| format!("--memory takes a size such as 512mb or 4gb, not {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Invocation, String> {
        let args: Vec<_> = line.split_whitespace().map(OsString::from).collect();
        parse(&args).map_err(|error| error.to_string())
    }

    fn command(line: &str) -> Command {
        match parse_line(line) {
            Ok(Invocation::Run(command)) => command,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn options_and_directories_in_any_order() {
        let one = command("salvage --json a --memory 2MB b --progress");
        assert_eq!((one.name, one.dir, one.out), ("salvage", "a".into(), "b".into()));
        assert!(one.json && one.progress);
        assert_eq!(one.memory, 2 << 20);
        assert_eq!(command("check -- --odd").dir, PathBuf::from("--odd"));
        assert_eq!(command("check --memory 77 d").memory, 77);
    }

    #[test]
    fn invalid_command_lines_are_refused() {
        for line in [
            "check",
            "check a b",
            "salvage a",
            "stat",
            "repair x",
            "check --fix a",
            "check --memory a",
            "check --memory 99999999999gb a",
            "stat --memory 1gb a",
        ] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_url_in_the_wrong_place_is_refused_without_its_password() {
        for line in ["import URL", "import -p URL file", "import -h URL file"] {
            let error = parse_line(&line.replace("URL", "redis://:hush@store")).expect_err(line);
            assert!(!error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn every_command_has_help() {
        assert_eq!(parse_line("check --help"), Ok(Invocation::Help(CHECK)));
        assert_eq!(parse_line("salvage x -h"), Ok(Invocation::Help(SALVAGE)));
        assert_eq!(parse_line("stat --help"), Ok(Invocation::Help(STAT)));
    }
}
