//! Error texts and log fields for ACL denials.

use ferric_commands::table::CommandEntry;
use ferric_commands::{Args, RedisVersion};

/// The part of a call that was denied. If several selectors deny it, the greatest value is
/// reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denied {
    /// The database at this argument position, or with 0 one that the command does not name.
    Database(usize),
    /// The command.
    Command,
    /// The key at this argument position.
    Key(usize),
    /// The channel at this argument position.
    Channel(usize),
}

/// Where a command is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallOrigin {
    /// Sent directly by the client.
    Top,
    /// Queued after MULTI.
    Multi,
    /// Run by EXEC. The user's rules may have changed since it was queued.
    Exec,
    /// Called by a script.
    Script,
}

impl CallOrigin {
    /// The `context` field of ACL LOG.
    pub(super) fn name(self) -> &'static str {
        match self {
            CallOrigin::Top => "toplevel",
            CallOrigin::Multi | CallOrigin::Exec => "multi",
            CallOrigin::Script => "lua",
        }
    }
}

impl Denied {
    /// The `reason` field of ACL LOG.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Denied::Database(_) => "database",
            Denied::Command => "command",
            Denied::Key(_) => "key",
            Denied::Channel(_) => "channel",
        }
    }

    /// The command's name, the key or the channel.
    pub(super) fn object<'a>(self, entry: &'a CommandEntry, args: Args<'a>) -> &'a [u8] {
        match self {
            Denied::Command | Denied::Database(0) => entry.full_name.as_bytes(),
            Denied::Database(at) | Denied::Key(at) | Denied::Channel(at) => args[at],
        }
    }

    /// The reply of ACL DRYRUN.
    pub fn explain(
        self,
        entry: &CommandEntry,
        args: Args<'_>,
        user: &[u8],
        version: RedisVersion,
    ) -> Vec<u8> {
        let (before, after): (&[u8], &[u8]) = match self {
            Denied::Database(_) => (b"access database ", b""),
            Denied::Command => (b"run the '", b"' command"),
            Denied::Key(_) => (b"access the '", b"' key"),
            Denied::Channel(_) => (b"access the '", b"' channel"),
        };
        let subject = if version == RedisVersion::V7_0 {
            b"This user".to_vec()
        } else {
            [b"User ", user].concat()
        };
        [&subject[..], b" has no permissions to ", before, self.object(entry, args), after].concat()
    }

    /// The error line, without its `-`.
    pub(super) fn text(
        self,
        entry: &CommandEntry,
        args: Args<'_>,
        origin: CallOrigin,
        user: &[u8],
        version: RedisVersion,
    ) -> Vec<u8> {
        if version == RedisVersion::V7_0 || origin == CallOrigin::Exec {
            return self.text_of_redis_7_0(entry, origin);
        }
        let reason = match self {
            Denied::Command => self.explain(entry, args, user, version),
            Denied::Database(_) => b"No permissions to access database".to_vec(),
            Denied::Key(_) => b"No permissions to access a key".to_vec(),
            Denied::Channel(_) => b"No permissions to access a channel".to_vec(),
        };
        let prefix =
            if origin == CallOrigin::Script { "ERR ACL failure in script: " } else { "NOPERM " };
        [prefix.as_bytes(), &reason].concat()
    }

    fn text_of_redis_7_0(self, entry: &CommandEntry, origin: CallOrigin) -> Vec<u8> {
        match origin {
            CallOrigin::Top | CallOrigin::Multi => self.refusal(entry),
            CallOrigin::Exec => format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and \
                 the EXEC call. This command is no longer allowed for the following reason: {}",
                match self {
                    Denied::Command => "no permission to execute the command or subcommand",
                    Denied::Database(_) => "no permission to access the database",
                    Denied::Key(_) => "no permission to touch the specified keys",
                    Denied::Channel(_) => {
                        "no permission to access one of the channels used as arguments"
                    }
                }
            ),
            CallOrigin::Script => format!(
                "ERR The user executing the script {}",
                match self {
                    Denied::Command => "can't run this command or subcommand",
                    Denied::Key(_) => {
                        "can't access at least one of the keys mentioned in the command arguments"
                    }
                    Denied::Database(_) => "can't access the database",
                    Denied::Channel(_) => "can't publish to the channel mentioned in the command",
                }
            ),
        }
        .into_bytes()
    }

    fn refusal(self, entry: &CommandEntry) -> String {
        let what = match self {
            Denied::Command => format!("run the '{}' command", entry.full_name),
            Denied::Database(_) => "access the database".to_owned(),
            Denied::Key(_) => "access one of the keys used as arguments".to_owned(),
            Denied::Channel(_) => "access one of the channels used as arguments".to_owned(),
        };
        format!("NOPERM this user has no permissions to {what}")
    }
}
