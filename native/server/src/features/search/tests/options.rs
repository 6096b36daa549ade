//! FILTER and SKIPINITIALSCAN of FT.CREATE, synonyms and WITHSORTKEYS.

use std::sync::Arc;

use ferric_engine::Format;
use ferric_search::limits::{MAX_GROUPS_PER_WORD, MAX_SYNONYM_BYTES};
use ferric_test_support::wait_until;

use super::*;
use crate::features::search::definitions::{self, StoredIndex};
use crate::testing::group::{Outbox, replica};

const SKIPPING: &str = "FT.CREATE i SKIPINITIALSCAN SCHEMA n NUMERIC";

#[test]
fn a_filter_decides_on_existing_and_changed_documents() {
    let mut store = open(SimIo::new());
    store.write("HSET a n 5 on 1; HSET b n 5 on 0; HSET c on 1; HSET x n 9 on 1");
    store.write("FT.CREATE i FILTER @m>1&&@on==1&&strlen(@__key)==1 SCHEMA n AS m NUMERIC");
    assert_eq!(store.found("*"), "a x");
    store.write("HSET a on 0; HSET b on 1; HSET c n 2; RENAME x xx");
    assert_eq!(store.found("*"), "b c");
    store.write("FT.ALTER i SCHEMA ADD t TAG");
    let mut store = store.restarted();
    assert_eq!(store.found("*"), "b c");
    assert!(store.info("index_definition").contains("filter @m>1&&"));
    store.write("FT.DROPINDEX i DD");
    assert_eq!(store.say("EXISTS a xx") + &store.say("DBSIZE"), "22");
}

#[test]
fn a_filter_on_json_reads_the_first_value_of_a_field() {
    let mut store = open(SimIo::new());
    store.write("FT.CREATE i ON JSON FILTER @n>1 SCHEMA $ AS n NUMERIC");
    store.write("JSON.SET a $ 2; JSON.SET b $ [3,0]; JSON.SET c $ [0,3]; JSON.SET d $ null");
    assert_eq!(store.found("*"), "a b");
}

#[test]
fn a_filter_on_json_is_refused_if_its_field_is_not_in_the_schema() {
    let mut store = open(SimIo::new());
    let create = |field| format!("FT.CREATE i ON JSON FILTER exists(@{field}) SCHEMA $.n AS n TAG");
    assert_eq!(store.say(&create("m")), "FILTER: field `m` is not in the schema");
    assert_eq!(store.say(&create("__key")), "OK");
}

#[test]
fn a_filter_that_fails_is_refused_or_counted() {
    let mut store = open(SimIo::new());
    assert!(store.say("FT.CREATE i FILTER @n> SCHEMA t TAG").starts_with("Syntax error"));
    assert_eq!(store.say("FT.CREATE i FILTER @n>$p SCHEMA t TAG"), "No such parameter `p`");
    store.write("FT.CREATE i FILTER @n+1>1 SCHEMA t TAG; HSET a n 1; HSET b n x; HSET c n 0");
    assert_eq!(store.found("*"), "a");
    assert_eq!(store.info("hash_indexing_failures"), "1");
    assert!(store.info("Index Errors").contains("FILTER: Could not convert `x`"));
}

#[test]
fn the_expiry_of_a_field_changes_what_a_filter_accepts() {
    let _simulation = simulated();
    let mut store = open(SimIo::new());
    store.write("FT.CREATE i FILTER exists(@on)&&!exists(@off) SCHEMA n NUMERIC");
    store.write("HSET a n 1 on 1; HSET b n 1 on 1 off 1");
    store.write("HEXPIRE a 1 FIELDS 1 on; HEXPIRE b 1 FIELDS 1 off");
    assert_eq!(store.found("*"), "a");
    thread::sleep(Duration::from_secs(2));
    assert_eq!(store.found("*"), "b");
}

#[test]
fn a_skipped_key_is_indexed_when_it_is_written_or_the_index_is_rebuilt() {
    let mut store = open(SimIo::new());
    store.write(&format!("HSET a n 1; HSET b n 2; {SKIPPING}; HSET c n 3"));
    assert_eq!((store.found("*"), store.scans()), ("c".into(), 0));
    store.write("HSET a other 1");
    let mut crashed = open(crash_image(&store, 1));
    assert_eq!((crashed.found("*"), crashed.scans()), ("a c".into(), 0));
    let mut store = store.restarted();
    assert_eq!((store.found("*"), store.scans()), ("a c".into(), 0));
    store.write("FT.ALTER i SCHEMA ADD t TAG");
    assert_eq!(store.found("-@t:{x}"), "a b c");
}

#[test]
fn a_follower_skips_the_same_keys_also_within_one_frame() {
    let mut group = Group::replicated();
    for write in ["HSET a n 1", SKIPPING, "HSET b n 1"] {
        group.leader.say(write);
    }
    group.commit();
    let search = Search::of(&group.follower.as_ref().expect("replicated").store.server).clone();
    wait_until!(search.index_count() == 1 && search.building_count() == 0);
    assert_eq!(search.scans(), 0);
    assert_eq!(group.leader.found("*"), "b");
    group.crash(1);
    assert_eq!(group.leader.found("*"), "b");
}

#[test]
fn a_transaction_that_asks_to_skip_the_scan_gets_all_keys() {
    let mut store = open(SimIo::new());
    store.exec(&format!("HSET a n 1; {SKIPPING}; HSET b n 1"));
    assert_eq!(store.found("*"), "a b");
}

fn with_synonyms() -> Store {
    let mut store = open(SimIo::new());
    store.write("FT.CREATE i SCHEMA t TEXT s TEXT NOSTEM; FT.ALIASADD alias i");
    store.write("HSET a t boy; HSET b t child; HSET c s kid; HSET d t boys");
    store.write("FT.SYNUPDATE i g Boy child; FT.SYNUPDATE alias h SKIPINITIALSCAN child kid kid");
    store
}

#[test]
fn a_plain_word_finds_the_words_of_its_groups() {
    let mut store = with_synonyms().restarted();
    for (query, keys) in [
        ("boy", "a b d"),
        ("child", "a b c"),
        ("kid", "b c"),
        ("boys", "a d"),
        ("@s:child", "c"),
        ("\"child\"", "b"),
        ("-child", "a c d"),
        ("chil*", "b"),
    ] {
        assert_eq!(store.found(query), keys, "{query}");
    }
    assert_eq!(store.say("FT.SEARCH i child VERBATIM NOCONTENT"), "1 b");
    assert_eq!(store.say("FT.SEARCH i kid HIGHLIGHT"), "2 c s <b>kid</b> b t <b>child</b>");
    assert_eq!(store.say("FT.SYNDUMP alias"), "boy g child g h kid h");
    assert!(store.say("FT.EXPLAIN i kid").contains("~h(expanded)"));
    assert_eq!(store.say("FT._LIST"), "i");
    store.write("FT.SYNUPDATE i greek λόγος word; HSET e t ΛΌΓΟΣ; HSET f t word");
    assert_eq!([store.found("word"), store.found("λόγος")], ["e f"; 2]);
}

#[test]
fn synonyms_apply_at_once_outlast_an_alteration_and_are_dropped_with_their_index() {
    let mut store = with_synonyms();
    assert_eq!(store.exec("FT.SYNUPDATE i g lad; FT.SEARCH i lad LIMIT 0 0"), "OK 2");
    store.write("FT.ALTER i SCHEMA ADD n NUMERIC");
    assert_eq!(store.found("lad"), "a b");
    assert_eq!(store.found("lad -@n:[0 1]"), "a b");
    store.write("FT.DROPINDEX i; FT.CREATE i SCHEMA t TEXT");
    assert_eq!(store.found("child") + &store.say("FT.SYNDUMP i"), "b");
    assert_eq!(store.say("FT.SYNUPDATE none g a"), "Unknown index name");
}

#[test]
fn synonyms_beyond_a_limit_or_without_permission_change_nothing() {
    let mut store = with_synonyms();
    let long = "x".repeat(MAX_SYNONYM_BYTES);
    assert!(store.say(&format!("FT.SYNUPDATE i g lad {long}")).contains("are longer than"));
    store.write("ACL SETUSER u on >p %R~* +@all; ACL SETUSER v on >p ~a +@all; AUTH v p");
    assert!(store.say("FT.SYNDUMP i").starts_with("NOPERM"));
    store.write("AUTH u p");
    assert!(store.say("FT.SYNUPDATE i g lad").starts_with("NOPERM"));
    assert_eq!(store.say("FT.SYNDUMP i"), "boy g child g h kid h");

    let mut pairs = Vec::new();
    let mut add = |n: usize| ferric_search::Synonyms::add(&mut pairs, &n.to_be_bytes(), &[b"a"]);
    assert_eq!((0..).find(|n| add(*n).is_err()), Some(MAX_GROUPS_PER_WORD));
}

#[test]
fn a_cluster_that_is_not_finalized_refuses_filters_and_synonyms() {
    let outbox = Arc::new(Outbox { is_upgraded: true, ..Outbox::default() });
    let mut leader = replica((SimIo::new(), Default::default()), &outbox, (None, None));
    leader.server.engine().lead(1).expect("an empty log");
    assert_eq!(leader.say(CREATE), "OK");
    for line in ["FT.CREATE j FILTER 1 SCHEMA t TEXT", "FT.SYNUPDATE i g a b"] {
        assert!(leader.say(line).contains("until the cluster is finalized"), "{line}");
    }
    let index =
        |text: &str| StoredIndex::new(0, b"i", &Vec::from_iter(text.split(' ').map(Vec::from)));
    for (entry, is_old) in [
        (index("SCHEMA filter TAG"), true),
        (index("FILTER 1 SCHEMA t TAG"), false),
        (StoredIndex::synonyms(0, b"i", vec![b"g".into(), b"a".into()]), false),
    ] {
        let value = definitions::encode(&[entry]).expect("it is small");
        assert_eq!(definitions::check_copy(Format::V6, &value).is_ok(), is_old);
        assert!(definitions::check_copy(Format::V7, &value).is_ok());
    }
}

#[test]
fn a_sort_key_follows_its_hit_and_shows_its_type() {
    let mut store = open(SimIo::new());
    store.write("FT.CREATE i SCHEMA n NUMERIC s TEXT SORTABLE t TEXT");
    store.write("HSET a n 1.1 s Abc t Abc; HSET b n 1e20");
    let mut sorted =
        |field| store.say(&format!("FT.SEARCH i * NOCONTENT WITHSORTKEYS SORTBY {field}"));
    assert_eq!(sorted("n"), "2 a #1.1000000000000001 b #1e+20");
    assert!(sorted("s").starts_with("2 a $abc b"));
    assert!(sorted("t").starts_with("2 a $Abc b"));
}
