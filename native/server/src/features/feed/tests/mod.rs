//! Tests of the feed, through its commands.

mod archive;
mod commands;
mod cursors;
mod replicas;
mod retention;
mod seeded;
mod splits;

use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::random::HashMap;

use super::Feed;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::testing::store::*;
use crate::testing::{Fixture, encode};

/// An event's or a consumer's fields.
type Fields = HashMap<String, String>;

fn fields(value: &Value) -> Fields {
    items(value).chunks(2).map(|pair| (text(&pair[0]), text(&pair[1]))).collect()
}

impl Store {
    fn cursor(&mut self) -> String {
        text(&items(&self.ask("FERRICSTORE.CHANGES $"))[0])
    }

    /// Reads one page, and advances the cursor.
    fn page(&mut self, cursor: &mut String, options: &str) -> Vec<Fields> {
        let reply = self.ask(format!("FERRICSTORE.CHANGES {cursor} {options}").trim_end());
        *cursor = text(&items(&reply)[0]);
        items(&items(&reply)[1]).iter().map(fields).collect()
    }

    /// Reads to the end of the log, and shows the events.
    fn events(&mut self, cursor: &mut String, options: &str) -> String {
        let mut events = Vec::new();
        loop {
            let before = cursor.clone();
            events.extend(self.page(cursor, options));
            if *cursor == before {
                return show(&events);
            }
        }
    }

    fn end_leases(&self) {
        Feed::of(&self.server).leases.lock().ends_ms.clear();
    }

    fn has_first_segment(&self) -> bool {
        self.server.engine().enter(0).segment_start(0).is_some()
    }
}

/// The values of events, with `|` for the end of a frame.
fn show(events: &[Fields]) -> String {
    let one = |event: &Fields| {
        let names = ["event", "db", "other_db", "key", "type", "expires_at", "value"];
        let values: Vec<_> = names.iter().filter_map(|name| event.get(*name).cloned()).collect();
        if event["event"] == "commit" { "|".into() } else { values.join(" ") }
    };
    events.iter().map(one).collect::<Vec<_>>().join(", ")
}
