//! What an error means for the command that got it.
//!
//! Errors reach Elixir and other nodes as texts. Most say enough by Redis's code, their first word.
//! The texts of the others stand only in the table here, so rewording one changes no behaviour.

/// What a caller can conclude from an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The command had no effect, and would get the same reply again.
    Refused,
    /// The command had no effect, and may succeed later.
    Unavailable,
    /// A write may have taken effect.
    UnknownOutcome,
}

/// Redis's codes for a server that cannot run a command now.
pub const UNAVAILABLE_CODES: [&str; 8] =
    ["BUSY", "CLUSTERDOWN", "LOADING", "MISCONF", "NOREPLICAS", "OOM", "READONLY", "TRYAGAIN"];

macro_rules! own_errors {
    ($($(#[$doc:meta])* $name:ident: $class:ident, $text:literal;)*) => {
        /// An error of ours that its code does not identify.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OwnError { $($(#[$doc])* $name),* }

        impl OwnError {
            /// All of them.
            pub const ALL: &[OwnError] = &[$(OwnError::$name),*];

            /// The error line, or its beginning if a cause follows.
            #[inline]
            pub const fn text(self) -> &'static str {
                match self { $(OwnError::$name => $text),* }
            }

            /// What it means for the command.
            pub const fn class(self) -> ErrorClass {
                match self { $(OwnError::$name => ErrorClass::$class),* }
            }
        }
    };
}

own_errors! {
    /// The node lost its leadership, or its leader, while the command ran.
    LeaderChanged: UnknownOutcome,
        "ERR another node leads now; the command may or may not have been applied";
    /// Ends another error, of a command for several groups of which some have succeeded.
    PartlyApplied: UnknownOutcome, "; the other groups may have applied the command";
    /// The log has failed or been given up. The cause follows.
    LogFailed: UnknownOutcome,
        "ERR the log could not be synced, so the outcome of this write is unknown: ";
    /// An embedded store was stopped while a write waited for the disk.
    StoppedInDoubt: UnknownOutcome,
        "ERR the store has been stopped, what became of this write is unknown";
    /// An embedded call's timeout passed while it waited for the disk.
    SyncTimeout: UnknownOutcome,
        "TIMEOUT the log was not synced in time; a write may still take effect";
    /// An embedded call's timeout passed while it waited for the leader.
    LeaderTimeout: UnknownOutcome,
        "TIMEOUT the leader did not answer in time; a write may still take effect";
    /// An embedded call's timeout passed before its command had any effect.
    CommandTimeout: Unavailable, "TIMEOUT the command did not finish in time";
    /// A slow script has kept the writes of other clients in memory.
    ScriptHoldsMemory: Unavailable,
        "OOM script killed, because memory cannot be freed while it runs";
    /// An embedded transaction has used up its attempts.
    Conflict: Unavailable, "ERR the transaction conflicted with other writes 100 times";
    /// An embedded transaction takes longer the longer that others wait for it.
    TurnOverrun: Unavailable,
        "ERR the transaction keeps outlasting its turn; it may wait for another writer of its keys";
    /// An embedded transaction that has listed or searched keys takes longer than writers may wait.
    SlowListing: Unavailable,
        "ERR the transaction takes too long for a listing or search whose result keeps changing";
    /// An embedded store was stopped before the command ran.
    Stopped: Unavailable, "ERR the store has been stopped";
    /// The client of an embedded call or HTTP request was killed.
    Disconnected: Unavailable, "ERR the client has been disconnected";
    /// `maxclients` has been reached.
    TooManyClients: Unavailable, "ERR max number of clients reached";
    /// The server runs without Lua.
    ScriptingOff: Refused, "ERR scripts are turned off (FERRICSTORE_SCRIPTING)";
    /// An id of `ONCE` belongs to another request.
    IdReused: Refused, "ERR the id has been used for another command";
    /// A bug, which may strike after a write. The log has the details.
    Internal: UnknownOutcome, "ERR internal error";
}

impl OwnError {
    /// The error that `line` is, with or without the `-` of its reply.
    pub fn of(line: &[u8]) -> Option<OwnError> {
        OwnError::worded(line, OwnError::text)
    }

    /// [`OwnError::of`], given each error's text. One text may begin with another.
    fn worded<T: AsRef<[u8]>>(line: &[u8], text: impl Fn(OwnError) -> T) -> Option<OwnError> {
        if line.trim_ascii_end().ends_with(text(OwnError::PartlyApplied).as_ref()) {
            return Some(OwnError::PartlyApplied);
        }
        let line = line.strip_prefix(b"-").unwrap_or(line);
        let matching = OwnError::ALL.iter().filter(|it| line.starts_with(text(**it).as_ref()));
        matching.max_by_key(|it| text(**it).as_ref().len()).copied()
    }

    /// Whether `line` is an error that leaves open if a write has taken effect.
    pub fn is_unknown_outcome(line: &[u8]) -> bool {
        OwnError::of(line).is_some_and(|error| error.class() == ErrorClass::UnknownOutcome)
    }

    /// The whole reply.
    pub fn reply(self) -> String {
        format!("-{}\r\n", self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_is_recognised_however_it_is_worded() {
        let reworded = |error: OwnError| format!("ERR number {}", error as usize);
        for &error in OwnError::ALL {
            assert_eq!(OwnError::of(error.reply().as_bytes()), Some(error));
            assert_eq!(OwnError::worded(reworded(error).as_bytes(), reworded), Some(error));
            assert_eq!(OwnError::worded(error.text().as_bytes(), reworded), None);
        }
    }
}
