//! A server in a simulation, with data of one size, on which examples are measured.

use std::sync::mpsc;
use std::time::Duration;

use ferric_commands::table::{self, Flag, Trait};
use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::{sim, thread};
use ferric_server::testing::{Fixture, encode, local_peer};
use ferric_server::{Control, Next, ServerOptions, Session};
use ferric_test_support::Receive;

use crate::example::{Example, Words, entry_of, slices, words};
use crate::meter::Meter;

/// Runs the commands in `ARGV`, each of which follows its length. It keeps the replies, because
/// those that a script discards are not converted.
const SCRIPT: &str = "local at = 1 while at < #ARGV do local last = at + ARGV[at] \
                      local reply = redis.call(unpack(ARGV, at + 1, last)) at = last + 1 end";

const PAGE_BYTES: usize = 4096;

/// Memory for the open segment, and little more.
const LITTLE_MEMORY: u64 = (4 << 20) + (512 << 10);

/// Bounds the restarts, waits and parts of replies of one request.
const MAX_CALLS: usize = 100_000;

/// How a value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// As one record.
    Short,
    /// As an object in memory.
    Whole,
    /// In pages that are in memory.
    Paged,
    /// On disk, and in pages if its type has them.
    Cold,
}

/// How a command is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Alone,
    /// In `MULTI`, after a change of its key and before a read of it.
    Transaction,
    /// The same in a script.
    Script,
}

impl Mode {
    pub const ALL: [Mode; 3] = [Mode::Alone, Mode::Transaction, Mode::Script];

    pub fn is_open_to(self, example: &Example) -> bool {
        example.entries.iter().all(|entry| match self {
            Mode::Alone => true,
            _ if example.is_only_alone || entry.is(Trait::Immediate) => false,
            Mode::Transaction => !entry.has(Flag::NoMulti),
            Mode::Script => !entry.has(Flag::NoScript),
        })
    }
}

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    Instructions,
    BytesAllocated,
    BytesLogged,
    BytesRead,
}

impl Count {
    pub const ALL: [Count; 4] =
        [Count::Instructions, Count::BytesAllocated, Count::BytesLogged, Count::BytesRead];
}

/// A number for each [`Count`].
pub type Costs = [u64; Count::ALL.len()];

/// The bytes that a store has logged and read, up to a position of its log.
#[derive(Clone, Copy, Default)]
struct Totals {
    position: u64,
    logged: u64,
    read: u64,
}

pub struct World {
    /// The clients that only exist.
    others: Vec<Session>,
    fixture: Fixture,
    pub storage: Storage,
    totals: Totals,
    /// `{n}` in examples.
    pub size: usize,
    /// `{i}`.
    round: u64,
    /// `{next}`.
    next_element: usize,
    /// Has `{reply}`.
    last_reply: Vec<u8>,
}

impl World {
    pub fn new(storage: Storage, databases: usize) -> World {
        let mut world = World::open(SimIo::new(), storage, databases, u64::MAX);
        // Starting the interpreter would hide the costs of the first script.
        world.run_with("EVAL", &[SCRIPT.into(), "0".into()]);
        world
    }

    fn open(disk: SimIo, storage: Storage, databases: usize, memory: u64) -> World {
        let mut options = ServerOptions::default();
        options.databases = options.databases.max(databases.try_into().expect("few enough"));
        options.max_clients = u32::MAX;
        if matches!(storage, Storage::Paged | Storage::Cold) {
            options.parameters.push(("page-size".into(), PAGE_BYTES.to_string()));
        }
        let mut fixture = Fixture::over_with(disk, options, |engine| {
            engine.maintenance = false;
            engine.writes_zeros = false;
            engine.max_memory = memory;
            // So that the smaller string is shared too.
            engine.tuning.min_shared_bytes = 8 << 10;
            // A sync of the simulated disk takes time in proportion to the file.
            engine.segment_size = if storage == Storage::Cold { 64 << 10 } else { 256 << 10 };
        });
        // As on an event loop, which syncs the log itself.
        fixture.session.set_own_thread(true);
        World {
            others: Vec::new(),
            fixture,
            storage,
            totals: Totals::default(),
            size: 0,
            round: 10_000_000,
            next_element: 10,
            last_reply: Vec::new(),
        }
    }

    /// Finishes the background work on the data so far. Returns whether there are pages.
    pub fn settle(&mut self) -> bool {
        let engine = self.fixture.server.engine();
        engine.sync();
        engine.tidy_pages();
        engine.sync();
        self.fixture.wait_until_durable(engine.written());
        sim::run_until_idle();
        engine.stats().page_records > 0
    }

    pub fn close(&self) {
        self.fixture.server.engine().close().expect("it closes");
    }

    /// A server on a copy of this closed store, which has in memory only the root of `k`.
    pub fn cold_copy(&self) -> World {
        let mut copy = World::open(self.fixture.disk.fork(), self.storage, 0, LITTLE_MEMORY);
        copy.size = self.size;
        copy.run("OBJECT ENCODING k");
        copy.settle();
        copy
    }

    /// Members sort as their numbers do. Long ones make many chunks of few elements.
    pub fn member(&self, number: usize) -> String {
        format!("m{number:08}").repeat(if self.storage == Storage::Short { 1 } else { 13 })
    }

    pub fn run(&mut self, command: &str) {
        self.run_with(command, &[]);
    }

    pub fn run_with(&mut self, head: &str, arguments: &[String]) {
        let head = words(head);
        let mut all = slices(&head);
        all.extend(arguments.iter().map(String::as_bytes));
        self.must(&encode(&all));
    }

    /// Runs a command for each number below `count`.
    pub fn run_each(&mut self, count: usize, command: impl Fn(usize) -> String) {
        let pipeline: String = (0..count).map(|n| command(n) + "\r\n").collect();
        self.must(pipeline.as_bytes());
    }

    /// Adds clients, each of which sends its input and stays.
    pub fn connect_each(&mut self, count: usize, input: impl Fn(usize) -> String) {
        for n in 0..count {
            self.must(input(n).as_bytes());
            let used = self.reconnect();
            self.others.push(used);
        }
    }

    /// Runs an example once. `change` changes its key first, unless it runs alone.
    pub fn measure(
        &mut self,
        example: &Example,
        mode: Mode,
        change: &[Words],
        meter: &mut Meter,
    ) -> Result<Costs, String> {
        self.round += 1;
        self.next_element += usize::from(example.name.contains("{next}"));
        self.run_steps(&example.preparation)?;
        let is_on_copy = example.preparation.first().is_some_and(|it| it[0] == b"COPY");
        let changed = if is_on_copy { "copy" } else { "k" };
        let change: Vec<Words> = change.iter().map(|it| self.fill(it, changed)).collect();
        if is_on_copy && mode != Mode::Alone {
            // The first change of a copy does the work that `COPY` has put off.
            self.run_steps(&change)?;
        }
        let request = self.request(example, mode, change);
        // A record in the open frame could be changed in place, without any growth of the log.
        let before = self.totals();
        let label = format!("{} ({mode:?}, {})", example.name, self.size);
        let mut instructions = 0;
        let allocated = allocation_counter::measure(|| {
            instructions = meter.count(&label, &mut || self.send(&request));
        });
        let after = self.totals();
        let logged = after.logged - before.logged;
        let read = after.read - before.read;
        match self.error() {
            Some(error) if !example.is_refused => return Err(error),
            None if example.is_refused => return Err("it is not refused".into()),
            _ => self.run_steps(&example.restoration)?,
        }
        Ok([instructions, allocated.bytes_total, logged, read])
    }

    /// Gives the next commands a new connection, and returns the old one.
    pub fn reconnect(&mut self) -> Session {
        let mut session = self.fixture.server.connect(local_peer(5555)).expect("accepted");
        session.set_own_thread(true);
        std::mem::replace(&mut self.fixture.session, session)
    }

    /// Waits for the log and for the other threads, and returns the totals then.
    fn totals(&mut self) -> Totals {
        let engine = self.fixture.server.engine();
        let position = engine.written();
        if position != self.totals.position || self.storage == Storage::Cold {
            engine.sync();
            self.fixture.wait_until_durable(position);
            sim::run_until_idle();
            let stats = engine.stats();
            self.totals = Totals { position, logged: stats.record_bytes, read: stats.fetch_bytes };
        }
        self.totals
    }

    fn request(&self, example: &Example, mode: Mode, change: Vec<Words>) -> Vec<u8> {
        let mut commands: Vec<Words> =
            example.measured.iter().map(|it| self.fill(it, "")).collect();
        if mode != Mode::Alone {
            let keys = keys_of(&commands);
            let named: Vec<&str> = ["k", "copy"]
                .into_iter()
                .filter(|it| keys.iter().any(|key| key == it.as_bytes()))
                .collect();
            commands.splice(..0, change);
            let read = |key: &&str| vec![b"OBJECT".to_vec(), b"ENCODING".to_vec(), (*key).into()];
            commands.extend(named.iter().map(read));
        }
        match mode {
            Mode::Alone => {}
            Mode::Transaction => {
                commands.insert(0, vec![b"MULTI".to_vec()]);
                commands.push(vec![b"EXEC".to_vec()]);
            }
            Mode::Script => {
                let keys = keys_of(&commands);
                let mut call = vec![b"EVAL".to_vec(), SCRIPT.into(), keys.len().to_string().into()];
                call.extend(keys);
                for command in commands {
                    call.push(command.len().to_string().into());
                    call.extend(command);
                }
                commands = vec![call];
            }
        }
        commands.iter().map(|command| encode(&slices(command))).collect::<Vec<_>>().concat()
    }

    /// Replaces the placeholders.
    fn fill(&self, command: &Words, key: &str) -> Words {
        let fill_word = |word: &Vec<u8>| {
            if word == b"{reply}" {
                let parsed = Value::parse(&self.last_reply).expect("RESP").expect("a reply");
                return last_string(parsed.0);
            }
            if memchr::memchr2(b'{', b'@', word).is_none() {
                return word.clone();
            }
            let word = std::str::from_utf8(word).expect("text");
            let mut word = word.to_owned();
            if let Some(at) = word.find('@') {
                let number = match &word[at + 1..] {
                    "mid" => Some(self.size / 2),
                    "new" => Some(self.round as usize),
                    other => other.parse().ok(),
                };
                number.into_iter().for_each(|n| word.replace_range(at.., &self.member(n)));
            }
            if let Some((head, rest)) = word.split_once('{')
                && let Some((name, tail)) = rest.split_once('}')
            {
                let value = match name {
                    "key" => key.to_owned(),
                    "n" => self.size.to_string(),
                    "mid" => (self.size / 2).to_string(),
                    "i" => self.round.to_string(),
                    "next" => self.next_element.to_string(),
                    _ => return word.into_bytes(),
                };
                return [head, &value, tail].concat().into_bytes();
            }
            word.into_bytes()
        };
        command.iter().map(fill_word).collect()
    }

    fn run_steps(&mut self, steps: &[Words]) -> Result<(), String> {
        for step in steps {
            self.send(&encode(&slices(&self.fill(step, ""))));
            if let Some(error) = self.error() {
                return Err(format!("{}: {error}", String::from_utf8_lossy(&step[0])));
            }
        }
        Ok(())
    }

    fn must(&mut self, input: &[u8]) {
        self.send(input);
        if let Some(error) = self.error() {
            panic!("{:.80}: {error}", String::from_utf8_lossy(input));
        }
    }

    /// The first error in the last reply. No data has a line that begins as one does.
    fn error(&self) -> Option<String> {
        let reply = &self.last_reply;
        let at = memchr::memchr_iter(b'-', reply).find(|&at| {
            (at == 0 || reply[..at].ends_with(b"\r\n")) && reply[at + 1].is_ascii_uppercase()
        })?;
        String::from_utf8_lossy(&reply[at..]).lines().next().map(str::to_owned)
    }

    /// Drives the session as an event loop does, until it has replied or is blocked.
    fn send(&mut self, mut input: &[u8]) {
        self.last_reply.clear();
        let mut is_long = false;
        for _ in 0..MAX_CALLS {
            let Fixture { server, session, .. } = &mut self.fixture;
            let progress = server.execute(session, input, &mut self.last_reply, is_long);
            input = b"";
            is_long = progress.next == Next::Long;
            match progress.next {
                Next::Read | Next::Control(Control::Block(_)) => return,
                Next::Again | Next::Long => {}
                Next::Cold => self.fixture.fetch(progress.missing),
                Next::Busy => self.fixture.wait_until_writable(),
                Next::Waiting => {
                    let (sender, woken) = mpsc::channel();
                    if session.wait_for_job(Box::new(move || _ = sender.send(()))).is_none() {
                        woken.receive("the job");
                    }
                }
                Next::Control(Control::Sleep(ms)) => thread::sleep(Duration::from_millis(ms)),
                Next::Control(Control::Close) => return drop(self.reconnect()),
                Next::Control(other) => panic!("unexpected: {other:?}"),
            }
        }
        panic!("the request never ends");
    }
}

fn keys_of(commands: &[Words]) -> Words {
    let mut keys = Words::new();
    for command in commands {
        for key in table::keys_of(entry_of(command), &slices(command)).into_iter().flatten() {
            if !keys.contains(&command[key.position]) {
                keys.push(command[key.position].clone());
            }
        }
    }
    keys
}

fn last_string(reply: Value) -> Vec<u8> {
    match reply {
        Value::Simple(text) | Value::Bulk(text) => text,
        Value::Integer(number) => number.to_string().into(),
        Value::Array(mut items) => last_string(items.pop().expect("an element")),
        other => panic!("no string in {other:?}"),
    }
}
