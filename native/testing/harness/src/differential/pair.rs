//! The two servers, and a session run against both of them.

use std::time::{Duration, Instant};

use super::Command;
use super::compare::{Mismatch, compare};
use super::run::Runner;
use super::session::{PASSWORD, Session, Step};
use crate::client::{Client, ClientError, REPLY_TIMEOUT};
use crate::server::{Server, ServerError};

/// The configuration that is restored before every session.
const DEFAULTS: &[&str] = &[
    "CONFIG",
    "SET",
    "proto-max-bulk-len",
    "512mb",
    "client-query-buffer-limit",
    "1gb",
    "hll-sparse-max-bytes",
    "3000",
    "stream-node-max-bytes",
    "4096",
    "stream-node-max-entries",
    "100",
    "hash-max-listpack-entries",
    "128",
    "hash-max-listpack-value",
    "64",
    "set-max-intset-entries",
    "512",
    "zset-max-listpack-entries",
    "128",
    "zset-max-listpack-value",
    "64",
];

/// Follows [`DEFAULTS`] if the pages are tiny: a value with a compact encoding gets none.
const SHORT_COMPACT_ENCODINGS: &[&str] = &[
    "CONFIG",
    "SET",
    "hash-max-listpack-entries",
    "1",
    "set-max-intset-entries",
    "1",
    "zset-max-listpack-entries",
    "1",
];

/// Why a session could not be compared.
#[derive(Debug, thiserror::Error)]
pub enum PairError {
    /// A server did not start.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// A server stopped answering.
    #[error("{0}: {1}")]
    Client(&'static str, ClientError),
    /// A server refused a command that prepares a session.
    #[error("{0} answered {1} with {2:?}")]
    Setup(&'static str, String, ferric_resp::Value),
}

/// The tested server and the one it is compared with.
pub struct Pair {
    ours: Side,
    theirs: Side,
    /// The Redis version that the tested server reports, and so follows.
    version: &'static str,
}

struct Side {
    name: &'static str,
    server: Server,
    admin: Client,
}

impl Pair {
    /// A pair of running servers, the tested one first. It will report `version`.
    ///
    /// # Errors
    /// When they cannot be reached.
    pub fn new(ours: Server, theirs: Server, version: &'static str) -> Result<Pair, PairError> {
        Ok(Pair { ours: Side::new("ours", ours)?, theirs: Side::new("redis", theirs)?, version })
    }

    /// Ports of the tested server and of the other.
    pub fn ports(&self) -> (u16, u16) {
        (self.ours.server.port(), self.theirs.server.port())
    }

    /// The tested server's log output, to explain a failure.
    pub fn output(&self) -> String {
        self.ours.server.output()
    }

    /// Empties both servers and restores the configuration that sessions rely on.
    ///
    /// # Errors
    /// See [`PairError`].
    pub fn reset(&mut self, password: bool) -> Result<(), PairError> {
        for side in [&mut self.ours, &mut self.theirs] {
            side.reset(password)?;
        }
        self.ours.prepare(&["CONFIG", "SET", "reported-redis-version", self.version])
    }

    /// Runs `session` on both, up to the first difference.
    ///
    /// # Errors
    /// See [`PairError`].
    pub fn run(&mut self, session: &Session) -> Result<Option<Mismatch>, PairError> {
        self.reset(session.password)?;
        let (our_port, their_port) = self.ports();
        let mut ours = Runner::new(our_port);
        let mut theirs = Runner::new(their_port);
        for (index, step) in session.steps.iter().enumerate() {
            let mismatch = run_step(step, &mut ours, &mut theirs)?;
            if let Some(mismatch) = mismatch {
                return Ok(Some(Mismatch { step: index, ..mismatch }));
            }
        }
        self.compare_contents(session.steps.len())
    }

    /// Makes the tested server's data durable, kills and restarts it, and compares its data with
    /// the other server's.
    ///
    /// # Errors
    /// See [`PairError`].
    pub fn reopen(&mut self) -> Result<Option<Mismatch>, PairError> {
        self.ours.prepare(&["SAVE"])?;
        self.ours.server.reopen()?;
        self.ours.admin =
            self.ours.server.connect().map_err(|error| PairError::Client("ours", error))?;
        self.compare_contents(0)
    }

    /// Compares the servers' digests, as a step after the last.
    fn compare_contents(&mut self, step: usize) -> Result<Option<Mismatch>, PairError> {
        const DIGEST: [&str; 2] = ["DEBUG", "DIGEST"];
        let [ours, theirs] = [&mut self.ours, &mut self.theirs].map(|side| side.ask(&DIGEST));
        let (ours, theirs) = (ours?, theirs?);
        let differ = || Mismatch {
            step,
            command: DIGEST.join(" "),
            ours: format!("{ours:?}"),
            theirs: format!("{theirs:?}"),
        };
        Ok((ours != theirs).then(differ))
    }
}

fn run_step(
    step: &Step,
    ours: &mut Runner,
    theirs: &mut Runner,
) -> Result<Option<Mismatch>, PairError> {
    let failed = |name| move |error| PairError::Client(name, error);
    match step {
        Step::Pause(time) => {
            std::thread::sleep(*time);
            Ok(None)
        }
        Step::ScanAll { connection, options } => {
            let ours = ours.scan_all(*connection, options).map_err(failed("ours"))?;
            let theirs = theirs.scan_all(*connection, options).map_err(failed("redis"))?;
            let mut command = vec![b"SCAN".to_vec(), b"all".to_vec()];
            command.extend_from_slice(options);
            Ok(compare(&[command], &ours, &theirs))
        }
        Step::Waits { waiting, meanwhile } => {
            let theirs = theirs.waits(waiting, meanwhile).map_err(failed("redis"))?;
            let ours = ours.waits(waiting, meanwhile).map_err(failed("ours"))?;
            let all = waiting.iter().map(std::slice::from_ref).chain([meanwhile.as_slice()]);
            let mut all = all.zip(ours.iter().zip(&theirs));
            Ok(all.find_map(|(commands, (ours, theirs))| compare(commands, ours, theirs)))
        }
        Step::Exchange { connection, key } => {
            let our_dump = ours.dump(*connection, key).map_err(failed("ours"))?;
            let their_dump = theirs.dump(*connection, key).map_err(failed("redis"))?;
            let (ours_restored, theirs_restored) =
                (restored(key, &their_dump), restored(key, &our_dump));
            let ours = ours.run(*connection, &ours_restored).map_err(failed("ours"))?;
            let theirs = theirs.run(*connection, &theirs_restored).map_err(failed("redis"))?;
            Ok(compare(&ours_restored, &ours, &theirs))
        }
        Step::Pipeline { connection, commands, cuts } => {
            // Sends to both before reading from either, to minimize the time between them.
            theirs.send(*connection, commands, cuts).map_err(failed("redis"))?;
            ours.send(*connection, commands, cuts).map_err(failed("ours"))?;
            let theirs = theirs.receive(*connection).map_err(failed("redis"))?;
            let ours = ours.receive(*connection).map_err(failed("ours"))?;
            Ok(compare(commands, &ours, &theirs))
        }
    }
}

/// Commands that restore a dumped value next to its original, and inspect both.
fn restored(key: &[u8], dump: &[u8]) -> Vec<Command> {
    const COPY: &[u8] = b"restored";
    [
        &[b"RESTORE", COPY, b"0", dump, b"REPLACE"][..],
        &[b"DEBUG", b"DIGEST-VALUE", key, COPY],
        &[b"OBJECT", b"ENCODING", COPY],
        &[b"XINFO", b"STREAM", COPY, b"FULL"],
    ]
    .map(|words| words.iter().map(|word| word.to_vec()).collect())
    .to_vec()
}

impl Side {
    fn new(name: &'static str, server: Server) -> Result<Side, PairError> {
        let admin = server.connect().map_err(|error| PairError::Client(name, error))?;
        Ok(Side { name, server, admin })
    }

    fn reset(&mut self, password: bool) -> Result<(), PairError> {
        let password = if password { PASSWORD } else { "" };
        self.wait_until_alone()?;
        self.prepare(&["FLUSHALL"])?;
        self.prepare(DEFAULTS)?;
        if std::env::var_os("FERRICSTORE_PAGE_SIZE").is_some_and(|size| size != "0") {
            self.prepare(SHORT_COMPACT_ENCODINGS)?;
        }
        self.prepare(&["CONFIG", "SET", "requirepass", password])
    }

    /// Waits until the previous run's connections are gone: a server may still execute their
    /// commands after they were closed.
    fn wait_until_alone(&mut self) -> Result<(), PairError> {
        let deadline = Instant::now() + REPLY_TIMEOUT;
        loop {
            let clients = self.ask(&["CLIENT", "LIST"])?;
            let others = matches!(&clients, ferric_resp::Value::Bulk(list)
                if list.iter().filter(|&&byte| byte == b'\n').count() > 1);
            if !others || Instant::now() > deadline {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn ask(&mut self, command: &[&str]) -> Result<ferric_resp::Value, PairError> {
        self.admin.call(command).map_err(|error| PairError::Client(self.name, error))
    }

    fn prepare(&mut self, command: &[&str]) -> Result<(), PairError> {
        let value = self.ask(command)?;
        if value == ferric_resp::Value::Simple(b"OK".to_vec()) {
            return Ok(());
        }
        Err(PairError::Setup(self.name, command.join(" "), value))
    }
}
