//! MULTI: commands that wait for their EXEC.

pub(crate) mod commands;
pub(crate) mod watches;

use ferric_commands::table::{CommandEntry, Trait};
use ferric_commands::{Args, Fault, Outcome, slot};
use ferric_engine::Access;
use smallvec::SmallVec;

/// The reply to a transaction that takes more memory than a client may send at a time.
const TOO_LARGE: Fault = Fault::error("ERR the transaction is too large");

/// The commands of a transaction, in order.
#[derive(Default)]
pub(crate) struct Multi {
    /// The words of all, one behind the other, and where each ends.
    text: Vec<u8>,
    ends: Vec<usize>,
    /// The commands, each with the number of words up to its end.
    commands: Vec<(&'static CommandEntry, usize)>,
    /// A command could not be queued: nothing is to be run.
    pub(crate) refused: bool,
    /// A run of it has met keys that its commands do not name.
    pub(crate) wide: bool,
}

/// The words of a command that has waited.
pub(crate) type Words<'w> = SmallVec<[&'w [u8]; 8]>;

/// A command that waits for something else than EXEC.
pub(crate) struct Queued {
    pub(crate) entry: &'static CommandEntry,
    /// Its words, one behind the other.
    text: Box<[u8]>,
    /// Where each ends.
    ends: Box<[usize]>,
}

impl Queued {
    pub(crate) fn new(entry: &'static CommandEntry, args: Args<'_>) -> Queued {
        let text = args.concat().into_boxed_slice();
        let end = |end: &mut usize, word: &&[u8]| {
            *end += word.len();
            Some(*end)
        };
        Queued { entry, text, ends: args.iter().scan(0, end).collect() }
    }

    /// Its words.
    pub(crate) fn words(&self) -> Words<'_> {
        parted(&self.text, 0, &self.ends)
    }
}

/// Parts a text, of which the first word begins at `start`, where its words end.
fn parted<'t>(text: &'t [u8], mut start: usize, ends: &[usize]) -> Words<'t> {
    let mut words = Words::with_capacity(ends.len());
    for &end in ends {
        words.push(&text[start..end]);
        start = end;
    }
    words
}

impl Multi {
    /// Adds a command, as long as all take no more than `limit` bytes.
    pub(crate) fn add(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        limit: usize,
    ) -> Result<(), Fault> {
        let len: usize = args.iter().map(|word| word.len()).sum();
        let of_ends = size_of::<(&CommandEntry, usize)>() + args.len() * size_of::<usize>();
        if self.bytes() + len + of_ends > limit {
            return Err(TOO_LARGE);
        }
        if self.commands.is_empty() {
            // Enough for most.
            self.text.reserve(512);
            self.ends.reserve(32);
            self.commands.reserve(16);
        }
        for word in args {
            self.text.extend_from_slice(word);
            self.ends.push(self.text.len());
        }
        self.commands.push((entry, self.ends.len()));
        Ok(())
    }

    /// Forgets the commands, but keeps their memory.
    pub(crate) fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
        self.commands.clear();
    }

    /// How many commands there are.
    pub(crate) fn len(&self) -> usize {
        self.commands.len()
    }

    /// Which commands there are.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &'static CommandEntry> {
        self.commands.iter().map(|&(entry, _)| entry)
    }

    /// The commands with their words.
    pub(crate) fn queue(&self) -> impl Iterator<Item = (&'static CommandEntry, Words<'_>)> + Clone {
        let (mut first, mut start) = (0, 0);
        self.commands.iter().map(move |&(entry, end)| {
            let ends = &self.ends[first..end];
            let words = parted(&self.text, start, ends);
            (first, start) = (end, ends.last().copied().unwrap_or(start));
            (entry, words)
        })
    }

    /// Memory they take, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let commands = self.commands.len() * size_of::<(&CommandEntry, usize)>();
        self.text.len() + self.ends.len() * size_of::<usize>() + commands
    }

    /// The same, to be run again; `wide` if it has met keys that its commands do not name.
    pub(crate) fn again(mut self, wide: bool) -> Multi {
        self.wide |= wide;
        self
    }
}

/// The shards that a transaction locks at its beginning.
pub(crate) struct Shards {
    needed: SmallVec<[u16; 8]>,
    /// How many there are in all.
    count: u16,
}

impl Shards {
    pub(crate) fn of(count: u16) -> Shards {
        Shards { needed: SmallVec::new(), count }
    }

    /// Adds that of a key. True once there are all, so that further keys add none.
    pub(crate) fn add(&mut self, name: &[u8]) -> bool {
        let shard = slot::shard_of(name, self.count);
        if !self.needed.contains(&shard) {
            self.needed.push(shard);
        }
        self.needed.len() == usize::from(self.count)
    }

    /// Adds those of some keys; true as above.
    pub(crate) fn add_all<'n>(&mut self, names: impl IntoIterator<Item = &'n [u8]>) -> bool {
        names.into_iter().any(|name| self.add(name))
    }

    /// Opens a transaction that has them.
    pub(crate) fn begin(self, access: &mut Access<'_>) -> Outcome {
        Ok(access.begin(Some(&mut self.needed.into_iter()))?)
    }
}

/// Whether a command is run at once between MULTI and EXEC.
pub(crate) fn is_immediate(entry: &CommandEntry) -> bool {
    entry.is(Trait::Immediate)
}
