//! Decodes the next short commands of a pipeline together, so that their caller can share work
//! between them.
//!
//! Only whole arrays of bulk strings that no limit can refuse are taken. Anything else ends the
//! window, and is left to [`Feed::next`](crate::Feed::next), which also reports all errors.

use std::ops::Range;

use crate::limits::{Limits, UNAUTHENTICATED_ARGS, UNAUTHENTICATED_BULK};
use crate::line::short_length;

/// Maximum arguments of all commands in a window.
const MAX_ARGS: usize = 5 * Window::MAX_COMMANDS;
/// Maximum input in a window, in bytes. Longer values cost more to copy than to decode.
const MAX_BYTES: usize = 60_000;

/// The commands at the start of some input. See [`Feed::peek`](crate::Feed::peek).
pub struct Window<'b> {
    args: [&'b [u8]; MAX_ARGS],
    /// Where each command begins, and after the last one, where that ends.
    starts: [Start; Window::MAX_COMMANDS + 1],
    len: usize,
    /// One bit for each command that is a repeat.
    repeats: u32,
}

#[derive(Clone, Copy, Default)]
struct Start {
    /// Offset in the input.
    byte: u16,
    /// Index of the command's name in `args`.
    arg: u8,
}

impl Default for Window<'_> {
    #[inline]
    fn default() -> Self {
        Window { args: [&[]; MAX_ARGS], starts: Default::default(), len: 0, repeats: 0 }
    }
}

impl<'b> Window<'b> {
    /// Maximum number of commands.
    pub const MAX_COMMANDS: usize = 16;

    /// Number of commands.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no commands.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The arguments of a command, its name first. `number` must be below [`Window::len`].
    #[inline]
    pub fn args(&self, number: usize) -> &[&'b [u8]] {
        self.joined_args(number..number + 1)
    }

    /// The arguments of several commands, one after another.
    #[inline]
    pub fn joined_args(&self, numbers: Range<usize>) -> &[&'b [u8]] {
        &self.args[self.starts[numbers.start].arg.into()..self.starts[numbers.end].arg.into()]
    }

    /// Whether there is such a command, with the same name and number of arguments as the one
    /// before it.
    #[inline]
    pub fn is_repeat(&self, number: usize) -> bool {
        self.repeats >> number & 1 == 1
    }

    /// The number of consecutive repeats from this command on.
    #[inline]
    pub fn repeats_from(&self, number: usize) -> usize {
        (self.repeats >> number).trailing_ones() as usize
    }

    /// Bytes of input that the first `count` commands take.
    #[inline]
    pub fn bytes(&self, count: usize) -> usize {
        self.starts[count].byte.into()
    }

    /// Replaces the commands by those at the start of `input`.
    pub(crate) fn decode(&mut self, input: &'b [u8], limits: &Limits) {
        let (max_args, max_bytes) = match limits.authenticated {
            true => (limits.max_args, MAX_BYTES),
            false => (limits.max_args.min(UNAUTHENTICATED_ARGS), UNAUTHENTICATED_BULK),
        };
        let max_bytes = max_bytes.min(limits.max_bulk).min(limits.max_query).min(limits.max_inline);
        let input = &input[..input.len().min(max_bytes)];
        let (mut rest, mut used) = (input, 0);
        // The encoded argument count and name of the previous command, and their values.
        let (mut head, mut count, mut name): (&[u8], usize, &[u8]) = (&[], 0, &[]);
        (self.len, self.repeats) = (0, 0);
        'commands: while self.len < Window::MAX_COMMANDS {
            let is_repeat = count > 0 && rest.starts_with(head);
            if !is_repeat {
                let Some((announced, body)) = length(b'*', rest) else { break };
                let Some((first, after)) = bulk(body) else { break };
                if !(1..=max_args).contains(&announced) {
                    break;
                }
                (head, count, name) = (&rest[..rest.len() - after.len()], announced, first);
            }
            let Some([first, others @ ..]) = self.args.get_mut(used..used + count) else { break };
            (*first, rest) = (name, &rest[head.len()..]);
            for arg in others {
                let Some(decoded) = bulk(rest) else { break 'commands };
                (*arg, rest) = decoded;
            }
            used += count;
            self.repeats |= u32::from(is_repeat) << self.len;
            self.len += 1;
            let byte = (input.len() - rest.len()) as u16;
            self.starts[self.len] = Start { byte, arg: used as u8 };
        }
    }
}

/// The bulk string at the start of `input`, and the input after it.
#[inline(always)]
fn bulk(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, contents) = length(b'$', input)?;
    // The two bytes after the argument are skipped unchecked, as in Redis.
    let (whole, rest) = contents.split_at_checked(len + 2)?;
    Some((&whole[..len], rest))
}

/// The length line of this type at the start of `input`, and the input after it.
#[inline(always)]
fn length(kind: u8, input: &[u8]) -> Option<(usize, &[u8])> {
    let digits = input.strip_prefix(&[kind])?;
    let (len, used) = short_length(digits).or_else(|| longer_length(digits))?;
    Some((len, digits.get(used..)?))
}

/// Like `short_length`, for up to five digits.
fn longer_length(bytes: &[u8]) -> Option<(usize, usize)> {
    let end = bytes.iter().take(6).position(|byte| !byte.is_ascii_digit())?;
    let len = bytes[..end].iter().fold(0, |len, digit| 10 * len + usize::from(digit - b'0'));
    (end > 0 && bytes[0] != b'0' && bytes[end] == b'\r').then_some((len, end + 2))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::{Decoder, Limits, Step, Window};

    fn encoded(args: &[&[u8]]) -> Vec<u8> {
        let bulk = |arg: &&[u8]| [format!("${}\r\n", arg.len()).as_bytes(), arg, b"\r\n"].concat();
        format!("*{}\r\n", args.len()).bytes().chain(args.iter().flat_map(bulk)).collect()
    }

    fn window_of<'b>(input: &'b [u8], limits: &Limits) -> Window<'b> {
        let mut window = Window::default();
        Decoder::new().feed(input, limits).peek(&mut window);
        window
    }

    #[test]
    fn a_repeat_has_the_same_name_and_argument_count() {
        let value = [b'v'; 12_345];
        let commands: [&[&[u8]]; 5] = [
            &[b"SET", b"a", &value],
            &[b"SET", b"other", b""],
            &[b"SET", b"a", b"1", b"NX"],
            &[b"SEX", b"a", b"1", b"NX"],
            &[b"SEX", b"b", b"2", b"XX"],
        ];
        let input = [commands.map(encoded).concat(), b"PING\r\n".to_vec()].concat();
        let window = window_of(&input, &Limits::default());
        assert_eq!((0..window.len()).map(|at| window.args(at)).collect::<Vec<_>>(), commands);
        let repeats: Vec<_> = (0..6).map(|at| window.is_repeat(at)).collect();
        assert_eq!(repeats, [false, true, false, false, true, false]);
        assert_eq!([0, 1, 4].map(|at| window.repeats_from(at)), [0, 1, 1]);
        assert_eq!(&input[window.bytes(5)..], b"PING\r\n");
    }

    #[test]
    fn a_window_is_bounded_in_commands_arguments_and_bytes() {
        let len = |args: &[&[u8]]| window_of(&encoded(args).repeat(99), &Limits::default()).len();
        assert_eq!(len(&[b"PING"]), Window::MAX_COMMANDS);
        assert_eq!((len(&[&b"a"[..]; 40]), len(&[&b"a"[..]; 81])), (2, 0));
        assert_eq!((len(&[b"ECHO", &[0; 25_000]]), len(&[b"ECHO", &[0; 70_000]])), (2, 0));
    }

    #[test]
    fn a_window_begins_only_after_buffered_input() {
        let (ping, limits, mut decoder) = (encoded(&[b"PING"]), Limits::default(), Decoder::new());
        drop(decoder.feed(&ping[..5], &limits));
        let input = [&ping[5..], &ping, &ping].concat();
        let (mut feed, mut window) = (decoder.feed(&input, &limits), Window::default());
        feed.peek(&mut window);
        assert_eq!((window.len(), feed.next()), (0, Step::Command));
        feed.peek(&mut window);
        assert_eq!(window.len(), 2);
        feed.skip(window.bytes(1));
        feed.unread();
        drop(feed);
        assert_eq!(decoder.pending(), ping);
    }

    proptest! {
        #[test]
        fn the_decoder_gives_the_same_commands(
            commands in prop::collection::vec(
                prop::collection::vec(prop_oneof![0..3usize, 0..130usize], 0..13), 1..20),
            changes in prop::collection::vec(
                (any::<usize>(), prop::sample::select(&b"0019*$\r\n\0-x"[..])), 0..3),
            sizes in prop::option::of((0..2000usize, 0..14usize, 0..2000usize, 0..2000usize)),
            authenticated: bool,
        ) {
            let text = [b'7'; 130];
            let args = |lens: &Vec<usize>| lens.iter().map(|&len| &text[..len]).collect::<Vec<_>>();
            let mut input: Vec<u8> = commands.iter().flat_map(|it| encoded(&args(it))).collect();
            for (at, byte) in changes {
                let at = at % input.len();
                input[at] = byte;
            }
            let limits = match sizes {
                Some((max_bulk, max_args, max_inline, max_query)) => {
                    Limits { max_bulk, max_args, max_inline, max_query, authenticated }
                }
                None => Limits { authenticated, ..Limits::default() },
            };
            let (window, mut decoder) = (window_of(&input, &limits), Decoder::new());
            let mut feed = decoder.feed(&input, &limits);
            for number in 0..window.len() {
                prop_assert_eq!(feed.next(), Step::Command);
                prop_assert_eq!(feed.args().iter().collect::<Vec<_>>(), window.args(number));
                prop_assert_eq!(feed.remaining(), input.len() - window.bytes(number + 1));
            }
        }
    }
}
