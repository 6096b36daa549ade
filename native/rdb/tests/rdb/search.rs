//! Definitions of search indexes.

use ferric_rdb::file::{Item, Reader};

/// Saved by Redis Stack 7.4 with the two indexes below, an alias of `users`, and two documents.
const FILE: &[u8] = include_bytes!("../redis-stack-search.rdb");

/// The first item that is no auxiliary field.
fn first_item(file: &[u8]) -> Option<Item> {
    let mut reader = Reader::new(file).ok()?;
    std::iter::from_fn(|| reader.next_item().ok()?).find(|it| !matches!(it, Item::Auxiliary { .. }))
}

#[test]
fn indexes_of_redis_stack_become_commands() {
    let Some(Item::SearchIndexes(mut indexes)) = first_item(FILE) else { panic!("no indexes") };
    indexes.sort_by(|a, b| a.name.cmp(&b.name));
    let commands = indexes.iter().flat_map(|it| it.create_commands()).map(|it| it.join(&b' '));
    assert_eq!(
        commands.map(|it| String::from_utf8(it).expect("text")).collect::<Vec<_>>(),
        [
            "FT.ALIASUPDATE people users",
            "FT._CREATEIFNX products ON JSON PREFIX 2 product: item: SCORE 0.5 LANGUAGE german \
             STOPWORDS 2 der die SCHEMA $.name AS name TEXT WEIGHT 2.5 NOSTEM SORTABLE UNF \
             $.tags[*] AS tags TAG CASESENSITIVE INDEXMISSING $.price AS price NUMERIC SORTABLE \
             $.v AS v VECTOR HNSW 12 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 11 \
             EF_CONSTRUCTION 111 EF_RUNTIME 22",
            "FT._CREATEIFNX users ON HASH PREFIX 1 user: SCORE 1 LANGUAGE english SCHEMA \
             role TAG SEPARATOR | INDEXEMPTY home GEO bio TEXT WEIGHT 1 \
             v VECTOR FLAT 6 TYPE FLOAT64 DIM 3 DISTANCE_METRIC COSINE",
        ]
    );
}

#[test]
fn a_record_of_another_version_is_reported_as_module_data() {
    let id = ferric_rdb::module::ModuleType { name: "ft_index0".into(), version: 23 }.id();
    let id = id.expect("a name").to_be_bytes();
    let at = FILE.windows(8).position(|bytes| bytes == id).expect("the record");
    let mut file = FILE.to_vec();
    file[at + 7] += 1;
    assert!(matches!(first_item(&file), Some(Item::ModuleData(module)) if module.version == 24));
}

#[test]
#[ignore = "slow"]
fn a_changed_byte_causes_no_panic() {
    for at in 0..FILE.len() {
        for byte in [0, 1, 2, 5, 0x3f, 0x81, 0xff] {
            let mut file = FILE.to_vec();
            file[at] = byte;
            first_item(&file);
        }
    }
}
