"""Random schemas, documents and commands. They avoid what differences.py lists."""

import json
import random
import struct
from collections.abc import Callable

Command = list[str | bytes]

# Only the field `t` has the first list, so that no phrase spans two fields.
PROSE = ["run", "runs", "running", "key", "keys", "red", "blue", "car", "cars", "42", "café"]
PROSE += ["книга", "λόγος", "كتاب", "हिन्दी", "北京", "re\u0301sume\u0301", "👍"]
SHARED = ["fox", "foxes", "dog", "walked", "walk", "7", "snake_case", "ads", "ad"]
STOP_WORDS = ["the", "of", "is"]
TAGS = ["a", "ab", "abc", "Red", "new york", "a-b", "x.y@z", "12", "1.5", "to be", "é", "true"]
NUMBERS = ["0", "1", "2", "5", "-3", "2.5", "1e1", "100"]
DOCUMENTS = 40
COMPUTED_NUMBERS = [
    "@m + @u * 2",
    "abs(@m) - 1",
    "floor(@m / 3)",
    "@m > 4",
    "strlen(@k)",
    "contains(@k, 'b') + startswith(@k, 'a')",
    "dayofweek(@u * 400000) + dayofyear(@u * 400000)",
    "monthofyear(month(@u * 4000000)) + hour(@u * 999)",
    "parsetime(timefmt(@u * 99999), '%FT%TZ')",
    "floor(geodistance(@m, @u, '1,2') / 1000)",
]
COMPUTED_TEXTS = [
    "upper(@k)",
    "substr(@k, 1, 2)",
    "substr(@k, -2, -1)",
    "format('%s:%s', lower(@k), @m)",
    "timefmt(@u * 999999, '%b %Y')",
]
FILTERS = ["@x >= 2", "@m < 9 && @u > 3", "@k != 'ab'"]
# For FT.CREATE. They read only what every document has, or test for it.
INDEX_FILTERS = [
    "@m > 0",
    "@k != 'ab' && @u % 5 != 1",
    "!startswith(@__key, 'd1') || @m < 3",
    "exists(@l)",
    "lower(@k) != 'red'",
]
# A `?` stands for a column of numbers.
REDUCERS = [
    *(f"{name} 1 @?" for name in ("SUM", "MIN", "MAX", "AVG", "STDDEV", "COUNT_DISTINCT")),
    "QUANTILE 2 @? 0.5",
    "FIRST_VALUE 4 @k BY @u DESC",
]


def escaped(text: str) -> str:
    return "".join(f"\\{it}" if it.isascii() and not it.isalnum() else it for it in text)


class Round:
    """One index with its documents."""

    def __init__(self, seed: str) -> None:
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.is_json = self.chance(0.5)
        self.dialect = 1
        self.has_shape = False
        self.parameters: Command = []

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def some(self, make: Callable[[], str], most: int) -> list[str]:
        return [make() for _ in range(self.random.randint(1, most))]

    def schema(self) -> Command:
        sortable = self.pick(["", "SORTABLE", "SORTABLE UNF"])
        fields = {
            "t": "TEXT",
            "b": "TEXT WEIGHT 2",
            "g": "TAG INDEXMISSING",
            "c": "TAG SEPARATOR ; CASESENSITIVE INDEXEMPTY",
            "k": f"TAG {sortable}",
            "n": "NUMERIC INDEXMISSING",
            "m": f"NUMERIC {sortable[:8]}",
            "u": "NUMERIC SORTABLE",
            "l": "GEO",
            "s": "GEOSHAPE FLAT",
            "v": "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
        }
        words = ["FT.CREATE", "i", "ON", "JSON" if self.is_json else "HASH", "PREFIX", "1", "d"]
        words += self.pick(["", "", "STOPWORDS 0", "STOPWORDS 2 is the"]).split()
        words += ["FILTER", self.pick(INDEX_FILTERS)] if self.chance(0.3) else []
        words += ["SKIPINITIALSCAN", "SCHEMA"] if self.chance(0.2) else ["SCHEMA"]
        for name, kind in fields.items():
            words += ([f"$.{name}", "AS"] if self.is_json else []) + [name, *kind.split()]
        return [*words]

    def synonyms(self) -> list[Command]:
        """Groups that may overlap. Redis needs them before the documents."""
        groups = range(self.pick([0, 0, 2, 4]))
        # From dialect 2 on, Redis does not look for the synonyms of a number.
        words = [it for it in [*PROSE, *SHARED, "Blue", "unused"] if not it.isdigit()]
        # It misjudges the distance of two words of one group, and `query` gives these a $slop.
        words = [it for it in words if it not in ("red", "café")]
        # Without the option, Redis would scan the keys that FT.CREATE has skipped.
        return [
            ["FT.SYNUPDATE", "i", f"g{it % 3}", "SKIPINITIALSCAN", *self.random.sample(words, 3)]
            for it in groups
        ]

    def text(self, words: list[str]) -> str:
        def word() -> str:
            written = self.pick(words + STOP_WORDS)
            written = written.upper() if written.isascii() and self.chance(0.1) else written
            return written + self.pick([" ", " ", " ", ", ", "-", ". "])

        return "".join(self.some(word, 6))

    def shape(self, fraction: int) -> str:
        x, y, size = (self.random.randint(1, 6) for _ in range(3))
        if self.chance(0.3):
            return f"POINT({x}.5 {y}.{fraction})"
        return f"POLYGON(({x} {y}, {x} {y + size}, {x + size} {y + size}, {x + size} {y}, {x} {y}))"

    def document(self, number: int) -> Command:
        tags = self.some(lambda: self.pick(TAGS), 3)
        values: dict[str, object] = {
            "t": self.text(PROSE + SHARED),
            "b": self.text(SHARED),
            "g": tags if self.is_json else self.pick([",", " , "]).join(tags),
            "c": ";".join(self.some(lambda: self.pick([*TAGS, "red", ""]), 2)),
            "n": self.pick(NUMBERS),
            "l": f"{self.random.randint(-3, 3)},{self.random.randint(40, 44)}",
            "s": self.shape(25),
        }
        values = {name: value for name, value in values.items() if self.chance(0.85)}
        values |= {"k": self.pick(TAGS[:5]), "m": self.random.randint(-5, 20), "u": number}
        vector = [number * number / 8, 1.0]
        if self.is_json:
            if "n" in values:
                values["n"] = self.pick([float(str(values["n"]))] * 8 + [[1, 100], None])
            if self.chance(0.1):
                name = self.pick("gnt")
                values[name] = self.pick([None, True, 5, "x", {}, [] if name == "g" else 7])
            return ["JSON.SET", f"d{number}", "$", json.dumps({**values, "v": vector})]
        if self.chance(0.05):
            values[self.pick("nl")] = "x"
        pairs = [str(it) for pair in values.items() for it in pair]
        return ["HSET", f"d{number}", *pairs, "v", struct.pack("<2f", *vector)]

    def parameter(self, value: str | bytes) -> str:
        self.parameters += [f"p{len(self.parameters)}", value]
        return f"${self.parameters[-2]!s}"

    def perhaps_parameter(self, value: str) -> str:
        return self.parameter(value) if self.dialect > 1 and self.chance(0.2) else value

    def word(self) -> str:
        word, long = self.pick(PROSE + SHARED), self.pick(["running", "foxes", "walked", "blue"])
        phrase = " ".join(self.random.sample(PROSE, self.random.randint(1, 2)))
        # Redis folds only the case of ASCII letters.
        capitalized = word.capitalize() if word[0].isascii() else word
        choices = [word] * 8 + [capitalized, f"{self.pick(STOP_WORDS)} {word}", f'"{phrase}"']
        choices += [f"{long[:3]}*", f"*{long[-2:]}", f"*{long[1:3]}*", f"%{long[1:]}%"]
        choices += [self.pick(["кни*", "*ига", "*تا*", "हिन*"])]
        if self.dialect > 1:
            choices += [f"w'{long[0]}?{long[2]}*'"]
            if self.chance(0.05):
                return self.parameter(long)
        return self.pick(choices)

    def tag(self) -> str:
        tag = self.pick(TAGS)
        choices = [escaped(tag), escaped(tag), "new  york", "ab*", "*bc", "*ew*", "RED"]
        if self.dialect > 1:
            choices += [f'"{tag}"', "w'a?*'"]
            if self.chance(0.2):
                return self.parameter(self.pick([tag, escaped(tag)]))
        return self.pick(choices)

    def bound(self, infinity: str) -> str:
        return self.pick(["", "", "("]) + self.perhaps_parameter(self.pick([*NUMBERS, infinity]))

    def condition(self) -> str:
        tags = f"@{self.pick('ggc')}:{{{self.pick(['|', ' | ']).join(self.some(self.tag, 3))}}}"
        choices = [
            f"({tags})" if self.dialect == 1 else tags,
            f"@{self.pick('nm')}:[{self.bound('-inf')} {self.bound('+inf')}]",
            f"@l:[0 42 {self.pick(['100 km', '140 mi', '300000 m'])}]",
            f"@{self.pick(['t', 'b', 't|b'])}:{self.expression(1, only_text=True)}",
        ]
        if self.dialect > 1 and self.chance(0.3):
            relation = self.pick(["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"])
            choices = [
                f"ismissing(@{self.pick('gn')})",
                f"@m{self.pick(['==', '!=', '<', '<=', '>', '>='])}{self.pick(NUMBERS)}",
                '@c:{""}',
            ]
            if not self.has_shape:
                choices.append(f"@s:[{relation} {self.parameter(self.shape(75))}]")
                self.has_shape = True
        return self.pick(choices)

    def operand(self, depth: int, only_text: bool) -> str:
        prefix = self.pick([""] * 5 + ["-"])
        if depth > 0 and self.chance(0.25):
            weight = "=>{$weight:2}" if self.chance(0.1) else ""
            return f"{prefix}({self.expression(depth - 1, only_text)}){weight}"
        operand = self.word() if only_text or self.chance(0.5) else self.condition()
        # A sign before digits belongs to the number.
        return operand if operand[0].isdigit() else prefix + operand

    def expression(self, depth: int, only_text: bool = False) -> str:
        operands = self.some(lambda: self.operand(depth, only_text), 2 if only_text else 3)
        separators = [" ", " ", "|", " | "]
        return operands[0] + "".join(self.pick(separators) + it for it in operands[1:])

    def optional(self) -> str:
        """Optional words as libraries send them for a hybrid query. All may be stop words."""
        words = self.pick([PROSE, ["the", "is"]])
        return f"~@t:({self.pick([' | ', ' ']).join(self.some(lambda: self.pick(words), 3))})"

    def query(self) -> str:
        if self.chance(0.05):
            words = " ".join(self.random.sample(["red", "blue", "café"], 2))
            order = self.pick(["true", "false"])
            return f"({words})=>{{$slop:{self.random.randint(0, 2)}; $inorder:{order}}}"
        query = self.expression(2)
        is_hybrid = self.chance(0.1)
        if is_hybrid:
            optional, operator = self.optional(), self.pick(["", "-", "@t:"])
            clause = self.pick([optional, operator + self.pick(STOP_WORDS)])
            query = self.pick([clause, f"({query}) ({clause})"])
        if self.dialect > 1 and self.chance(0.7 if is_hybrid else 0.05):
            return f"({query})=>[KNN 5 @v {self.parameter(bytes(8))} AS distance]"
        return query + (f" ~{self.pick(PROSE[:5])}" if self.chance(0.03) else "")

    def search(self) -> Command:
        query = self.query()
        words: Command = ["FT.SEARCH", "i", query]
        options = [
            f"FILTER m {self.pick(NUMBERS)} {self.pick(['+inf', '(9'])}",
            "GEOFILTER l 1 41 200 km",
            "INKEYS 4 d1 d2 d3 none",
            "VERBATIM" if "@b" in query else "INFIELDS 1 t",
            "VERBATIM",
        ]
        words += (
            self.pick(options).split() if self.chance(0.2) and not set('"$') & set(query) else []
        )
        if self.chance(0.8):
            return [*words, "NOCONTENT", "LIMIT", "0", str(DOCUMENTS)]
        returned = self.pick(["", "RETURN 2 k n", "RETURN 3 t AS text", "RETURN 1 __key"]).split()
        returned += ["WITHSORTKEYS"] if self.chance(0.3) else []
        window = [str(self.random.randint(0, 3)), str(self.random.randint(1, 5))]
        return [*words, *returned, "SORTBY", "u", self.pick(["ASC", "DESC"]), "LIMIT", *window]

    def aggregation(self) -> Command:
        words: Command = ["FT.AGGREGATE", "i", self.pick(["*", self.expression(1)])]
        if self.chance(0.25):
            return [*words, *self.steps_without_load()]
        words += ["LOAD", "3", "@k", "@m", "@u"]
        # In dialect 3, Redis does not take a loaded JSON string for a string.
        is_wrapped = self.is_json and self.dialect == 3
        numbers, texts, filters = (
            [it for it in choices if not (is_wrapped and "@k" in it)]
            for choices in (COMPUTED_NUMBERS, COMPUTED_TEXTS, FILTERS)
        )
        words += ["APPLY", self.pick(numbers), "AS", "x", "APPLY", self.pick(texts), "AS", "y"]
        if self.chance(0.3):
            words += ["FILTER", self.pick(filters)]
        order = self.pick(["ASC", "DESC"])
        if self.chance(0.4):
            count = self.pick(["MAX 7", "LIMIT 2 5", "MAX 3 LIMIT 2 5", ""]).split()
            return [*words, "SORTBY", "4", self.pick(["@x", "@y"]), order, "@u", "ASC", *count]
        key = self.pick(["@k", "@x", "@y"])
        words += ["GROUPBY", "1", key, "REDUCE", "COUNT", "0", "AS", "count"]
        for at, reducer in enumerate(self.random.sample(REDUCERS, 3)):
            words += ["REDUCE", *reducer.replace("?", self.pick("ux")).split(), "AS", f"r{at}"]
        return [*words, "SORTBY", "2", key, order, "LIMIT", "0", "100"]

    def steps_without_load(self) -> list[str]:
        """Steps on the values of the index."""
        key, order = self.pick(["@k", "@m"]), self.pick(["ASC", "DESC"])
        if self.chance(0.5):
            return f"SORTBY 4 {key} {order} @u ASC LIMIT 1 9".split()
        return f"GROUPBY 1 {key} REDUCE SUM 1 @u AS sum SORTBY 2 {key} {order} MAX 100".split()

    def command(self) -> Command:
        self.dialect, self.parameters = self.random.randint(1, 3), []
        self.has_shape = False
        words = self.aggregation() if self.chance(0.15) else self.search()
        if self.parameters:
            words += ["PARAMS", str(len(self.parameters)), *self.parameters]
        return words if self.dialect == 1 else [*words, "DIALECT", str(self.dialect)]
