//! Everything that a server holds, in a form that does not depend on the server.

use std::collections::BTreeMap;

use ferric_resp::Value;

use super::history::DATABASES;
use crate::client::{Client, ClientError};

/// The value and the expiry times of each key.
pub(super) fn read(client: &mut Client) -> Result<BTreeMap<String, Vec<String>>, ClientError> {
    let mut contents = BTreeMap::new();
    for db in 0..DATABASES {
        ask(client, &format!("SELECT {db}"))?;
        for key in ask(client, "KEYS *")? {
            let kind = ask(client, &format!("TYPE {key}"))?.concat();
            let mut value = value(client, &kind, &key)?;
            // Redis lists a hash whose fields have all expired until it removes them.
            if !value.is_empty() {
                value.push(kind);
                value.extend(ask(client, &format!("PEXPIRETIME {key}"))?);
                contents.insert(format!("key {key} of database {db}"), value);
            }
        }
    }
    Ok(contents)
}

fn value(client: &mut Client, kind: &str, key: &str) -> Result<Vec<String>, ClientError> {
    let mut items = match kind {
        "string" => return ask(client, &format!("GET {key}")),
        "list" => return ask(client, &format!("LRANGE {key} 0 -1")),
        "zset" => return ask(client, &format!("ZRANGE {key} 0 -1 WITHSCORES")),
        "stream" => {
            let questions = ["XLEN {}", "XRANGE {} - +", "XPENDING {} g"];
            let replies = questions.iter().map(|text| ask(client, &text.replace("{}", key)));
            return Ok(replies.collect::<Result<Vec<_>, _>>()?.concat());
        }
        "set" => ask(client, &format!("SMEMBERS {key}"))?,
        _ => {
            let mut fields = Vec::new();
            for pair in ask(client, &format!("HGETALL {key}"))?.as_chunks::<2>().0 {
                let mut expiry = ask(client, &format!("HPEXPIRETIME {key} FIELDS 1 {}", pair[0]))?;
                // Redis 7.0 has no such command.
                expiry.retain(|time| time != "-1");
                fields.push([&pair[..], &expiry].concat().join(" "));
            }
            fields
        }
    };
    items.sort();
    Ok(items)
}

/// The texts and numbers in a reply. An error has none.
fn ask(client: &mut Client, command: &str) -> Result<Vec<String>, ClientError> {
    fn flatten(value: Value) -> Vec<String> {
        match value {
            Value::Array(items) => items.into_iter().flat_map(flatten).collect(),
            Value::Simple(text) | Value::Bulk(text) => vec![String::from_utf8_lossy(&text).into()],
            Value::Integer(number) => vec![number.to_string()],
            _ => Vec::new(),
        }
    }
    client.call(&command.split(' ').collect::<Vec<_>>()).map(flatten)
}
