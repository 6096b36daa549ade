//! The command line of `verify`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

use lexopt::{Parser, ValueExt};

use crate::Outcome;
use crate::arguments::value_of;
use crate::client::Endpoint;
use crate::client::pair::Pair;
use crate::import::options::databases;

pub(crate) const HELP: &str = "\
verify [options] A B

Compares two servers key by key: types, contents, expiry times of keys and hash fields, stream
groups with their pending entries, and function libraries. Either may be Redis 6 or later, Valkey or
FerricStore. It only reads. Keys that differ are read again, so that writes, expiry and replication
lag during the comparison are not reported as differences.

A and B are redis[s]://[[USER:]PASSWORD@]HOST[:PORT], a port on this machine, or a socket's path.

Connection:
    --cacert FILE  --cert FILE  --key FILE    for each rediss:// URL
    --a-OPTION, --b-OPTION    for one server: user, password, cacert, cert, key or sni.
                              A password of the form @PATH is the first line of that file

Options:
    --db A[:B]              compare only database A with database B, and no functions; may be
                            repeated (default: all databases)
    --expiry-tolerance MS   expiry times of keys may differ by this much (default 0, or 1000 with
                            Redis 6)
    --recheck-ms MS         pause before each further reading of keys that differ (default 1000).
                            Make it longer than the replication lag
    --retry-seconds N       for how long to reconnect to a server that is lost or unavailable,
                            as in a restart or a failover (default 60)
    --allow-same            compare even if A and B identify themselves as one server or cluster
    --show N                list at most N keys (default 100); all are counted
    --json                  print the result as one JSON object
    --progress              show progress on the standard error even if it is not a terminal

Exit status: 0 = equal, 1 = different, 2 = the comparison failed, 3 = no difference was found, but
some keys kept changing and could not be compared.
";

pub(super) struct Options {
    pub endpoints: [Endpoint; 2],
    /// Which database of A is compared with which of B; empty for all.
    pub databases: BTreeMap<u64, u64>,
    pub expiry_tolerance_ms: Option<u64>,
    pub recheck: Duration,
    pub retry: Duration,
    pub allows_same: bool,
    pub show: usize,
    pub json: bool,
    pub progress: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            endpoints: Default::default(),
            databases: BTreeMap::new(),
            expiry_tolerance_ms: None,
            recheck: Duration::from_secs(1),
            retry: Duration::from_secs(60),
            allows_same: false,
            show: 100,
            json: false,
            progress: false,
        }
    }
}

/// `None` means that help was requested.
pub(super) fn parse(args: &[OsString]) -> Outcome<Option<Options>> {
    let mut options = Options::default();
    let mut pair = Pair::default();
    let mut parser = Parser::from_args(args);
    while let Some(option) = pair.next_option(&mut parser)? {
        match &*option {
            "--help" | "-h" => return Ok(None),
            "--db" => options.databases.extend([databases(&parser.value()?.string()?)?]),
            "--expiry-tolerance" => {
                options.expiry_tolerance_ms = Some(value_of(&option, &mut parser)?);
            }
            "--recheck-ms" => {
                options.recheck = Duration::from_millis(value_of(&option, &mut parser)?);
            }
            "--retry-seconds" => {
                options.retry = Duration::from_secs(value_of(&option, &mut parser)?)
            }
            "--allow-same" => options.allows_same = true,
            "--show" => options.show = value_of(&option, &mut parser)?,
            "--json" => options.json = true,
            "--progress" => options.progress = true,
            _ => pair.take(option, &mut parser)?,
        }
    }
    options.endpoints = pair.finish()?;
    if options.endpoints.iter().any(|endpoint| endpoint.db != 0) {
        return Err("a URL must not name a database: use --db A:B".into());
    }
    Ok(Some(options))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Outcome<Option<Options>> {
        parse(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn shared_tls_files_apply_only_to_servers_with_tls() {
        let line = "--cacert ca 7000 rediss://b --b-password pw --b-cert own --cert shared";
        let [a, b] = parse_line(line).expect("valid").expect("not help").endpoints;
        assert_eq!((a.tls, a.password), (None, None));
        let tls = b.tls.expect("TLS");
        assert_eq!((tls.authorities, tls.certificate), (Some("ca".into()), Some("own".into())));
        assert_eq!(b.password, Some(b"pw".to_vec()));
    }

    #[test]
    fn invalid_command_lines_are_refused() {
        for line in ["", "1", "1 2 3", "1 2 --cacert ca", "1 redis://b/3", "1 2 --a-port 1"] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }
}
