//! Lists keys, and finds the largest and the hottest.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Write, stdout};
use std::time::Duration;

use ferric_resp::Value;

use super::format::quoted;
use super::options::Options;
use super::pipe::exchange;
use crate::Outcome;
use crate::client::command::encode;
use crate::client::{Connection, items, text};
use crate::text_report::size;

/// Keys in a list of the largest or hottest.
const MAX_SHOWN_KEYS: usize = 20;

/// `--scan`
pub(super) fn list(connection: &mut Connection, options: &Options) -> Outcome<()> {
    scan(connection, options, |_, keys| {
        let lines = keys.iter().flat_map(|key| options.format.of(key, &options.delimiters));
        Ok(stdout().write_all(&lines.collect::<Vec<u8>>())?)
    })
}

/// `--bigkeys`
pub(super) fn largest(connection: &mut Connection, options: &Options) -> Outcome<()> {
    let (mut largest, mut sums) = (BTreeSet::new(), BTreeMap::<String, (u64, u64)>::new());
    scan(connection, options, |connection, keys| {
        let names = || {
            keys.iter()
                .filter_map(|key| if let Value::Bulk(name) = key { Some(&name[..]) } else { None })
        };
        let questions = names().flat_map(|name| {
            [encode(&[&b"TYPE"[..], name]), encode(&[&b"MEMORY"[..], b"USAGE", name])]
        });
        let mut replies = Vec::new();
        exchange(connection, questions, |reply| replies.push(reply))?;
        for (name, replies) in names().zip(replies.as_chunks::<2>().0) {
            match replies {
                [error @ Value::Error(_), _] | [_, error @ Value::Error(_)] => {
                    eprintln!("{}: {}", quoted(name), text(error))
                }
                [kind, Value::Integer(bytes)] => {
                    let (keys, sum) = sums.entry(text(kind).into()).or_default();
                    (*keys, *sum) = (*keys + 1, *sum + bytes.unsigned_abs());
                    largest.insert((bytes.unsigned_abs(), text(kind).into_owned(), name.to_vec()));
                    if largest.len() > MAX_SHOWN_KEYS {
                        largest.pop_first();
                    }
                }
                // The key has been deleted meanwhile.
                _ => {}
            }
        }
        Ok(())
    })?;
    for (bytes, kind, name) in largest.iter().rev() {
        writeln!(stdout(), "{:>12}  {kind:10} {}", size(*bytes), quoted(name))?;
    }
    writeln!(stdout())?;
    for (kind, (keys, bytes)) in sums {
        writeln!(stdout(), "{:>12}  {kind:10} keys: {keys}", size(bytes))?;
    }
    Ok(())
}

/// `--hotkeys`
pub(super) fn hottest(connection: &mut Connection, options: &Options) -> Outcome<()> {
    let question = ["FERRICSTORE.HOTKEYS", "COUNT", &MAX_SHOWN_KEYS.to_string()];
    // The first call makes the server start counting.
    connection.ask(&question)?;
    std::thread::sleep(options.interval.unwrap_or(Duration::from_secs(3)));
    writeln!(stdout(), "{:>10} {:>3}  key", "per second", "db")?;
    for row in items(&connection.ask(&question)?) {
        if let [Value::Bulk(key), Value::Integer(db), Value::Integer(rate)] = items(row) {
            writeln!(stdout(), "{rate:10} {db:3}  {}", quoted(key))?;
        }
    }
    Ok(())
}

fn scan(
    connection: &mut Connection,
    options: &Options,
    mut take: impl FnMut(&mut Connection, &[Value]) -> Outcome<()>,
) -> Outcome<()> {
    let (pattern, count) =
        (options.pattern.as_deref().unwrap_or(b"*"), options.count.unwrap_or(1000).to_string());
    let mut cursor = "0".to_owned();
    loop {
        let page = connection.ask(&[
            &b"SCAN"[..],
            cursor.as_bytes(),
            b"MATCH",
            pattern,
            b"COUNT",
            count.as_bytes(),
        ])?;
        let [next, keys] = items(&page) else {
            return Err("unexpected reply to SCAN".into());
        };
        take(connection, items(keys))?;
        cursor = text(next).into();
        if cursor == "0" {
            return Ok(());
        }
        std::thread::sleep(options.interval.unwrap_or_default());
    }
}
