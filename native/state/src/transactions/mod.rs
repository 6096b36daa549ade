//! MULTI: the queue of commands for EXEC.

pub mod listings;
pub mod previews;
pub mod turns;
pub mod watches;

use ferric_commands::table::CommandEntry;
use ferric_commands::{Args, Fault, Outcome, slot};
use ferric_engine::Access;
use smallvec::SmallVec;

/// The reply to a transaction that takes more memory than a client may send at a time.
const TOO_LARGE: Fault = Fault::error("ERR the transaction is too large");

/// The commands of a transaction, in order.
#[derive(Default)]
pub struct Multi {
    /// The concatenated arguments of all commands, and the end offset of each.
    text: Vec<u8>,
    ends: Vec<usize>,
    /// The commands, each with the number of arguments up to its end.
    commands: Vec<(&'static CommandEntry, usize)>,
    /// The bytes of the longest command.
    longest: usize,
    /// A command could not be queued, so EXEC must fail.
    pub refused: bool,
    /// An earlier run used keys that the commands do not name.
    pub wide: bool,
    /// The database of the last valid SELECT among the commands.
    pub selected: Option<u16>,
}

/// The arguments of a queued command.
pub type QueuedArgs<'w> = SmallVec<&'w [u8], 8>;

/// A stored command that waits for something other than EXEC.
pub struct Queued {
    pub entry: &'static CommandEntry,
    /// The concatenated arguments.
    text: Box<[u8]>,
    /// The end offset of each argument.
    ends: Box<[usize]>,
}

impl Queued {
    pub fn new(entry: &'static CommandEntry, args: Args<'_>) -> Queued {
        let text = args.concat().into_boxed_slice();
        let end = |end: &mut usize, arg: &&[u8]| {
            *end += arg.len();
            Some(*end)
        };
        Queued { entry, text, ends: args.iter().scan(0, end).collect() }
    }

    pub fn args(&self) -> QueuedArgs<'_> {
        split_arguments(&self.text, 0, &self.ends)
    }
}

/// Splits a text into arguments at `ends`. The first one begins at `start`.
fn split_arguments<'t>(text: &'t [u8], mut start: usize, ends: &[usize]) -> QueuedArgs<'t> {
    let mut args = QueuedArgs::with_capacity(ends.len());
    for &end in ends {
        args.push(&text[start..end]);
        start = end;
    }
    args
}

impl Multi {
    /// Adds a command, unless the queue would exceed `limit` bytes.
    pub fn add(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        limit: usize,
    ) -> Result<(), Fault> {
        let len: usize = args.iter().map(|arg| arg.len()).sum();
        let of_ends = size_of::<(&CommandEntry, usize)>() + args.len() * size_of::<usize>();
        if self.bytes() + len + of_ends > limit {
            return Err(TOO_LARGE);
        }
        if self.commands.is_empty() {
            // Enough for most transactions.
            self.text.reserve(512);
            self.ends.reserve(32);
            self.commands.reserve(16);
        }
        for arg in args {
            self.text.extend_from_slice(arg);
            self.ends.push(self.text.len());
        }
        self.longest = self.longest.max(len);
        self.commands.push((entry, self.ends.len()));
        Ok(())
    }

    /// Removes the commands, but keeps the allocated memory.
    pub fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
        self.commands.clear();
    }

    pub fn longest_command(&self) -> usize {
        self.longest
    }

    /// The number of commands.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// The table entries of the commands.
    pub fn entries(&self) -> impl Iterator<Item = &'static CommandEntry> {
        self.commands.iter().map(|&(entry, _)| entry)
    }

    /// The commands with their arguments.
    pub fn queue(&self) -> impl Iterator<Item = (&'static CommandEntry, QueuedArgs<'_>)> + Clone {
        let (mut first, mut start) = (0, 0);
        self.commands.iter().map(move |&(entry, end)| {
            let ends = &self.ends[first..end];
            let args = split_arguments(&self.text, start, ends);
            (first, start) = (end, ends.last().copied().unwrap_or(start));
            (entry, args)
        })
    }

    /// Memory of the commands, in bytes.
    pub fn bytes(&self) -> usize {
        let commands = self.commands.len() * size_of::<(&CommandEntry, usize)>();
        self.text.len() + self.ends.len() * size_of::<usize>() + commands
    }

    /// Prepares the transaction for a rerun; `wide` if it used keys that its commands do not name.
    pub fn again(mut self, wide: bool) -> Multi {
        self.wide |= wide;
        self
    }
}

/// The shards that a transaction locks at its beginning.
pub struct Shards {
    needed: SmallVec<u16, 8>,
    /// The store's number of shards.
    count: u16,
}

impl Shards {
    #[inline]
    pub fn of(count: u16) -> Shards {
        Shards { needed: SmallVec::new(), count }
    }

    /// Adds a key's shard. Returns true once all shards are included.
    #[inline]
    pub fn add(&mut self, name: &[u8]) -> bool {
        let shard = slot::shard_of(name, self.count);
        if !self.needed.contains(&shard) {
            self.needed.push(shard);
        }
        self.needed.len() == usize::from(self.count)
    }

    /// Adds the shards of these keys. Returns true once all shards are included.
    pub fn add_all<'n>(&mut self, names: impl IntoIterator<Item = &'n [u8]>) -> bool {
        names.into_iter().any(|name| self.add(name))
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.needed.len()
    }

    /// Opens a transaction that locks these shards.
    #[inline]
    pub fn begin(self, access: &mut Access<'_>) -> Outcome {
        Ok(access.begin(Some(&mut self.needed.into_iter()))?)
    }
}
