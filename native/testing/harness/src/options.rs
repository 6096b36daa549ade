//! Options on a command line: `--name value` or `--name`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use lexopt::{Arg, Parser, ValueExt};

use crate::server::Product;

/// The `main` of a program: prints `help` on `--help`, and otherwise calls `run` and prints its
/// error.
pub fn program<E: Display>(
    name: &str,
    help: &str,
    run: impl FnOnce() -> Result<(), E>,
) -> ExitCode {
    if std::env::args().any(|word| word == "--help") {
        println!("{help}");
        return ExitCode::SUCCESS;
    }
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{name}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The options of one program.
#[derive(Debug, Default)]
pub struct Options {
    given: BTreeMap<String, String>,
}

impl Options {
    /// Parses the arguments of this process. `valued` are the options that take a value, `flags`
    /// those that do not.
    ///
    /// # Errors
    /// A message about the first invalid argument.
    pub fn from_process(valued: &[&str], flags: &[&str]) -> Result<Options, String> {
        Options::parse(std::env::args().skip(1), valued, flags)
    }

    /// Parses `words` as [`Options::from_process`] does.
    ///
    /// # Errors
    /// A message about the first invalid argument.
    pub fn parse(
        words: impl Iterator<Item = String>,
        valued: &[&str],
        flags: &[&str],
    ) -> Result<Options, String> {
        Options::collect(Parser::from_args(words), valued, flags).map_err(|error| {
            let known = valued.iter().map(|name| format!("--{name} <value>"));
            let known = known.chain(flags.iter().map(|name| format!("--{name}")));
            format!("{error}; the options are: {}", known.collect::<Vec<_>>().join(" "))
        })
    }

    fn collect(
        mut parser: Parser,
        valued: &[&str],
        flags: &[&str],
    ) -> Result<Options, lexopt::Error> {
        let mut given = BTreeMap::new();
        while let Some(argument) = parser.next()? {
            match argument {
                Arg::Long(name) if flags.contains(&name) => {
                    given.insert(name.into(), String::new())
                }
                Arg::Long(name) if valued.contains(&name) => {
                    given.insert(name.to_owned(), parser.value()?.string()?)
                }
                other => return Err(other.unexpected()),
            };
        }
        Ok(Options { given })
    }

    /// Whether `--name` was given.
    pub fn has(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// The text given for `--name`.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(String::as_str)
    }

    /// The number given for `--name`.
    ///
    /// # Errors
    /// The value is not a whole number.
    pub fn number(&self, name: &str) -> Result<Option<u64>, String> {
        let parse = |text: &str| {
            text.parse().map_err(|_| format!("--{name} must be a whole number, not '{text}'"))
        };
        self.text(name).map(parse).transpose()
    }

    /// The server named by `--name`: `redis`, or the path of a release's start script.
    pub fn product(&self, name: &str) -> Product {
        match self.text(name) {
            Some("redis") => Product::Redis,
            Some(path) => Product::Release(PathBuf::from(path)),
            None => Product::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        let words = line.split_whitespace().map(str::to_owned);
        Options::parse(words, &["seed", "count"], &["quick"])
    }

    #[test]
    fn values_flags_and_mistakes() {
        let options = parse("--seed 7 --quick").expect("valid");
        assert_eq!(options.number("seed"), Ok(Some(7)));
        assert_eq!(options.number("count"), Ok(None));
        assert!(options.has("quick"));
        assert!(parse("--seed x").expect("parsed").number("seed").is_err());
        assert!(parse("--seed").is_err() && parse("quick").is_err() && parse("--slow").is_err());
    }
}
