//! Which commands a user may run.

use std::sync::OnceLock;

use ferric_commands::Args;
use ferric_commands::table::{self, CommandEntry};

/// The categories of ACL CAT: Redis's in its order, then those of commands that Redis has in
/// modules.
pub const CATEGORIES: &[&str] = &[
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    "json",
    "bloom",
    "cuckoo",
    "cms",
    "topk",
    "tdigest",
    "search",
    "timeseries",
    "vectorset",
];

/// A set of commands and subcommands, by [`CommandEntry::index`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandSet(Box<[u64]>);

impl CommandSet {
    /// Creates a full or an empty set.
    pub fn new(all: bool) -> CommandSet {
        let words = table::entries().len().div_ceil(64);
        CommandSet(vec![if all { u64::MAX } else { 0 }; words].into())
    }

    #[inline]
    pub fn contains(&self, entry: &CommandEntry) -> bool {
        self.0[entry.index / 64] & (1 << (entry.index % 64)) != 0
    }

    /// Adds a command with its subcommands.
    pub fn add(&mut self, entry: &CommandEntry) {
        self.put(true, entry);
    }

    /// Adds or removes a command with its subcommands.
    fn put(&mut self, add: bool, entry: &CommandEntry) {
        for entry in std::iter::once(entry).chain(entry.subcommands()) {
            let (word, bit) = (&mut self.0[entry.index / 64], 1 << (entry.index % 64));
            *word = if add { *word | bit } else { *word & !bit };
        }
    }

    /// Adds or removes all commands of another set.
    fn put_all(&mut self, add: bool, other: &CommandSet) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = if add { *own | other } else { *own & !other };
        }
    }
}

/// The commands that a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// The commands of a category.
    Category(&'static str),
    /// A command with its subcommands, or a single subcommand, by [`CommandEntry::index`].
    Command(usize),
}

impl Subject {
    /// Adds these commands to `allowed`, or removes them.
    fn put(self, allow: bool, allowed: &mut CommandSet) {
        match self {
            Subject::Command(index) => allowed.put(allow, &table::entries()[index]),
            Subject::Category(name) => {
                let category = CATEGORIES.iter().position(|category| *category == name);
                category.into_iter().for_each(|at| allowed.put_all(allow, &by_category()[at]));
            }
        }
    }
}

/// The commands of each category.
fn by_category() -> &'static [CommandSet] {
    static SETS: OnceLock<Vec<CommandSet>> = OnceLock::new();
    let commands_of = |name: &&str| {
        let mut commands = CommandSet::new(false);
        let within = |entry: &&CommandEntry| entry.command.categories.contains(name);
        table::entries().iter().filter(within).for_each(|entry| commands.add(entry));
        commands
    };
    SETS.get_or_init(|| CATEGORIES.iter().map(commands_of).collect())
}

/// A rule as it was given.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Rule {
    Put {
        allow: bool,
        subject: Subject,
    },
    /// Allows an otherwise forbidden command with this first argument.
    Argument {
        command: usize,
        word: Box<[u8]>,
    },
}

/// The allowed commands and the rules that produce them. Superseded rules are dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Commands {
    allowed: CommandSet,
    /// Whether the rules begin with all commands.
    all: bool,
    rules: Vec<Rule>,
}

impl Commands {
    /// Allows all commands or none.
    pub(super) fn new(all: bool) -> Commands {
        Commands { allowed: CommandSet::new(all), all, rules: Vec::new() }
    }

    /// Whether all commands are allowed, without an exception.
    pub(super) fn are_all(&self) -> bool {
        self.allowed == CommandSet::new(true)
    }

    /// Whether this call is allowed.
    #[inline]
    pub(super) fn allow(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        self.allowed.contains(entry) || self.allow_argument(entry, args)
    }

    /// Whether the command is allowed, if only with a certain first argument.
    pub(super) fn allow_some_call(&self, entry: &CommandEntry) -> bool {
        let is_for_it =
            |rule: &Rule| matches!(rule, Rule::Argument { command, .. } if *command == entry.index);
        self.allowed.contains(entry) || self.rules.iter().any(is_for_it)
    }

    fn allow_argument(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let Some(given) = args.get(1) else { return false };
        self.rules.iter().any(|rule| match rule {
            Rule::Argument { command, word } => {
                *command == entry.index && word.eq_ignore_ascii_case(given)
            }
            Rule::Put { .. } => false,
        })
    }

    /// Allows or forbids commands.
    pub(super) fn put(&mut self, allow: bool, subject: Subject) {
        let mut covered = CommandSet::new(false);
        subject.put(true, &mut covered);
        let is_covered = |index: usize| covered.contains(&table::entries()[index]);
        self.allowed.put_all(allow, &covered);
        // Drop the earlier rules that this one supersedes.
        self.rules.retain(|rule| match rule {
            Rule::Put { subject: Subject::Command(index), .. } => !is_covered(*index),
            Rule::Put { subject: earlier, .. } => *earlier != subject,
            Rule::Argument { command, .. } => !is_covered(*command),
        });
        if matches!(subject, Subject::Category(_)) || self.allowed != self.replayed() {
            self.rules.push(Rule::Put { allow, subject });
        }
    }

    /// Recomputes the allowed set from the rules.
    fn replayed(&self) -> CommandSet {
        let mut allowed = CommandSet::new(self.all);
        for rule in &self.rules {
            if let Rule::Put { allow, subject } = rule {
                subject.put(*allow, &mut allowed);
            }
        }
        allowed
    }

    /// Allows a command with this first argument.
    pub(super) fn allow_with(&mut self, entry: &CommandEntry, word: &[u8]) {
        if !self.allow(entry, &[b"", word]) {
            self.rules.push(Rule::Argument { command: entry.index, word: word.into() });
        }
    }

    /// Writes the rules as ACL SETUSER takes them.
    pub(super) fn describe(&self, text: &mut Vec<u8>) {
        text.extend_from_slice(if self.all { b"+@all" } else { b"-@all" });
        let name = |index: usize| table::entries()[index].full_name.as_bytes();
        for rule in &self.rules {
            let (sign, parts): (&[u8], [&[u8]; 3]) = match rule {
                Rule::Put { allow, subject } => {
                    let sign: &[u8] = if *allow { b" +" } else { b" -" };
                    match subject {
                        Subject::Category(category) => (sign, [b"@", category.as_bytes(), b""]),
                        Subject::Command(index) => (sign, [name(*index), b"", b""]),
                    }
                }
                Rule::Argument { command, word } => (b" +", [name(*command), b"|", word]),
            };
            text.extend_from_slice(sign);
            parts.iter().for_each(|part| text.extend_from_slice(part));
        }
    }
}
