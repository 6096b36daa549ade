//! What differs between the two servers, in both directions.

use std::collections::BTreeSet;

use ferric_config::table;

use super::side::{Fields, Side};
use crate::Outcome;
use crate::client::{items, text};

/// What a server has of one subject, or why it does not say.
type Listing = Outcome<Result<Fields, String>>;

/// A line for each subject in which the servers differ.
pub(super) fn differences(a: &mut Side, b: &mut Side) -> Outcome<Vec<String>> {
    type Read = fn(&mut Side) -> Listing;
    let subjects: [(&str, Read); 3] =
        [("users or their passwords", users), ("settings", settings), ("search indexes", indexes)];
    let mut lines = Vec::new();
    for (subject, read) in subjects {
        match (read(a)?, read(b)?) {
            (Ok(mut of_a), Ok(mut of_b)) => {
                if subject == "settings" {
                    keep_common(&mut of_a, &mut of_b);
                }
                let names = differing(&of_a, &of_b);
                let line = format!("these {subject} differ from the source's: {names}");
                lines.extend((!names.is_empty()).then_some(line));
            }
            (Err(why), _) | (_, Err(why)) => {
                lines.push(format!("cannot compare the {subject}: {why}"))
            }
        }
    }
    Ok(lines)
}

/// Redis, and another release, do not have all settings.
fn keep_common(a: &mut Fields, b: &mut Fields) {
    a.0.retain(|name, _| b.0.contains_key(name));
    b.0.retain(|name, _| a.0.contains_key(name));
}

fn differing(a: &Fields, b: &Fields) -> String {
    let names: BTreeSet<_> = a.0.keys().chain(b.0.keys()).map(String::as_str).collect();
    Vec::from_iter(names.into_iter().filter(|name| a.0.get(*name) != b.0.get(*name))).join(", ")
}

/// The rules of each user, without those that releases show differently.
fn users(side: &mut Side) -> Listing {
    let user = |line| {
        let line = text(line);
        let mut words = line.split(' ').skip(1);
        let name = words.next().unwrap_or_default().to_owned();
        let is_implied =
            |word: &&str| matches!(*word, "sanitize-payload" | "resetchannels" | "alldbs");
        let mut rules: Vec<_> = words.filter(|word| !is_implied(word)).collect();
        rules.sort_unstable();
        (name, rules.join(" "))
    };
    let list = side.call(&["ACL", "LIST"])?;
    Ok(list.as_ref().map(|it| Fields(items(it).iter().map(user).collect())).map_err(String::clone))
}

fn settings(side: &mut Side) -> Listing {
    let hidden = if side.is_ferricstore { side.state()? } else { Fields::default() };
    Ok(side.call(&["CONFIG", "GET", "*"])?.map(|it| compared(&Fields::of_map(&it), &hidden)))
}

/// The settings that must not differ. Those that are no `parameters` of CONFIG are among `hidden`.
fn compared(parameters: &Fields, hidden: &Fields) -> Fields {
    let value = |setting: &ferric_config::Setting| match setting.parameter {
        Some(name) => Some((name.to_owned(), parameters.0.get(name)?.clone())),
        None => Some((setting.name.to_owned(), hidden.0.get(setting.name)?.clone())),
    };
    Fields(table::settings().filter(|it| !table::may_differ(it)).filter_map(value).collect())
}

fn indexes(side: &mut Side) -> Listing {
    Ok(match side.call(&["FT._LIST"])? {
        Err(why) if why.starts_with("ERR unknown command") => Ok(Fields::default()),
        list => list.map(|it| {
            Fields(items(&it).iter().map(|name| (text(name).into(), String::new())).collect())
        }),
    })
}

/// The first database in which the servers have different numbers of keys, as a sentence. Keys with
/// a TTL are left out, because each server removes them at its own pace.
pub(super) fn missing_keys(a: &mut Side, b: &mut Side) -> Outcome<Option<String>> {
    let (of_a, of_b) = (lasting_keys(a)?, lasting_keys(b)?);
    let mut databases = of_a.0.keys().chain(of_b.0.keys());
    let count = |keys: &Fields, db| keys.get(db).parse::<u64>().unwrap_or(0);
    Ok(databases.find(|db| count(&of_a, db) != count(&of_b, db)).map(|db| {
        let (wanted, found) = (count(&of_a, db), count(&of_b, db));
        format!("has {found} keys without a TTL in {db} instead of {wanted}")
    }))
}

fn lasting_keys(side: &mut Side) -> Outcome<Fields> {
    let mut databases = Fields::split(text(&side.ask(&["INFO", "keyspace"])?).lines(), ':');
    for line in databases.0.values_mut() {
        let counts = Fields::split(line.split(','), '=');
        let [keys, expires] = ["keys", "expires"].map(|it| counts.get(it).parse().unwrap_or(0_u64));
        *line = keys.saturating_sub(expires).to_string();
    }
    Ok(databases)
}

#[cfg(test)]
mod tests {
    use ferric_server::testing::Fixture;

    use super::*;

    fn pairs(fixture: &mut Fixture, command: &str) -> Fields {
        let reply = fixture.run(command);
        let words: Vec<_> = reply.split("\r\n").skip(2).step_by(2).collect();
        Fields(words.chunks_exact(2).map(|it| (it[0].into(), it[1].into())).collect())
    }

    #[test]
    fn a_change_of_each_setting_is_reported_unless_it_may_differ() {
        let mut fixture = Fixture::new();
        let mut read = || {
            ["CONFIG GET *", "FERRICSTORE.FOLLOW SWITCH STATUS"].map(|it| pairs(&mut fixture, it))
        };
        let [parameters, hidden] = read();
        let source = compared(&parameters, &hidden);
        for setting in table::settings() {
            let name = setting.parameter.unwrap_or(setting.name);
            let mut changed = read();
            let shown = changed.iter_mut().filter_map(|it| it.0.get_mut(name));
            shown.for_each(|value| value.push('1'));
            let changed = compared(&changed[0], &changed[1]);
            let expected = if table::may_differ(setting) { "" } else { name };
            assert_eq!(differing(&source, &changed), expected);
            assert_eq!(differing(&changed, &source), expected);
        }
    }
}
