"""Random commands for time series, on which Redis Stack 7.4 and FerricStore must agree.

They avoid these faults of Stack. The code refers to them by name.

crash-incrby   It crashes on `TS.INCRBY key 1 TIMESTAMP` without a value. No option lacks its value.
crash-del      It crashes on some TS.DEL of a series's newest sample.
crash-loaded   It crashes some time after RESTORE has given a series another name, or after
               random changes to the history of a series that it has loaded from a dump or a file.
crash-twa      It crashes on twa with EMPTY, in reverse or without a sample in the range.
reverse-empty  It does not answer some queries in reverse with EMPTY, whatever the aggregator.
latest-beyond  With LATEST and an open bucket after the range, it returns nothing in reverse, and
               twa ignores that bucket. It also misses the open bucket in a range that ends at 0.
filtered-twa   twa with FILTER_BY_TS or FILTER_BY_VALUE gives garbage.
reverse-ends   In reverse it swaps first and last, and with EMPTY carries the wrong value for last.
dangling       It keeps half of a rule whose other key is gone, until TS.INFO notices that.
replaced       A series that RENAME or COPY has replaced leaves its labels and rules behind.
smaller-chunks After TS.ALTER has lowered CHUNK_SIZE, a late sample can make it lose another.
empty-del      TS.DEL with its times in the wrong order still computes buckets again.
late-rule      A rule whose first sample is a late one carries it into the next bucket.
late-bucket    A late sample that gives a destination a new last one leaves TS.GET with the old.
late-twa       A twa rule sometimes gives garbage after a change to older samples.
destination    A destination that is written by hand gets out of order.

They also avoid these intended differences, and test_time_series_model.py checks our side.

expired        Expired samples never return here, and TS.DEL does not count them.
reopened       After TS.DEL has emptied a rule's open bucket, the previous one is open again.
accepted       NaN, a label named like an option, and `=` in a filter's value are accepted here.
databases      Label queries see only the selected database.
events         A refused sample has no event.

compare.py allows for three more. memoryUsage and chunkCount describe another format, as do the
chunks of TS.INFO DEBUG. A double of RESP3 always has its shortest form here. GROUPBY adds in
another order, which changes the last digits.
"""

from support import Client, Refused
from support.differential import Draws, fields

REDUCERS = ["avg", "sum", "min", "max", "range", "count", "std.p", "std.s", "var.p", "var.s"]
AGGREGATORS = [*REDUCERS, "first", "last", "twa"]
# Rounding can make a standard deviation NaN, which Stack would not ignore in a destination.
RULES = [it for it in AGGREGATORS if not it.startswith("std")]
POLICIES = ["BLOCK", "FIRST", "LAST", "LAST", "MIN", "MAX", "SUM"]
LABELS = {"room": ["hall", "lab", "Lab", "a b"], "kind": ["heat", "load"], "floor": ["1", "é"]}
ODD_VALUES = ["0", "-0", "1e15", "1e17", "123456789012345678", "1e-7", "-2.5e100", "0.1", "1E3"]
KEYS_PER_TAG = 8
# Of a query with EMPTY.
MAX_BUCKETS = 2000
SCRIPT = "return redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))"


class Generator(Draws):
    """Asks the reference for the state of a key, so each step must run before the next is made.

    Except for TS.MADD and label queries, the keys of a step have the same hash tag.
    """

    def __init__(self, seed: str, reference: Client, tags=("{a}",)):
        super().__init__(seed)
        self.reference, self.tags = reference, tags
        self.keys = [f"{tag}{number}" for tag in tags for number in range(KEYS_PER_TAG)]
        self.interval = self.pick(1, 10, 1000)
        self.start = self.pick(0, 1_700_000_000_000)
        self.tag = tags[0]
        # The newest time and the rules of each key that the step writes.
        self.written = {}
        # For a Stack that has loaded its series. Avoids: crash-loaded.
        self.only_appends = False

    def step(self) -> list[list]:
        self.tag = self.pick(*self.tags)
        self.written = {}
        weights = {
            self.create: 3,
            self.alter: 2,
            self.add: 20,
            self.add_to_several: 5,
            self.add_many: 3,
            self.increment: 5,
            self.delete: 0 if self.only_appends else 4,
            self.create_rule: 4,
            self.delete_rule: 0.5,
            self.change_key: 0 if self.only_appends else 2,
            self.read: 25,
            self.interpolate: 2,
            self.query_labels: 12,
            self.transaction: 3,
            self.script: 3,
        }
        return self.random.choices(list(weights), weights.values())[0]()

    def key(self):
        return f"{self.tag}{self.random.randrange(KEYS_PER_TAG)}"

    def info(self, key):
        [reply] = self.reference.exchange([["TS.INFO", key]])
        return {} if isinstance(reply, Refused) else fields(reply)

    def writable_key(self):
        """Avoids: destination."""
        return self.info(key := self.key()).get("sourceKey") or key

    def newest(self, key):
        return self.info(key).get("lastTimestamp") or self.start

    def duration(self):
        return self.interval * self.pick(1, 3, 10, 50, 700) + self.pick(0, 0, 1)

    def past(self, newest):
        intervals = self.random.randrange(self.pick(3, 30, 300, 5000))
        return max(self.start, newest - intervals * self.interval - self.pick(0, 0, 0, 1))

    def future(self, newest):
        return newest + self.interval * self.pick(1, 1, 1, 2, 40) + self.pick(0, 0, 0, 1)

    def time(self, key, chance_of_late=0.3, is_regular=False):
        """For a sample of this step. Avoids: late-bucket, late-twa."""
        if key not in self.written:
            rules = [(self.info(it[0]), *it[1:]) for it in self.info(key).get("rules", [])]
            self.written[key] = (self.newest(key), rules)
        newest, rules = self.written[key]
        only_appends = self.only_appends or any(it[2] == "TWA" for it in rules)
        if not only_appends and self.maybe(chance_of_late, 1):
            time = self.past(newest)
            if all(
                (time - alignment) // duration == (newest - alignment) // duration
                or (destination["totalSamples"] and time <= destination["lastTimestamp"])
                for destination, duration, _, alignment in rules
            ):
                return time
        time = newest + self.interval if is_regular else self.future(newest)
        self.written[key] = (time, rules)
        return time

    def value(self, kind=None):
        match kind or self.pick("integer", "decimal", "decimal", "double", "odd"):
            case "integer":
                return self.random.randint(-5, 20)
            case "decimal":
                return round(self.random.gauss(10, 5), 2)
            case "double":
                return self.random.gauss(10, 5)
            case "odd":
                return self.pick(*ODD_VALUES, *range(30))
        return 7

    def labels(self):
        names = self.random.sample(list(LABELS), self.pick(0, 1, 2, 3, 3))
        return ["LABELS", *(word for name in names for word in (name, self.pick(*LABELS[name])))]

    def settings(self, retention, chunk_size, *others):
        options = self.shuffled(
            self.maybe(0.3, "RETENTION", retention),
            self.maybe(0.3, "CHUNK_SIZE", chunk_size),
            self.maybe(0.7, "DUPLICATE_POLICY", self.pick(*POLICIES)),
            self.maybe(0.15, "IGNORE", self.pick(0, 2 * self.interval), self.pick(0, 0.5, 5)),
            *others,
        )
        return options + self.maybe(0.8, *self.labels())

    def retention(self):
        return 0 if self.only_appends else self.interval * self.pick(0, 20, 500, 5000)

    def new_settings(self, *others):
        encoding = self.maybe(0.3, "ENCODING", self.pick("COMPRESSED", "uncompressed"))
        return self.settings(self.retention(), self.pick(48, 128, 4096), encoding, *others)

    def create(self, key=None):
        return [["TS.CREATE", key or self.key(), *self.new_settings()]]

    def alter(self):
        """Avoids: smaller-chunks, expired."""
        key, retention = self.key(), self.retention()
        if old := self.info(key).get("retentionTime"):
            retention = min(old, retention or old)
        return [["TS.ALTER", key, *self.settings(retention, 8192)]]

    def add(self):
        key = self.writable_key()
        policy = self.maybe(0.3, "ON_DUPLICATE", self.pick(*POLICIES))
        options = self.new_settings(policy) if self.maybe(0.3, 1) or not self.info(key) else policy
        return [["TS.ADD", key, self.time(key), self.value(), *options]]

    def add_to_several(self):
        command = ["TS.MADD"]
        for _ in range(self.random.randint(1, 8)):
            self.tag = self.pick(*self.tags)
            command += [key := self.writable_key(), self.time(key), self.value()]
        return [command]

    def add_many(self):
        key, command = self.writable_key(), ["TS.MADD"]
        is_regular = self.pick(True, False)
        kind = self.pick("constant", "integer", "decimal", "double", None)
        for _ in range(self.pick(30, 300, 1500)):
            command += [key, self.time(key, 0.01, is_regular), self.value(kind)]
        return [command]

    def increment(self):
        key = self.writable_key()
        time = ["TIMESTAMP", self.time(key)]
        options = self.new_settings(time) if self.maybe(0.3, 1) else time
        return [[self.pick("TS.INCRBY", "TS.DECRBY"), key, self.value(), *options]]

    def delete(self):
        """Avoids: crash-del (also in destinations), empty-del, late-twa, expired, reopened."""
        info = self.info(key := self.key())
        newest = info.get("lastTimestamp", 0)
        begin, end = sorted([self.past(newest), self.past(newest)])
        if info.get("retentionTime"):
            begin = max(begin, newest - info["retentionTime"])
        end = min(end, newest - 1)
        for destination, duration, name, _ in info.get("rules", []):
            if name == "TWA":
                return []
            if begin < (last := self.newest(destination)) + duration:
                end = min(end, last - 1)
        return [["TS.DEL", key, begin, end]] if begin <= end else []

    def create_rule(self):
        """Avoids: destination, late-rule."""
        source, destination = self.key(), self.key()
        alignment = self.maybe(0.3, self.random.randrange(100 * self.interval))
        rule = ["AGGREGATION", self.pick(*RULES), self.duration(), *alignment]
        commands = [["TS.CREATERULE", source, destination, *rule]]
        old = self.info(destination)
        if source == destination or old.get("sourceKey") or old.get("rules"):
            return commands
        if not self.info(source).get("sourceKey"):
            time = self.future(self.newest(source))
            commands += [["TS.ADD", source, time, self.value(), "ON_DUPLICATE", "BLOCK"]]
        return [["DEL", destination], *self.create(destination), *commands]

    def delete_rule(self):
        destination = self.key()
        source = self.info(destination).get("sourceKey") or self.key()
        return [["TS.DELETERULE", source, destination]]

    def around(self, key, *command):
        """A command that may remove the key. Avoids: dangling."""
        info = self.info(key)
        others = [info.get("sourceKey") or key, *(rule[0] for rule in info.get("rules", []))]
        return [list(command), *(["TS.INFO", it] for it in others)]

    def change_key(self):
        """Avoids: replaced."""
        key, other = self.key(), self.key()
        name = self.pick("RENAME", "RENAMENX", "COPY", "COPY", "DEL", "EXPIREAT")
        if name == "DEL":
            return self.around(key, name, key)
        if name == "EXPIREAT":
            return self.around(key, name, key, self.pick(1, 4_000_000_000))
        command = [name, key, other, *self.maybe(0.7 if name == "COPY" else 0, "REPLACE")]
        old = self.info(other)
        is_plain = not (old.get("labels") or old.get("sourceKey") or old.get("rules"))
        removal = [] if is_plain else self.around(other, "DEL", other)
        return [*removal, command, ["TS.INFO", other], ["TYPE", key]]

    def range_arguments(self, keys, is_reversed):
        """Avoids: crash-twa, filtered-twa, latest-beyond, reverse-empty, reverse-ends."""
        newest = max(map(self.newest, keys))
        begin, end = sorted([self.past(newest), self.pick(self.past, self.future)(newest)])
        span = [self.pick(begin, begin, "-"), self.pick(end, end, "+")]
        name = self.pick(*(REDUCERS + ["twa"] if is_reversed else AGGREGATORS))
        allows_latest = span[1] == "+" or (end and not is_reversed and name != "twa")
        latest = self.maybe(0.3 if allows_latest else 0, "LATEST")
        options = [latest, self.maybe(0.3, "COUNT", self.pick(1, 3, 100))]
        times = [self.past(newest) for _ in range(self.pick(1, 10, 128))]
        filters = [self.maybe(0.15, "FILTER_BY_TS", *times)]
        filters += [
            self.maybe(0.2, "FILTER_BY_VALUE", self.pick(-1, 7, 9.5), self.pick(7, 12, 1e9))
        ]
        if self.maybe(0.3, 1):
            return span + self.shuffled(*options, *filters)
        duration = self.duration()
        aggregation = ["AGGREGATION", name, duration]
        aggregation += self.maybe(0.3, "BUCKETTIMESTAMP", self.pick(*"-+~", "start", "mid", "end"))
        if name != "twa":
            options += filters
            length = newest - (self.start if span[0] == "-" else begin)
            if not is_reversed and length < MAX_BUCKETS * duration:
                aggregation += self.maybe(0.4, "EMPTY")
        options += [self.maybe(0.3, "ALIGN", self.pick("start", "end", "-", "+", 7, begin))]
        return span + self.shuffled(*options, aggregation)

    def read(self):
        key = self.key()
        name = self.pick("TS.INFO", "TS.GET", *["TS.RANGE", "TS.REVRANGE"] * 3)
        if "RANGE" in name:
            return [[name, key, *self.range_arguments([key], "REV" in name)]]
        return [[name, key, *self.maybe(0.5 * (name == "TS.GET"), "LATEST")]]

    def interpolate(self):
        """twa with EMPTY, around a sample. Avoids: crash-twa."""
        if not self.info(key := self.key()):
            return []
        samples = self.reference("TS.RANGE", key, self.past(self.newest(key)), "+", "COUNT", 1)
        duration = self.duration()
        before, after = (self.random.randrange(30 * duration) for _ in range(2))
        options = ["AGGREGATION", "twa", duration, "EMPTY"]
        return [["TS.RANGE", key, max(0, it - before), it + after, *options] for it, _ in samples]

    def matcher(self, *forms):
        name = self.pick(*LABELS)
        one, other = self.random.sample(LABELS[name], 2)
        return name + self.pick(*forms).format(one, other)

    def query_labels(self):
        matchers = [self.matcher("={}", "=({},{})")]
        for _ in range(self.pick(0, 0, 1, 2)):
            matchers += [self.matcher("={}", "!={}", "=", "!=", "=({},{})", "!=({},{})")]
        self.random.shuffle(matchers)
        name = self.pick("TS.QUERYINDEX", "TS.MGET", *["TS.MRANGE", "TS.MREVRANGE"] * 2)
        labels = self.pick([], ["WITHLABELS"], ["SELECTED_LABELS", self.pick(*LABELS), "kind"])
        if name == "TS.QUERYINDEX":
            return [[name, *matchers]]
        if name == "TS.MGET":
            return [[name, *self.maybe(0.5, "LATEST"), *labels, "FILTER", *matchers]]
        groups = self.maybe(0.5, "GROUPBY", self.pick(*LABELS), "REDUCE", self.pick(*REDUCERS))
        arguments = self.range_arguments(self.keys, "REV" in name)
        return [[name, *arguments, *labels, "FILTER", *matchers, *groups]]

    def single_key(self):
        return self.pick(self.add, self.add, self.increment, self.read)()[0]

    def transaction(self):
        return [["MULTI"], *(self.single_key() for _ in range(self.pick(1, 3, 8))), ["EXEC"]]

    def script(self):
        name, key, *arguments = self.single_key()
        return [["EVAL", SCRIPT, 1, key, name, *arguments]]
