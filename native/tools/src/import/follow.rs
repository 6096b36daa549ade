//! `import --follow`: makes the server follow a source, and shows its progress. The server does all
//! the work, so the migration continues when this command ends.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use ferric_resp::Value;
use ferric_server::replication::key_count;
use lexopt::{Parser, ValueExt};

use super::options::{Options, password};
use super::shards;
use crate::client::command::encode;
use crate::client::{Connection, Endpoint, groups, pairs, text};
use crate::{EXIT_FAILED, EXIT_OK, EXIT_PROBLEM, Outcome, print};

pub(crate) const COMMAND: &str = "FERRICSTORE.FOLLOW";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two progress lines when the output is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// For how long the server may be unreachable, as it is during a restart.
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// The lag up to which the server counts as caught up. A busy source never lets it reach zero.
const SYNCED_LAG_MS: u64 = 100;
/// A standby's lag includes the time since the source's last heartbeat.
const SYNCED_STANDBY_LAG_MS: u64 = 1000;

/// The options that describe the source.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Follow {
    /// `--follow` was given.
    pub is_wanted: bool,
    pub source: Endpoint,
    skips: Vec<String>,
    pub until_synced: bool,
    pub cutover: bool,
}

impl Follow {
    /// Applies an option and reads its value. Returns false if it is not a `--follow` option.
    pub(crate) fn take(&mut self, option: &str, parser: &mut Parser) -> Outcome<bool> {
        match option {
            "--follow" => {
                self.source.take_address(&parser.value()?.string()?)?;
                self.is_wanted = true;
            }
            "--skip" => self.skips.push(parser.value()?.string()?),
            "--until-synced" => self.until_synced = true,
            "--cutover" => self.cutover = true,
            "--source-password" => {
                self.source.password = Some(password(parser.value()?.string()?)?)
            }
            "--source-user" | "--source-cacert" | "--source-cert" | "--source-key"
            | "--source-sni" => self.source.take(&option.replace("--source-", "--"), parser)?,
            _ => return Ok(false),
        }
        if self.source.socket.is_some() || self.source.db != 0 {
            return Err("--follow takes a host and a port, and copies all databases".into());
        }
        Ok(true)
    }

    /// Whether an option was given that only a start uses.
    pub(super) fn has_start_options(&self) -> bool {
        self.until_synced || !self.skips.is_empty()
    }

    pub(crate) fn start_command(
        &self,
        (host, port): (&str, u16),
        replace: bool,
    ) -> Result<Vec<Vec<u8>>, String> {
        let mut args = [COMMAND, "START", host, &port.to_string()].map(Vec::from).to_vec();
        let mut options =
            vec![("USER", self.source.user.clone()), ("PASSWORD", self.source.password.clone())];
        if let Some(tls) = self.source.tls.as_ref().map(|tls| tls.load(host)).transpose()? {
            args.push("TLS".into());
            options.extend([("CACERT", tls.authorities), ("CERT", tls.certificate)]);
            options.extend([
                ("KEY", tls.key),
                ("SNI", Some(tls.name).filter(|it| it != host).map(Vec::from)),
            ]);
        }
        options.extend(self.skips.iter().map(|name| ("SKIP", Some(name.clone().into()))));
        for (name, value) in options {
            args.extend(value.into_iter().flat_map(|value| [name.into(), value]));
        }
        args.extend(replace.then(|| "REPLACE".into()));
        Ok(args)
    }
}

/// The reply to `FERRICSTORE.FOLLOW STATUS`.
pub(crate) struct Status(pub(super) serde_json::Map<String, serde_json::Value>);

impl Status {
    /// `None` if the server follows no source.
    pub(crate) fn ask(connection: &mut Connection) -> Outcome<Option<Status>> {
        let reply = connection.ask(&[COMMAND, "STATUS"])?;
        let fields = pairs(&reply).into_iter().map(|(name, value)| match value {
            Value::Integer(number) => (text(name).into(), (*number).into()),
            _ => (text(name).into(), text(value).into()),
        });
        Ok((reply != Value::Null).then(|| Status(fields.collect())))
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.get(name).and_then(|value| value.as_str()).unwrap_or_default()
    }

    pub(crate) fn number(&self, name: &str) -> u64 {
        self.0.get(name).and_then(serde_json::Value::as_u64).unwrap_or(0)
    }

    /// The state in one line.
    pub(crate) fn line(&self) -> String {
        let (keys, megabytes) = (self.number("sync_keys"), self.number("sync_bytes") / 1_000_000);
        match (self.text("state"), self.text("error")) {
            ("syncing", _) => match self.number("sync_total_keys") {
                0 => format!("full sync: {keys} keys, {megabytes} MB"),
                total => format!("full sync: {keys} of about {total} keys, {megabytes} MB"),
            },
            ("streaming", _) => {
                let [offset, bytes, ms] =
                    ["offset", "lag_bytes", "lag_ms"].map(|it| self.number(it));
                format!("following: offset {offset}, behind by {bytes} bytes and {ms} ms")
            }
            (state, "") => state.to_owned(),
            (state, error) => format!("{state}: {error}"),
        }
    }

    pub(super) fn is_synced(&self) -> bool {
        let max_ms =
            if self.number("standby") == 0 { SYNCED_LAG_MS } else { SYNCED_STANDBY_LAG_MS };
        self.text("state") == "streaming" && self.number("lag_ms") <= max_ms
    }

    /// Warnings for the final summary.
    pub(super) fn warnings(&self) -> String {
        let mut text = String::new();
        if let skipped @ 1.. = self.number("skipped") {
            text += &format!("{skipped} values or commands were skipped; see the server's log\n");
        }
        if self.number("exceeds_maxmemory") != 0 {
            text += "the data exceeds maxmemory, which applies from the takeover on\n";
        }
        if !self.text("warning").is_empty() {
            text += &format!("{}\n", self.text("warning"));
        }
        text
    }
}

/// Runs the command and returns its exit status.
pub(super) fn run(options: &Options) -> u8 {
    let mut screen = Screen::new();
    let outcome = connect(options).and_then(|mut connection| {
        let groups = groups::list(&mut connection)?;
        if !groups.is_empty() {
            return shards::run(options, &groups, &mut screen);
        } else if options.follow.cutover {
            return Err(
                "--cutover is for several groups; this server needs REPLICAOF NO ONE".into()
            );
        }
        let (last, summary) = start_and_watch(options, connection, &mut screen)?;
        Ok(report(options, last, summary))
    });
    screen.end();
    match outcome {
        Ok((text, is_whole)) => print(&text, if is_whole { EXIT_OK } else { EXIT_PROBLEM }),
        Err(error) => {
            eprintln!("ferricstore import: {error}");
            EXIT_FAILED
        }
    }
}

/// The output, and whether nothing was skipped.
fn report(options: &Options, last: Status, summary: &str) -> (String, bool) {
    let is_whole = last.number("skipped") == 0;
    let text = match options.json {
        true => format!("{}\n", serde_json::Value::Object(last.0)),
        false => format!("{summary}\n{}", last.warnings()),
    };
    (text, is_whole)
}

pub(super) fn connect(options: &Options) -> Outcome<Connection> {
    let connection = Connection::open(&options.endpoint)?;
    connection.set_timeout(Some(REPLY_TIMEOUT))?;
    Ok(connection)
}

/// Returns the last status, and a sentence about the end.
fn start_and_watch(
    options: &Options,
    mut connection: Connection,
    screen: &mut Screen,
) -> Outcome<(Status, &'static str)> {
    let is_new = Status::ask(&mut connection)?.is_none();
    if options.replace {
        announce_replacement(&mut connection);
    }
    let source = options.follow.source.host_and_port();
    connection.send(&encode(&options.follow.start_command(source, options.replace)?))?;
    if let error @ Value::Error(_) = connection.reply()? {
        return Err(text(&error).trim_start_matches("ERR ").replace("REPLACE", "--replace").into());
    }
    let mut last = Status(Default::default());
    loop {
        let Some(status) = poll(options, &mut connection, screen)? else {
            return Ok((last, "the migration has ended, and the server accepts writes"));
        };
        let (state, error) = (status.text("state"), status.text("error"));
        if is_new && !error.is_empty() && status.number("full_syncs") == 0 {
            // A typing mistake must not leave the server read-only.
            connection.ask(&[COMMAND, "STOP"])?;
            let is_shard = status.text("blocked_by") == "other-shards";
            let splits = is_shard.then(|| shards::advice(options)).flatten().unwrap_or_default();
            return Err(format!("{}; nothing was changed{splits}", failure(&status)).into());
        }
        if state == "stopped" {
            let ways = "The server stays read-only. REPLICAOF NO ONE ends the migration";
            return Err(format!("the migration has stopped: {}\n{ways}", failure(&status)).into());
        }
        screen.show(state, &status.line());
        if options.follow.until_synced && status.is_synced() {
            return Ok((status, "the server has caught up, and follows until REPLICAOF NO ONE"));
        }
        last = status;
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn announce_replacement(connection: &mut Connection) {
    match connection.ask(&["INFO", "keyspace"]).map(|info| key_count(&text(&info))) {
        Ok(0) => {}
        Ok(keys) => eprintln!(
            "a full copy replaces the {keys} keys of this server; until it is complete, \
             {COMMAND} ROLLBACK brings them back"
        ),
        Err(error) => eprintln!("cannot count the keys that a full copy replaces: {error}"),
    }
}

pub(super) fn failure(status: &Status) -> String {
    let error =
        status.text("error").replace("FOLLOW RESUME RESYNC", "FOLLOW RESUME with --replace");
    let error = error.replace("run FERRICSTORE.FOLLOW RESUME", "run this again");
    match status.text("blocked_by") {
        "" => error,
        name => {
            format!("{error}; to continue without it, run this again with --skip '{name}'")
        }
    }
}

/// Requests the status until the server answers, reconnecting if necessary.
fn poll(
    options: &Options,
    connection: &mut Connection,
    screen: &mut Screen,
) -> Outcome<Option<Status>> {
    let began = Instant::now();
    loop {
        match Status::ask(connection) {
            Err(error) if began.elapsed() < OUTAGE_TIMEOUT => {
                screen.show("unreachable", &format!("waiting for the server: {error}"));
                std::thread::sleep(POLL_INTERVAL);
                if let Ok(new) = connect(options) {
                    *connection = new;
                }
            }
            outcome => return outcome,
        }
    }
}

/// Lines of progress on the standard error.
pub(super) struct Screen {
    is_terminal: bool,
    /// The state of the last line, and when that was written.
    shown: Option<(String, Instant)>,
}

impl Screen {
    fn new() -> Screen {
        Screen { is_terminal: std::io::stderr().is_terminal(), shown: None }
    }

    pub(super) fn show(&mut self, state: &str, line: &str) {
        let same = self.shown.as_ref().filter(|(shown, _)| shown == state);
        let text = match (self.is_terminal, same) {
            (true, Some(_)) => format!("\r\x1b[K{line}"),
            (true, None) => format!("{}{line}", if self.shown.is_some() { "\n" } else { "" }),
            (false, Some((_, at))) if at.elapsed() < LINE_INTERVAL => return,
            (false, _) => format!("{line}\n"),
        };
        self.shown = Some((state.to_owned(), Instant::now()));
        // Ignore errors: the migration does not depend on the progress display.
        let _ = std::io::stderr().write_all(text.as_bytes());
    }

    fn end(self) {
        if self.is_terminal && self.shown.is_some() {
            eprintln!();
        }
    }
}
