//! Commands that must take effect together or not at all: sent as a transaction, or run by a
//! script.

use ferric_resp::Value;

use crate::client::{Client, ClientError, encode};
use crate::rng::Rng;
use crate::text::command_line;

/// Runs the commands in ARGV, each given as its argument count followed by its arguments, and
/// returns their replies.
const SCRIPT: &str = "\
local replies, at = {}, 1
while ARGV[at] do
  local last = at + ARGV[at]
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, last))
  at = last + 1
end
return replies";

/// The SHA1 that SCRIPT LOAD returns for `SCRIPT`.
const DIGEST: &str = "047001fdbc03a2df2e92412c290fa61e73ee6a80";

/// A command's name and arguments.
pub(super) type Args = Vec<Vec<u8>>;

/// How commands are grouped atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grouping {
    /// MULTI and EXEC.
    Transaction,
    /// EVAL with their keys.
    Script,
    /// EVALSHA without keys, so that the server discovers the keys only while the script runs.
    Keyless,
}

impl Grouping {
    pub(super) fn random(rng: &mut Rng) -> Grouping {
        *rng.pick(&[Grouping::Transaction, Grouping::Script, Grouping::Keyless])
    }

    /// The requests to send for `commands`. Only the reply to the last one carries their results.
    pub(super) fn requests(self, commands: Vec<Args>) -> Vec<Args> {
        let word = |text: &str| text.as_bytes().to_vec();
        let keys: Args = match self {
            Grouping::Transaction => {
                let end = [vec![word("EXEC")]];
                return [vec![word("MULTI")]].into_iter().chain(commands).chain(end).collect();
            }
            Grouping::Script => commands.iter().flat_map(keys).collect(),
            Grouping::Keyless => Vec::new(),
        };
        let mut words = match self {
            Grouping::Keyless => vec![word("EVALSHA"), word(DIGEST)],
            _ => vec![word("EVAL"), word(SCRIPT)],
        };
        words.push(keys.len().to_string().into_bytes());
        words.extend(keys);
        for command in commands {
            words.push(command.len().to_string().into_bytes());
            words.extend(command);
        }
        vec![words]
    }

    /// The number of replies to those requests.
    pub(super) fn replies(self, commands: usize) -> usize {
        match self {
            Grouping::Transaction => commands + 2,
            Grouping::Script | Grouping::Keyless => 1,
        }
    }
}

/// The keys of a command that a writer sends.
fn keys(words: &Args) -> Args {
    let some = |range: &[Vec<u8>]| range.to_vec();
    match &words[0][..] {
        b"DEL" => some(&words[1..]),
        b"MSET" => words[1..].iter().step_by(2).cloned().collect(),
        b"RENAME" | b"COPY" | b"LMOVE" => some(&words[1..3]),
        b"FLUSHDB" | b"SWAPDB" => Vec::new(),
        _ => some(&words[1..2]),
    }
}

/// Loads the script on a new connection, because the server forgets it on restart.
///
/// # Errors
/// The server does not answer.
pub(super) fn prepare(mut client: Client) -> Result<Client, ClientError> {
    match client.call(&["SCRIPT", "LOAD", SCRIPT])? {
        Value::Bulk(digest) if digest == DIGEST.as_bytes() => Ok(client),
        other => Err(ClientError::Io(std::io::Error::other(format!("SCRIPT LOAD was {other:?}")))),
    }
}

/// Appends the encoded requests to `out`.
pub(super) fn encode_all(out: &mut Vec<u8>, requests: &[Args]) {
    requests.iter().for_each(|words| encode(out, words));
}

/// Receives `replies` replies and returns the last. The earlier ones are only OK and QUEUED.
///
/// # Errors
/// See [`ClientError`].
pub(super) fn receive(client: &mut Client, replies: usize) -> Result<Value, ClientError> {
    for _ in 1..replies {
        match client.reply()?.value {
            Value::Simple(_) => {}
            // The reply to EXEC would add nothing to this error.
            refusal => return Ok(refusal),
        }
    }
    Ok(client.reply()?.value)
}

/// Formats `requests` as one line.
pub(super) fn line(requests: &[Args]) -> String {
    requests.iter().map(|words| command_line(words)).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_grouping_encodes_its_commands_and_keys() {
        let command = |line: &str| line.split(' ').map(|word| word.into()).collect::<Args>();
        let commands = || vec![command("MSET a 1 b 2"), command("SWAPDB 1 2"), command("GET c")];
        let sent = |way: Grouping| {
            let requests = way.requests(commands());
            assert_eq!(requests.len(), way.replies(3));
            requests.iter().map(|words| command_line(words)).collect()
        };
        let transaction: Vec<String> = sent(Grouping::Transaction);
        assert_eq!(transaction, ["MULTI", "MSET a 1 b 2", "SWAPDB 1 2", "GET c", "EXEC"]);
        let script: Vec<String> = sent(Grouping::Script);
        assert!(script[0].ends_with(" 3 a b c 5 MSET a 1 b 2 3 SWAPDB 1 2 2 GET c"), "{script:?}");
        let keyless: Vec<String> = sent(Grouping::Keyless);
        assert!(keyless[0].contains(" 0 5 MSET"), "{keyless:?}");
    }
}
