"""Where search differs from Redis Stack 7.4 on purpose, and the errors whose texts must be equal.

Each difference has an example, which must differ. docs/reference/search.md describes them.

There is one more. Redis misjudges some documents when it skips through a negation or a phrase, so
its result depends on their neighbors. A disputed document is therefore indexed alone, and the
difference is accepted if Redis then agrees with FerricStore.

The generator also avoids two cases of dialect 3 on JSON. Redis omits a returned field that is an
empty array, and its expressions do not take a loaded string as a string. And it avoids `@f:` with
an INFIELDS that lacks `f`, after which Redis can ignore conditions on tags, and a FILTER of
FT.CREATE on a missing field, with which Redis indexes a written document but not an existing one.
The differences of aggregations are in docs/reference/aggregation.md.
"""

SETUP = [
    "FT.CREATE i SCHEMA t TEXT b TEXT NOSTEM g TAG n NUMERIC l GEO s GEOSHAPE FLAT",
    "HSET 1 t 'red fox' b 'dog run' g a.b n 1 l 0,0 s 'POINT(1 1)'",
    "HSET 2 t 'pi 3.14 state of art' g x n 2",
    "HSET 3 t 'fox\ncub' g y",
    "HSET 4 t invalid s 'POINT(1)'",
    "HSET 5 t '“money” Acme™ hy\u00adphen Мир'",
]

# The arguments of FT.SEARCH after the index, and the reason.
INTENDED = {
    "'\"state of art\"' DIALECT 2": "Stop words are not indexed, so a phrase skips them.",
    "'\"fox fox\"'": "A word that is repeated in a phrase must occur twice.",
    "'the|dog|cub|pi'": "Redis drops the later alternatives after a stop word.",
    "3.14": "A number is split as in documents. Redis cannot find it.",
    "money": "The punctuation of every script separates words. In Redis it is part of them.",
    "acme": "A symbol is a word by itself.",
    "hyphen": "An invisible character does not count.",
    "мир": "Case is folded in every script. Redis folds only ASCII.",
    "cub": "A line break separates words. Redis joins them.",
    "$p PARAMS 2 p 'red fox' DIALECT 2": "A parameter is split into words. Redis finds nothing.",
    "invalid": "A document with an invalid shape is left out. Redis indexes its other fields.",
    "@b:running": "A NOSTEM field matches only the word itself, as in Redis 8.",
    "r*": "A pattern of one character is expanded. Redis silently finds nothing.",
    "@g:{a.b}": "Punctuation in a tag is kept. Redis searches for `a b`.",
    "'@g:{x} | y'": "A brace ends the tags. In dialect 1, Redis reads `y` as another tag.",
    "'@g:{x} | @g:{y}'": "The same makes this a syntax error in Redis.",
    "'@s:[INTERSECTS $p] @s:[INTERSECTS $p]' PARAMS 2 p 'POINT(1 1)' DIALECT 2": (
        "Redis misses documents when a query has two conditions on shapes."
    ),
    "@unknown:{x} DIALECT 2": "A misspelled field is refused. Redis 7.4 silently finds nothing.",
    "'@s:[CONTAINS $p]' PARAMS 2 p 'POINT(1 1)' DIALECT 2": "A point contains itself.",
}

ERRORS = [
    "FT.SEARCH none *",
    "FT.AGGREGATE none *",
    "FT.EXPLAIN none *",
    "FT.INFO none",
    "FT.DROPINDEX none",
    "FT.ALTER none SCHEMA ADD x TAG",
    "FT.TAGVALS none g",
    "FT.SPELLCHECK none word",
    "FT.MGET none key",
    "FT.SYNDUMP none",
    "FT.SYNUPDATE none group word",
    "FT.ALIASADD a none",
    "FT.ALIASUPDATE a none",
    "FT.ALIASDEL none",
    "FT.CREATE i SCHEMA x TAG",
    "FT.CREATE j ON SET SCHEMA x TAG",
    "FT.CREATE j WHAT SCHEMA x TAG",
    "FT.CREATE j LANGUAGE latin SCHEMA x TAG",
    "FT.CREATE j SCHEMA x WHAT",
    "FT.CREATE j SCHEMA x TAG x TEXT",
    "FT.CREATE j SCHEMA x TAG SEPARATOR ab",
    "FT.CREATE j SCHEMA x TEXT WEIGHT heavy",
    "FT.ALTER i SCHEMA ADD g TAG",
    "FT.ALTER i SCHEMA DEL g TAG",
    "FT.ALTER i WHAT ADD g TAG",
    "FT.TAGVALS i t",
    "FT.TAGVALS i unknown",
    "FT.SEARCH i '(fox' DIALECT 2",
    "FT.SEARCH i 'fox)'",
    "FT.SEARCH i 'fox | | dog'",
    "FT.SEARCH i '@n:[1 x]'",
    "FT.SEARCH i '@n:[1 $p]' PARAMS 2 p x DIALECT 2",
    "FT.SEARCH i '\"state of art\"'",
    "FT.SEARCH i $p DIALECT 2",
    "FT.SEARCH i '@l:[0 0 1 yd]'",
    "FT.SEARCH i 'ismissing(@g)' DIALECT 2",
    "FT.SEARCH i '@g:{\"\"}' DIALECT 2",
    "FT.SEARCH i '@s:[WITHIN $p]' PARAMS 2 p 'CIRCLE(1 1)' DIALECT 2",
    "FT.SEARCH i * WHAT",
    "FT.SEARCH i * LIMIT 1",
    "FT.SEARCH i * LIMIT -1 1",
    "FT.SEARCH i * LIMIT 0 2000000",
    "FT.SEARCH i * DIALECT 9",
    "FT.SEARCH i * SCORER none",
    "FT.SEARCH i * LANGUAGE latin",
    "FT.SEARCH i * SORTBY",
    "FT.SEARCH i * SORTBY unknown",
    "FT.SEARCH i * SORTBY n SORTBY n",
    "FT.SEARCH i * RETURN 3 t",
    "FT.SEARCH i * TIMEOUT x",
    "FT.SEARCH i * SLOP x",
    "FT.SEARCH i * PARAMS 1 p",
    "FT.SEARCH i * PARAMS 4 p 1 p 2",
    "FT.SEARCH i * FILTER n 1",
    "FT.SEARCH i * FILTER n x 1",
    "FT.SEARCH i * GEOFILTER l 0 0 1 yd",
    "FT.AGGREGATE i * WHAT",
    "FT.AGGREGATE i * APPLY @unknown AS x",
    "FT.AGGREGATE i * APPLY geodistance(1) AS x",
    "FT.AGGREGATE i * GROUPBY 0 REDUCE QUANTILE 2 n 2",
    "FT.AGGREGATE i * GROUPBY 1 @g REDUCE COUNT 0 AS g",
    "FT.CURSOR DEL i 1",
    "FT.CURSOR READ i 1",
    "FT.SUGADD suggestions word x",
    "FT.SUGGET 1 word",
]
