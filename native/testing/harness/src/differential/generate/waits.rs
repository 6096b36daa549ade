//! Blocking commands, and commands that unblock them.
//!
//! All use the same few keys, so that most blocked clients are served, sometimes with an element
//! that another blocked client moved.

use super::families::{fixed, often, once, rare};
use super::template::Arg::{Maybe, OneOf, Repeat, Text, W};
use super::template::{Arg, Template};

/// An infinite timeout.
const FOREVER: Arg = Text("0");

const LIST: Arg = OneOf(&[&[Text("l1")], &[Text("l1")], &[Text("l2")], &[Text("l{tag}")]]);
const SORTED_SET: Arg = OneOf(&[&[Text("z1")], &[Text("z1")], &[Text("z2")], &[Text("z{tag}")]]);
const STREAM: Arg = OneOf(&[&[Text("stream:1")], &[Text("stream:1")], &[Text("stream:2")]]);
const ANY: Arg = OneOf(&[&[LIST], &[LIST], &[SORTED_SET], &[STREAM]]);

const END: Arg = OneOf(&[&[W("LEFT")], &[W("RIGHT")]]);
const ORDER: Arg = OneOf(&[&[W("MIN")], &[W("MAX")]]);
const COUNT: Arg = Maybe(&[W("COUNT"), OneOf(&[&[Text("1")], &[Text("2")], &[Text("10")]])]);
const ELEMENT: Arg = OneOf(&[&[Text("x")], &[Text("y")], &[Text("")], &[Text("10")]]);

/// Commands that block until data is available.
pub(super) const WAITING: &[Template] = &[
    fixed(&[W("BLPOP"), Repeat(&[LIST]), FOREVER]),
    fixed(&[W("BRPOP"), Repeat(&[LIST]), FOREVER]),
    fixed(&[W("BLPOP"), Repeat(&[ANY]), FOREVER]),
    fixed(&[W("BLMOVE"), LIST, LIST, END, END, FOREVER]),
    fixed(&[W("BRPOPLPUSH"), LIST, LIST, FOREVER]),
    fixed(&[W("BLMPOP"), FOREVER, Text("2"), LIST, LIST, END, COUNT]),
    fixed(&[W("BZPOPMIN"), Repeat(&[SORTED_SET]), FOREVER]),
    fixed(&[W("BZPOPMAX"), Repeat(&[SORTED_SET]), FOREVER]),
    fixed(&[W("BZMPOP"), FOREVER, Text("2"), SORTED_SET, SORTED_SET, ORDER, COUNT]),
    fixed(&[W("XREAD"), COUNT, W("BLOCK"), FOREVER, W("STREAMS"), STREAM, Text("$")]),
    fixed(&[
        W("XREAD"),
        W("BLOCK"),
        FOREVER,
        W("STREAMS"),
        STREAM,
        STREAM,
        Text("$"),
        OneOf(&[&[Text("$")], &[Text("5")]]),
    ]),
    fixed(&[
        W("XREADGROUP"),
        W("GROUP"),
        Text("g1"),
        OneOf(&[&[Text("alice")], &[Text("bob")]]),
        COUNT,
        W("BLOCK"),
        FOREVER,
        Maybe(&[W("NOACK")]),
        W("STREAMS"),
        STREAM,
        Text(">"),
    ]),
];

/// Commands that change the keys on which others block. None stores a result over a value of
/// another type: that wakes no client in Redis, see `docs/reference/compatibility.md`. None fills
/// several keys at once, as SWAPDB does: the order in which Redis then serves clients depends on
/// its hash seed.
pub(super) const WAKING: &[Template] = &[
    often(40, &[W("RPUSH"), LIST, Repeat(&[ELEMENT])]),
    often(40, &[W("LPUSH"), LIST, Repeat(&[ELEMENT])]),
    often(40, &[W("ZADD"), SORTED_SET, Repeat(&[OneOf(&[&[Text("1")], &[Text("2")]]), ELEMENT])]),
    often(40, &[W("XADD"), STREAM, Text("7-*"), Text("f"), ELEMENT]),
    often(20, &[W("XGROUP"), W("CREATE"), STREAM, Text("g1"), Text("0"), W("MKSTREAM")]),
    rare(&[W("XGROUP"), W("DESTROY"), STREAM, Text("g1")]),
    once(&[W("LMOVE"), LIST, LIST, END, END]),
    once(&[W("LINSERT"), LIST, W("BEFORE"), ELEMENT, ELEMENT]),
    once(&[W("ZINCRBY"), SORTED_SET, Text("1"), ELEMENT]),
    once(&[W("RENAME"), ANY, ANY]),
    once(&[W("COPY"), ANY, ANY, Maybe(&[W("REPLACE")])]),
    once(&[W("MOVE"), ANY, Text("1")]),
    once(&[W("DEL"), ANY]),
    once(&[W("SET"), ANY, ELEMENT]),
    rare(&[W("FLUSHALL")]),
    rare(&[W("SELECT"), OneOf(&[&[Text("0")], &[Text("1")]])]),
    often(15, &[W("MULTI")]),
    often(25, &[W("EXEC")]),
];
