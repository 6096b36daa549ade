//! Aliases, FT.ALTER, dictionaries, suggestions and the smaller commands.

use std::sync::Arc;

use super::*;
use crate::features::search::Search;

#[test]
fn an_alias_follows_its_updates_and_survives_a_restart() {
    let _simulation = simulated();
    let mut store = with_index();
    store.write("FT.CREATE j PREFIX 1 d:2 SCHEMA n NUMERIC; FT.ALIASADD a i");
    assert_eq!(store.say("FT.SEARCH a * NOCONTENT SORTBY n"), "2 d:1 d:2");
    assert_eq!(store.say("FT.ALIASADD a j"), "Alias already exists");
    assert!(store.say("FT.ALIASADD b a").contains("name is an alias itself"));
    store.write("FT.ALIASUPDATE a j");
    let mut store = store.restarted();
    assert_eq!(store.say("FT.SEARCH a * NOCONTENT"), "1 d:2");
    assert!(store.say("FT.INFO a").starts_with("index_name j "));
    assert_eq!(store.say("FT._LIST"), "i j");
    store.write("FT.DROPINDEX a; FT.CREATE j SCHEMA n NUMERIC");
    assert_eq!(store.say("FT.SEARCH a *"), "a: no such index");
    assert_eq!(store.say("FT.ALIASDEL a"), "Alias does not exist");
}

#[test]
fn an_alias_takes_over_when_the_index_of_its_name_is_dropped() {
    let _simulation = simulated();
    let mut store = with_index();
    store.write("FT.CREATE j PREFIX 1 d:2 SCHEMA n NUMERIC; FT.ALIASADD i j");
    assert_eq!(store.found("*"), "d:1 d:2");
    store.write("FT.DROPINDEX i");
    assert_eq!(store.found("*"), "d:2");
}

#[test]
fn a_user_cannot_take_the_name_or_alias_of_an_index_over_other_keys() {
    let _simulation = simulated();
    let mut store = with_index();
    store.write("FT.ALIASADD a i; ACL SETUSER u on >p ~own:* +@all; AUTH u p");
    store.write("FT.CREATE own PREFIX 1 own: SCHEMA n NUMERIC");
    let create = "FT.CREATE a PREFIX 1 own: SCHEMA n NUMERIC";
    for line in [create, "FT.ALIASADD i own", "FT.ALIASUPDATE a own", "FT.ALIASDEL a"] {
        assert!(store.say(line).starts_with("NOPERM"), "{line}");
    }
}

#[test]
fn changing_a_dictionary_needs_write_access_to_its_name() {
    let _simulation = simulated();
    let mut store = open(SimIo::new());
    store.write("FT.DICTADD slang a; ACL SETUSER u on >p %R~* ~own:* +@all; AUTH u p");
    for line in ["FT.DICTADD slang b", "FT.DICTDEL slang a"] {
        assert!(store.say(line).starts_with("NOPERM"), "{line}");
    }
    assert_eq!(store.say("FT.DICTADD own:slang b") + &store.say("FT.DICTDUMP slang"), "1a");
}

#[test]
fn an_added_field_covers_the_existing_documents() {
    let _simulation = simulated();
    let mut store = with_index();
    store.write("HSET d:1 title fox; FT.ALTER i SCHEMA ADD title TEXT; HSET d:3 title foxes");
    assert_eq!(store.found("fox"), "d:1 d:3");
    assert_eq!(store.say("FT.ALTER i SCHEMA ADD n TAG"), "Duplicate field in schema - n");
    assert!(store.say("FT.ALTER i SCHEMA ADD sortable NOINDEX").contains("named like an option"));
    assert_eq!(store.restarted().found("fox @tag:{a}"), "d:1");
}

#[test]
fn the_replaced_index_answers_until_the_altered_one_is_built() {
    let _simulation = simulated();
    let mut store = with_index();
    let search = Arc::clone(Search::of(&store.server));
    let turn = search.indexer_turn.lock();
    store.write("FT.ALTER i SCHEMA ADD size NUMERIC; FT.ALTER i SCHEMA ADD color TAG");
    // The indexer has had no turn yet, and a transaction cannot wait for it.
    assert!(store.say("FT.EXPLAIN i *").contains("WILDCARD"));
    assert_eq!(store.exec("HSET d:3 tag a size 1; FT.SEARCH i @tag:{a} NOCONTENT"), "2 2 d:1 d:3");
    assert_eq!((search.index_count(), search.building_count()), (2, 1));
    drop(turn);
    assert_eq!(store.found("@size:[1 1]"), "d:3");
    thread::sleep(Duration::from_secs(1));
    assert_eq!(search.index_count(), 1);
}

#[test]
fn a_missing_index_has_the_error_text_of_each_command() {
    let _simulation = simulated();
    let mut store = open(SimIo::new());
    for line in ["FT.DROPINDEX i", "FT.DROPINDEX i DD", "FT.TAGVALS i f", "FT.SPELLCHECK i a"] {
        assert_eq!(store.say(line), "Unknown Index name", "{line}");
    }
    for line in ["FT.INFO i", "FT.ALTER i SCHEMA ADD f TAG"] {
        assert_eq!(store.say(line), "Unknown index name", "{line}");
    }
}

#[test]
fn tags_documents_and_corrections_are_those_of_the_current_keys() {
    let _simulation = simulated();
    let mut store = with_index();
    store.write("FT.ALTER i SCHEMA ADD t TEXT; HSET d:3 tag C,a t word; HSET other tag x");
    assert_eq!(store.say("FT.DEL i d:2") + &store.say("FT.DEL i other"), "10");
    assert_eq!(store.say("FT.TAGVALS i tag"), "a c");
    assert_eq!(store.say("FT.TAGVALS i n"), "Not a tag field");
    assert_eq!(store.say("FT.MGET i d:1 d:2 other"), "tag a n 1 nil nil");
    assert_eq!(store.say("FT.DICTADD w work worm work") + &store.say("FT.DICTDEL w worm x"), "21");
    let mut store = store.restarted();
    assert_eq!(store.say("FT.DICTDUMP w"), "work");
    let reply = store.say("FT.SPELLCHECK i worn TERMS INCLUDE w");
    assert_eq!(reply, "TERM worn 0.5 word 0 work");
}

#[test]
fn the_default_dialect_applies_to_queries_that_name_none() {
    let _simulation = simulated();
    let mut store = with_index();
    assert!(store.found("@n>1").starts_with("Syntax error"));
    store.write("FT.CONFIG SET DEFAULT_DIALECT 2");
    assert_eq!(store.found("@n>1"), "d:2");
    assert!(store.say("FT.SEARCH i @n>1 DIALECT 1").starts_with("Syntax error"));
    assert_eq!(store.say("FT.CONFIG GET default*"), "DEFAULT_DIALECT 2");
}

#[test]
fn suggestions_are_ranked_by_score_and_length_and_survive_a_restart() {
    let _simulation = simulated();
    let mut store = open(SimIo::new());
    store.write("FT.SUGADD s Help 1 PAYLOAD p; FT.SUGADD s helpless 3; FT.SUGADD s yelp 9");
    assert_eq!(store.say("FT.SUGGET s HEL"), "helpless Help");
    assert_eq!(store.say("FT.SUGADD s Help 2 INCR"), "3");
    let mut store = store.restarted();
    assert_eq!(store.say("FT.SUGGET s help WITHSCORES WITHPAYLOADS MAX 1"), "Help 3 p");
    assert_eq!(store.say("FT.SUGGET s hlp FUZZY"), "Help helpless");
    assert_eq!(store.say("FT.SUGGET s elp FUZZY"), "yelp Help helpless");
    assert_eq!(store.say("FT.SUGDEL s help") + &store.say("FT.SUGDEL s Help"), "01");
    store.write("FT.SUGDEL s yelp; FT.SUGDEL s helpless; ZADD z 1 member");
    assert_eq!(store.say("EXISTS s") + &store.say("FT.SUGLEN s"), "00");
    assert!(store.say("FT.SUGADD z a 1").starts_with("WRONGTYPE"));
}
