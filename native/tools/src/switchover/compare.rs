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

/// The rules of each user.
fn users(side: &mut Side) -> Listing {
    let user = |line| {
        let line = text(line);
        let mut words = line.splitn(3, ' ').skip(1);
        (words.next().unwrap_or_default().to_owned(), normalized(words.next().unwrap_or_default()))
    };
    let list = side.call(&["ACL", "LIST"])?;
    Ok(list.as_ref().map(|it| Fields(items(it).iter().map(user).collect())).map_err(String::clone))
}

/// Rules without the differences in how releases show them. Their order matters between selectors,
/// and between granting and denying commands.
fn normalized(rules: &str) -> String {
    let is_implied = |word: &&str| matches!(*word, "sanitize-payload" | "resetchannels" | "alldbs");
    let selector = |rules: &str| {
        let words = rules.trim_end_matches(')').split(' ').filter(|word| !is_implied(word));
        let (mut commands, mut others): (Vec<_>, Vec<_>) =
            words.partition(|it| it.starts_with(['+', '-']));
        commands.chunk_by_mut(|a, b| a[..1] == b[..1]).for_each(<[_]>::sort_unstable);
        others.sort_unstable();
        [others, commands].concat().join(" ")
    };
    Vec::from_iter(rules.split(" (").map(selector)).join(" (")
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

/// What a replica lacks after the last write, as a sentence. The source is fenced, so neither server
/// removes expired keys.
pub(super) fn missing_data(a: &mut Side, b: &mut Side) -> Outcome<Option<String>> {
    let of_a = key_counts(a)?;
    let of_b = key_counts(b)?;
    let mut databases = of_a.0.keys().chain(of_b.0.keys());
    if let Some(db) = databases.find(|db| of_a.get(db) != of_b.get(db)) {
        let [wanted, found] =
            [&of_a, &of_b].map(|it| it.0.get(db).map_or("no keys", String::as_str));
        return Ok(Some(format!("has {found} in {db} instead of {wanted}")));
    }
    // The report has said so if they cannot be read.
    let (Ok(of_a), Ok(of_b)) = (libraries(a)?, libraries(b)?) else { return Ok(None) };
    let names = differing(&of_a, &of_b);
    Ok((!names.is_empty()).then(|| format!("differs in the function libraries {names}")))
}

/// The number of keys without a TTL in all databases.
pub(super) fn lasting_keys(side: &mut Side) -> Outcome<u64> {
    let lasting = |line: &String| {
        let counts = Fields::split(line.split(','), '=');
        let [keys, expires] = ["keys", "expires"].map(|it| counts.get(it).parse().unwrap_or(0_u64));
        keys.saturating_sub(expires)
    };
    Ok(side.section("keyspace")?.0.values().map(lasting).sum())
}

/// A phrase for each database.
fn key_counts(side: &mut Side) -> Outcome<Fields> {
    let mut databases = side.section("keyspace")?;
    for line in databases.0.values_mut() {
        let counts = Fields::split(line.split(','), '=');
        *line = format!("{} keys ({} with a TTL)", counts.get("keys"), counts.get("expires"));
    }
    Ok(databases)
}

pub(super) fn libraries(side: &mut Side) -> Listing {
    let library = |reply| {
        let fields = Fields::of_map(reply);
        (fields.get("library_name").to_owned(), fields.get("library_code").to_owned())
    };
    let list = side.call(&["FUNCTION", "LIST", "WITHCODE"])?;
    Ok(list
        .as_ref()
        .map(|it| Fields(items(it).iter().map(library).collect()))
        .map_err(String::clone))
}

#[cfg(test)]
mod tests {
    use ferric_server::testing::Fixture;

    use super::*;

    #[test]
    fn rules_differ_where_their_order_matters() {
        let are_equal = |a, b| normalized(a) == normalized(b);
        assert!(are_equal("on ~a ~b resetchannels -@all +get +set", "on ~b ~a -@all +set +get"));
        assert!(!are_equal("on +@read -get", "on -get +@read"));
        assert!(!are_equal("on (~a +set) (~b +get)", "on (~a +get) (~b +set)"));
    }

    fn pairs(fixture: &mut Fixture, command: &str) -> Fields {
        let reply = fixture.run(command);
        let words: Vec<_> = reply.split("\r\n").skip(2).step_by(2).collect();
        Fields(words.as_chunks::<2>().0.iter().map(|it| (it[0].into(), it[1].into())).collect())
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
