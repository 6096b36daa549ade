//! Carries the pages of a cursor between groups.
//!
//! With several groups, each leader keeps a cursor over its own documents, and one of them keeps the
//! client's cursor, which merges their pages. An ID names a slot of its group, so the client can
//! read on any node. That node holds no state between two commands: it does what the merging leader
//! asks for, until the leader has a reply.
//!
//! `FT.ALTER` also takes two steps: it first asks whether all groups know the command. Otherwise
//! their definitions would come to differ, and nodes of release 0.2.0 could not query the index.

use ferric_commands::Args;
use ferric_commands::table::CommandEntry;
use ferric_runtime::random::random_u64;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::cursors::slot_of_cursor;
use super::merged::{CLOSE, FETCH, PAGE, RELAYED, ROWS, SOURCES};
use crate::node::forward::merge::{Errand, Next, PartReply, Relay};
use crate::node::forward::round::bulk_in;
use crate::node::forward::round::{encode, replies_in};

const NOT_UPGRADED: &[u8] =
    b"-ERR FT.ALTER needs release 0.3.0 on the leaders of all groups; finish the upgrade first\r\n";

/// What the awaited replies are.
enum Phase {
    /// Whether the groups know `FT.ALTER`.
    Probing,
    /// The IDs of the groups' cursors.
    Opening,
    /// The merging leader's reply, or its request.
    Merging,
    /// A page for the cursor with this ID.
    Fetching(u64),
    /// Those of deleting cursors. They are ignored, because an idle cursor ends by itself.
    Closing(Next),
}

/// The state of one command of the client.
struct SearchRelay {
    index: Vec<u8>,
    phase: Phase,
    /// The cursors that the client cannot delete, because it has yet to get an ID.
    opened: Vec<u64>,
}

/// The relay of a command that may need one, and its first errand.
pub(crate) fn begin(entry: &CommandEntry, args: Args<'_>) -> Option<(Box<dyn Relay>, Errand)> {
    let (index, phase, slot) = match &*entry.full_name {
        // If the word is only a value, the groups reply as they do without a relay.
        "ft.aggregate" if args[3..].iter().any(|it| is_option(it, "WITHCURSOR")) => {
            (args[1], Phase::Opening, None)
        }
        "ft.alter" | "ft._alterifnx" => (args[1], Phase::Probing, None),
        "ft.cursor|read" | "ft.cursor|del" => {
            let id = parse_i64(args[3]).unwrap_or(0) as u64;
            (args[2], Phase::Merging, Some(slot_of_cursor(id)))
        }
        _ => return None,
    };
    let relay = SearchRelay { index: index.to_vec(), phase, opened: Vec::new() };
    Some((Box::new(relay), errand(slot, args)))
}

impl Relay for SearchRelay {
    fn advance(&mut self, reply: &[u8], parts: &[PartReply], merge: &dyn Fn() -> Vec<u8>) -> Next {
        match std::mem::replace(&mut self.phase, Phase::Merging) {
            Phase::Probing
                if parts.iter().any(|it| it.reply.starts_with(b"-ERR unknown command")) =>
            {
                Next::Reply(NOT_UPGRADED.to_vec())
            }
            Phase::Probing => Next::SendUnchanged,
            Phase::Opening => self.begin_merging(parts, merge),
            Phase::Merging => self.follow(reply),
            Phase::Fetching(id) => match bulk_in(reply) {
                Some(page) => Next::Send(vec![self.errand(b"READ", id, &[PAGE.as_bytes(), page])]),
                None => self.fail(reply),
            },
            Phase::Closing(next) => next,
        }
    }
}

impl SearchRelay {
    fn begin_merging(&mut self, parts: &[PartReply], merge: impl FnOnce() -> Vec<u8>) -> Next {
        let is_refusal = |PartReply { reply, .. }: &PartReply| {
            reply.starts_with(b"-") && memchr::memmem::find(reply, RELAYED.as_bytes()).is_some()
        };
        self.opened = parts.iter().filter_map(|part| integer(&part.reply)).collect();
        if self.opened.len() < parts.len() {
            let is_refused = parts.iter().any(is_refusal);
            return self.close(if is_refused { Next::SendUnchanged } else { Next::Reply(merge()) });
        }
        let ids: Vec<String> = self.opened.iter().map(u64::to_string).collect();
        let options = [SOURCES].into_iter().chain(ids.iter().map(String::as_str));
        let options: Vec<&[u8]> = options.map(str::as_bytes).collect();
        let merging = self.opened[random_u64() as usize % self.opened.len()];
        Next::Send(vec![self.errand(b"READ", merging, &options)])
    }

    fn follow(&mut self, reply: &[u8]) -> Next {
        let elements: Vec<&[u8]> = replies_in(reply).collect();
        let is = |element: &[u8], word: &str| {
            element.trim_ascii_end().strip_prefix(b"+") == Some(word.as_bytes())
        };
        match elements[..] {
            _ if reply.starts_with(b"-") => self.fail(reply),
            [word, id, source, rows] if is(word, FETCH) => {
                let [id, source, rows] = [id, source, rows].map(|it| integer(it).unwrap_or(0));
                if !self.opened.is_empty() && !self.opened.contains(&id) {
                    self.opened.push(id);
                }
                self.phase = Phase::Fetching(id);
                let rows = rows.to_string();
                Next::Send(vec![self.errand(b"READ", source, &[ROWS.as_bytes(), rows.as_bytes()])])
            }
            [word, reply, ref ids @ ..] if is(word, CLOSE) => {
                self.opened = ids.iter().filter_map(|id| integer(id)).collect();
                self.close(Next::Reply(reply.to_vec()))
            }
            _ => Next::Reply(reply.to_vec()),
        }
    }

    /// A client that has the cursor's ID can read it again.
    fn fail(&mut self, error: &[u8]) -> Next {
        self.close(Next::Reply(error.to_vec()))
    }

    fn close(&mut self, next: Next) -> Next {
        if self.opened.is_empty() {
            return next;
        }
        self.phase = Phase::Closing(next);
        Next::Send(self.opened.iter().map(|id| self.errand(b"DEL", *id, &[])).collect())
    }

    fn errand(&self, subcommand: &[u8], id: u64, options: &[&[u8]]) -> Errand {
        let digits = id.to_string();
        let args = [&[b"FT.CURSOR", subcommand, &self.index, digits.as_bytes()], options].concat();
        errand(Some(slot_of_cursor(id)), &args)
    }
}

fn errand(slot: Option<u16>, args: Args<'_>) -> Errand {
    let deletes = is_option(args[0], "FT.CURSOR") && is_option(args[1], "DEL");
    let mark = (!deletes).then_some(RELAYED.as_bytes());
    let mut command = Vec::new();
    encode(&mut command, &[args, mark.as_slice()].concat());
    Errand { slot, command }
}

fn integer(reply: &[u8]) -> Option<u64> {
    parse_i64(reply.strip_prefix(b":")?.trim_ascii_end())?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What follows when a command's first errand has these replies.
    fn after(line: &str, replies: [&str; 2]) -> (Box<dyn Relay>, Next) {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let entry = ferric_commands::table::lookup(args[0]).expect("a command");
        let (mut relay, _) = begin(entry, &args).expect("a relay");
        let parts = replies.map(|it| PartReply { keys: Vec::new(), reply: it.into() });
        let next = relay.advance(b"", &parts, &Vec::new);
        (relay, next)
    }

    #[test]
    fn no_group_is_altered_while_one_runs_release_0_2() {
        let replies = ["+OK\r\n", "-ERR unknown command 'FT.ALTER', with args\r\n"];
        let (_, next) = after("FT.ALTER i SCHEMA ADD f TAG", replies);
        assert!(matches!(next, Next::Reply(reply) if reply == NOT_UPGRADED));
    }

    #[test]
    fn a_cursor_falls_back_to_one_reply_while_a_group_runs_release_0_2() {
        let replies = [":8192\r\n", "-Unknown argument `_RELAYED`\r\n"];
        let (mut relay, next) = after("FT.AGGREGATE i * WITHCURSOR", replies);
        let Next::Send(deletions) = next else { panic!("the opened cursor is not deleted") };
        assert_eq!(deletions[0].slot, Some(8192));
        assert!(matches!(relay.advance(b"+OK\r\n", &[], &Vec::new), Next::SendUnchanged));
    }
}
