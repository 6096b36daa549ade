//! The search indexes, aliases, dictionaries and synonyms of a snapshot.
//!
//! They are created after its keys. An index that does not fit in memory then fails alone, whereas
//! a full index would make the server refuse the remaining documents.

use ferric_rdb::search::SearchIndex;
use ferric_resp::Value;

use super::Failure;
use super::pipe::Pipe;
use super::report::Report;
use super::target::{Route, Target};
use crate::client::command::encode;
use crate::client::text;

/// More than a server accepts.
const MAX_DEFINITIONS: usize = 16 << 10;
/// How long one query waits for a build.
const BUILD_TIMEOUT_MS: &[u8] = b"10000";

#[derive(Default)]
pub(super) struct Definitions(Vec<SearchIndex>);

impl Definitions {
    pub(super) fn add(&mut self, definitions: Vec<SearchIndex>, report: &mut Report) {
        for definition in definitions {
            if self.0.len() < MAX_DEFINITIONS {
                self.0.push(definition);
            } else {
                report.leave_out("too many search indexes", &definition.name);
            }
        }
    }

    /// Creates them in order on one connection, and waits for the builds.
    pub(super) fn apply(mut self, target: &mut Target, report: &mut Report) -> Result<(), Failure> {
        // Aliases and synonyms need their index.
        self.0.sort_by_key(|definition| !definition.is_index());
        let mut indexes = Vec::new();
        for definition in &self.0 {
            target.select(definition.db, report)?;
            if !target.is_wanted() {
                report.elsewhere += 1;
                continue;
            }
            let name = &definition.name;
            indexes.extend(definition.is_index().then_some(definition));
            let commands = definition.create_commands();
            commands.iter().for_each(|command| target.predict("FT.CREATE", name, command, report));
            // Synonyms have been dropped with their index, and an alias is moved by its command.
            let replaces = target.replace && definition.owner().is_none();
            let Some(pipe) = target.pipe(Route::Alone)? else { continue };
            if replaces {
                pipe.send("FT.DROPINDEX", name, &[&encode(&definition.drop_command())])?;
            }
            for command in &commands {
                pipe.send("FT.CREATE", name, &[&encode(command)])?;
            }
        }
        report.search_indexes += indexes.len() as u64;
        for index in indexes {
            target.select(index.db, report)?;
            if let Some(pipe) = target.pipe(Route::Alone)?
                && let Some(error) = wait_for_build(pipe, &index.name)?
            {
                report.leave_out(&format!("FT.CREATE: {error}"), &index.name);
            }
        }
        Ok(())
    }
}

/// Returns the error of an index that does not fit. A refused definition is reported elsewhere.
fn wait_for_build(pipe: &mut Pipe, name: &[u8]) -> Result<Option<String>, Failure> {
    let query = [b"FT.SEARCH", name, b"*", b"LIMIT", b"0", b"0", b"TIMEOUT", BUILD_TIMEOUT_MS];
    loop {
        let reply @ Value::Error(_) = pipe.call("FT.SEARCH", &query)? else { return Ok(None) };
        let error = text(&reply);
        if !error.starts_with("TRYAGAIN index") {
            return Ok(error.starts_with("OOM").then(|| error.into_owned()));
        }
    }
}
