//! Search with several groups.

use ferric_test_support::wait_until;

use super::behaviour::{SECOND_IS_DOWN, cut_off};
use super::{Splitting, UPPER, two_groups};
use crate::features::search::Search;
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{TIMEOUT_MS, World};

const CREATE: &str = "FT.CREATE i SCHEMA n NUMERIC tag TAG";
const DOCUMENTS: &str = "HSET a n 1 tag x; HSET b n 2 tag x; HSET c n 3 tag y; HSET d n 4 tag x";

/// The world does not wait for threads, so no query may have to wait for a build.
fn wait_for_builds(world: &World) {
    for server in world.servers.iter().filter(|server| server.serves()) {
        wait_until!(
            Search::of(server).index_count() == 1 && Search::of(server).building_count() == 0
        );
    }
}

#[test]
fn results_of_all_groups_are_merged_on_any_node() {
    let (mut world, [mut writer]) = two_groups([1]);
    writer.run(&mut world, &format!("{CREATE}; {DOCUMENTS}"));
    wait_for_builds(&world);
    for mut client in [
        Client::socket(&world, 0),
        Client::socket(&world, 1),
        Client::socket(&world, 3),
        Client::in_cluster_mode(&world, 3),
    ] {
        let mut run = |command| client.run(&mut world, command);
        assert!(run("FT.INFO i").contains("num_docs 4 "));
        let page = run("FT.SEARCH i @tag:{x} SORTBY n DESC LIMIT 1 2 NOCONTENT");
        assert_eq!(page, "[3 b a]");
        let sums = run("FT.AGGREGATE i * GROUPBY 1 @tag REDUCE SUM 1 @n AS sum WITHCURSOR COUNT 9");
        assert!(sums.contains("x sum 7") && sums.contains("y sum 3") && sums.ends_with(" 0]"));
        assert_eq!(run("FT.SEARCH j *"), "j: no such index");
        assert!(run("HELLO 3; FT.SEARCH i * LIMIT 0 0").contains("total_results=4"));
    }
    assert!(
        writer
            .run(&mut world, "MULTI; FT.SEARCH i *; EXEC")
            .contains("FT.SEARCH concerns all groups")
    );
    assert_eq!(writer.run(&mut world, "FT.DROPINDEX i DD; FT._LIST; DBSIZE"), "OK; []; 0");
}

const OPEN_CURSOR: &str = "FT.AGGREGATE i * SORTBY 2 @n DESC WITHCURSOR COUNT 1";

/// The rows of a cursor's reply, and its ID.
fn rows_and_id(reply: &str) -> (&str, &str) {
    reply[1..reply.len() - 1].rsplit_once(' ').expect("rows and an ID")
}

fn cursor_count(world: &World) -> usize {
    world.servers.iter().map(|server| Search::of(server).cursors().count()).sum()
}

#[test]
fn a_cursor_returns_the_rows_of_all_groups_in_order_through_any_node() {
    let (mut world, mut clients) = two_groups([1, 0, 3, 2]);
    clients[0].run(&mut world, &format!("{CREATE}; {DOCUMENTS}"));
    wait_for_builds(&world);
    let mut command = OPEN_CURSOR.to_owned();
    for (client, n) in clients.iter_mut().zip([4, 3, 2, 1]) {
        let reply = client.run(&mut world, &command);
        let (rows, id) = rows_and_id(&reply);
        assert_eq!((rows, id == "0"), (&*format!("[4 [n {n}]]"), n == 1));
        command = format!("FT.CURSOR READ i {id}");
    }
    assert_eq!(cursor_count(&world), 0);
}

#[test]
fn the_cursors_of_all_groups_end_with_a_deletion_a_limit_or_an_error() {
    let (mut world, [mut client]) = two_groups([1]);
    client.run(&mut world, &format!("{CREATE}; {DOCUMENTS}; HSET e n 0; HSET f n 0"));
    wait_for_builds(&world);
    let reply = client.run(&mut world, OPEN_CURSOR);
    assert_eq!(cursor_count(&world), 3);
    let delete = format!("FT.CURSOR DEL i {}", rows_and_id(&reply).1);
    assert_eq!(client.run(&mut world, &format!("{delete}; {delete}")), "OK; Cursor does not exist");
    let reply = client.run(&mut world, &format!("{OPEN_CURSOR} LIMIT 1 1"));
    let read = format!("FT.CURSOR READ i {}", rows_and_id(&reply).1);
    assert!(reply.starts_with("[[6 [n 3]] "), "{reply}");
    client.run(&mut world, &read);
    let failing = "FT.AGGREGATE i * APPLY @tag+1 AS x WITHCURSOR COUNT 1";
    assert!(!client.run(&mut world, failing).starts_with('['));
    Client::socket(&world, 0).run(&mut world, "FERRICSTORE.GROUP USE 8192; FLUSHDB");
    assert!(client.run(&mut world, OPEN_CURSOR).contains("no such index in some groups"));
    assert_eq!(cursor_count(&world), 0);
}

#[test]
fn a_cursor_ends_with_an_error_after_a_split() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    client.run(&mut world, &format!("{CREATE}; {DOCUMENTS}"));
    wait_for_builds(&world);
    let read = format!("FT.CURSOR READ i {}", rows_and_id(&client.run(&mut world, OPEN_CURSOR)).1);
    Splitting::new(&world, 0, UPPER).run_until(&mut world, Splitting::STEPS);
    world.pass(300);
    assert!(client.run(&mut world, &read).starts_with("ERR slots have moved"));
}

#[test]
fn aliases_new_fields_tags_and_the_default_dialect_apply_to_all_groups() {
    let (mut world, [mut client]) = two_groups([1]);
    let changes = "FT.ALIASADD other i; FT.ALTER other SCHEMA ADD t TEXT; HSET a t fox; \
        HSET b t fix; FT.CONFIG SET DEFAULT_DIALECT 2";
    client.run(&mut world, &format!("{CREATE}; {DOCUMENTS}; {changes}"));
    world.pass(300);
    wait_for_builds(&world);
    let mut run = |command| client.run(&mut world, command);
    assert!(run("FT.INFO other").starts_with("[index_name i "));
    assert_eq!(run("FT.SEARCH other @n>2 SORTBY n NOCONTENT"), "[2 c d]");
    assert_eq!(run("FT.TAGVALS i tag"), "[x y]");
    assert_eq!(run("FT.SPELLCHECK i fax"), "[[TERM fax [[0.25 fix] [0.25 fox]]]]");
    assert_eq!(run("FT.SEARCH i fox HIGHLIGHT RETURN 1 t"), "[1 a [t <b>fox</b>]]");
    assert_eq!(run("FT.ALIASDEL other; FT.ALIASDEL other"), "OK; Alias does not exist");
}

#[test]
fn filters_synonyms_and_sort_keys_apply_to_all_groups() {
    let (mut world, [mut client]) = two_groups([1]);
    let create = "FT.CREATE i FILTER @n>1 SKIPINITIALSCAN SCHEMA t TEXT n NUMERIC";
    let documents = "HSET a t boy n 3; HSET b t kid n 2; HSET c t kid n 1";
    client.run(&mut world, &format!("HSET d t boy n 4; {create}; FT.SYNUPDATE i g boy kid"));
    client.run(&mut world, documents);
    world.pass(300);
    wait_for_builds(&world);
    let mut run = |command| client.run(&mut world, command);
    assert_eq!(run("FT.SEARCH i boy SORTBY n NOCONTENT WITHSORTKEYS"), "[2 b #2 a #3]");
    assert_eq!(run("FT.SYNDUMP i"), "[boy [g] kid [g]]");
    assert_eq!(run(create), "Index already exists");
}

#[test]
fn a_hybrid_search_ranks_the_documents_of_all_groups() {
    let (mut world, [mut client]) = two_groups([1]);
    let create = "FT.CREATE i SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    client.run(&mut world, &format!("{create}; HSET a t fox v 0009; HSET b t dog v 0000"));
    wait_for_builds(&world);
    let reply =
        client.run(&mut world, "FT.HYBRID i SEARCH fox VSIM @v 0000 COMBINE RRF 2 CONSTANT 0");
    assert!(reply.contains("[[__key a __score 1.5] [__key b __score 1]]"), "{reply}");
}

#[test]
fn a_split_keeps_the_index_and_shows_each_document_once() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    client.run(&mut world, &format!("{CREATE}; {DOCUMENTS}"));
    let mut splitting = Splitting::new(&world, 0, UPPER);
    // Before the trim, the first group has all documents.
    for steps in [Splitting::STEPS - 1, Splitting::STEPS] {
        splitting.run_until(&mut world, steps);
        world.pass(300);
        wait_for_builds(&world);
        assert_eq!(client.run(&mut world, "FT.SEARCH i * SORTBY n NOCONTENT"), "[4 a b c d]");
    }
}

#[test]
fn an_error_names_the_group_that_does_not_answer() {
    let (mut world, [mut client]) = two_groups([1]);
    client.run(&mut world, CREATE);
    wait_for_builds(&world);
    cut_off(&mut world, 3, 3 * TIMEOUT_MS);
    client.send("FT.SEARCH i *");
    let reply = (0..50).find_map(|_| {
        client.step(&world);
        world.commit();
        cut_off(&mut world, 3, 100);
        client.take()
    });
    assert_eq!(reply.as_deref(), Some(SECOND_IS_DOWN));
}

#[test]
fn an_index_that_only_some_groups_have_is_completed_by_repeating_the_command() {
    let (mut world, [mut client]) = two_groups([1]);
    let flush_one = "FERRICSTORE.GROUP USE 8192; FLUSHDB";
    let mut operator = Client::socket(&world, 0);
    client.run(&mut world, CREATE);
    wait_for_builds(&world);
    assert_eq!(operator.run(&mut world, flush_one), "OK; OK");
    let replies = client.run(&mut world, "FT._LIST; FT.SEARCH i *");
    assert_eq!(
        replies,
        "[i]; i: no such index in some groups; repeat FT.CREATE, FT.ALIASUPDATE or FT.DROPINDEX"
    );
    let replies = client.run(&mut world, &format!("{CREATE}; {CREATE}; FT._LIST"));
    assert_eq!(replies, "OK; Index already exists; [i]");

    operator.run(&mut world, flush_one);
    assert!(client.run(&mut world, "FT.CREATE i SCHEMA a TEXT").contains("another definition"));
    operator.run(&mut world, flush_one);
    let replies = client.run(&mut world, "FT.DROPINDEX i; FT.DROPINDEX i");
    assert_eq!(replies, "OK; Unknown Index name");
}
