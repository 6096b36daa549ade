//! Makes one reply of the replies that several groups have given to the parts of a command.

use ferric_commands::table::Merge;
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::random::random_u64;
use ferric_sharding::ScanVisit;

use super::round::replies_in;
use crate::base::errors::OwnError;

/// One group's reply.
pub struct PartReply {
    /// For a scattered command, the positions of the group's keys among the arguments.
    pub keys: Vec<usize>,
    pub reply: Vec<u8>,
}

/// A command for the owner of a slot, or else for all groups.
pub struct Errand {
    pub slot: Option<u16>,
    pub command: Vec<u8>,
}

/// How the client's command continues.
pub enum Next {
    Send(Vec<Errand>),
    Reply(Vec<u8>),
    /// The client's command goes to all groups as it is.
    SendUnchanged,
}

/// The state of a command that takes several steps between the groups.
pub trait Relay: Send + Sync {
    /// Takes the reply of one group, or the `parts` of all. `merge` makes one reply of those.
    fn advance(&mut self, reply: &[u8], parts: &[PartReply], merge: &dyn Fn() -> Vec<u8>) -> Next;
}

pub(super) fn is_error(reply: &[u8]) -> bool {
    matches!(reply.first(), Some(b'-' | b'!'))
}

fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"$-1\r\n" | b"*-1\r\n" | b"_\r\n")
}

/// The value of an integer reply.
fn integer(reply: &[u8]) -> i64 {
    let digits = std::str::from_utf8(reply.get(1..).unwrap_or_default()).unwrap_or_default();
    digits.trim_end().parse().unwrap_or(0)
}

/// Arrays and integers are the same in both protocol versions.
fn encoder(out: &mut Vec<u8>) -> Encoder {
    Encoder::with_buffer(std::mem::take(out), Protocol::Resp2)
}

/// Appends the merged reply. There is at least one part.
pub(super) fn merge(how: Merge, parts: &[PartReply], out: &mut Vec<u8>) {
    let replies = || parts.iter().map(|part| &part.reply[..]);
    let first = replies().next().unwrap_or_default();
    let values = || replies().filter(|reply| !is_null(reply));
    let mut merged = encoder(out);
    // Another group's refusal must not hide that a write may have taken effect.
    let errors = replies().filter(|reply| is_error(reply));
    match (how, errors.min_by_key(|error| !OwnError::is_unknown_outcome(error))) {
        (Merge::FirstSuccess, _) => merged.raw(replies().find(|it| !is_error(it)).unwrap_or(first)),
        (_, Some(error)) => merged.raw(error),
        // A custom merge does not come here.
        (Merge::First | Merge::Custom, _) => merged.raw(first),
        (Merge::RandomValue, _) => {
            let chosen = random_u64() as usize % values().count().max(1);
            merged.raw(values().nth(chosen).unwrap_or(first));
        }
        (Merge::Sum, _) => merged.integer(replies().map(integer).sum()),
        (Merge::Min, _) if first.starts_with(b":") => {
            merged.integer(replies().map(integer).min().unwrap_or(0));
        }
        (Merge::Min, _) => {
            let mut least: Vec<i64> = replies_in(first).map(integer).collect();
            for reply in replies() {
                let pairs = least.iter_mut().zip(replies_in(reply));
                pairs.for_each(|(least, element)| *least = integer(element).min(*least));
            }
            merged.array(least.len());
            least.iter().for_each(|least| merged.integer(*least));
        }
        (Merge::Concatenate, _) => {
            merged.array(replies().flat_map(replies_in).count());
            replies().flat_map(replies_in).for_each(|element| merged.raw(element));
        }
        (Merge::ByKey, _) => {
            let elements = parts.iter().flat_map(|it| it.keys.iter().zip(replies_in(&it.reply)));
            let mut elements: Vec<_> = elements.collect();
            elements.sort_unstable_by_key(|(position, _)| **position);
            merged.array(elements.len());
            elements.iter().for_each(|(_, element)| merged.raw(element));
        }
    }
    *out = merged.into_inner();
}

/// Ends an error for a command that has effects.
pub(super) const PARTLY_APPLIED: &str = OwnError::PartlyApplied.text();

/// Extends an error, which begins at `start`, if it hides that other groups have succeeded.
pub fn note_partial_success(parts: &[PartReply], start: usize, out: &mut Vec<u8>) {
    let Some([b'-', text @ .., b'\r', b'\n']) = out.get(start..) else { return };
    if !text.ends_with(PARTLY_APPLIED.as_bytes()) && parts.iter().any(|it| !is_error(&it.reply)) {
        out.truncate(out.len() - 2);
        out.extend_from_slice(PARTLY_APPLIED.as_bytes());
        out.extend_from_slice(b"\r\n");
    }
}

/// The reply to a SCAN, given that of the group which was scanned or skipped.
pub(super) fn scan_reply(visit: &ScanVisit, reply: &[u8]) -> Vec<u8> {
    let mut elements = replies_in(reply);
    let (Some(local), Some(keys), false) = (elements.next(), elements.next(), is_error(reply))
    else {
        return reply.to_vec();
    };
    let digits = local.split(|byte| *byte == b'\n').nth(1).unwrap_or_default();
    let local = std::str::from_utf8(digits).ok().and_then(|it| it.trim_end().parse().ok());
    let keys = if visit.is_skipped { b"*0\r\n" } else { keys };
    let mut merged = encoder(&mut Vec::new());
    merged.array(2);
    merged.bulk_str(&visit.after(local.unwrap_or(0)).pack().to_string());
    merged.raw(keys);
    merged.into_inner()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_if_another_group_has_applied_the_command() {
        let merged = |replies: [&str; 2]| {
            let parts = replies.map(|it| PartReply { keys: Vec::new(), reply: it.into() });
            let mut out = b":1\r\n".to_vec();
            merge(Merge::First, &parts, &mut out);
            note_partial_success(&parts, 4, &mut out);
            String::from_utf8(out.split_off(4)).expect("text")
        };
        assert_eq!(merged(["+OK\r\n", "-OOM x\r\n"]), format!("-OOM x{PARTLY_APPLIED}\r\n"));
        assert_eq!(merged(["-OOM x\r\n", "-OOM x\r\n"]), "-OOM x\r\n");
        assert_eq!(merged(["+OK\r\n", "+OK\r\n"]), "+OK\r\n");
        let in_doubt = OwnError::LeaderChanged.reply();
        assert_eq!(merged(["-CLUSTERDOWN x\r\n", &in_doubt]), in_doubt);
    }
}
