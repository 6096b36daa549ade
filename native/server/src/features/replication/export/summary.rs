//! The outcome of an export.

use std::fmt::{self, Display};

use ferric_commands::families::dump::{Flavor, Loss};

/// Maximum number of keys listed for each kind of loss, and maximum bytes of each name.
const MAX_EXAMPLES: usize = 20;
const MAX_NAME_BYTES: usize = 200;

/// The result of a successful export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Keys in the file.
    pub keys: u64,
    /// Function libraries in the file.
    pub libraries: u64,
    /// A line for each kind of data that was left out.
    pub left_out: Vec<String>,
    /// A line for each reason why some releases of the target cannot read the file.
    pub warnings: Vec<String>,
    /// The slots that were exported, if the store is one group of several.
    pub slots: Option<ferric_sharding::SlotSet>,
    /// The ID of the store's group.
    pub group: ferric_sharding::GroupId,
}

/// The cause of a failed export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The target cannot hold the data that this text describes.
    Unsupported(String),
    /// Any other cause.
    Failed(String),
}

impl Error {
    /// The code that an error reply has for [`Error::Unsupported`].
    pub const UNSUPPORTED: &str = "UNSUPPORTED ";

    /// A failure with this cause.
    pub fn failed(cause: impl Display) -> Error {
        Error::Failed(cause.to_string())
    }

    /// The error reply, without its `-`.
    pub fn reply(&self) -> String {
        match self {
            Error::Unsupported(text) => format!("{}{text}", Error::UNSUPPORTED),
            Error::Failed(text) => format!("ERR {text}"),
        }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Error::Unsupported(text) | Error::Failed(text)) = self;
        f.write_str(text)
    }
}

/// The data that a target cannot hold: each kind with its number of keys and the first few keys.
#[derive(Default)]
pub struct Losses(Vec<(Loss, u64, Vec<String>)>);

impl Losses {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, loss: Loss, db: u16, key: &[u8]) {
        let at = self.0.iter().position(|(known, ..)| *known == loss).unwrap_or_else(|| {
            self.0.push((loss, 0, Vec::new()));
            self.0.len() - 1
        });
        let (_, count, examples) = &mut self.0[at];
        *count += 1;
        if examples.len() < MAX_EXAMPLES {
            examples.push(key_name(db, key));
        }
    }

    pub fn lines(&self) -> Vec<String> {
        let line = |(loss, count, examples): &(Loss, u64, Vec<String>)| {
            let keys = if *count == 1 { "key" } else { "keys" };
            let more = if *count > examples.len() as u64 { ", ..." } else { "" };
            format!("{loss} ({count} {keys}: {}{more})", examples.join(", "))
        };
        self.0.iter().map(line).collect()
    }
}

/// Warns of streams that only some releases of the target can read. `first` names one of them.
pub fn unportable_warning(flavor: Flavor, count: u64, first: &str) -> String {
    let (releases, other) = match flavor {
        Flavor::Valkey => ("Valkey 9.0", "redis7"),
        _ => ("Redis 8.8, Valkey 9.1 and later releases", "redis8 or valkey"),
    };
    format!(
        "{releases} can crash on {count} of the streams, such as {first}, because of the length of \
         a value; export with the target {other} there"
    )
}

/// A key as printable ASCII.
pub fn key_name(db: u16, key: &[u8]) -> String {
    let more = if key.len() > MAX_NAME_BYTES { "..." } else { "" };
    format!("db {db} \"{}\"{more}", key[..key.len().min(MAX_NAME_BYTES)].escape_ascii())
}

/// Says that a key is in a database that a replica with so many `databases` lacks.
pub fn beyond_databases(databases: u16, db: u16, key: &[u8]) -> String {
    format!("a replica with {databases} databases cannot hold {}", key_name(db, key))
}
