//! Languages, highlighting and the lists of indexed terms.

use ferric_search::{Spelling, SpellingOptions};

use crate::support::{CONTEXT, Fixture, assert_contains};

#[test]
fn words_are_stemmed_in_the_language_of_the_index_or_query() {
    for (language, text, query) in [
        ("german", "Kinder", "Kindern"),
        ("French", "cheval", "chevaux"),
        ("russian", "книгами", "книга"),
    ] {
        let schema = format!("LANGUAGE {language} SCHEMA t TEXT");
        let mut index = Fixture::new(&schema, &[&format!("1 t {text}")]);
        index.reload();
        assert_eq!(index.keys(query), ["1"], "{language}");
        assert_eq!(index.search(&format!("{query} LANGUAGE tamil")), "[:0]", "{language}");
    }
}

#[test]
fn language_field_chooses_the_stemmer_of_each_document() {
    let documents = ["1 t Kinder in german", "2 t Kinder", "3 t walks in klingon"];
    let mut index = Fixture::new("LANGUAGE_FIELD in SCHEMA t TEXT", &documents);
    index.reload();
    assert_eq!(index.keys("Kindern LANGUAGE german"), ["1"]);
    assert_eq!(index.keys("walking"), ["3"]);
    // The stem is not a word of the document.
    assert_eq!(index.search("*ind"), "[:0]");
}

#[test]
fn chinese_words_are_found_inside_a_text_without_spaces() {
    let documents = ["1 t 我喜欢编程，用Rust语言", "2 t 程编"];
    let index = Fixture::new("LANGUAGE chinese SCHEMA t TEXT", &documents);
    assert_eq!(index.keys("编程"), ["1"]);
    assert_eq!(index.keys("rust"), ["1"]);
    assert_eq!(Fixture::new("SCHEMA t TEXT", &documents).search("编程"), "[:0]");
}

#[test]
fn highlight_marks_the_forms_that_match_in_their_fields() {
    let index =
        Fixture::new("SCHEMA t TEXT b AS c TEXT g TAG", &["1 t `Keys, a door` b key g key"]);
    for (line, expected) in [
        ("key HIGHLIGHT", "t <b>Keys</b>, a door b <b>key</b> g key"),
        ("`@t:key do*` HIGHLIGHT TAGS ( )", "t (Keys), a (door) b key g key"),
        ("`key -(door hall)` HIGHLIGHT FIELDS 1 t", "t <b>Keys</b>, a door b key g key"),
        ("key HIGHLIGHT RETURN 3 c AS x", "x <b>key</b>"),
    ] {
        assert_eq!(index.search(line), format!("[:1 1 [{expected}]]"), "{line}");
    }
    let json = Fixture::new("ON JSON SCHEMA $.t AS t TEXT", &[r#"1 {"t":"a key"}"#]);
    assert_eq!(json.search("key HIGHLIGHT RETURN 1 t"), "[:1 1 [t a <b>key</b>]]");
    assert_contains(&json.search("key HIGHLIGHT"), "needs RETURN");
    assert_contains(&Fixture::new("NOHL SCHEMA t TEXT", &[]).search("x SUMMARIZE"), "Cannot use");
}

#[test]
fn summary_has_the_passages_with_the_most_words_of_the_query() {
    let filler = "word1 word2 word3 word4 word5 word6 word7 word8 word9";
    let text = format!("1 t `red {filler} red fox {filler} fox {filler}`");
    let index = Fixture::new("SCHEMA t TEXT", &[&text]);
    for (line, expected) in [
        (
            "red|fox SUMMARIZE FRAGS 1 LEN 6 HIGHLIGHT",
            "word8 word9 <b>red</b> <b>fox</b> word1 word2... ",
        ),
        ("red SUMMARIZE LEN 6 SEPARATOR /", "red word1 word2/word8 word9 red fox word1 word2/"),
        ("* SUMMARIZE FRAGS 2 LEN 2", "red word1 word2 word3"),
    ] {
        assert_eq!(index.search(line), format!("[:1 1 [t {expected}]]"), "{line}");
    }
}

#[test]
fn spelling_is_merged_from_the_words_of_all_indexes() {
    let schema = "SCHEMA t TEXT";
    let indexes = [
        Fixture::new(schema, &["1 t `cart door`", "2 t card"]),
        Fixture::new(schema, &["3 t `cart dour`", "4 t x"]),
    ];
    let included = [&b"Carp"[..]].into();
    let options = SpellingOptions { distance: 1, included, excluded: [&b"cars"[..]].into() };
    let parts = indexes.each_ref().map(|fixture| {
        let request = fixture.request("`carz door cars the`").unwrap();
        let spelling = fixture.index.check_spelling(&request, &options, &CONTEXT).unwrap();
        fixture.index.spelling_part(&spelling).unwrap()
    });
    let merged = Spelling::from_parts(&[&parts[0], &parts[1]]).unwrap();
    let reply = indexes[0].render(|out| merged.write(out));
    assert_eq!(reply, "[[TERM carz [[0.5 cart] [0.25 card] [0 carp]]]]");
}

/// Checks that each query finds only the first of two texts.
fn assert_finds(options: &str, texts: [&str; 2], parameter: &str, queries: &[&str]) {
    let documents = [format!("1 t `{}`", texts[0]), format!("2 t `{}`", texts[1])];
    let index = Fixture::new(&format!("{options}SCHEMA t TEXT"), &[&documents[0], &documents[1]]);
    for query in queries {
        let line = format!("`{query}` NOCONTENT PARAMS 2 p `{parameter}` DIALECT 2");
        assert_eq!(index.search(&line), "[:1 1]", "{query}");
    }
}

#[test]
fn punctuation_and_spaces_of_every_script_separate_words() {
    for (text, word) in [
        ("a “refund” today", "refunds"),
        ("late—again…", "again"),
        ("Anna’s", "Anna's"),
        ("New\u{a0}York", "\"new york\""),
        ("¿Dónde?", "dónde"),
        ("«Мир»", "мир"),
        ("मेरी किताब।", "किताब"),
        ("كتاب، قلم", "كتاب"),
        ("ภาษา\u{200b}ไทย", "ไทย"),
        ("Acme™ 50€", "acme 50"),
        ("great❤\u{fe0f}", "❤"),
        ("\u{feff}hy\u{ad}phen\u{200f}", "hyphen"),
    ] {
        assert_finds("", [text, "other"], text, &[word, text, "$p", &format!("\"{text}\"")]);
    }
}

#[test]
fn greek_and_turkish_capitals_match_their_lower_case() {
    assert_finds("", ["ΛΌΓΟΣ İzmir", "other"], "x", &["λόγος", "*γος", "izmir"]);
    assert_finds("LANGUAGE greek ", ["άνθρωπος", "other"], "x", &["ανθρώπους"]);
}

#[test]
fn combining_marks_and_escaped_characters_stay_in_their_word() {
    assert_finds("", ["re", "re\u{301}sume\u{301}"], "x", &["re"]);
    assert_finds("", ["हिन", "हिन्दी"], "x", &["हिन"]);
    assert_finds("", [r"x\—y", "x—y"], r"x\—y", &[r"x\—y", "$p", r"x\—*"]);
}

#[test]
fn patterns_and_operators_cover_all_words_of_their_operand() {
    let queries = ["l’hôt*", "$p*", "“hôt*”", "%l’hôtal%", "w'l’hôt*'", "-l’eau", "l — près"];
    assert_finds("", ["Près de l’hôtel", "l’eau"], "l’hô", &queries);
}

#[test]
fn chinese_patterns_and_parameters_are_divided_as_documents_are() {
    let texts = ["在北京大学买iPhone15手机，很便宜", "京北学大，机手便宜"];
    let queries = [
        "北京*",
        "*京大*",
        "*手机",
        "$p",
        "$p*",
        "买iph*",
        "*15手机",
        "便宜\u{3000}手机",
        "手机、便宜",
        "w'北京*'",
        "w'北??学'",
        "w'*京大*手机'",
        "%北京%",
    ];
    assert_finds("LANGUAGE chinese ", texts, "手机 便宜", &queries);
}

#[test]
fn highlight_divides_text_as_the_index_does() {
    let index = Fixture::new("SCHEMA t TEXT", &["1 t “refund”—l’hôtel"]);
    let reply = index.search("`refund hôtel` HIGHLIGHT");
    assert_eq!(reply, "[:1 1 [t “<b>refund</b>”—l’<b>hôtel</b>]]");
    let index = Fixture::new("LANGUAGE chinese SCHEMA t TEXT", &["1 t 在北京。"]);
    for line in ["北京* HIGHLIGHT", "北京 HIGHLIGHT LANGUAGE english"] {
        assert_eq!(index.search(line), "[:1 1 [t 在<b>北京</b>。]]");
    }
}

#[test]
fn a_question_mark_is_one_character_of_any_script() {
    assert_finds("", ["café", "cafés"], "x", &["w'caf?'", "w'*f?'", "-w'caf??'"]);
}

#[test]
fn a_parameter_in_a_pattern_is_divided_at_ascii_punctuation() {
    for text in ["wi-fi", r"wi\-fi"] {
        assert_finds("", [text, "wi-max"], "wi-f", &["$p*", "%$p%"]);
    }
}

#[test]
fn a_pattern_may_begin_with_a_stop_word() {
    assert_finds("", ["it’s", "other"], "x", &["*it’s", "*it’s*", "%it’s%"]);
}

#[test]
fn a_stop_word_with_a_typographic_apostrophe_is_ignored() {
    assert_finds("STOPWORDS 1 it’s ", ["refund", "it’s"], "x", &["refund it’s"]);
}

#[test]
fn a_greek_tag_is_found_in_either_case() {
    let index = Fixture::new("SCHEMA g TAG", &["1 g ΟΔΟΣ", "2 g οδος", "3 g οδο"]);
    for query in ["@g:{οδος}", "@g:{ΟΔΟΣ}"] {
        assert_eq!(index.keys(query), ["1", "2"], "{query}");
    }
}

#[test]
fn a_chinese_word_spans_neither_punctuation_nor_fields_but_a_phrase_does() {
    let documents = ["1 t 在北京", "2 t 东北，京剧", "3 t 东北 u 京剧", "4 t `北 京，南京`"];
    let mut index = Fixture::new("LANGUAGE chinese SCHEMA t TEXT u TEXT", &documents);
    index.reload();
    for query in ["北京", "\"北京\"", "北京*", "%北京%", "w'北?' DIALECT 2"] {
        assert_eq!(index.keys(query), ["1"], "{query}");
    }
    assert_eq!(index.keys("@t:\"东北，京剧\""), ["2"]);
}

#[test]
fn a_stop_word_neither_divides_a_chinese_word_nor_hides_punctuation() {
    let documents = ["1 t 我的书", "2 t 我，的书", "3 t 我的，书"];
    let index = Fixture::new("LANGUAGE chinese STOPWORDS 1 的 SCHEMA t TEXT", &documents);
    assert_eq!(index.keys("我的书"), ["1"]);
}

#[test]
fn highlight_marks_the_characters_of_a_chinese_word_only_within_that_word() {
    let index = Fixture::new("LANGUAGE chinese SCHEMA t TEXT", &["1 t 大大学学习，大，学"]);
    for line in ["大学 HIGHLIGHT", "\"大学\" HIGHLIGHT", "大学|习题 HIGHLIGHT"] {
        assert_eq!(index.search(line), "[:1 1 [t 大<b>大学</b>学习，大，学]]", "{line}");
    }
}
