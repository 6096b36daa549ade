//! The syntax of queries, and the ranking of text. `model.rs` covers the operators' results.

use crate::support::{Fixture, assert_contains};

fn library() -> Fixture {
    Fixture::new(
        "SCHEMA t TEXT b TEXT WEIGHT 3 NOSTEM g TAG c TAG CASESENSITIVE SEPARATOR | INDEXEMPTY \
         INDEXMISSING n NUMERIC x NUMERIC NOINDEX l GEO",
        &[
            "1 t `The Running foxes of Åland` b hens x 1 g `Red, sky blue,a-b.c` c A|b n 1 \
             l 179.9,0",
            r"2 t `fox runs, hens\-house run` g red,1.5 c `` n -2.5 l `-179.9 0`",
            "3 t `quick brown hens` b fox g *,$p n inf",
        ],
    )
}

#[test]
fn query_matches_the_expected_documents() {
    let index = library();
    for (query, expected) in [
        ("", ""),
        ("(*)", "123"),
        ("@t:run", "12"),
        (r#"@t:"run""#, "2"),
        ("@b:hen", ""),
        ("@t|b:fox", "123"),
        ("ÅLAND", "1"),
        ("the", ""),
        ("the quick AND brown", "3"),
        (r#""foxes of åland""#, "1"),
        (r#"quick @t:"the""#, ""),
        ("@t:'brown hens'", "3"),
        (r"hens\-house", "2"),
        ("hens-quick", "1"),
        ("qui* *own *ic*", "3"),
        ("w'q?i*k'", "3"),
        ("%quack% %%brain%%", "3"),
        ("%brain%", ""),
        ("(hens quick)=>{$slop:1}", "3"),
        ("(hens quick)=>{$slop:0}", ""),
        ("(hens quick)=>{$inorder:true}", ""),
        ("quick ~missing", "3"),
        ("@g:{ RED }", "12"),
        ("@g:{sky blue}", "1"),
        (r"@g:{sky\ blue|1.5}", "12"),
        (r"@g:{a\-b\.c}", "1"),
        (r#"@g:{"a-b.c"}"#, "1"),
        (r"@g:{\*} @g:{\$p}", "3"),
        ("@g:{sk*} @g:{*.c} @g:{*y b*}", "1"),
        ("@c:{a}", ""),
        ("@c:{A}", "1"),
        (r#"@c:{""}"#, "2"),
        ("ismissing(@c)", "3"),
        ("@n:[-2.5]", "2"),
        ("@n:[(-2.5 (inf]", "1"),
        ("@n:[(inf +inf]", ""),
        ("@n:[2 1]", ""),
        ("@x:[-inf inf]", ""),
        ("@n>=1 @n!=1", "3"),
        ("@n<1|@n==1", "12"),
        ("@n:[-$two $two]", "1"),
        ("@l:[180 0 12 km]", "12"),
        ("@l:[180 0 11 km]", ""),
        ("@g:{$syntax}", ""),
        ("@t:$syntax", ""),
        ("@t:$words", "3"),
    ] {
        let parameters = "PARAMS 6 two 2 syntax `red}|*` words `Hens, quick`";
        let mut keys = index.keys(&format!("`{query}` DIALECT 2 {parameters}"));
        keys.sort();
        assert_eq!(keys.concat(), expected, "{query}");
    }
}

#[test]
fn prefix_operators_extend_further_in_dialect_1() {
    let index = library();
    for (query, first, second) in [
        ("-@g:{red} @n:[1 1]", "23", ""),
        ("(-@g:{red}) @n:[1 inf]", "3", "3"),
        ("@b:hens running", "", "1"),
        ("@b:(hens) running", "1", "1"),
        ("@t:'hens quick'", "3", ""),
    ] {
        assert_eq!(index.keys(&format!("`{query}`")).concat(), first, "{query}");
        assert_eq!(index.keys(&format!("`{query}` DIALECT 2")).concat(), second, "{query}");
    }
    assert_eq!(index.search("@unknown:{a}"), "[:0]");
}

/// The expected keys are those that Redis Stack 7.4 finds.
#[test]
fn each_dialect_has_the_precedence_of_redis() {
    let index = Fixture::new(
        "SCHEMA g TAG t TEXT b TEXT",
        &["1 g a t `red car`", "2 g a t `blue van` b car", "3 g z t `blue car`", "4 g z b red"],
    );
    for (query, first, second) in [
        ("@g:{a} red|blue", "12", "123"),
        ("red|blue @g:{a}", "12", "124"),
        ("@t:red|blue @g:{a}", "12", "12"),
        ("red car|van", "12", "12"),
        ("van|red car", "12", "12"),
        ("@t:blue car", "3", "23"),
        ("@t:blue the car", "23", "23"),
        ("@t:blue ca*", "23", "3"),
        ("-red -van", "3", "3"),
        ("-red|van", "3", "23"),
        ("-red ca*", "234", "234"),
        ("-red \"car\"", "23", "23"),
    ] {
        for (dialect, expected) in [(1, first), (2, second), (3, second)] {
            let mut keys = index.keys(&format!("`{query}` DIALECT {dialect}"));
            keys.sort();
            assert_eq!(keys.concat(), expected, "{query} in dialect {dialect}");
        }
    }
}

#[test]
fn negated_word_does_not_exclude_its_other_forms() {
    let index = Fixture::new("SCHEMA t TEXT", &["1 t key", "2 t keys"]);
    assert_eq!(index.keys("-key"), ["2"]);
    assert_eq!(index.keys("-(keys|door) DIALECT 2"), ["1"]);
}

#[test]
fn positions_continue_from_one_text_field_to_the_next() {
    let index =
        Fixture::new("SCHEMA a TEXT b TEXT c TEXT", &["1 c `v w` a `x y` b z", "2 a y c v"]);
    assert_eq!(index.keys(r#"`"y v"`"#), ["2"]);
    assert_eq!(index.keys("`y v` SLOP 1 INORDER").len(), 2);
    assert_eq!(index.search(r#"`@a:"y v"`"#), "[:0]");
}

#[test]
fn tag_parameter_matches_with_and_without_escapes() {
    let index = Fixture::new("SCHEMA g TAG", &["1 g `a@b c`", r"2 g \\host"]);
    for (tag, key) in [("a@b c", "1"), (r"a\@b\ c", "1"), (r"\\host", "2")] {
        assert_eq!(index.keys(&format!("@g:{{$p}} PARAMS 2 p `{tag}` DIALECT 2")), [key], "{tag}");
    }
    assert_eq!(index.keys("`@g:{a@b   c}`"), ["1"]);
}

#[test]
fn filter_geofilter_and_inkeys_narrow_the_query() {
    let index = library();
    for (options, expected) in [
        ("FILTER n -inf 1", "12"),
        ("FILTER n (1 +inf DIALECT 2", "3"),
        ("FILTER n -5 5 FILTER n 0 inf", "1"),
        ("FILTER unknown 0 1", ""),
        ("GEOFILTER l 179.9 0 1 km", "1"),
        ("INKEYS 3 3 9 2 FILTER n -9 9", "2"),
        ("INKEYS 0", ""),
    ] {
        assert_eq!(index.keys(&format!("* {options}")).concat(), expected, "{options}");
    }
    assert_eq!(index.search("* FILTER n 1"), "-FILTER requires 3 arguments");
    assert_eq!(index.search("* FILTER n 1 x"), "-Bad upper range: x");
    assert_eq!(index.search("* GEOFILTER l 0 0 1 yd"), "-Unknown distance unit yd");
}

#[test]
fn explain_shows_how_a_query_is_read() {
    let request = library().request("`@n:[(0 9] @t:runs | -@g:{a|b*}`").unwrap();
    let lines: Vec<String> = request.explain().lines().map(|it| it.trim().into()).collect();
    let expected = "INTERSECT { NUMERIC {5e-324 <= @n <= 9.000000} UNION { @t:UNION { runs \
        +run(expanded) run(expanded) } NOT{ TAG:@g { a PREFIX{b*} } } } }";
    assert_eq!(lines.join(" "), expected);
}

#[test]
fn number_in_a_text_query_matches_as_it_is_written_in_documents() {
    let index = Fixture::new("SCHEMA t TEXT", &["1 t `pi 3.14 -7`", "2 t `14 3`", r"3 t 3\.14"]);
    assert_eq!(index.keys("`3.14 -7`"), ["1"]);
    assert_eq!(index.keys("3.14"), ["1"]);
    assert_eq!(index.keys(r"3\.14"), ["3"]);
}

#[test]
fn options_change_how_words_match() {
    let index = library();
    assert_eq!(index.keys("running VERBATIM"), ["1"]);
    assert_eq!(index.keys("fox INFIELDS 1 b"), ["3"]);
    assert_eq!(index.search("`the quick` NOSTOPWORDS"), "[:0]");
    assert_eq!(index.search("`quick hens` SLOP 0"), "[:0]");
    assert_eq!(index.search("`hens quick` INORDER"), "[:0]");
    assert_eq!(index.keys("`quick hens` SLOP 1 INORDER"), ["3"]);
    let own = Fixture::new("STOPWORDS 1 fox SCHEMA t TEXT", &["1 t `the fox`"]);
    assert_eq!((own.keys("the").len(), own.keys("fox").len()), (1, 0));
}

#[test]
fn invalid_or_unsupported_request_names_its_cause() {
    let index = library();
    for (line, cause) in [
        ("", "No query string"),
        ("(a", "Syntax error at offset 1 near a"),
        ("a)", "Syntax error at offset 1 near a"),
        (r#"`@t:"fox of hens"`"#, "Syntax error at offset 8 near of"),
        ("@g:{}", "Syntax error"),
        ("@g:{a", "Syntax error"),
        ("@t:*", "Syntax error"),
        ("`@n:[1 2 3]`", "Syntax error"),
        ("`@n:[1 x]`", "Syntax error at offset 6 near x"),
        ("`@l:[0 0 1 yd]`", "Invalid GeoFilter unit"),
        ("$p PARAMS 2 p a", "parameters need DIALECT 2"),
        ("$p DIALECT 2", "No such parameter `p`"),
        ("* PARAMS 4 p a p b", "Duplicate parameter `p`"),
        ("@z:{a} DIALECT 2", "Unknown field at offset 0 near z"),
        ("@t:{a} DIALECT 2", "Expected a TAG field"),
        ("@x>1 DIALECT 2", "`x` is NOINDEX"),
        (r#"@g:{""} DIALECT 2"#, "INDEXEMPTY"),
        ("ismissing(@g) DIALECT 2", "INDEXMISSING"),
        ("a=>{$phonetic:true}", "Attribute `phonetic` is not supported"),
        ("* explainscore", "Option `EXPLAINSCORE` is not supported"),
        ("* DIALECT 5", "DIALECT requires a non negative integer >=1 and <= 4"),
        ("* SCORER HAMMING", "Scorer `HAMMING` is not supported"),
        ("* WHAT", "Unknown argument `WHAT` at position 1 for <main>"),
        ("* SORTBY z", "Property `z` not loaded nor in schema"),
        ("* LIMIT -1 5", "LIMIT needs two numeric arguments"),
    ] {
        assert_contains(&index.search(line), cause);
    }
}

#[test]
fn bm25_follows_its_formula() {
    let index = Fixture::new("SCHEMA t TEXT", &["1 t `x y`", "2 t `x x y z`", "3 t `z z z`"]);
    let expected = |frequency: f64, length: f64| {
        (1.0_f64 + 1.5 / 2.5).ln() * frequency * 2.2
            / (frequency + 1.2 * (0.25 + 0.75 * length / 3.0))
    };
    let reply = index.search("x NOCONTENT WITHSCORES SCORER BM25STD");
    let parts: Vec<_> = reply.trim_matches(['[', ']']).split(' ').collect();
    assert_eq!([parts[1], parts[3]], ["2", "1"]);
    for (score, expected) in [(parts[2], expected(2.0, 4.0)), (parts[4], expected(1.0, 2.0))] {
        assert!((score.parse::<f64>().unwrap() - expected).abs() < 1e-12, "{reply}");
    }
    let scores = |scorer| index.search(&format!("x|z NOCONTENT WITHSCORES SCORER {scorer}"));
    assert_eq!(scores("TFIDF"), "[:3 2 1.5 1 1 3 1]");
    assert_eq!(scores("TFIDF.DOCNORM"), "[:3 3 1 2 0.75 1 0.5]");
    assert_eq!(
        index.search("y NOCONTENT WITHSCORES SCORER BM25"),
        format!("[:2 1 {0} 2 {0}]", 1.0 / 3.4)
    );
    assert_eq!(scores("DISMAX"), "[:3 3 3 2 2 1 1]");
    assert_eq!(scores("DOCSCORE"), "[:3 1 1 2 1 3 1]");
}

#[test]
fn older_bm25_ignores_the_length_and_prefers_close_words() {
    let index =
        Fixture::new("SCHEMA t TEXT", &["1 t `x z z y`", "2 t `z z z z z x y`", "3 t `y x`"]);
    let reply = index.search("`x y` NOCONTENT WITHSCORES SCORER BM25");
    let parts: Vec<_> = reply.trim_matches(['[', ']']).split(' ').collect();
    let score = |at: usize| parts[at].parse::<f64>().unwrap();
    assert_eq!([parts[1], parts[3], parts[5]], ["2", "3", "1"]);
    assert!(score(2) == score(4) && (score(2) / score(6) - 3.0).abs() < 1e-9, "{reply}");
}

#[test]
fn ranking_respects_weights_exact_forms_and_optional_words() {
    let index = Fixture::new(
        "SCHEMA t TEXT b TEXT WEIGHT 3",
        &["1 t `walks dog`", "2 t `walking cat`", "3 t x b dog"],
    );
    assert_eq!(index.keys("walking"), ["2", "1"]);
    assert_eq!(index.keys("dog"), ["3", "1"]);
    assert_eq!(index.keys("`walk ~cat`"), ["2", "1"]);
    assert_eq!(index.keys("`cat | (x)=>{$weight:2}` DIALECT 2"), ["3", "2"]);
    // A part of an intersection that fails as a whole adds nothing.
    assert_eq!(index.keys("`walk | (cat x)` DIALECT 2"), ["1", "2"]);
}
