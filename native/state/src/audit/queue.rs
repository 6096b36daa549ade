//! The events that wait for the host. A flood costs only its own source the details.
//!
//! Equal events share a line. A source that has used up its room, or finds that of its class used
//! up, gets one more line that counts the rest. So a class holds at most its room and two lines for
//! each of [`MAX_SOURCES`].

use ferric_runtime::random::HashMap;

use super::Event;
use super::record::{Class, Record, Source};
use crate::base::clock::wall_clock_us;

/// Per class. The events of further sources are only counted.
const MAX_SOURCES: usize = 1_000;
/// A class has the room of this many sources.
const ROOMS_PER_CLASS: usize = 8;
/// The room of a source of effects: enough to name ten thousand new users.
pub(super) const MAX_EFFECT_BYTES: usize = 2 << 20;
/// The room of any other source.
const MAX_OTHER_BYTES: usize = 16 << 10;
/// Equal effects get this many lines, because their order among other effects matters.
const MAX_EQUAL_EFFECTS: usize = 10;

#[derive(Default)]
pub(super) struct Queue {
    /// Each with the number of events that it stands for.
    lines: Vec<(Event, u64)>,
    /// The indices of the lines with each text.
    by_text: HashMap<String, Vec<usize>>,
    /// By [`Class`].
    usage: [Usage; 3],
    dropped: u64,
}

/// Bytes of text.
#[derive(Default)]
struct Usage {
    total: usize,
    by_source: HashMap<Source, usize>,
}

impl Queue {
    pub(super) fn add(&mut self, record: Record) {
        let Record { time_ms, count, .. } = record;
        let (room, max_equal) = match record.source.class {
            Class::Effect => (MAX_EFFECT_BYTES, MAX_EQUAL_EFFECTS),
            Class::Login | Class::Attempt => (MAX_OTHER_BYTES, 1),
        };
        let mut text = record.text();
        if self.fold(&text, max_equal, count) {
            return;
        }
        let Usage { total, by_source } = &mut self.usage[record.source.class as usize];
        match by_source.get(&record.source) {
            None if by_source.len() >= MAX_SOURCES => {
                self.dropped += count;
                return;
            }
            Some(used) if *used >= room || *total >= ROOMS_PER_CLASS * room => {
                text = record.summarized().text();
                if self.fold(&text, 1, count) {
                    return;
                }
            }
            _ => {
                *total += text.len();
                *by_source.entry(record.source).or_default() += text.len();
            }
        }
        self.by_text.entry(text.clone()).or_default().push(self.lines.len());
        self.lines.push((Event { time_ms, text }, count));
    }

    /// Adds to the count of the last line with this text, if there are `max_equal` of them.
    fn fold(&mut self, text: &str, max_equal: usize, count: u64) -> bool {
        let last = self.by_text.get(text).and_then(|lines| lines.get(max_equal - 1));
        let Some(&last) = last else { return false };
        self.lines[last].1 += count;
        true
    }

    pub(super) fn into_events(self) -> Vec<Event> {
        let Queue { lines, dropped, .. } = self;
        let counted = |(event, count): (Event, u64)| match count {
            1 => event,
            _ => Event { text: format!("{} count={count}", event.text), ..event },
        };
        let mut events: Vec<_> = lines.into_iter().map(counted).collect();
        if dropped > 0 {
            let text =
                format!("{dropped} further events were dropped because the audit buffer was full");
            events.push(Event { time_ms: wall_clock_us() / 1000, text });
        }
        events
    }
}
