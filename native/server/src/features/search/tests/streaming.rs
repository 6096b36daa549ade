//! What queries read and hold, and how they get along with writers.

use std::cell::{Cell, RefCell};

use ferric_resp::{Encoder, Protocol};
use ferric_runtime::time;
use ferric_search::{Delivery, Request};
use ferric_test_support::wait_until;

use super::*;
use crate::features::search::Search;
use crate::features::search::query::{Query, QueryContext};
use crate::features::search::view::ViewRequest;

const BUDGET: u64 = 5 << 20;
const DOCUMENTS: usize = 1500;

/// Its documents take more than the budget.
fn catalog() -> Store {
    let mut store =
        open_with(SimIo::new(), |it| (it.segment_size, it.max_memory) = (64 << 10, BUDGET));
    store.write(CREATE);
    for n in 0..DOCUMENTS {
        store.say(&format!("HSET d:{n} tag t{} n {n} views {} body {n:06000}", n % 3, n % 2));
    }
    wait_until!(store.server.engine().stats().cold_segments > 50);
    assert_eq!(store.info("num_docs"), DOCUMENTS.to_string());
    store
}

#[test]
#[ignore = "slow"]
fn a_facet_count_reads_no_document() {
    let _simulation = simulated();
    let mut store = catalog();
    let reads = |store: &Store| store.server.engine().stats().fetch_reads;
    let before = reads(&store);
    let facets = store.say("FT.AGGREGATE i * GROUPBY 1 @tag REDUCE COUNT 0 AS c SORTBY 1 @tag");
    assert_eq!((&*facets, reads(&store)), ("3 tag t0 c 500 tag t1 c 500 tag t2 c 500", before));
    let sum = store.say("FT.AGGREGATE i * LOAD 1 views GROUPBY 0 REDUCE SUM 1 views AS s");
    assert_eq!((&*sum, reads(&store) > before), ("1 s 750", true));
}

#[test]
#[ignore = "slow"]
fn a_result_beyond_the_budget_is_refused_whole_and_can_be_read_by_a_cursor() {
    let _simulation = simulated();
    let mut store = catalog();
    let index_bytes = Search::of(&store.server).memory().bytes();
    let query = "FT.AGGREGATE i * LOAD 2 n body SORTBY 2 @n DESC MAX 9999";
    assert!(store.say(query).starts_with("OOM the query needs more memory"));
    assert_eq!(Search::of(&store.server).memory().bytes(), index_bytes);
    let (mut reply, mut left) = (store.ask(&format!("{query} WITHCURSOR COUNT 100")), DOCUMENTS);
    loop {
        for row in &items(&items(&reply)[0])[1..] {
            left -= 1;
            assert!(text(row) == format!("n {left} body {left:06000}"), "{:.20}", text(row));
        }
        let held = Search::of(&store.server).memory().bytes() - index_bytes;
        match &*text(&items(&reply)[1]) {
            "0" => break assert_eq!((left, held), (0, 0)),
            id => reply = store.ask(&format!("FT.CURSOR READ i {id}")),
        }
        assert!((1..20_000).contains(&held), "{held}");
    }
}

#[test]
#[ignore = "slow"]
fn a_cursor_names_a_document_beyond_the_budget_and_continues_after_it() {
    let _simulation = simulated();
    let mut store =
        open_with(SimIo::new(), |it| (it.segment_size, it.max_memory) = (64 << 10, BUDGET));
    store.write(&format!("{CREATE}; HSET d:1 n 1; HSET d:2 n 2; HSET d:3 n 3"));
    (0..200).for_each(|n| _ = store.say(&format!("HSET d:2 field{n} {n:030000}")));
    store.server.engine().tidy_pages();
    let reply = store.ask("FT.AGGREGATE i * LOAD * SORTBY 1 @n WITHCURSOR");
    let read = format!("FT.CURSOR READ i {}", text(&items(&reply)[1]));
    assert_eq!(text(&items(&reply)[0]), "3 n 1");
    assert!(store.say(&read).starts_with("ERR the cursor has left out d:2,"));
    assert_eq!(store.say(&read), "3 n 3 0");
}

#[test]
#[ignore = "slow"]
fn one_field_of_cold_hits_needs_little_memory_and_no_names() {
    let _simulation = simulated();
    let mut store = catalog();
    let names_fetched = store.server.engine().stats().names_fetched;
    let reply = store.ask("FT.SEARCH i * RETURN 1 views LIMIT 0 9999");
    assert_eq!(items(&reply).len(), 1 + 2 * DOCUMENTS);
    let stats = store.server.engine().stats();
    assert!(stats.memory_bytes() < BUDGET * 5 / 4);
    assert_eq!(stats.names_fetched, names_fetched);
}

#[test]
fn a_cursor_sees_acknowledged_writes_and_ends_with_an_error_after_a_rebuild() {
    let mut store = with_index();
    store.write("HSET d:3 n 3; HSET d:4 n 4; HSET d:5 n 5");
    let reply = store.ask("FT.AGGREGATE i * LOAD 1 n SORTBY 1 @n WITHCURSOR COUNT 1");
    let read = format!("FT.CURSOR READ i {}", text(&items(&reply)[1]));
    store.write("DEL d:2; HSET d:3 n 30");
    assert!(store.say(&read).starts_with("4 n 30 "));
    store.write("SWAPDB 0 1");
    assert!(store.say(&read).starts_with("ERR the index has been rebuilt"));
    assert!(store.say(&read).starts_with("Cursor not found"));
}

#[test]
fn a_cursor_outlasts_its_alias_and_ends_with_its_index() {
    let mut store = with_index();
    store.write("HSET d:3 n 3; FT.CREATE j PREFIX 1 e: SCHEMA n NUMERIC; FT.ALIASADD a i");
    let reply = store.ask("FT.AGGREGATE a * SORTBY 1 @n WITHCURSOR COUNT 1");
    store.write("FT.ALIASUPDATE a j");
    let read = format!("FT.CURSOR READ a {}", text(&items(&reply)[1]));
    assert!(store.say(&read).starts_with("3 n 2 "));
    store.write("FT.DROPINDEX i");
    wait_until!(Search::of(&store.server).memory().bytes() == 0);
}

#[test]
#[ignore = "slow"]
fn a_write_to_a_hash_with_pages_reads_only_those_of_its_indexed_fields() {
    let _simulation = simulated();
    let mut store =
        open_with(SimIo::new(), |it| (it.segment_size, it.max_memory) = (64 << 10, BUDGET));
    store.write(&format!("CONFIG SET page-size 1024; {CREATE}"));
    (0..1500).for_each(|n| _ = store.say(&format!("HSET d:1 field{n} {n:0500}")));
    store.server.engine().tidy_pages();
    store.fill(100);
    assert!(!store.say("INFO ferricstore").contains("page_records:0\r"));
    assert_eq!(store.found("*"), "d:1");
    let before = store.disk.calls();
    store.write("HSET d:1 tag a");
    assert_eq!(store.found("@tag:{a}"), "d:1");
    let after = store.disk.calls();
    store.say("FT.SEARCH i *");
    let (indexing, whole) = (after - before, store.disk.calls() - after);
    assert!(5 * indexing < whole, "{indexing} calls, and {whole} for all fields");
}

/// Runs `FT.SEARCH i`. Whenever the query has found its matches, and before it reads them, another
/// client sends what `writes` returns for that attempt. Returns the reply and the attempts.
fn search_during(store: &Store, query: &str, writes: impl Fn(usize) -> String) -> (String, usize) {
    let (engine, attempts) = (store.server.engine(), Cell::new(0));
    let session = RefCell::new(store.server.connect(local_peer(2)).expect("accepted"));
    // Each query has one match, so this is called once in each attempt.
    let visible = |_: &[u8]| {
        for line in writes(attempts.replace(attempts.get() + 1)).split("; ") {
            proceed(store, &mut session.borrow_mut(), &command(line));
        }
        true
    };
    let mut access = engine.enter(now_ms());
    let live =
        Search::of(&store.server).find(&mut access, 0, b"i").expect("read").expect("an index");
    let arguments: Vec<_> = query.split(' ').map(str::as_bytes).collect();
    let request = Request::search(&live.definition, &arguments).expect("valid");
    let view =
        ViewRequest { engine, deadline: time::now() + Duration::from_secs(60), touches: true };
    let context =
        QueryContext { view, visible: Some(&visible), delivery: Delivery::Reply, pause_at: None };
    let mut out = Encoder::new(Protocol::Resp2);
    Query::start(&live, &mut access, &request, context)
        .expect("a result")
        .take_reply()
        .write(&mut out);
    (text(&Value::parse(out.as_slice()).expect("RESP").expect("a reply").0), attempts.get())
}

#[test]
fn a_change_of_an_unindexed_field_neither_waits_for_a_query_nor_restarts_it() {
    let store = with_index();
    let result = search_during(&store, "@tag:{a}", |_| "HINCRBY d:1 views 1".into());
    assert_eq!(result, ("1 d:1 tag a n 1 views 1".into(), 1));
}

#[test]
fn a_query_whose_hit_keeps_changing_returns_one_state_without_stopping_the_writer() {
    let _simulation = simulated();
    let store = with_index();
    let move_tag = |attempt: usize| {
        format!(
            "MULTI; DEL d:{}; HSET d:{} tag a step {attempt}; EXEC",
            attempt * 9 + 1,
            attempt * 9 + 10
        )
    };
    assert_eq!(search_during(&store, "@tag:{a}", move_tag), ("1 d:10 tag a step 0".into(), 2));
}

#[test]
#[ignore = "slow"]
fn a_cursor_over_large_documents_ends_its_replies_early() {
    let _simulation = simulated();
    let mut store = open_with(SimIo::new(), |it| it.max_memory = 64 << 20);
    store.write(CREATE);
    let body = "x".repeat(50_000);
    (0..400).for_each(|n| _ = store.say(&format!("HSET d:{n} n {n} body {body}")));
    let mut reply = store.ask("FT.AGGREGATE i * LOAD 1 body WITHCURSOR");
    let mut counts = Vec::new();
    loop {
        counts.push(items(&items(&reply)[0]).len() - 1);
        match &*text(&items(&reply)[1]) {
            "0" => break,
            id => reply = store.ask(&format!("FT.CURSOR READ i {id}")),
        }
    }
    assert!(counts.iter().sum::<usize>() == 400 && counts[0] < 300, "{counts:?}");
}
