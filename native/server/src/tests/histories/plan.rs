//! What the clients of a simulation send.

use fastrand::Rng;

/// Items are the strings, and then one field in each of the hashes.
pub(super) const STRINGS: usize = 4;
pub(super) const ITEMS: usize = STRINGS + 2;
pub(super) const LISTS: usize = 2;
/// More keys than a script holds one by one, so that it has shards to share during its last reads.
pub(super) const COLD_KEYS: usize = ferric_engine::MAX_HELD_KEYS + 32;

/// Runs the commands in its arguments, and returns their replies.
const SCRIPT: &str = "local replies = {} for n, line in ipairs(ARGV) do local args = {} \
    for word in line:gmatch('%S+') do args[#args + 1] = word end \
    replies[n] = redis.call(unpack(args)) end return replies";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Get(usize),
    GetTwo(usize, usize),
    Ttl(usize),
    Set(usize, u32),
    SetTwo(usize, usize, u32),
    /// Sets a value with a TTL, and reads its deadline, which shows the transaction's time.
    Lease(usize, u32, u64),
    Persist(usize),
    Delete(usize),
    Rename(usize, usize),
    Keys,
    Count,
    Time,
    /// Reads the [`COLD_KEYS`], which nobody changes.
    ReadDisk,
    Push(usize, u32),
    Pop(usize),
    Len(usize),
    /// Blocks on one list, or with `None` on both.
    Await(Option<usize>),
    /// Blocks on a list, and moves its element to the other.
    AwaitMove(usize),
    Publish(usize, u32),
    Subscribe(bool),
    Pause(bool),
    /// Disconnects the [`Kind::Victim`].
    Kill,
}

pub(super) fn name(item: usize) -> String {
    format!("{}{item}", if item < STRINGS { 'k' } else { 'h' })
}

impl Step {
    /// Its commands. Only the reply to the last one is checked.
    pub(super) fn commands(self) -> Vec<String> {
        let lines = match self {
            Step::Get(at) if at < STRINGS => format!("GET k{at}"),
            Step::Get(at) => format!("HGET h{at} f"),
            Step::GetTwo(a, b) => format!("MGET k{a} k{b}"),
            Step::Ttl(at) if at < STRINGS => format!("PTTL k{at}"),
            Step::Ttl(at) => format!("HPTTL h{at} FIELDS 1 f"),
            Step::Set(at, value) => format!("SET k{at} {value}"),
            Step::SetTwo(a, b, value) => format!("MSET k{a} {value} k{b} {value}"),
            Step::Lease(at, value, ms) if at < STRINGS => {
                format!("SET k{at} {value} PX {ms}; PEXPIRETIME k{at}")
            }
            Step::Lease(at, value, ms) => {
                format!("HSETEX h{at} PX {ms} FIELDS 1 f {value}; HPEXPIRETIME h{at} FIELDS 1 f")
            }
            Step::Persist(at) if at < STRINGS => format!("PERSIST k{at}"),
            Step::Persist(at) => format!("HPERSIST h{at} FIELDS 1 f"),
            Step::Delete(at) => format!("DEL k{at}"),
            Step::Rename(from, to) => format!("RENAME k{from} k{to}"),
            Step::Keys => "KEYS k*".into(),
            Step::Count => "DBSIZE".into(),
            Step::Time => "TIME".into(),
            Step::ReadDisk => {
                return (0..COLD_KEYS).map(|n| format!("GETRANGE cold{n} 0 0")).collect();
            }
            Step::Push(list, value) => format!("RPUSH l{list} {value}"),
            Step::Pop(list) => format!("LPOP l{list}"),
            Step::Len(list) => format!("LLEN l{list}"),
            Step::Await(Some(list)) => format!("BLPOP l{list} 0.02"),
            Step::Await(None) => "BLPOP l0 l1 0.02".into(),
            Step::AwaitMove(list) => format!("BLMOVE l{list} l{} LEFT RIGHT 0.02", 1 - list),
            Step::Publish(channel, value) => format!("PUBLISH c{channel} {value}"),
            Step::Subscribe(true) => "PSUBSCRIBE *".into(),
            Step::Subscribe(false) => "PUNSUBSCRIBE *".into(),
            Step::Pause(true) => "CLIENT PAUSE 60000 WRITE".into(),
            Step::Pause(false) => "CLIENT UNPAUSE".into(),
            Step::Kill => "CLIENT KILL NAME victim".into(),
        };
        lines.split("; ").map(String::from).collect()
    }

    pub(super) fn items(self) -> Vec<usize> {
        match self {
            Step::Get(at) | Step::Ttl(at) | Step::Persist(at) | Step::Delete(at) => vec![at],
            Step::Set(at, _) | Step::Lease(at, ..) => vec![at],
            Step::GetTwo(a, b) | Step::SetTwo(a, b, _) | Step::Rename(a, b) => vec![a, b],
            Step::Keys => (0..STRINGS).collect(),
            _ => Vec::new(),
        }
    }

    pub(super) fn lists(self) -> Vec<usize> {
        match self {
            Step::Push(list, _) | Step::Pop(list) | Step::Len(list) => vec![list],
            Step::Await(Some(list)) | Step::AwaitMove(list) => vec![list],
            Step::Await(None) => (0..LISTS).collect(),
            _ => Vec::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Plain,
    Transaction,
    Script { declares_keys: bool },
}

/// Steps that take effect as one.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub form: Form,
    pub steps: Vec<Step>,
}

impl Request {
    fn plain(step: Step) -> Request {
        Request { form: Form::Plain, steps: vec![step] }
    }

    pub(super) fn items(&self) -> Vec<usize> {
        self.steps.iter().flat_map(|step| step.items()).collect()
    }

    /// The arguments of each command that the client sends.
    pub(super) fn commands(&self) -> Vec<Vec<String>> {
        let lines = self.steps.iter().flat_map(|step| step.commands());
        let split = |line: String| line.split(' ').map(String::from).collect();
        match self.form {
            Form::Plain => lines.map(split).collect(),
            Form::Transaction => ["MULTI".into()]
                .into_iter()
                .chain(lines)
                .chain(["EXEC".into()])
                .map(split)
                .collect(),
            Form::Script { declares_keys } => {
                let lists = self.steps.iter().flat_map(|step| step.lists());
                let keys =
                    self.items().into_iter().map(name).chain(lists.map(|it| format!("l{it}")));
                let keys: Vec<_> = keys.filter(|_| declares_keys).collect();
                // The server remembers how each script uses keys, so these must be two.
                let source = format!("{SCRIPT} -- {declares_keys}");
                let head = ["EVAL".into(), source, keys.len().to_string()];
                vec![head.into_iter().chain(keys).chain(lines).collect()]
            }
        }
    }
}

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Application,
    /// It tracks the keys that it reads, and subscribes and unsubscribes.
    Receiver,
    Operator,
    /// It writes until the operator disconnects it.
    Victim,
    /// It closes its connection whenever a write has to wait.
    Impatient,
    /// It lets a key expire while its script reads from disk, and then uses that key.
    ColdReader,
    /// It keeps listing the keys for as long as that takes.
    Lister,
}

/// Commands that concern each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Values,
    Times,
    Expiry,
    FieldExpiry,
    Names,
    Messages,
    Queues,
    /// Commands beside a script that waits for the disk. It is too slow to be drawn.
    ColdReads,
}

const SUBJECTS: [Subject; 7] = [
    Subject::Values,
    Subject::Times,
    Subject::Expiry,
    Subject::FieldExpiry,
    Subject::Names,
    Subject::Messages,
    Subject::Queues,
];

/// Draws requests. Each seed favours some subjects, so that their commands meet often.
pub(super) struct Planner {
    rng: Rng,
    subjects: Vec<Subject>,
    /// Only these items are used.
    items: Vec<usize>,
    values: u32,
}

impl Planner {
    pub(super) fn new(mut rng: Rng, only: Option<Subject>) -> Planner {
        let subjects = (0..rng.usize(1..4))
            .map(|_| only.unwrap_or(SUBJECTS[rng.usize(..SUBJECTS.len())]))
            .collect();
        let items = (0..rng.usize(2..6)).map(|_| rng.usize(..ITEMS)).collect();
        Planner { rng, subjects, items, values: 0 }
    }

    pub(super) fn plan(&mut self, kind: Kind) -> Vec<Request> {
        let mut requests = Vec::new();
        match kind {
            Kind::Application => requests.resize_with(12, || self.request()),
            Kind::Victim | Kind::Impatient => requests.resize_with(8, || self.blind_write()),
            Kind::ColdReader => (0..2).for_each(|_| requests.extend(self.slow_use())),
            Kind::Lister => requests.resize(200, Request::plain(Step::Keys)),
            Kind::Receiver => {
                requests.push(Request::plain(Step::Subscribe(true)));
                requests.resize_with(16, || Request::plain(self.observation()));
                requests.push(Request::plain(Step::Subscribe(false)));
            }
            Kind::Operator => {
                let look = [Step::GetTwo(0, 1), Step::GetTwo(2, 3)];
                let reads = (0..STRINGS).map(Step::Get);
                for change in [Step::Pause(true), Step::Kill, Step::Pause(true)] {
                    let steps = [change].into_iter().chain(reads.clone()).chain(look);
                    requests.extend(steps.chain([Step::Pause(false)]).map(Request::plain));
                }
            }
        }
        requests
    }

    fn item(&mut self) -> usize {
        self.items[self.rng.usize(..self.items.len())]
    }

    fn two_strings(&mut self) -> (usize, usize) {
        let first = self.item() % STRINGS;
        (first, (first + self.rng.usize(1..STRINGS)) % STRINGS)
    }

    fn value(&mut self) -> u32 {
        self.values += 1;
        self.values
    }

    fn blind_write(&mut self) -> Request {
        let form = if self.rng.bool() { Form::Plain } else { Form::Script { declares_keys: true } };
        Request { form, steps: vec![Step::Set(self.item() % STRINGS, self.value())] }
    }

    fn slow_use(&mut self) -> [Request; 2] {
        let at = self.item() % STRINGS;
        let lease = Step::Lease(at, self.value(), self.rng.u64(20..150));
        let last = if self.rng.u8(..4) == 0 { Step::Ttl(at) } else { Step::Persist(at) };
        let form = Form::Script { declares_keys: false };
        [
            Request { form: Form::Transaction, steps: vec![lease] },
            Request { form, steps: vec![Step::ReadDisk, last] },
        ]
    }

    fn observation(&mut self) -> Step {
        let (a, b) = self.two_strings();
        match self.rng.u8(..8) {
            0 => Step::Subscribe(false),
            1 | 2 => Step::Subscribe(true),
            3 => Step::GetTwo(a, b),
            _ => Step::Get(a),
        }
    }

    fn request(&mut self) -> Request {
        let first = self.step();
        let is_alone = |step: &Step| {
            matches!(step, Step::Rename(..) | Step::Await(_) | Step::AwaitMove(_) | Step::Count)
        };
        let plain_percent = match first {
            Step::Lease(..) => 0,
            // A slow renewal is what a reader can get wrong.
            Step::Persist(_) => 20,
            _ => 70,
        };
        if is_alone(&first) || self.rng.u8(..100) < plain_percent {
            return Request::plain(first);
        }
        let mut steps = vec![first];
        steps.extend((0..self.rng.u8(..4)).map(|_| self.step()).filter(|step| !is_alone(step)));
        if self.rng.u8(..4) > 0 && first != Step::Keys {
            // It would make a script lock all shards.
            steps.retain(|step| *step != Step::Keys);
        }
        steps.extend(self.rng.bool().then_some(Step::Time));
        let form = match self.rng.u8(..4) {
            0 => Form::Transaction,
            number => Form::Script { declares_keys: number == 1 },
        };
        Request { form, steps }
    }

    fn step(&mut self) -> Step {
        let (a, b) = self.two_strings();
        let item = self.item();
        let list = self.rng.usize(..LISTS);
        let value = self.value();
        let field = STRINGS + list;
        let ttl_ms = self.rng.u64(1..16);
        let expiring = |at| [Step::Lease(at, value, ttl_ms), Step::Persist(at), Step::Get(at)];
        let set = Step::Set(a, value);
        let push = Step::Push(list, value);
        let choices = match self.subjects[self.rng.usize(..self.subjects.len())] {
            Subject::Values => {
                vec![Step::Get(a), Step::GetTwo(a, b), set, Step::SetTwo(a, b, value)]
            }
            Subject::Times => vec![Step::Lease(item, value, 1000), Step::Ttl(item), set],
            Subject::Expiry => [expiring(a), [Step::Keys, Step::Keys, Step::Ttl(a)]].concat(),
            Subject::ColdReads => vec![Step::Get(a), Step::Ttl(a), set],
            Subject::FieldExpiry => {
                [expiring(field), [Step::Get(field), Step::Get(field), Step::Ttl(field)]].concat()
            }
            Subject::Names => vec![
                set,
                Step::Rename(a, b),
                Step::Rename(b, a),
                Step::Delete(b),
                Step::Keys,
                Step::Count,
            ],
            Subject::Messages => vec![Step::Publish(list, value), Step::Publish(2, value), set],
            Subject::Queues if self.rng.bool() => {
                vec![push, push, Step::Pop(list), Step::Len(list)]
            }
            Subject::Queues => {
                vec![push, Step::Await(Some(list)), Step::Await(None), Step::AwaitMove(list)]
            }
        };
        choices[self.rng.usize(..choices.len())]
    }
}
