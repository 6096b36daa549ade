//! The command line of `switchover`.

use std::ffi::OsString;
use std::time::Duration;

use lexopt::Parser;

use crate::Outcome;
use crate::arguments::value_of;
use crate::client::Endpoint;
use crate::client::pair::Pair;
use crate::import::follow::Follow;

pub(crate) const HELP: &str = "\
switchover [options] A B

Moves the writes from the FerricStore server A to B, which is its standby or its Redis replica. It
prints what differs on B, fences A, waits until B has the last write, and promotes B. A then follows
a standby without a copy. With Redis as B, it keeps its data and stays read-only. Finally, A closes
its clients, so that they connect to B.

All settings are compared, except those of a server's machine, files, logs, network, TLS, cluster,
archive, cloud tier and replication.

At most one of them accepts writes at any time. If this is interrupted, run it again.

A and B are redis[s]://[[USER:]PASSWORD@]HOST[:PORT], a port on this machine, or a socket's path.

Connection:
    --cacert FILE  --cert FILE  --key FILE    for each rediss:// URL
    --a-OPTION, --b-OPTION    for one server: user, password, cacert, cert, key or sni.
                              A password of the form @PATH is the first line of that file

Options:
    --dry-run           only check, and print what differs
    --timeout SECONDS   for each wait (default 30). If B does not get the last write in this time,
                        A accepts writes again
    --follow URL        the address and login that A stores to follow B (default: those of B)
    --source-OPTION     for that URL: user, password, cacert, cert, key or sni

Exit status: 0 = B accepts writes, or with --dry-run could, 2 = it failed or is unfinished.
";

pub(super) struct Options {
    pub endpoints: [Endpoint; 2],
    pub is_dry_run: bool,
    pub timeout: Duration,
    /// How A reaches B.
    pub follow: Follow,
}

/// `None` means that help was requested.
pub(super) fn parse(args: &[OsString]) -> Outcome<Option<Options>> {
    let mut pair = Pair::default();
    let mut follow = Follow::default();
    let mut is_dry_run = false;
    let mut timeout_s: u32 = 30;
    let mut parser = Parser::from_args(args);
    while let Some(option) = pair.next_option(&mut parser)? {
        let is_for_link = option == "--follow" || option.starts_with("--source-");
        match &*option {
            "--help" | "-h" => return Ok(None),
            "--dry-run" => is_dry_run = true,
            "--timeout" => timeout_s = value_of(&option, &mut parser)?,
            _ if is_for_link && follow.take(&option, &mut parser)? => {}
            _ => pair.take(option, &mut parser)?,
        }
    }
    let [a, b] = pair.finish()?;
    if a.db != 0 || b.db != 0 {
        return Err("a URL must not name a database: a switchover covers all".into());
    } else if timeout_s == 0 {
        return Err("--timeout must be at least 1".into());
    } else if !follow.is_wanted {
        if follow != Follow::default() {
            return Err("a --source- option needs --follow".into());
        } else if b.socket.is_some() || is_local(&b) && !is_local(&a) {
            return Err(format!("{a} cannot reach B as {b}; name its address with --follow").into());
        }
        follow.source = b.clone();
    }
    let timeout = Duration::from_secs(timeout_s.into());
    Ok(Some(Options { endpoints: [a, b], is_dry_run, timeout, follow }))
}

pub(super) fn is_local(endpoint: &Endpoint) -> bool {
    let (host, _) = endpoint.host_and_port();
    host == "localhost" || host.parse().is_ok_and(|it: std::net::IpAddr| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_back_is_the_address_of_b_unless_only_this_machine_knows_that() {
        let way_back = |line: &str| {
            let args: Vec<_> = line.split(' ').map(OsString::from).collect();
            parse(&args).ok().flatten().map(|it| it.follow.source.to_string())
        };
        assert_eq!(way_back("eu:1 us:2").as_deref(), Some("us:2"));
        assert_eq!(way_back("eu:1 2 --follow us:3").as_deref(), Some("us:3"));
        for line in ["eu:1 2", "1 /run/b.sock", "1 2 --source-user u", "1 2 --skip x", "1"] {
            assert_eq!(way_back(line), None, "{line}");
        }
    }
}
